/** Virtual hosts, other protocols, delays, limits and malformed input. */
import { once } from 'node:events';
import { connect as connectSocket } from 'node:net';
import type { Message } from 'amqplib';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { tableField, textField } from '../../../src/protocols/amqp/table.ts';
import { BARE_PUBLISH, contentHeader } from '../../support/amqp/error-cases.ts';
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
import { frame, login, type Step, table, tune, Wire } from '../../support/amqp-wire.ts';
import { Wire as MqttWire } from '../../support/mqtt-wire.ts';
import { firstValue } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const node = await startAmqpNode({
  'mqtt.port': 0,
  'amqp.vhosts': '/,__proto__,listed,full,streams,small',
  'amqp.ackTimeoutMs': 200,
  'topics.engine': 'local',
});
const { port } = node;
const client = await connect({ server: `127.0.0.1:${node.native.port}` });
const NO_ACK = { noAck: true };
test.after.always(async () => {
  await client.close();
  await node.stop();
});

test('a dead letter that another protocol sends again with all its headers is not taken for a cycle', async (t) => {
  const { channel } = await open(t, port);
  const delayBefore = (deadLetterRoutingKey: string) =>
    newQueue(channel, { messageTtl: 1, deadLetterExchange: '', deadLetterRoutingKey });
  const work = await newQueue(channel);
  const first = await delayBefore(await delayBefore(work));
  const inbox = await subscribe(channel, work, NO_ACK);
  await send(channel, first, '1');
  for await (const { key, headers } of client.reader({ topic: 'amqp' })) {
    if (String(key) !== work) continue;
    await client
      .producer()
      .send({ topic: 'amqp', key: first, value: '2', headers: headers.map((one) => [one.key, one.value]) });
    break;
  }
  t.is(textOf(await inbox.take(2)), '12');
});

test('virtual hosts are separate, and prototype names are ordinary', async (t) => {
  const [{ channel }, { channel: other }] = [await open(t, port, { vhost: '__proto__' }), await open(t, port)];
  for (const name of ['__proto__', 'constructor']) {
    for (const one of [channel, other]) await one.assertQueue(name, { arguments: { constructor: 1 } });
    await channel.assertExchange(name, 'topic');
    await channel.bindQueue(name, name, name);
    await send(channel, name, '1', { headers: { constructor: 1 } }, name);
    t.deepEqual([await drain(channel, name), await drain(other, name)], ['1', '']);
  }
});

test('AMQP, MQTT and native clients share the messages of a mapped topic', async (t) => {
  const { channel } = await open(t, port);
  const settings = { amqpExchange: 'amq.topic' };
  await client.admin().createTopic('sensors', { partitions: 2, settings: { ...settings, mqttPrefix: 'sensors' } });
  await t.throwsAsync(client.admin().createTopic('second', { settings }), { message: /already mapped/ });
  const queue = await boundQueue(channel, 'amq.topic', '*.temp');
  const device = await MqttWire.connect(node.portOf('mqtt'));
  await device.subscribe('sensors/a/#');
  await send(channel, 'a.temp', '1', {}, 'amq.topic');
  t.deepEqual(await device.take(), ['sensors/a/temp=1']);
  t.is(await firstValue(client, 'sensors'), '1');
  const inbox = await subscribe(channel, queue, NO_ACK);
  await inbox.next();
  await device.publish('sensors/b/temp', '2', {
    properties: { contentType: 'text/plain', userProperties: { tag: ['a', 'b'] } },
  });
  t.like(await inbox.next(), {
    fields: { exchange: 'amq.topic', routingKey: 'b.temp' },
    properties: { contentType: 'text/plain', headers: { tag: ['a', 'b'] } },
  });
  await client.producer().send({ topic: 'amqp', key: queue, value: '3' });
  t.is(textOf(await inbox.take(1)), '3');
  await device.disconnect();
});

test('a delayed exchange holds a message until it is due', async (t) => {
  const { channel } = await open(t, port);
  const exchange = await newExchange(channel, 'x-delayed-message', { arguments: { 'x-delayed-type': 'direct' } });
  const inbox = await subscribe(channel, await boundQueue(channel, exchange, 'a'), NO_ACK);
  for (const [index, delay] of [3_600_000, 0, 50].entries())
    await send(channel, 'a', `${index}`, { headers: { 'x-delay': delay } }, exchange);
  t.is(textOf(await inbox.take(2)), '12');
});

test('a delayed exchange also delays dead letters and the messages of other exchanges, once', async (t) => {
  const { channel } = await open(t, port);
  const delayed = await newExchange(channel, 'x-delayed-message', { arguments: { 'x-delayed-type': 'fanout' } });
  const inbox = await subscribe(channel, await boundQueue(channel, delayed), NO_ACK);
  const bound = await newExchange(channel, 'fanout');
  await channel.bindExchange(delayed, bound, '');
  const paths = [
    [delayed, ''],
    [bound, ''],
    [await newExchange(channel, 'fanout', { alternateExchange: delayed }), ''],
    ['', await newQueue(channel, { deadLetterExchange: delayed, maxLength: 0 })],
  ] as const;
  channel.on('return', () => t.fail('a delayed message was returned'));
  for (const [exchange, key] of paths) {
    await send(channel, key, 'L', { mandatory: true, headers: { 'x-delay': 2 ** 32 - 1 } }, exchange);
    await send(channel, key, 's', { headers: { 'x-delay': 20 } }, exchange);
    const { content, properties } = await inbox.next();
    t.deepEqual([`${content}`, properties.headers?.['x-delay']], ['s', -20]);
  }
  const tooLong = send(channel, '', 'x', { headers: { 'x-delay': 2 ** 32 } }, delayed);
  await t.throwsAsync(tooLong);
});

test('at-least-once dead letters wait for their exchange, a binding, and room in the target', async (t) => {
  const { channel } = await open(t, port);
  const exchange = `${await newExchange(channel, 'fanout')}.later`;
  const args = { 'x-queue-type': 'quorum', 'x-dead-letter-strategy': 'at-least-once', 'x-message-ttl': 0 };
  const source = await newQueue(channel, { deadLetterExchange: exchange, arguments: args });
  const roomy = await newQueue(channel);
  const narrow = await newQueue(channel, { maxLength: 1, arguments: { 'x-overflow': 'reject-publish' } });
  const collect = async (queue: string, count: number): Promise<string> => {
    let bodies = '';
    await until(`${count} dead letters arrive`, async () => {
      bodies += await drain(channel, queue);
      return bodies.length >= count;
    });
    return bodies;
  };
  await send(channel, source, '1');
  t.is(await drain(channel, roomy), '');
  await channel.assertExchange(exchange, 'fanout');
  await channel.bindQueue(roomy, exchange, '');
  t.is(await collect(roomy, 1), '1');
  await channel.bindQueue(narrow, exchange, '');
  await send(channel, source, '234');
  t.is(await collect(roomy, 3), '234');
  t.is(await collect(narrow, 3), '234');
  t.is(await drain(channel, roomy), '');
});

test('an argument for a guarantee that the broker cannot give is refused', async (t) => {
  const args = table({ 'x-message-deduplication': 'true' });
  t.is(await (await Wire.open(port)).outcome(['queue.declare', { queue: 'unique', args }]), 'channel 406');
});

test('x-consumer-timeout replaces the limit of the node, also if a later declaration adds it', async (t) => {
  const [{ channel }, { channel: hasty }] = [await open(t, port), await open(t, port)];
  const hour = { arguments: { 'x-consumer-timeout': 3_600_000 } };
  const [redeclared, plain] = [await newQueue(channel), await newQueue(channel)];
  await channel.assertQueue(redeclared, hour);
  await send(channel, redeclared, '123');
  await send(channel, plain, '4');
  await channel.get(redeclared);
  await channel.prefetch(1);
  for (const inbox of [await subscribe(channel, redeclared), await subscribe(channel, plain, hour)]) await inbox.next();
  const failed = once(hasty, 'error');
  await subscribe(hasty, redeclared, { arguments: { 'x-consumer-timeout': 400 } });
  t.like((await failed)[0], { code: 406 });
  t.like(await channel.checkQueue(plain), { messageCount: 0, consumerCount: 1 });
});

test('a channel number can be reused while the close-ok of its failed channel is on its way', async (t) => {
  const wire = await Wire.open(port);
  await wire.send(BARE_PUBLISH, contentHeader(2n ** 40n)).next('channel.close');
  wire.send(['channel.open'], frame(3, 1, Buffer.alloc(10)), ['channel.close-ok']);
  t.like(await wire.next('channel.open-ok'), { name: 'channel.open-ok' });
  t.is(await wire.outcome(['basic.qos']), 'ok');
});

test('a message that could not become a dead letter is refused when it is published', async (t) => {
  await client.admin().createTopic('amqp.small', { settings: { batchBytesMax: 100_000 } });
  const { channel } = await open(t, port, { vhost: 'small' });
  const failed = once(channel, 'error');
  channel.sendToQueue('any', Buffer.alloc(99_800));
  t.regex((await failed)[0].message, /batchBytesMax of topic amqp.small/);
  const wide: Step = ['basic.publish', { properties: { stack: 'x'.repeat(130_000), type: 'x'.repeat(255) } }];
  const wire = await Wire.open(port);
  t.is(await wire.outcome(wide), 'channel 406');
});

test('queues take turns when the output of their connection is the limit', async (t) => {
  const { channel } = await open(t, port, { frameMax: 131_072 });
  const queues = [await newQueue(channel), await newQueue(channel)];
  const wire = await Wire.open(port);
  for (const [index, queue] of queues.entries())
    await wire.send(['basic.consume', { queue, noAck: true, consumerTag: `${index}` }]).next('basic.consume-ok');
  const tags: string[] = [];
  wire.onMethod = (method) => void (method.name === 'basic.deliver' && tags.push(method.consumerTag));
  wire.socket.pause();
  for (const queue of queues) for (let left = 60; left > 0; left--) channel.sendToQueue(queue, Buffer.alloc(300_000));
  await channel.waitForConfirms();
  wire.socket.resume();
  await until(() => tags.length === 120);
  wire.socket.destroy();
  t.true(tags.indexOf('1') < tags.lastIndexOf('0'));
});

test('a missing ack closes the channel and returns the message', async (t) => {
  const { channel, connection } = await open(t, port);
  const queue = await newQueue(channel);
  await send(channel, queue, '1');
  const failed = once(channel, 'error');
  await channel.get(queue);
  t.like((await failed)[0], { code: 406 });
  t.is(await drain(await connection.createChannel(), queue), '1');
});

test('only the publishers of a queue are blocked while it holds too much, and then continue', async (t) => {
  await client.admin().createTopic('amqp.full', { settings: { unconsumedBytesMax: 1 << 20, segmentBytes: 1 << 20 } });
  const [{ channel, connection }, { channel: reader }] = [
    await open(t, port, { vhost: 'full' }),
    await open(t, port, { vhost: 'full' }),
  ];
  const queue = await newQueue(channel);
  const events: string[] = [];
  connection.on('blocked', (reason) => events.push(reason)).on('unblocked', () => events.push('unblocked'));
  let sent = 0;
  await until('the publisher is blocked', () => {
    channel.sendToQueue(queue, Buffer.alloc(sent < 4 ? 600_000 : 1), { messageId: `${sent++}` });
    return events.length > 0;
  });
  t.is(events[0], 'the backlog of a queue exceeds unconsumedBytesMax');
  await send(reader, await newQueue(reader), 'other');
  const messages = await (await subscribe(reader, queue, NO_ACK)).take(sent);
  await channel.waitForConfirms();
  t.true(messages.every(({ properties }, index) => properties.messageId === `${index}`));
  await until('the publisher is unblocked', () => events.at(-1) === 'unblocked');
});

test('a stream does not count as unconsumed', async (t) => {
  await client
    .admin()
    .createTopic('amqp.streams', { settings: { unconsumedBytesMax: 1 << 20, segmentBytes: 1 << 20 } });
  const { channel, connection } = await open(t, port, { vhost: 'streams' });
  const stream = await newQueue(channel, { arguments: { 'x-queue-type': 'stream', 'x-consumer-timeout': 60_000 } });
  connection.on('blocked', () => t.fail('the publisher is blocked'));
  for (let left = 8; left > 0; left--) {
    channel.sendToQueue(stream, Buffer.alloc(left === 8 ? 1_500_000 : 300_000));
    await channel.waitForConfirms();
  }
  await channel.prefetch(8);
  const messages: Message[] = await (await subscribe(channel, stream, { arguments: { 'x-stream-offset': 0 } })).take(8);
  channel.ack(messages.at(-1) as Message, true);
  await t.notThrowsAsync(send(channel, await newQueue(channel), '1'));
});

test('the admin API lists queues, exchanges and bindings', async (t) => {
  const { channel } = await open(t, port, { vhost: 'listed' });
  const name = await boundQueue(channel, 'amq.direct', 'a');
  await send(channel, name, '12');
  const get = (path: string) => fetch(`http://127.0.0.1:${node.admin.port}${path}`);
  const list = async (kind: string, search = '') =>
    (await get(`/api/v1/amqp/${kind}?vhost=listed&search=${search}`)).json();
  t.like(await list('queues'), { total: 1, items: [{ name, ready: 2, unacked: 0 }] });
  t.like(await list('exchanges', 'direct'), { items: [{ name: 'amq.direct', bindings: 1, topic: 'amqp.listed' }] });
  t.like(await list('bindings'), { items: [{ source: 'amq.direct', destination: name, routingKey: 'a' }] });
  await until('the queue has metrics', async () =>
    (await (await get('/metrics')).text()).includes(`amqp:/listed/${name}`),
  );
});

test('an invalid handshake is refused', async (t) => {
  let nested = textField('');
  for (let depth = 0; depth < 580; depth++) nested = tableField([['', nested]]);
  const cases: [number, ...Step[]][] = [
    [502, ['connection.start-ok', { clientProperties: nested.bytes }]],
    [501, ['connection.start-ok', { clientProperties: Buffer.from('016153ffffffff', 'hex') }]],
    [501, ['connection.start-ok', { response: Buffer.alloc(4_097) }]],
    [503, ['connection.start-ok', { mechanism: 'OTHER' }]],
    [403, login('guest', 'wrong')],
    [530, login(), tune({ frameMax: 0 })],
    [530, login(), tune({ frameMax: 1 })],
    [530, login(), tune({ frameMax: 2 ** 32 - 1 })],
    [530, login(), tune({ channelMax: 65_535 })],
    [530, login(), tune(), ['connection.open', { vhost: 'constructor' }]],
  ];
  for (const [code, ...steps] of cases) t.is(await new Wire(port).outcome(...steps), `connection ${code}`);
  const socket = connectSocket(port, '127.0.0.1');
  socket.write('AMQP\x00\x01\x00\x00');
  t.is((await socket.toArray()).join(''), 'AMQP\x00\x00\x09\x01');
});

test('bodies must have their announced size, and channels must be open and in range', async (t) => {
  const outcome = async (...steps: Step[]) => (await Wire.open(port)).outcome(...steps);
  t.is(await outcome(BARE_PUBLISH, contentHeader(10n), frame(3, 1, Buffer.alloc(11))), 'connection 501');
  t.is(await outcome(BARE_PUBLISH, contentHeader(2n ** 63n)), 'channel 406');
  t.is(await outcome(['channel.open', { channel: 11 }]), 'connection 530');
  t.is(await outcome(['basic.qos', { channel: 2 }]), 'connection 504');
});
