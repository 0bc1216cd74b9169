/** A real cluster with the least memory, filled with as many replicas as it accepts. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { minimumMemory } from '../../../src/settings/memory.ts';
import { settled } from '../../support/cluster/settled.ts';
import { startCluster } from '../../support/start.ts';

const PARTITIONS = 950;

test('a cluster refuses replicas beyond its memory, and holds the others through a restart', async (t) => {
  const cluster = await startCluster({ settings: { shards: 1, memory: minimumMemory(1) } });
  t.teardown(() => cluster.stop());
  await using client = await connect({ server: cluster.nodes.map(({ server }) => server).join() });
  const admin = client.admin();
  await admin.createTopic('fits', { partitions: PARTITIONS });
  await t.throwsAsync(admin.createTopic('excess', { partitions: 20 }), {
    code: 'INVALID_REQUEST',
    message: /a shard of node \d would have 1033 replicas, but has memory for 1024/,
  });
  const messages = Array.from({ length: PARTITIONS }, (_, partition) => ({ topic: 'fits', partition, value: 'x' }));
  await client.producer().sendBatch(messages);
  await cluster.kill(1);
  await cluster.heal();
  await settled(admin);
  await client.producer().sendBatch(messages);
  for (const { log } of cluster.nodes) t.notRegex(log, /memory limit|out.of.memory/i);
});
