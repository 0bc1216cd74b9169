/**
 * Crashes threads and actors of a real node under load. The node stays up and stores every acknowledged message once.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../src/client/index.ts';
import { resolveSettings } from '../../src/settings/config.ts';
import { CrashInjector } from '../support/crash-injector.ts';
import { checkAll, flow, untilGrown } from '../support/flow.ts';
import { sized } from '../support/long.ts';
import { runNode } from '../support/start.ts';
import { until } from '../support/until.ts';

const SHARDS = 2;
const PARTITIONS = 4;
const MIB = 1024 * 1024;

// The tests share this node. Their six thread crashes stay within the restart limit of `shardSupervision`.
const data = await mkdtemp(join(tmpdir(), 'callboard-crash-'));
const flags = {
  data,
  shards: SHARDS,
  memory: 384 * MIB,
  'native.port': 0,
  'kafka.port': 0,
  'admin.port': 0,
  'log.level': 'error',
  'log.format': 'json',
};
const machine = { cores: SHARDS, memoryBytes: 1024 * MIB, terminal: false };
const injector = new CrashInjector(SHARDS);
const node = await runNode(resolveSettings({ flags, machine }).settings, {
  shardUrl: new URL('../support/node/sabotaged-shard.ts', import.meta.url).href,
});
const client = await connect({ server: node.native });
test.after.always(async () => {
  await client.close();
  await node.stop();
  await rm(data, { recursive: true, force: true });
});

for (const [title, order] of [
  ['exits', 'exit'],
  ['throws an uncaught exception', 'throwUncaught'],
  ['runs out of memory', 'eatMemory'],
] as const) {
  test.serial(`a thread that ${title} is replaced while messages flow, and nothing acknowledged is lost`, async (t) => {
    const topic = order;
    await client.admin().createTopic(topic, { partitions: PARTITIONS });
    const { acked, failures, stop } = flow(client, topic, PARTITIONS);
    for (const shard of [1, 0]) {
      await untilGrown({ acked, failures }, 100);
      injector.shard(shard, order);
      await until(() => !injector.pending);
      await untilGrown({ acked, failures }, 100);
    }
    await stop();
    await checkAll(t, client, topic, acked);
  });
}

test.serial('a crashed partition recovers from its log under load', async (t) => {
  await client.admin().createTopic('flow', { partitions: PARTITIONS });
  const { acked, failures, stop } = flow(client, 'flow', PARTITIONS);
  for (let round = 0; round < sized(2, 5); round++) {
    await untilGrown({ acked, failures }, 50);
    injector.actor('crashPartition');
    await untilGrown({ acked, failures }, 50);
    t.false(injector.pending, 'the crash was triggered');
  }
  await stop();
  await checkAll(t, client, 'flow', acked);
});
