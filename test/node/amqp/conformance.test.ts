/** Behavior that the broker shares with RabbitMQ. With AMQP_PEER_PORT, the tests run against a local RabbitMQ instead. */
import { randomBytes, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { Message } from 'amqplib';
import test from 'ava';
import { decodeName } from '../../../src/protocols/amqp/names.ts';
import { errorCases } from '../../support/amqp/error-cases.ts';
import {
  boundQueue,
  drain,
  newExchange,
  newQueue,
  open,
  send,
  startAmqpNode,
  subscribe,
  textOf,
} from '../../support/amqp/harness.ts';
import { login, type Step, Wire } from '../../support/amqp-wire.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

const node = process.env.AMQP_PEER_PORT ? undefined : await startAmqpNode({ shards: shardsOr(2) });
const port = node?.port ?? Number(process.env.AMQP_PEER_PORT);
test.after.always(() => node?.stop());

test('errors close the channel or the connection with the expected code', async (t) => {
  const differences: string[] = [];
  for (const title of Object.keys(errorCases('', ''))) {
    const [queue, exchange] = [randomUUID(), randomUUID()];
    const [expected, ...steps] = errorCases(queue, exchange)[title] ?? [];
    const wire = await Wire.open(port);
    await wire
      .send(
        ['queue.declare', { queue, durable: true }],
        ['exchange.declare', { exchange, type: 'fanout', durable: true }],
        ['queue.bind', { queue, exchange }],
      )
      .next('queue.bind-ok');
    const actual = await wire.outcome(...steps);
    if (actual !== expected) differences.push(`${title}: expected ${expected}, got ${actual}`);
  }
  t.deepEqual(differences, []);
});

test('workers share a queue within their prefetch, and get the messages of a closed worker', async (t) => {
  const [{ channel }, second] = [await open(t, port), await open(t, port)];
  const queue = await newQueue(channel);
  for (const one of [channel, second.channel]) await one.prefetch(2);
  const [a, b] = [await subscribe(channel, queue), await subscribe(second.channel, queue)];
  await send(channel, queue, '12345', { persistent: true });
  t.deepEqual([textOf(await a.take(2)), textOf(await b.take(2))], ['13', '24']);
  t.like(await channel.checkQueue(queue), { messageCount: 1, consumerCount: 2 });
  await second.connection.close();
  await until('the messages are back', async () => (await channel.checkQueue(queue)).messageCount === 3);
  channel.ackAll();
  const again = await a.take(2);
  t.is(textOf(again), '24');
  t.true(again.every(({ fields }) => fields.redelivered));
  await channel.recover();
  t.is(textOf(await a.take(2)), '24');
  t.like(await channel.purgeQueue(queue), { messageCount: 1 });
});

test('a global prefetch limits all consumers of a channel and can be raised', async (t) => {
  const { channel } = await open(t, port);
  const [a, b] = [await newQueue(channel), await newQueue(channel)];
  await channel.prefetch(1, true);
  const [first, second] = [await subscribe(channel, a), await subscribe(channel, b)];
  await send(channel, a, '1');
  const held = await first.next();
  await send(channel, b, '23');
  t.is((await channel.checkQueue(b)).messageCount, 2);
  channel.ack(held);
  t.is(textOf(await second.take(1)), '2');
  await channel.prefetch(2, true);
  t.is(textOf(await second.take(1)), '3');
});

test('queues take turns under a shared prefetch limit, which a limit per consumer lifts', async (t) => {
  const { channel } = await open(t, port);
  const queues = [await newQueue(channel), await newQueue(channel), await newQueue(channel)];
  for (const queue of queues) await send(channel, queue, 'x'.repeat(30));
  await channel.prefetch(1, true);
  const received: Message[] = [];
  for (const queue of queues) await channel.consume(queue, (message) => received.push(message as Message));
  for (let acked = 0; acked < 20; acked++) {
    await until(() => received.length > acked);
    channel.ack(received[acked] as Message);
  }
  t.is(new Set(received.map(({ fields }) => fields.routingKey)).size, 3);
  await channel.prefetch(5);
  await until('the shared limit is gone', () => received.length === 90);
});

for (const [type, expected] of Object.entries({
  fanout: { a: '01234', other: '01234' },
  direct: { a: '1', '': '0', 'a.*': '' },
  topic: { '#': '01234', '*': '1', 'a.*': '2', 'a.#': '1234', '#.c': '34', 'a.*.c': '34', '#.b.#': '23', '': '0' },
}))
  test(`a ${type} exchange routes by its bindings`, async (t) => {
    const { channel } = await open(t, port);
    const exchange = await newExchange(channel, type);
    const queues = await Promise.all(Object.keys(expected).map((key) => boundQueue(channel, exchange, key)));
    for (const [index, key] of ['', 'a', 'a.b', 'a.b.c', 'a..c'].entries())
      await send(channel, key, `${index}`, {}, exchange);
    t.deepEqual(await Promise.all(queues.map((queue) => drain(channel, queue))), Object.values(expected));
  });

test('a headers exchange matches all or any values', async (t) => {
  const { channel } = await open(t, port);
  const exchange = await newExchange(channel, 'headers');
  const bindings = [{ a: 1, b: 'x' }, { 'x-match': 'any', a: 1, b: 'x' }, { b: null }];
  const queues = await Promise.all(bindings.map((args) => boundQueue(channel, exchange, '', args)));
  for (const [index, headers] of [
    { a: { '!': 'long', value: 1 }, b: 'x' },
    { a: 1 },
    { a: '1', b: 'y' },
    { b: Buffer.from('x') },
  ].entries())
    await send(channel, '', `${index}`, { headers }, exchange);
  t.deepEqual(await Promise.all(queues.map((queue) => drain(channel, queue))), ['0', '013', '023']);
});

test('a consistent-hash exchange spreads values by weight, and keeps each in one queue', async (t) => {
  const { channel } = await open(t, port);
  const keys = Array.from({ length: 200 }, (_, index) => String.fromCharCode(0x100 + index));
  for (const args of [{}, { 'hash-header': 'id' }, { 'hash-property': 'message_id' }]) {
    const exchange = await newExchange(channel, 'x-consistent-hash', { arguments: args });
    const queues = [await boundQueue(channel, exchange, '1'), await boundQueue(channel, exchange, '4')];
    for (const key of [...keys, ...keys]) {
      const options = {
        messageId: 'hash-property' in args ? key : '',
        headers: { id: 'hash-header' in args ? key : '' },
      };
      channel.publish(exchange, Object.keys(args).length === 0 ? key : '', Buffer.from(key), options);
    }
    await channel.waitForConfirms();
    const sets: Set<string>[] = [];
    for (const queue of queues) {
      const { messageCount } = await channel.checkQueue(queue);
      sets.push(new Set(textOf(await (await subscribe(channel, queue, { noAck: true })).take(messageCount))));
    }
    const [light = 0, heavy = 0] = sets.map(({ size }) => size);
    t.true(light + heavy === keys.length && light > 0 && light < heavy, `${light} and ${heavy} values`);
  }
});

test('a binding applies exactly to the messages that are published while it exists', async (t) => {
  const { channel } = await open(t, port);
  const [exchange, queue] = [await newExchange(channel, 'fanout'), await newQueue(channel)];
  channel.publish(exchange, '', Buffer.from('1'));
  await channel.bindQueue(queue, exchange, '');
  channel.publish(exchange, '', Buffer.from('2'));
  await channel.unbindQueue(queue, exchange, '');
  channel.publish(exchange, '', Buffer.from('3'));
  t.is(await drain(channel, queue), '2');
});

test('messages follow alternate exchanges, exchange cycles, CC and BCC, and arrive once', async (t) => {
  const { channel } = await open(t, port);
  const [a, b] = [await newExchange(channel, 'fanout'), await newExchange(channel, 'fanout')];
  await channel.bindExchange(a, b, '');
  await channel.bindExchange(b, a, '');
  const exchange = await newExchange(channel, 'direct', { alternateExchange: a });
  const [rest, copy, blind] = [
    await boundQueue(channel, b),
    await boundQueue(channel, exchange, 'cc'),
    await boundQueue(channel, exchange, 'bcc'),
  ];
  await send(channel, 'none', '1', {}, exchange);
  await send(channel, 'none', '2', { CC: ['cc', 'cc'], BCC: ['bcc'] }, exchange);
  t.deepEqual([await drain(channel, rest), await drain(channel, copy)], ['1', '2']);
  t.deepEqual(((await channel.get(blind)) as Message).properties.headers, { CC: ['cc', 'cc'] });
});

test('an unroutable mandatory message is returned before its confirm', async (t) => {
  const { channel } = await open(t, port);
  const returned: Message[] = [];
  channel.on('return', (message) => returned.push(message));
  await send(channel, await newQueue(channel), '1', { mandatory: true });
  await send(channel, 'nowhere', '2', { mandatory: true });
  t.is(textOf(returned), '2');
  t.like(returned[0]?.fields, { replyCode: 312, routingKey: 'nowhere' });
});

test('properties, typed headers and bodies of any size arrive unchanged', async (t) => {
  const { channel } = await open(t, port, { frameMax: 8_192 });
  const queue = await newQueue(channel);
  const headers = {
    text: 'é',
    small: -1,
    big: 2 ** 40,
    real: 0.1,
    flag: false,
    none: null,
    raw: Buffer.of(255),
    list: [1, { a: 'b' }],
    priority: 'high',
    'amqp.exchange': 'other',
  };
  const properties = {
    contentType: 'a',
    contentEncoding: 'b',
    deliveryMode: 2,
    priority: 200,
    correlationId: 'c',
    replyTo: 'd',
    expiration: '600000',
    messageId: 'e',
    timestamp: 1_700_000_000,
    type: 'f',
    userId: 'guest',
    appId: '',
    headers,
  };
  const inbox = await subscribe(channel, queue, { noAck: true });
  for (const body of [0, 8_184, 3_000_000, 8_185].map((size) => randomBytes(size))) {
    channel.sendToQueue(queue, body, properties);
    const message = await inbox.next();
    t.deepEqual(message.properties, { ...properties, clusterId: undefined });
    t.true(message.content.equals(body));
  }
});

test('a header that nearly fills a frame arrives, also as a dead letter', async (t) => {
  const { channel } = await open(t, port);
  const dead = await newQueue(channel);
  const queue = await newQueue(channel, { deadLetterExchange: '', deadLetterRoutingKey: dead });
  const wire = await Wire.open(port);
  const stack = 'x'.repeat(129_000);
  t.is(await wire.outcome(['basic.publish', { routingKey: queue, properties: { stack } }]), 'ok');
  const { channel: reader } = await open(t, port, { frameMax: 131_072 });
  reader.reject(await (await subscribe(reader, queue)).next(), false);
  t.like((await (await subscribe(reader, dead)).next()).properties.headers, { stack, 'x-first-death-queue': queue });
});

test('a routing key and header names may have any bytes', async (t) => {
  const { channel } = await open(t, port);
  const exchange = await newExchange(channel, 'topic');
  const queue = await boundQueue(channel, exchange, 'é.*');
  const [key, name] = [Buffer.from('c3a92ee9ff', 'hex'), Buffer.from('68f47465', 'hex')];
  const wire = await Wire.open(port);
  const chunks: Buffer[] = [];
  wire.send(['basic.publish', { exchange, routingKey: decodeName(key), properties: { [decodeName(name)]: 1 } }]);
  await wire.send(['basic.qos']).next('basic.qos-ok');
  wire.socket.removeAllListeners('data').on('data', (chunk: Buffer) => chunks.push(chunk));
  wire.send(['basic.consume', { queue }]);
  await t.notThrowsAsync(until(() => [key, name].every((bytes) => Buffer.concat(chunks).includes(bytes))));
  wire.socket.destroy();
});

test('a time to live starts in the queue, so a waiting consumer gets every message', async (t) => {
  const { channel } = await open(t, port);
  const [queue, unread] = [await newQueue(channel), await newQueue(channel, { messageTtl: 0 })];
  const inbox = await subscribe(channel, queue, { noAck: true });
  for (const body of '0101010101') {
    await send(channel, queue, body, { expiration: body });
    channel.sendToQueue(unread, Buffer.from(body));
    t.false(await channel.get(unread));
  }
  t.is(textOf(await inbox.take(10)), '0101010101');
});

test('RPC works with a server-named queue and with direct reply-to', async (t) => {
  const [{ channel }, { channel: server }] = [await open(t, port), await open(t, port)];
  const queue = await newQueue(server);
  const requests = await subscribe(server, queue);
  for (const replyTo of [(await channel.assertQueue('', { exclusive: true })).queue, 'amq.rabbitmq.reply-to']) {
    const replies = await subscribe(channel, replyTo, { noAck: true });
    await send(channel, queue, '?', { replyTo, correlationId: '7' });
    const { properties } = await requests.next();
    await send(server, properties.replyTo, '!', { correlationId: properties.correlationId });
    t.is((await replies.next()).properties.correlationId, '7');
  }
});

test('exclusive, auto-delete and expiring queues and auto-delete exchanges disappear', async (t) => {
  const { channel, connection } = await open(t, port);
  const check = async (queue: string) => (await Wire.open(port)).outcome(['queue.purge', { queue }]);
  const [exclusive, automatic] = [
    await newQueue(channel, { exclusive: true }),
    await newQueue(channel, { autoDelete: true }),
  ];
  const exchange = await newExchange(channel, 'direct', { autoDelete: true });
  await channel.bindQueue(automatic, exchange, '');
  t.deepEqual([await check(exclusive), await check(automatic)], ['channel 405', 'ok']);
  await subscribe(channel, automatic);
  const expiring = await newQueue(channel, { expires: 50 });
  await connection.close();
  for (const queue of [exclusive, automatic, expiring])
    await until('the queue is gone', async () => (await check(queue)) === 'channel 404');
  t.is(await (await Wire.open(port)).outcome(['basic.publish', { exchange }]), 'channel 404');
});

test('rejected, expired, excess and poison messages are dead-lettered with their history', async (t) => {
  const { channel } = await open(t, port);
  const deadLetterExchange = await newExchange(channel, 'fanout');
  const dead = await subscribe(channel, await boundQueue(channel, deadLetterExchange));
  const causes = {
    rejected: {},
    expired: { 'x-message-ttl': 0 },
    maxlen: { 'x-max-length': 0 },
    delivery_limit: { 'x-queue-type': 'quorum', 'x-delivery-limit': 1 },
  };
  for (const [reason, args] of Object.entries(causes)) {
    const queue = await newQueue(channel, { deadLetterExchange, arguments: args });
    await send(channel, queue, '1');
    if (reason === 'rejected' || reason === 'delivery_limit')
      await channel.consume(queue, (message) => channel.reject(message as Message, reason !== 'rejected'));
    const { fields, properties } = await dead.next();
    t.like(fields, { exchange: deadLetterExchange, routingKey: queue });
    t.like(properties.headers, {
      'x-first-death-reason': reason,
      'x-death': [{ reason, queue, count: 1, exchange: '', 'routing-keys': [queue] }],
    });
  }
});

test('a retry loop counts its rounds, and a cycle without a reject drops the message', async (t) => {
  const { channel } = await open(t, port);
  const work = randomUUID();
  const wait = await newQueue(channel, { messageTtl: 5, deadLetterExchange: '', deadLetterRoutingKey: work });
  await channel.assertQueue(work, { deadLetterExchange: '', deadLetterRoutingKey: wait });
  const inbox = await subscribe(channel, work);
  await send(channel, work, '1');
  for (let round = 0; round < 2; round++) channel.nack(await inbox.next(), false, false);
  t.like((await inbox.next()).properties.headers, {
    'x-death': [
      { queue: wait, count: 2 },
      { queue: work, count: 2 },
    ],
  });

  const deadLetterExchange = await newExchange(channel, 'fanout');
  const looping = await newQueue(channel, { deadLetterExchange });
  await channel.bindQueue(looping, deadLetterExchange, '');
  const dead = await subscribe(channel, await boundQueue(channel, deadLetterExchange));
  await send(channel, looping, '1', { expiration: 1 });
  t.like((await dead.next()).properties, {
    expiration: undefined,
    headers: { 'x-death': [{ 'original-expiration': '1' }] },
  });
  t.is(await drain(channel, looping), '');
});

test('a message that is published again with its headers starts a new history', async (t) => {
  const { channel } = await open(t, port);
  const delayBefore = (deadLetterRoutingKey: string) =>
    newQueue(channel, { messageTtl: 1, deadLetterExchange: '', deadLetterRoutingKey });
  const work = await newQueue(channel);
  const second = await delayBefore(work);
  const first = await delayBefore(second);
  const inbox = await subscribe(channel, work);
  let headers: object | undefined;
  for (const path of [[first, second], [first, second], [second]]) {
    await send(channel, path[0] as string, '1', { headers });
    const received = (await inbox.next()).properties.headers;
    t.deepEqual(
      received?.['x-death']?.map(({ queue, count }) => [queue, count]),
      path.map((queue) => [queue, 1]).reverse(),
    );
    t.is(received?.['x-first-death-queue'], path[0]);
    headers = received;
  }
});

test('length limits drop the head or nack the publisher, and priorities reorder', async (t) => {
  const { channel } = await open(t, port);
  const dropping = await newQueue(channel, { maxLength: 2 });
  await send(channel, dropping, '123');
  t.is(await drain(channel, dropping), '23');
  const ranked = await newQueue(channel, { maxPriority: 5 });
  for (const priority of [1, 5, 0, 9]) await send(channel, ranked, `${priority}`, { priority });
  t.is(await drain(channel, ranked), '5910');
  const refusing = await newQueue(channel, { maxLength: 2, arguments: { 'x-overflow': 'reject-publish' } });
  await t.throwsAsync(send(channel, refusing, '123'), { message: /nacked/ });
  t.is(await drain(channel, refusing), '12');
});

test('a single active or high-priority consumer gets all messages, and deleting the queue cancels the next', async (t) => {
  const { channel } = await open(t, port);
  for (const single of [true, false]) {
    const queue = await newQueue(channel, { arguments: { 'x-single-active-consumer': single } });
    const [first, second] = [
      await subscribe(channel, queue, single ? {} : { priority: 1 }),
      await subscribe(channel, queue),
    ];
    await send(channel, queue, '12');
    t.is(textOf(await first.take(2)), '12');
    await channel.cancel(first.consumerTag);
    await send(channel, queue, '3');
    t.is(textOf(await second.take(1)), '3');
    const cancelled = once(channel, 'cancel');
    await channel.deleteQueue(queue);
    await cancelled;
    t.deepEqual(second.received, [null]);
  }
});

test('a quorum queue delivers two high-priority messages for each other one', async (t) => {
  const { channel } = await open(t, port);
  const queue = await newQueue(channel, { arguments: { 'x-queue-type': 'quorum' } });
  await send(channel, queue, 'abc', { priority: 4 });
  await send(channel, queue, 'VWXYZ', { priority: 5 });
  t.is(await drain(channel, queue), 'VWaXYbZc');
});

test('in a quorum queue, a consumer of higher priority takes over once the active one has acked', async (t) => {
  const { channel } = await open(t, port);
  const queue = await newQueue(channel, { arguments: { 'x-queue-type': 'quorum', 'x-single-active-consumer': true } });
  const low = await subscribe(channel, queue);
  await send(channel, queue, '1');
  const held = await low.next();
  const high = await subscribe(channel, queue, { priority: 9 });
  await send(channel, queue, '2');
  t.is((await channel.checkQueue(queue)).messageCount, 1);
  channel.ack(held);
  t.deepEqual([textOf(await high.take(1)), low.received], ['2', []]);
});

test('the unacked messages of a cancelled consumer do not hold up a later takeover', async (t) => {
  const [{ channel }, other] = [await open(t, port), await open(t, port)];
  const queue = await newQueue(channel, { arguments: { 'x-queue-type': 'quorum', 'x-single-active-consumer': true } });
  const cancelled = await subscribe(channel, queue);
  await send(channel, queue, '1');
  await cancelled.next();
  await subscribe(other.channel, queue);
  await channel.cancel(cancelled.consumerTag);
  const high = await subscribe(channel, queue, { priority: 9 });
  await send(channel, queue, '2');
  t.is(textOf(await high.take(1)), '2');
});

test('basic.get is served beside the single active consumer of a classic queue', async (t) => {
  const { channel } = await open(t, port);
  const queue = await newQueue(channel, { arguments: { 'x-single-active-consumer': true } });
  await channel.prefetch(1);
  await subscribe(channel, queue);
  await send(channel, queue, '123');
  t.is(await drain(channel, queue), '23');
});

test('the reply to queue.delete precedes the cancel of a consumer on the same channel', async (t) => {
  const queue = await newQueue((await open(t, port)).channel);
  const wire = await Wire.open(port);
  await wire.send(['basic.consume', { queue }]).next('basic.consume-ok');
  await wire.send(['queue.delete', { queue }]).next('queue.delete-ok');
  t.like(await wire.next('basic.cancel'), { name: 'basic.cancel' });
  wire.socket.destroy();
});

test('a failed login closes the socket of a client that cannot handle connection.close', async (t) => {
  const [name, fields] = login('guest', 'wrong') as readonly ['connection.start-ok', object];
  t.is(await new Wire(port).send([name, { ...fields, clientProperties: Buffer.alloc(0) }]).next(), undefined);
});

test("a transaction's messages are checked and routed when they are published", async (t) => {
  const { channel } = await open(t, port);
  const exchange = await newExchange(channel, 'fanout');
  const [early, late] = [await boundQueue(channel, exchange), await newQueue(channel)];
  const transact = async (...steps: Step[]) =>
    (await Wire.open(port)).outcome(['tx.select'], ['basic.publish', { exchange }], ...steps, ['tx.commit']);
  t.is(await transact(['basic.publish', { exchange: randomUUID() }]), 'channel 404');
  t.is(await drain(channel, early), '');
  t.is(await transact(['queue.unbind', { queue: early, exchange }], ['queue.bind', { queue: late, exchange }]), 'ok');
  t.deepEqual([await drain(channel, early), await drain(channel, late)], ['x', '']);
  t.is(await transact(['exchange.delete', { exchange }]), 'ok');
  t.is(await drain(channel, late), 'x');
});

test('a transaction applies publishes and acks at commit, and forgets them at rollback', async (t) => {
  const { channel } = await open(t, port);
  const queue = await newQueue(channel);
  await send(channel, queue, '1');
  const wire = await Wire.open(port);
  const work = [
    ['basic.ack', { deliveryTag: 1 }],
    ['basic.publish', { routingKey: queue }],
  ] as const;
  await wire
    .send(['tx.select'], ['basic.get', { queue }], ...work, ['tx.rollback'], ...work, ['basic.qos'])
    .next('basic.qos-ok');
  t.is(await drain(channel, queue), '');
  t.like(await wire.send(['tx.commit']).next('tx.commit-ok'), { name: 'tx.commit-ok' });
  t.is(await wire.outcome(), 'ok');
  t.is(await drain(channel, queue), 'x');
});

test('each consumer reads a stream from its own offset', async (t) => {
  const { channel } = await open(t, port);
  const queue = await newQueue(channel, { arguments: { 'x-queue-type': 'stream', 'x-max-age': '1D' } });
  for (const body of '012') await send(channel, queue, body);
  await channel.prefetch(2);
  const starts = ['first', 1, 'last', 'next', { '!': 'timestamp', value: 1 }];
  const inboxes = await Promise.all(
    starts.map((start) => subscribe(channel, queue, { arguments: { 'x-stream-offset': start } })),
  );
  await send(channel, queue, '3');
  for (const [index, inbox] of inboxes.entries())
    for (let offset = index % 4; offset <= 3; offset++) {
      const message = await inbox.next();
      t.deepEqual([textOf([message]), message.properties.headers?.['x-stream-offset']], [`${offset}`, offset]);
      channel.ack(message);
    }
});

test('a stream ignores expiration, and a consumer can filter it', async (t) => {
  const { channel } = await open(t, port);
  const queue = await newQueue(channel, { arguments: { 'x-queue-type': 'stream' } });
  for (const body of 'ab-cab')
    await send(channel, queue, body, { expiration: 0, headers: body === '-' ? {} : { 'x-stream-filter-value': body } });
  await channel.prefetch(10);
  const cases = {
    'ab-cab': {},
    bb: { 'x-stream-filter': 'b' },
    'a-ca': { 'x-stream-filter': ['a', 'c'], 'x-stream-match-unfiltered': true },
  };
  for (const [expected, args] of Object.entries(cases)) {
    const inbox = await subscribe(channel, queue, { arguments: { 'x-stream-offset': 'first', ...args } });
    t.is(textOf(await inbox.take(expected.length)), expected);
  }
});

test('the broker sends heartbeats and closes a silent connection', async (t) => {
  const wire = await Wire.open(port, undefined, { heartbeat: 1 });
  t.is(await wire.next(), undefined);
  t.true(wire.heartbeats > 0);
});
