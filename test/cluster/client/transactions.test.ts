/** Transactions through the client, in a cluster that loses a node. */
import test from 'ava';
import { connect, type Transaction } from '../../../src/client/index.ts';
import { numbers, valuesIn } from '../../support/client/embedded.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

test('in a cluster, transactions prefer a nearby rack and survive the loss of its node', async (t) => {
  const cluster = await startCluster({
    settings: (node) => ({ 'cluster.rack': `rack-${node}` }),
  });
  const remote = await connect({ servers: cluster.servers });
  t.teardown(() => remote.close().finally(() => cluster.stop()));
  const { id } = await remote.admin().createTopic('spread', { partitions: 6 });
  const producer = remote.transactionalProducer({ transactionalId: 'spread', selector: { nearby: 'rack-1' } });
  const expected: string[] = [];
  const write = (tx: Transaction) =>
    tx.sendBatch(
      numbers(6).map(() => ({ topic: 'spread', value: String(expected.push(String(expected.length + 1))) })),
    );
  await until(
    'local sends',
    async () => {
      const { nodes, topics } = await remote.call({ call: 'routes', topics: [id] });
      const near = nodes.find(({ rack }) => rack === 'rack-1')?.node;
      return (await producer.transaction(write)).every(({ partition }) => topics[0]?.leaders[partition] === near);
    },
    { retryErrors: true },
  );
  await producer.transaction((tx) =>
    write(tx)
      .then(() => cluster.kill(1))
      .then(() => write(tx)),
  );
  await producer.transaction(write);
  t.deepEqual((await valuesIn(remote, 'spread')).sort(), expected.sort());
});
