/**
 * The live settings workload. An operator keeps raising two defaults, one of each kind of storage, and reads them back
 * from random nodes. No node may show a value that was never set, and in the end every node must show and use the last.
 */
import type { Task } from '../../src/testing/simulation/cluster.ts';
import type { Run } from './cluster/run.ts';
import type { ClusterWorkload } from './cluster/workload.ts';

const KEYS = ['scheduler.checksMax', 'topics.tombstoneRetentionMs'];
const FIRST = 100;

export const settings: ClusterWorkload = {
  name: 'settings',
  actors: /^(catalog|metadata-cache)\b/,
  crashPoints: {},
  marks: ['settings: change', 'settings: value read', 'settings: topic created with the last values'],
  *start(run) {
    yield* run.createTopic('inheriting');
    return { operator: operate(run) };
  },
};

function* operate(run: Run): Task {
  const { cluster } = run;
  const client = cluster.client('operator');
  const set = (changes: { key: string; value: string }[]) =>
    cluster.call(client, { call: 'alterSettings', changes, validateOnly: false });
  const read = function* (reader = client): Task<number[]> {
    const { settings: all } = yield* cluster.call(reader, { call: 'settings' });
    return all.filter(({ key, from }) => KEYS.includes(key) && from === 'cluster').map(({ json }) => Number(json));
  };
  let last = FIRST;
  for (; !run.stopping; last++) {
    yield* set(KEYS.map((key) => ({ key, value: String(last) })));
    run.mark('settings: change');
    yield* cluster.reconnect(client);
    for (const value of yield* read()) {
      run.check(value >= FIRST && value <= last, `a node shows ${value}, but the last value set is ${last}`);
      run.mark('settings: value read');
    }
  }
  // An attempt that timed out may still be on its way, and must not overtake the last change.
  yield* cluster.sleep(10_000);
  yield* set([...KEYS.map((key) => ({ key, value: String(last) })), { key: 'topics.partitions', value: '3' }]);
  for (const node of cluster.nodes) {
    const reader = cluster.client('reader', node);
    yield* run.retry(function* () {
      return (yield* read(reader)).join() === `${last},${last}` || null;
    });
  }
  // A connection reaches only one shard of its node.
  yield* run.expectAll('shards without the last value', () =>
    cluster.nodes.flatMap(({ name, inits }) =>
      inits.flatMap(({ schedulerLimits }, shard) => (schedulerLimits.checksMax === last ? [] : `${name}/${shard}`)),
    ),
  );
  const { topic } = yield* cluster.call(client, { call: 'createTopic', name: 'new', settings: {} });
  const { topics } = yield* cluster.call(client, { call: 'topics' });
  run.check(topic.partitions.length === 3, `a new topic has ${topic.partitions.length} partitions, not 3`);
  for (const { name, settings: own } of topics)
    run.check(own.tombstoneRetentionMs === last, `${name} has the default ${own.tombstoneRetentionMs}, not ${last}`);
  run.mark('settings: topic created with the last values');
}
