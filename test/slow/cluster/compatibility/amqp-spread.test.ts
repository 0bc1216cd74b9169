/**
 * A virtual host of commit 75638888 has one partition and coordinator, and can be widened. One that is spread keeps
 * being read. A failure here means a breaking change: fix the code instead of recording the folders again.
 */

import { rmSync } from 'node:fs';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import { drain, open, send, startAmqpNode } from '../../../support/amqp/harness.ts';
import { type Layout, PASSWORD, startNodes } from '../../../support/compatibility/all-features/nodes.ts';
import { BODIES, QUEUES, SETTINGS, SPREAD_ARCHIVE } from '../../../support/compatibility/amqp-spread.ts';
import { restoreFolder } from '../../../support/compatibility/fixtures.ts';
import { root } from '../../../support/source.ts';
import { until } from '../../../support/until.ts';

async function widen(t: ExecutionContext, layout: Layout, shards: number): Promise<void> {
  const folder = restoreFolder(`all-features-${layout}`);
  const nodes = await startNodes(root, layout, folder, () => ({ shards, plugins: '' }));
  t.teardown(async () => {
    await nodes.cluster.stop();
    rmSync(folder, { recursive: true });
  });
  await using client = await nodes.connect();
  const ports = nodes.cluster.nodes.map(({ settings }) => settings['amqp.port'] as number);
  const login = { username: 'app', password: PASSWORD };
  const connect = async (index: number) =>
    (await until(() => open(t, ports[index % ports.length] as number, login), { retryErrors: true })).channel;
  /** Each message has a connection of its own, so that they reach all shards. */
  const publishInTurn = async (exchange: string, key: string): Promise<void> => {
    for (const [index, body] of [...BODIES].entries()) await send(await connect(index), key, body, {}, exchange);
  };
  const channel = await connect(0);
  t.is((await client.admin().describeTopic('amqp')).partitions.length, 1);

  const partitions = ports.length * shards;
  await Promise.all([publishInTurn('', 'jobs'), client.admin().alterTopic('amqp', { partitions })]);
  await connect(1);
  for (const queue of QUEUES) await channel.bindQueue((await channel.assertQueue(queue)).queue, 'events', 'new');
  await publishInTurn('', 'jobs');
  await publishInTurn('events', 'new');
  await send(channel, 'unknown', '?', {}, 'events');

  t.is(await drain(channel, 'jobs'), `unacked${BODIES}${BODIES}`);
  for (const queue of QUEUES) t.is(await drain(channel, queue), BODIES);
  t.is(await drain(channel, 'strays'), '?');
  const widened = await client.admin().describeTopic('amqp');
  if (process.platform === 'linux') t.true(widened.partitions.every((one) => 'end' in one && one.end > 0));
}

test.serial('an old standalone node is widened to two shards', (t) => widen(t, 'standalone', 2));
test.serial('an old cluster is widened to three nodes', (t) => widen(t, 'cluster', 1));

test.serial('a virtual host that was spread over three shards opens on one', async (t) => {
  const data = restoreFolder(SPREAD_ARCHIVE);
  const node = await startAmqpNode({ ...SETTINGS, data, shards: 1 });
  t.teardown(async () => {
    await node.stop();
    rmSync(data, { recursive: true });
  });
  const { channel } = await open(t, node.port);
  await send(channel, '', 'z', {}, 'amq.fanout');
  for (const queue of QUEUES) {
    t.is(await drain(channel, queue), `${BODIES}z`);
    await t.throwsAsync((await open(t, node.port)).channel.checkQueue(`transient-${queue}`), { message: /404/ });
  }
});
