/** Real nodes with hung, full and restored disks, as their clients and operators see them. */
import { cp, lstat, readdir, rename, rm } from 'node:fs/promises';
import { connect } from '../../src/client/index.ts';
import { listOffsets } from '../../src/protocols/kafka/calls/list-offsets.ts';
import { metadata } from '../../src/protocols/kafka/calls/metadata.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';
import { Wire as KafkaWire } from '../support/kafka/wire.ts';
import { Wire as MqttWire } from '../support/mqtt-wire.ts';
import { callboard } from '../support/node.ts';
import { needs } from '../support/optional.ts';
import { until } from '../support/until.ts';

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

needs('ci').serial(
  'a node with a hung or full disk names the cause, sends its clients away, and returns',
  async (t) => {
    const cluster = await startCluster({ settings: { 'mqtt.port': 0 } });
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
  },
);

/** Nodes 2 and 3 continue without what `write` adds: one was down, and the other returns from a live snapshot. */
async function loseWrites(cluster: TestCluster, write: () => Promise<unknown>): Promise<void> {
  const data = cluster.node(2).settings.data as string;
  await cluster.node(3).stop();
  cluster.pause(2);
  await cp(data, `${data}.snapshot`, { recursive: true, filter: async (path) => !(await lstat(path)).isSocket() });
  cluster.node(2).resume();
  await write();
  await cluster.node(1).stop();
  await cluster.kill(2);
  await rm(data, { recursive: true });
  await rename(`${data}.snapshot`, data);
  await cluster.restart(2, 3);
}

needs('ci').serial('a node whose committed metadata the others have lost exits with instructions', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const create = (name: string, node: number) =>
    callboard(['topic', 'create', name], { server: cluster.node(node).server });
  await loseWrites(cluster, () => create('orders', 1));
  t.like(await create('payroll', 2), { code: 0 });
  const node = cluster.node(1);
  const before = await readdir(`${node.settings.data}/partitions`);
  await node.start().catch(() => undefined);
  await until(() => node.pid === undefined);
  t.regex(node.log, /this node has committed metadata.*so keep it/);
  t.deepEqual(await readdir(`${node.settings.data}/partitions`), before);
});
