/** Real nodes with hung and full disks, as their clients and operators see them. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { Wire as KafkaWire } from '../../support/kafka/wire.ts';
import { Wire as MqttWire } from '../../support/mqtt-wire.ts';
import { NOTICES_FAILURES, startCluster, type TestCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const ALL_TOPICS = { topics: null, allowAutoTopicCreation: false } as never;

const kafka = (cluster: TestCluster, node: number) =>
  KafkaWire.connect(cluster.node(node).settings['kafka.port'] as number);

const untilReason = (cluster: TestCluster, node: number, reason: RegExp) =>
  until(
    `node ${node} to report ${reason}`,
    async () => (await fetch(`${cluster.node(node).adminUrl}/health/ready`)).text(),
    {
      accept: (text) => reason.test(text),
    },
  );

test.serial('a node with a hung or full disk names the cause, sends its clients away, and returns', async (t) => {
  const cluster = await startCluster({ settings: { ...NOTICES_FAILURES, 'mqtt.port': 0 } });
  t.teardown(() => cluster.stop());
  await using client = await connect({ servers: cluster.servers });
  await client.admin().createTopic('orders', { partitions: 3 });
  const sendToAll = () =>
    client.producer().sendBatch([0, 1, 2].map((partition) => ({ topic: 'orders', partition, value: 'order' })));
  await sendToAll();
  const device = await MqttWire.connect(cluster.node(1).settings['mqtt.port'] as number);
  const application = await kafka(cluster, 1);
  await application.request(metadata, 9, ALL_TOPICS);

  cluster.hungDisk(1);
  await untilReason(cluster, 1, /disk does not complete writes/);
  await application.closed;
  await until(() => device.socket.destroyed);
  t.is((await sendToAll()).length, 3);
  const referred = await kafka(cluster, 1);
  const response = await referred.request(metadata, 9, ALL_TOPICS);
  t.false(response?.brokers.some(({ nodeId }) => nodeId === 1));
  t.true(response?.topics.every(({ partitions }) => partitions.every(({ leaderId }) => leaderId !== 1)));
  await referred.closed;
  const refused = await kafka(cluster, 1);
  t.is(await refused.request(listOffsets, 5, { replicaId: -1, isolationLevel: 0, topics: [] } as never), null);

  await cluster.heal();
  cluster.fullDisk(2);
  await untilReason(cluster, 2, /disk/);
  t.is((await sendToAll()).length, 3);
  await cluster.heal();
  t.deepEqual(
    (await sendToAll()).map(({ offset }) => offset >= 3),
    [true, true, true],
  );
});
