/** Crash isolation in the node's supervision tree. */

import test from 'ava';
import { nodeTree } from '../../../actors/node.ts';
import { CrashHistory } from '../../../runtime/kernel/supervision.ts';
import { LAZY_KINDS } from '../../../src/node/actor-loaders.ts';

const tree = nodeTree((shards) => shards, ['native', 'kafka'], LAZY_KINDS);

for (const kind of ['partition', 'coordinator', 'transactions', 'catalog', 'metadata-cache', 'janitor'])
  test(`a crash-looping ${kind} does not bring down its shard`, (t) => {
    const { supervision } = tree[kind] ?? {};
    if (supervision === undefined) return t.fail('not in the tree');
    const crashes = new CrashHistory();
    let now = 0;
    for (let crash = 0; crash < 200; crash++) {
      const { directive, waitMs } = crashes.record(supervision, now);
      t.is(directive, 'restart', `crash ${crash} after ${now} ms`);
      now += waitMs;
    }
    return undefined;
  });
