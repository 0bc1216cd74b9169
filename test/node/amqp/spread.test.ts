/** What must hold whichever coordinators of a virtual host have the queues, and whichever the publishers use. */

import { randomUUID } from 'node:crypto';
import type { Channel, ConfirmChannel, Message, Options } from 'amqplib';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import { type Client, connect } from '../../../src/client/index.ts';
import {
  drain,
  newExchange,
  newQueue,
  open,
  send,
  startAmqpNode,
  subscribe,
  textOf,
} from '../../support/amqp/harness.ts';
import { firstValue } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const WIDTH = 3;
const VHOSTS = Array.from({ length: 14 }, (_, index) => `v${index}`);
let node: Awaited<ReturnType<typeof startAmqpNode>>;
let client: Client;
test.before(async () => {
  node = await startAmqpNode({ 'amqp.vhosts': VHOSTS.join() });
  client = await connect({ server: `127.0.0.1:${node.native.port}` });
});
test.after.always(async () => {
  await client.close();
  await node.stop();
});

const unused = [...VHOSTS];

/** Opens a virtual host of the test's own, in which any {@link WIDTH} consecutive queues have different coordinators. */
async function spreadHost(t: ExecutionContext) {
  const vhost = unused.pop() as string;
  await client.admin().createTopic(`amqp.${vhost}`, { partitions: WIDTH });
  const another = () => open(t, node.port, { vhost });
  const first = await another();
  const queues = async (options: Options.AssertQueue = {}): Promise<string[]> => {
    const names: string[] = [];
    while (names.length < WIDTH) names.push(await newQueue(first.channel, options));
    return names;
  };
  /** After a burst, a connection leaves the primary. On one shard, it then publishes through a random coordinator. */
  const publisher = async (): Promise<ConfirmChannel> => {
    const { channel } = await another();
    await send(channel, 'nowhere', 'x'.repeat(12));
    return channel;
  };
  const publishers = (): Promise<ConfirmChannel[]> => Promise.all(Array.from({ length: 12 }, publisher));
  const exists = async (queue: string): Promise<boolean> =>
    (await another()).channel.checkQueue(queue).then(Boolean, () => false);
  return { ...first, vhost, another, queues, publishers, exists };
}

const readyIn = (channel: Channel, queues: readonly string[]): Promise<number[]> =>
  Promise.all(queues.map(async (queue) => (await channel.checkQueue(queue)).messageCount));

test('a message follows those that were confirmed on other connections, in every queue', async (t) => {
  const { channel, queues, publishers } = await spreadHost(t);
  const names = await queues();
  for (const queue of names) await channel.bindQueue(queue, 'amq.fanout', '');
  const bodies = 'abcdefghijkl';
  for (const [index, publisher] of (await publishers()).entries())
    await send(publisher, '', bodies[index] as string, {}, 'amq.fanout');
  for (const queue of names) t.is(await drain(channel, queue), bodies);
});

test('counts, purges, conditional deletions and reports cover the queues of all coordinators', async (t) => {
  const { channel, vhost, queues, another, exists } = await spreadHost(t);
  const names = await queues();
  for (const queue of names) {
    await send(channel, queue, '123');
    channel.nack((await channel.get(queue)) as Message);
    t.like(await channel.checkQueue(queue), { messageCount: 3, consumerCount: 0 });
    await channel.get(queue);
  }
  const listed = await fetch(`http://127.0.0.1:${node.admin.port}/api/v1/amqp/queues?vhost=${vhost}`);
  t.like(await listed.json(), { items: names.toSorted().map((name) => ({ name, ready: 2, unacked: 1 })) });
  for (const queue of names) {
    await t.throwsAsync((await another()).channel.deleteQueue(queue, { ifEmpty: true }), { message: /not empty/ });
    t.is((await channel.purgeQueue(queue)).messageCount, 2);
    const inbox = await subscribe(channel, queue);
    await t.throwsAsync((await another()).channel.deleteQueue(queue, { ifUnused: true }), { message: /in use/ });
    t.is((await channel.deleteQueue(queue, { ifEmpty: true })).messageCount, 0);
    t.deepEqual(await inbox.take(1), [null as unknown as Message]);
    t.false(await exists(queue));
  }
});

test('an auto-delete queue is gone with the cancel of its last consumer, and takes its exchange along', async (t) => {
  const { channel, queues, another, exists } = await spreadHost(t);
  const returned: Message[] = [];
  channel.on('return', (message) => returned.push(message));
  const exchange = await newExchange(channel, 'fanout', { autoDelete: true });
  const names = await queues({ autoDelete: true });
  for (const queue of names) await channel.bindQueue(queue, exchange, '');
  for (const [index, queue] of names.entries()) {
    await channel.cancel((await subscribe(channel, queue)).consumerTag);
    await send(channel, queue, '1', { mandatory: true });
    t.is(returned.length, index + 1);
    t.false(await exists(queue));
  }
  await t.throwsAsync((await another()).channel.checkExchange(exchange), { message: /404/ });
});

test('exclusive queues end with their connection, and unused ones expire', async (t) => {
  const { connection, queues, another, exists, vhost } = await spreadHost(t);
  const exclusive = await queues({ exclusive: true });
  for (const queue of exclusive) await t.throwsAsync((await another()).channel.get(queue), { message: /405/ });
  await queues({ expires: 50 });
  await connection.close();
  for (const queue of exclusive) t.false(await exists(queue));
  await until('the queues have expired', async () => {
    const listed = await fetch(`http://127.0.0.1:${node.admin.port}/api/v1/amqp/queues?vhost=${vhost}`);
    return ((await listed.json()) as { total: number }).total === 0;
  });
});

test('every publisher gets a nack from a full queue, and a return if no queue matches', async (t) => {
  const { channel, queues, publishers } = await spreadHost(t);
  await queues();
  const limited = await newQueue(channel, { maxLength: 1, overflow: 'reject-publish' } as Options.AssertQueue);
  for (const publisher of await publishers()) {
    const returned: Message[] = [];
    publisher.on('return', (message) => returned.push(message));
    await send(publisher, limited, '1', { mandatory: true });
    await t.throwsAsync(send(publisher, limited, '2'), { message: /nacked/ });
    await send(publisher, 'missing', '3', { mandatory: true });
    t.deepEqual([await drain(channel, limited), textOf(returned)], ['1', '3']);
  }
});

test('the dead letter that a confirmed message has pushed out can be fetched at once', async (t) => {
  const { channel, queues } = await spreadHost(t);
  const dead = await newQueue(channel);
  for (const queue of await queues({ maxLength: 1, deadLetterExchange: '', deadLetterRoutingKey: dead })) {
    await send(channel, queue, '12');
    t.is(await drain(channel, dead), '1');
  }
});

test('a declaration that overtakes unconfirmed messages counts them, and creates a deleted queue after them', async (t) => {
  const { channel, queues, another } = await spreadHost(t);
  const { channel: other } = await another();
  const countsOf = async (queue: string): Promise<number[]> => {
    const counts: number[] = [];
    while (counts.length < 6) {
      channel.sendToQueue(queue, Buffer.from('x'));
      counts.push((await channel.assertQueue(queue)).messageCount);
    }
    return counts;
  };
  await other.prefetch(8);
  for (const queue of await queues()) {
    t.deepEqual(await countsOf(queue), [1, 2, 3, 4, 5, 6]);
    await channel.waitForConfirms();
    await (await subscribe(other, queue)).take(6);
    t.deepEqual(await countsOf(queue), [0, 0, 1, 2, 3, 4]);
    await channel.waitForConfirms();
    await other.deleteQueue(queue);
    t.deepEqual(await countsOf(queue), [0, 1, 2, 3, 4, 5]);
  }
});

test('a new or deleted exchange is so at once for every publisher', async (t) => {
  const { channel, publishers } = await spreadHost(t);
  for (const publisher of await publishers()) {
    const exchange = await newExchange(channel, 'direct');
    await send(publisher, '', '1', {}, exchange);
    await channel.deleteExchange(exchange);
    await t.throwsAsync(send(publisher, '', '2', {}, exchange));
  }
});

test('the queues of a channel share its prefetch limit and take turns, and no further message is held', async (t) => {
  const { channel, queues, another } = await spreadHost(t);
  const names = [...(await queues()), ...(await queues({ arguments: { 'x-single-active-consumer': true } }))];
  for (const queue of names) await send(channel, queue, '0123456789');
  const { channel: worker } = await another();
  const received: Message[] = [];
  await worker.prefetch(2, true);
  for (const queue of names) await worker.consume(queue, (message) => received.push(message as Message));
  for (let acked = 0; acked < 60; acked++) {
    const expected = Math.min(60, acked + 2);
    await until(() => received.length >= expected);
    if (acked % 20 === 0)
      t.is(
        (await readyIn(channel, names)).reduce((sum, ready) => sum + ready),
        60 - expected,
      );
    t.is(received.length, expected);
    worker.ack(received[acked] as Message);
  }
  const from = (messages: Message[], queue: string) => messages.filter(({ fields }) => fields.routingKey === queue);
  for (const queue of names) {
    t.is(textOf(from(received, queue)), '0123456789');
    t.not(from(received.slice(0, 20), queue).length, 0);
  }
});

test('streams share a prefetch limit too, and lifting it releases all messages', async (t) => {
  const { channel, queues } = await spreadHost(t);
  const received: Message[] = [];
  await channel.prefetch(1, true);
  for (const queue of await queues({ arguments: { 'x-queue-type': 'stream' } })) {
    await send(channel, queue, '123');
    await channel.consume(queue, (message) => received.push(message as Message), {
      arguments: { 'x-stream-offset': 'first' },
    });
  }
  for (let acked = 0; acked < 5; acked++) {
    await until(() => received.length > acked);
    t.is(received.length, acked + 1);
    channel.ack(received[acked] as Message);
  }
  await channel.prefetch(0, true);
  await until(() => received.length === 9);
});

test('a transaction settles the deliveries of several coordinators', async (t) => {
  const { channel, queues, another } = await spreadHost(t);
  const names = await queues();
  for (const queue of names) await send(channel, queue, '1');
  const worker = (await (await another()).connection.createChannel()) as Channel & {
    rpc(method: number, fields: object, reply: number): Promise<unknown>;
  };
  const TX = 90 << 16;
  await worker.rpc(TX | 10, {}, TX | 11);
  for (const queue of names) worker.nack((await worker.get(queue)) as Message);
  t.deepEqual(await readyIn(channel, names), [0, 0, 0]);
  await worker.rpc(TX | 20, {}, TX | 21);
  t.deepEqual(await readyIn(channel, names), [1, 1, 1]);
});

test('a newly mapped exchange reaches all queues, from publishers, dead letters and producers', async (t) => {
  const { channel, vhost, queues, publishers } = await spreadHost(t);
  const names = await queues();
  const exchange = await newExchange(channel, 'fanout');
  const dying = await queues({ deadLetterExchange: exchange, maxLength: 0 });
  for (const queue of names) await channel.bindQueue(queue, exchange, '');
  const others = await publishers();
  const topic = randomUUID();
  await client.admin().createTopic(topic, { partitions: 1, settings: { amqpExchange: exchange, amqpVhost: vhost } });
  await Promise.all(others.map((publisher) => send(publisher, '', 'p', {}, exchange)));
  for (const queue of dying) await send(channel, queue, 'd');
  await client.producer().send({ topic, value: 'k' });
  for (const queue of names) {
    const all = await (await subscribe(channel, queue, { noAck: true })).take(others.length + WIDTH + 1);
    t.is([...textOf(all)].sort().join(''), `dddk${'p'.repeat(others.length)}`);
  }
  t.is(await firstValue(client, topic), 'p');
});
