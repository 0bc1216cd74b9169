/** Kills each node in turn, and checks lookups, filters and half messages. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { MIB } from '../../../src/model/limits.ts';
import { startCluster } from '../start.ts';
import { until } from '../until.ts';
import { indexFiles, range, sendOrders, valuesFound } from './orders.ts';

export const loseEachNode = test.macro(async (t, nodes: number) => {
  const cluster = await startCluster({
    nodes,
    settings: { 'scheduler.checkIntervalMs': 500, 'scheduler.checksMax': 1_000 },
  });
  t.teardown(() => cluster.stop());
  const client = await connect({ servers: cluster.servers });
  t.teardown(() => client.close());
  const topic = 'orders';
  await client.admin().createTopic(topic, { partitions: 1, settings: { keyIndex: true, segmentBytes: MIB } });
  await sendOrders(client, topic, range(0, 5_000));
  for (const { settings } of nodes > 1 ? cluster.nodes : [])
    await until(
      "each replica's index",
      async () => (await indexFiles(client, String(settings.data), topic)).length > 0,
      { retryErrors: true },
    );

  let committed = 0;
  const producer = client.halfMessages({
    group: 'shop',
    pollMs: 200,
    check: ({ value }) => (Number(value) <= committed ? 'commit' : 'unknown'),
  });
  const reader = client.reader({ topic, filter: { tags: ['half'] } })[Symbol.asyncIterator]();
  for (const node of range(1, nodes + 1)) {
    await producer.prepare({ topic, key: 'k17', value: String(node), headers: { tag: 'half' } }, { checkAfterMs: 0 });
    await cluster.kill(node);
    if (nodes === 1) await cluster.heal();
    committed = node;
    t.like(await reader.next(), { value: { value: Buffer.from(String(node)) } });
    t.deepEqual(
      await valuesFound(client, { topic, key: 'k17' }),
      [...range(17, 5_000, 1_000), ...range(1, node + 1)].map(String),
    );
    await cluster.heal();
  }
});
