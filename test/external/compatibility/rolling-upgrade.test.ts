/** A cluster of commit 75638888 is upgraded one node at a time. After each step, every node serves every protocol. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { ExecutionContext } from 'ava';
import { CallboardError, connect } from '../../../src/client/index.ts';
import { TestNode } from '../../../src/testing/test-node.ts';
import { VERSION } from '../../../src/version.ts';
import { drain, open, send } from '../../support/amqp/harness.ts';
import { checkOut } from '../../support/check-out.ts';
import { apiClient } from '../../support/http.ts';
import { Wire } from '../../support/mqtt-wire.ts';
import { callboard } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const PARTITIONS = [0, 1, 2];

async function useMqtt(t: ExecutionContext, nodes: readonly TestNode[], step: string): Promise<void> {
  const connectTo = ({ settings }: TestNode) =>
    until(() => Wire.connect(settings['mqtt.port'] as number), {
      accept: ({ connack }) => connack.reasonCode === 0,
      retryErrors: true,
    });
  const subscribers = await Promise.all(nodes.map(connectTo));
  const publishers = await Promise.all(nodes.map(connectTo));
  for (const wire of subscribers) await wire.subscribe(step);
  for (const [index, wire] of publishers.entries()) t.is(await wire.publish(step, String(index)), 0);
  for (const wire of subscribers) t.deepEqual(await wire.take(3), [`${step}=0`, `${step}=1`, `${step}=2`]);
  for (const wire of [...subscribers, ...publishers]) await wire.disconnect();
}

/** @param owner closes the connections, which an attempt cannot. */
async function useAmqp(
  t: ExecutionContext,
  owner: ExecutionContext,
  nodes: readonly TestNode[],
  step: string,
): Promise<void> {
  const opened = [];
  for (const { settings } of nodes)
    opened.push(await until(() => open(owner, settings['amqp.port'] as number), { retryErrors: true }));
  for (const [index, { channel }] of opened.entries()) {
    await channel.assertQueue(`${step}-${index}`);
    await channel.bindQueue(`${step}-${index}`, 'amq.direct', step);
  }
  for (const [index, { channel }] of opened.entries()) await send(channel, step, String(index), {}, 'amq.direct');
  for (const [index, { channel }] of opened.entries()) t.is(await drain(channel, `${step}-${(index + 1) % 3}`), '012');
  for (const { connection } of opened) await connection.close();
}

/** The topic's partitions have different coordinators, which must all accept the settings that each node sends. */
async function useQueue(t: ExecutionContext, nodes: readonly TestNode[], step: string): Promise<void> {
  for (const { server } of nodes) {
    await using client = await connect({ server });
    t.is((await client.queue({ queue: step, topics: 'orders' }).receive({ messagesMax: 1 })).length, 1);
    const limit = () => client.admin().queues.declare('limited', { topics: 'orders', settings: { rateMax: 1 } });
    if (step === 'upgraded-2') await t.throwsAsync(limit, { message: /earlier release|unknown queue setting/ });
    if (step === 'upgraded-2' && server === nodes.at(-1)?.server) {
      const refusal = await t.throwsAsync(client.admin().queues.messages.counts(step), { instanceOf: CallboardError });
      t.regex(refusal.hint, /upgrade all nodes first/);
    }
    if (step === 'widened') await limit();
  }
}

needs('posix', 'history')('each mixture of the two releases stores and delivers messages', async (t) => {
  const checkout = checkOut('75638888');
  t.teardown(() => rmSync(checkout, { recursive: true }));
  const old = await import(pathToFileURL(join(checkout, 'src/testing/cluster.ts')).href);
  const cluster = await startCluster({ settings: { 'mqtt.port': 0, 'amqp.port': 0, shards: 1 } }, old.startCluster);
  t.teardown(() => cluster.stop());
  const nodes = cluster.nodes as TestNode[];
  await using client = await connect({ servers: cluster.servers });
  await client.admin().createTopic('orders', { partitions: PARTITIONS.length });

  const leaders = async () => (await client.admin().describeCluster()).groups.map(({ epoch }) => epoch).join();
  let sent = 0;
  const useAll = async (step: string): Promise<void> => {
    for (const { server } of nodes) {
      await using direct = await connect({ servers: [server] });
      const producer = direct.producer();
      for (const partition of PARTITIONS)
        t.is((await producer.send({ topic: 'orders', partition, value: step })).offset, sent);
      sent++;
    }
    await useQueue(t, nodes, step);
    // Leaderships return to a node 30 s after its start, which interrupts MQTT and AMQP clients.
    for (let round = 1; ; round++) {
      const before = await leaders();
      const attempt = await t.try(async (tried) => {
        await useMqtt(tried, nodes, `${step}-${round}`);
        await useAmqp(tried, t, nodes, `${step}-${round}`);
      });
      if (attempt.passed || (await leaders()) === before) return attempt.commit();
      attempt.discard();
    }
  };
  await useAll('old');
  for (const [index, old] of [...nodes].entries()) {
    await old.stop();
    const node = new TestNode(old.id, old.settings);
    nodes[index] = node;
    await node.start();
    await node.ready();
    await cluster.heal();
    // Rates need two snapshots of all nodes, whose metrics an old node must be able to read.
    const last = apiClient((nodes.at(-1) as TestNode).adminUrl);
    await last('GET /overview');
    await useAll(`upgraded-${old.id}`);
    await last('GET /overview');
    const { missing, lastProducedAt } = await apiClient(node.adminUrl)('GET /topics/mqtt/usage');
    t.deepEqual(
      missing,
      nodes.slice(index + 1).map(({ id }) => ({ node: id, reason: 'earlier release' })),
    );
    t.truthy(lastProducedAt);
    // Until the last step, a node of the old release answers.
    const { stdout } = await callboard(['cluster', 'status'], { server: (nodes.at(-1) as TestNode).server });
    const versions = [...stdout.matchAll(/ active +\w+ +(\S+)/g)].map(([, version]) => version);
    t.deepEqual(
      versions,
      nodes.map((_, at) => (at <= index ? VERSION : '0.1.0')),
      stdout,
    );
    t.is(stdout.includes('different releases'), index < nodes.length - 1);
  }
  for (const topic of ['mqtt', 'amqp']) await client.admin().alterTopic(topic, { partitions: nodes.length });
  await useAll('widened');
  for (const { log } of nodes) t.notRegex(log, /crashed/);
});
