/**
 * The AMQP policies and co-declarers of 0.2.0 keep their effect. A failure here means a breaking change: fix the code
 * instead of recording the folder again.
 */
import { rmSync } from 'node:fs';
import type { Message } from 'amqplib';
import test from 'ava';
import { Management } from '../../../src/admin/rabbitmq/management.ts';
import { drain, send, subscribe, textOf } from '../../support/amqp/harness.ts';
import { startNodes } from '../../support/compatibility/all-features/nodes.ts';
import { readFixture, restoreFolder } from '../../support/compatibility/fixtures.ts';
import { root } from '../../support/source.ts';

const folder = restoreFolder('policies');
const nodes = await startNodes(root, 'standalone', folder, () => ({ plugins: '', 'remote.url': '' }));
const client = await nodes.connect();
const channel = await nodes.amqp();
const strays = await subscribe(channel, 'strays', { noAck: true });

test.after.always(async () => {
  await client.close();
  await nodes.cluster.stop();
  rmSync(folder, { recursive: true });
});

test.serial('policies and operator policies still limit queues and reroute messages', async (t) => {
  t.like(await new Management(client).rows('/', 'policies'), readFixture<object[]>('policies'));
  await send(channel, '', 'x', {}, 'governed');
  await send(channel, 'limited', 'c');
  t.is(textOf(await strays.take(2)), 'xa');
  t.is(await drain(channel, 'limited'), 'bc');
});

test.serial(
  'a binding, an alternate exchange and dead letters work until their last declarer is deleted',
  async (t) => {
    const access = client.access();
    await access.deleteUser('first');
    await send(channel, 'job', 'c', {}, 'orders');
    await send(channel, 'unknown', 'y', {}, 'orders');
    channel.reject((await channel.get('jobs')) as Message, false);
    t.is(textOf(await strays.take(2)), 'ya');
    t.is(await drain(channel, 'jobs'), 'bc');

    await access.deleteUser('second');
    await send(channel, 'job', 'd', {}, 'orders');
    await send(channel, 'strays', 'z');
    t.deepEqual([await drain(channel, 'jobs'), textOf(await strays.take(1))], ['', 'z']);
  },
);
