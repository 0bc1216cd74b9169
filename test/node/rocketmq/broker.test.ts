/** Remoting requests and rocketmq-client-nodejs against one node. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { join } from 'node:path';
import { deflateSync, gzipSync } from 'node:zlib';
import test from 'ava';
import fc from 'fast-check';
import { Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { HANDLERS } from '../../../actors/rocketmq/remoting/handlers.ts';
import { compress } from '../../../src/compression/compression.ts';
import { METHODS, RESOLUTION } from '../../../src/protocols/rocketmq/grpc/schema.ts';
import { sized } from '../../support/long.ts';
import { clients, grpcPort, native, node, open, wire } from '../../support/rocketmq/broker.ts';
import { grpcStatus } from '../../support/rocketmq/grpc.ts';
import { bodiesOf, messagesOf, portOf } from '../../support/rocketmq-wire.ts';
import { seedOf } from '../../support/seeds.ts';
import { until } from '../../support/until.ts';

const ignore = (): void => {};
const options = {
  endpoints: `127.0.0.1:${grpcPort}`,
  namespace: '',
  requestTimeout: 60_000,
  logger: { info: ignore, warn: ignore, error: ignore },
};

async function started<T extends Producer | SimpleConsumer>(client: T): Promise<T> {
  await client.startup();
  clients.push(client);
  return client;
}

const create = (topic: string) => wire.request(17, { topic, readQueueNums: 4, writeQueueNums: 4 });
const consumerOf = (topic: string, tags = '*') =>
  started(
    new SimpleConsumer({
      ...options,
      consumerGroup: topic,
      subscriptions: new Map([[topic, tags]]),
      awaitDuration: 60_000,
    }),
  );
const endOf = async (topic: string): Promise<number> =>
  (await wire.request(30, { topic, queueId: 0 })).fields.count('offset');
const producer = await started(new Producer(options));

test('the Node.js client sends, filters, receives and acknowledges', async (t) => {
  const topic = 'normal';
  await t.throwsAsync(producer.send({ topic, body: Buffer.from('misspelt') }), { message: /40402/ });
  await create(topic);
  const consumer = await consumerOf(topic, 'wanted');
  const receiving = consumer.receive(8, 600_000);
  await producer.send({ topic, tag: 'other', body: Buffer.from('skipped') });
  const { messageId } = await producer.send({
    topic,
    tag: 'wanted',
    keys: ['a', 'b'],
    properties: new Map([['tag', 'own']]),
    body: Buffer.from('hello'),
  });
  const messages = await receiving;
  t.is(messages.length, 1);
  for (const message of messages) {
    t.like(message, { messageId, tag: 'wanted', keys: ['a', 'b'], deliveryAttempt: 1 });
    t.deepEqual([String(message.body), message.properties.get('tag')], ['hello', 'own']);
    await consumer.ack(message);
    await t.throwsAsync(consumer.ack(message), { message: /40013/ });
  }
});

test('a FIFO group gets the next messages of a message group only after it has acknowledged the last', async (t) => {
  const topic = 'fifo';
  await create(topic);
  await wire.request(200, {}, { groupName: topic, consumeMessageOrderly: true });
  for (const body of 'abcde') await producer.send({ topic, messageGroup: 'key', body: Buffer.from(body) });
  const consumer = await consumerOf(topic);
  let next = consumer.receive(2, 600_000);
  for (const expected of ['a,b', 'c,d', 'e']) {
    const messages = await next;
    t.is(messages.map(({ body }) => body).join(), expected);
    if (expected !== 'e') next = consumer.receive(2, 600_000);
    for (const message of messages) await consumer.ack(message);
  }
});

test('a delayed message is delivered unless it is recalled', async (t) => {
  const topic = 'delayed';
  await create(topic);
  const { recallHandle = '', messageId } = await producer.send({
    topic,
    delay: 3_600_000,
    body: Buffer.from('recalled'),
  });
  t.is((await producer.recallMessage(topic, recallHandle)).messageId, messageId);
  await t.throwsAsync(producer.recallMessage(topic, recallHandle), { message: /40400/ });
  await producer.send({ topic, delay: 300, body: Buffer.from('due') });
  t.is(String((await (await consumerOf(topic)).receive(8))[0]?.body), 'due');
});

test('another producer answers the check-back for a killed one, and the message is stored once', async (t) => {
  const topic = 'orphans';
  const child = spawn(process.execPath, [
    join(import.meta.dirname, '../../support/rocketmq/half-producer.ts'),
    String(portOf(node)),
    topic,
  ]);
  t.is(String(await once(child.stdout, 'data')), '0');
  child.kill('SIGKILL');
  await once(child, 'exit');
  t.is(await endOf(topic), 0);
  const sibling = await open();
  await sibling.request(34, {}, { clientID: 'sibling', producerDataSet: [{ groupName: topic }] });
  const { fields } = await until(() => sibling.pushed.find(({ code }) => code === 39));
  await sibling.request(35, { producerGroup: topic });
  await started(new Producer({ ...options, topic, checker: { check: async () => RESOLUTION.commit } }));
  t.deepEqual(bodiesOf(await wire.pull(topic)), ['orphan']);
  const half = {
    producerGroup: topic,
    commitLogOffset: fields.text('commitLogOffset'),
    tranStateTableOffset: fields.text('tranStateTableOffset'),
  };
  t.is((await sibling.request(37, { ...half, commitOrRollback: 8 })).code, 0);
  t.regex((await sibling.request(37, { ...half, commitOrRollback: 12 })).remark, /already committed/);
  t.is(await endOf(topic), 1);
});

test('other protocols read decompressed bodies, and their compressed records can be pulled', async (t) => {
  const topic = 'shared';
  const body = Buffer.from('body');
  await wire.send(topic, deflateSync(body), { __SHARDINGKEY: 'key' }, { f: 1 });
  await wire.send(topic, Buffer.from(compress('lz4', body)), {}, { f: 0x101 });
  await wire.send(topic, Buffer.from(compress('zstd', body)), {}, { f: 0x201 });
  for await (const { key, value } of native.reader({ topic })) {
    t.is(`${key} ${value}`, 'key body');
    break;
  }
  t.deepEqual(bodiesOf(await wire.pull(topic, 1)), ['body', 'body']);
  const pulling = wire.pull(topic, 0, { subscription: 'native' });
  const value = 'x'.repeat(5_000);
  await native.producer({ compression: 'gzip' }).send({ topic, key: 'A-17', value, headers: { tag: 'native' } });
  t.deepEqual(bodiesOf(await pulling), [value]);
});

test('a query finds messages of any protocol by key, id and time', async (t) => {
  const topic = 'lookup';
  await wire.send(topic, 'first', { KEYS: 'A-17 B', UNIQ_KEY: 'ID' });
  await native.producer().send({ topic, key: 'A-17', value: 'second' });
  const query = { topic, key: 'A-17', maxNum: 32, beginTimestamp: 0, endTimestamp: '9223372036854775807' };
  t.deepEqual(bodiesOf(await wire.request(12, query)), ['first', 'second']);
  t.deepEqual(bodiesOf(await wire.request(12, { ...query, key: 'ID', _UNIQUE_KEY_QUERY: true })), ['first']);
  t.is((await wire.request(12, { ...query, endTimestamp: 1 })).code, 22);
});

test('a pull reports the next offset after a limit, a filter and an illegal offset', async (t) => {
  await wire.send('pulls', 'a');
  await Promise.all([...'bcd'].map((body) => wire.send('pulls', body)));
  const pull = async (offset: number, more = {}) => {
    const response = await wire.pull('pulls', offset, { suspendTimeoutMillis: 10, ...more });
    return [response.code, response.fields.count('nextBeginOffset'), ...bodiesOf(response)];
  };
  t.deepEqual(await pull(1, { maxMsgNums: 1 }), [0, 2, 'b']);
  t.deepEqual(await pull(2), [0, 4, 'c', 'd']);
  t.deepEqual(await pull(4), [19, 4]);
  t.deepEqual(await pull(0, { subscription: 'none' }), [20, 4]);
  t.deepEqual(await pull(99), [21, 4]);
  t.regex((await wire.pull('pulls', 0, { expressionType: 'SQL92', subscription: 'a >' })).remark, /position/);
});

test('pulls and pops filter on the fields of JSON and Avro bodies', async (t) => {
  const schema = '{"type":"record","name":"R","fields":[{"name":"temp","type":"int"}]}';
  const url = `http://127.0.0.1:${node.admin.port}/registry/subjects/fields/versions`;
  const { id } = (await (await fetch(url, { method: 'POST', body: JSON.stringify({ schema }) })).json()) as {
    id: number;
  };
  const bodies = [20, 40].flatMap((temp) => [`{"temp":${temp}}`, String.fromCharCode(0, 0, 0, 0, id, 2 * temp)]);
  for (const body of bodies) await wire.send('fields', body);
  // A pull ends early if filtering takes long.
  const pulled: string[] = [];
  for (let offset = 0; offset < bodies.length; ) {
    const response = await wire.pull('fields', offset, { expressionType: 'SQL92', subscription: '$.temp > 30' });
    pulled.push(...bodiesOf(response));
    offset = response.fields.count('nextBeginOffset');
  }
  t.deepEqual(pulled, bodies.slice(2));
  const popped: string[] = [];
  while (popped.length < 2)
    popped.push(...bodiesOf(await wire.pop('fields', { expType: 'SQL92', exp: '$.temp > 30' })));
  t.deepEqual(popped, bodies.slice(2));
});

test('a message that is sent back is retried and then dead-lettered', async (t) => {
  await wire.send('retried', 'poison');
  for (const topic of ['retried', '%RETRY%retried']) {
    const offset = messagesOf(await wire.pull(topic))[0]?.physical ?? '';
    t.is((await wire.request(36, { group: 'retried', offset, maxReconsumeTimes: 1 })).code, 0);
  }
  t.is(messagesOf(await wire.pull('%DLQ%retried'))[0]?.properties.get('DLQ_ORIGIN_TOPIC'), 'retried');
});

test('a dead letter that another protocol forwards gets its own retries and origin', async (t) => {
  const headers = { 'rocketmq.reconsume-times': 17, 'dlq.topic': 'earlier', 'dlq.partition': 0, 'dlq.offset': 9 };
  await native.producer().send({ topic: 'forwarded', value: 'poison', headers });
  for (const topic of ['forwarded', '%RETRY%forwarded']) {
    const offset = messagesOf(await wire.pull(topic))[0]?.physical ?? '';
    t.is((await wire.request(36, { group: 'forwarded', offset, maxReconsumeTimes: 1 })).code, 0);
  }
  const properties = messagesOf(await wire.pull('%DLQ%forwarded'))[0]?.properties;
  t.deepEqual(
    ['DLQ_ORIGIN_TOPIC', 'dlq.deliveries', 'dlq.offset'].map((name) => properties?.get(name)),
    ['forwarded', '2', undefined],
  );
});

test('a forwarded message is neither transactional nor timed again', async (t) => {
  await wire.send('timer', 'x', { TIMER_DELAY_MS: '3600000', TIMER_DELAY_SEC: '0' });
  const timed = Object.fromEntries(messagesOf(await wire.pull('timer'))[0]?.properties ?? []);
  t.like(timed, { TIMER_DELAY_MS: '3600000', TIMER_DELAY_SEC: '0' });
  const isDelayed = async (properties: typeof timed) =>
    (await wire.send('timer', 'x', properties)).fields.has('recallHandle');
  const { TIMER_DELAY_SEC: _, ...forAnHour } = timed;
  t.deepEqual([await isDelayed(forAnHour), await isDelayed({ ...timed, TIMER_DELAY_MS: '60000' })], [false, true]);
  const { fields } = await wire.send('half', 'x', { ...timed, TRAN_MSG: 'true', PGROUP: 'half' });
  const commitLogOffset = String(BigInt(`0x${fields.text('msgId').slice(16)}`));
  const tranStateTableOffset = fields.text('queueOffset');
  await wire.request(37, { producerGroup: 'half', commitLogOffset, tranStateTableOffset, commitOrRollback: 8 });
  for (const response of [await wire.pull('half'), await wire.pop('half')]) {
    const { PGROUP = '', ...others } = Object.fromEntries(messagesOf(response)[0]?.properties ?? []);
    t.is(others.TRAN_MSG, 'true');
    // The Java client sets the flag of a prepared message.
    for (const properties of [others, { ...others, PGROUP }]) await wire.send('onward', 'x', properties, { f: 4 });
  }
  t.is(await endOf('onward'), 4);
});

test('a forwarded request is answered to its requester, and retried with its own origin', async (t) => {
  const [requester, forwarder] = [await open(), await open()];
  await requester.send('asked', 'x', { REPLY_TO_CLIENT: 'requester', ORIGIN_MESSAGE_ID: 'earlier' });
  const properties = Object.fromEntries(messagesOf(await wire.pull('asked'))[0]?.properties ?? []);
  const { fields } = await forwarder.send('relayed', 'x', properties);
  await wire.request(324, { properties: 'REPLY_TO_CLIENT\u0001requester' }, 'reply');
  await until(() => requester.pushed.length + forwarder.pushed.length > 0);
  t.like(requester.pushed, [{ code: 326 }]);
  await wire.request(36, { group: 'relayed', offset: messagesOf(await wire.pull('relayed'))[0]?.physical ?? '' });
  t.is(messagesOf(await wire.pull('%RETRY%relayed'))[0]?.properties.get('ORIGIN_MESSAGE_ID'), fields.text('msgId'));
});

test("only the namespace of ordered topics is accepted in the name server's key-value store", async (t) => {
  for (const code of [100, 101]) {
    t.is((await wire.request(code, { namespace: 'ORDER_TOPIC_CONFIG', key: 't', value: 'callboard:8' })).code, 0);
    t.is((await wire.request(code, { namespace: 'other', key: 't', value: 'v' })).code, 3);
  }
});

test('a queue with limits cannot be popped', async (t) => {
  await native.admin().queues.declare('limited', { topics: 'limited', settings: { concurrencyMax: 1 } });
  await wire.send('limited', 'work');
  t.regex((await wire.pop('limited')).remark ?? '', /has concurrencyMax/);
});

test('a POP group that went on while its topic was emptied gets its messages back with the undo', async (t) => {
  const topic = 'emptied';
  await native.admin().createTopic(topic, { settings: { engine: 'local' } });
  await wire.send(topic, 'retried');
  t.deepEqual(bodiesOf(await wire.pop(topic, { invisibleTime: 1 })), ['retried']);
  await wire.send(topic, 'waiting');
  const { undo } = await native.admin().emptyTopic(topic);
  await wire.send(topic, 'later');
  await until(async () => bodiesOf(await wire.pop(topic, { invisibleTime: 600_000 })).includes('later'));
  await native.admin().undo.apply(undo?.id ?? '');
  t.deepEqual(bodiesOf(await wire.pop(topic)), ['retried', 'waiting']);
});

test('a popped message reappears after its invisible time, and only its newest handle works', async (t) => {
  const topic = 'popped';
  await wire.send(topic, 'work');
  const extraInfo = messagesOf(await wire.pop(topic, { invisibleTime: 1 }))[0]?.properties.get('POP_CK') ?? '';
  const again = await wire.pop(topic);
  t.deepEqual(bodiesOf(again), ['work']);
  t.is((await wire.request(200_051, { consumerGroup: topic, topic, extraInfo })).code, 208);
  t.is(
    (
      await wire.request(
        200_151,
        {},
        { acks: [{ c: topic, t: topic, q: 0, so: 0, pt: again.fields.count('popTime') }] },
      )
    ).code,
    0,
  );
  t.is((await wire.pop(topic, { pollTime: 0 })).code, 210);
});

for (const hasCrashed of [true, false])
  test.serial(
    `after ${hasCrashed ? 'a crash' : 'a timeout'}, a consumer pops ${hasCrashed ? 'one last attempt at a time' : 'all last attempts'} from all queues`,
    async (t) => {
      const topic = `suspects-${hasCrashed}`;
      await create(topic);
      await wire.request(200, {}, { groupName: topic, retryMaxTimes: 1 });
      for (const queueId of [0, 1]) await wire.send(topic, 'work', {}, { e: queueId });
      const [first, next] = [await open(), await open()];
      for (const queueId of [0, 1]) await first.pop(topic, { queueId, invisibleTime: 2_000 });
      if (hasCrashed) first.socket.destroy();
      // A pop ends empty while the other lease of the same address lasts.
      const popFirst = async () => bodiesOf(await next.pop(topic, { queueId: 0 }));
      t.deepEqual(await until(popFirst, { accept: (bodies) => bodies.length > 0 }), ['work']);
      t.deepEqual(bodiesOf(await next.pop(topic, { queueId: 1 })), hasCrashed ? [] : ['work']);
    },
  );

test('members learn of changes, and lock queues exclusively', async (t) => {
  const [a, b] = [await open(), await open()];
  await a.join('members', 'a', 'x || y');
  await b.join('members', 'b', 'y||x');
  t.is(await a.members('members'), 'a,b');
  t.deepEqual([await b.lock('members', 'b'), await a.lock('members', 'a')], [true, false]);
  a.pushed.length = 0;
  b.socket.destroy();
  await until(() => a.pushed.some(({ code }) => code === 40));
  t.is(await a.members('members'), 'a');
  t.false(await a.lock('members', 'a'), 'a disconnected consumer may still be processing');
});

test('the perm of a topic is enforced, and its message type for gRPC clients', async (t) => {
  await wire.request(17, {
    topic: 'typed',
    readQueueNums: 2,
    writeQueueNums: 1,
    perm: 2,
    attributes: '+message.type=FIFO',
  });
  const session = connectHttp2(`http://127.0.0.1:${grpcPort}`);
  t.teardown(() => session.destroy());
  const unordered = METHODS.SendMessage[0].write({ messages: [{ topic: { name: 'typed' } }] });
  t.is(await grpcStatus(session, 'SendMessage', unordered), 40_014);
  t.is((await wire.send('typed', 'x')).code, 0);
  t.is((await wire.send('typed', 'x', { DELAY: '1' })).code, 0);
  t.is((await wire.pull('typed')).code, 16);
  t.like(JSON.parse(String((await wire.request(105, { topic: 'typed' })).body)).queueDatas, [
    { readQueueNums: 2, writeQueueNums: 1 },
  ]);
});

test.serial('the port answers name server discovery over HTTP, and traffic is counted', async (t) => {
  const address = `127.0.0.1:${portOf(node)}`;
  t.is(await (await fetch(`http://${address}/rocketmq/nsaddr`)).text(), `${address}\n`);
  await wire.send('counted', 'x');
  t.regex(
    await (await fetch(`http://127.0.0.1:${node.admin.port}/metrics`)).text(),
    /enqueued_messages_total\{.*protocol="rocketmq".*\} [1-9]/,
  );
});

test('configuration changes, paths as names and oversized bodies are refused', async (t) => {
  for (const code of [25, 318, 1009])
    t.like(await wire.request(code, {}, 'filterServerNums=1\nrocketmqHome=x\nconfigStorePath=x'), {
      code: 3,
      remark: `request type ${code} not supported`,
    });
  for (const topic of ['../../x', '%%', 'a\0b', 'x'.repeat(10_000), '']) t.is((await wire.send(topic, 'x')).code, 29);
  t.is((await wire.send('__callboard_x', 'x')).code, 16);
  t.is((await wire.send('large', Buffer.alloc(65_537))).code, 13);
  t.regex((await wire.send('large', deflateSync(Buffer.alloc(1 << 20)), {}, { f: 1 })).remark, /when decompressed/);
  t.is((await wire.request(33, { offset: 1 })).code, 22, 'internal logs have no physical offsets');
  for (const name of ['__proto__', 'constructor']) {
    await wire.send(name, 'x', { [name]: 'value' }, { [name]: 'field' });
    t.is(messagesOf(await wire.pull(name))[0]?.properties.get(name), 'value');
  }
});

test('a malformed frame closes only its connection', async (t) => {
  const deep = `000186a4000186a0${'5b'.repeat(100_000)}`;
  for (const hex of [
    '00000004000000ff',
    '0100000400ffffff',
    'ffffffff00000000',
    '00000006010000027b7d',
    '0000000402000000',
    deep,
  ]) {
    const other = await open();
    other.socket.write(Buffer.from(hex, 'hex'));
    await other.closed;
  }
  t.is((await wire.request(106)).code, 0);
});

test('every request gets a response whatever its fields hold', async (t) => {
  const client = await open();
  const names =
    'topic group statsKey msgId groupName consumerGroup producerGroup clientID clientId key subscription extraInfo recallHandle'.split(
      ' ',
    );
  const numbers =
    'queueOffset offset commitOffset timestamp maxMsgNums maxNum sysFlag invisibleTime delayLevel beginTimestamp endTimestamp commitLogOffset tranStateTableOffset bornTimestamp flag reconsumeTimes'.split(
      ' ',
    );
  const valid = {
    queueId: 0,
    commitOrRollback: 8,
    ...Object.fromEntries([...names.map((name) => [name, 'fuzz']), ...numbers.map((name) => [name, 1])]),
  };
  const odd = fc.constantFrom('', '0', '-1', '-2', '1.5', 'x', '2147483647', '9007199254740991', '9223372036854775807');
  const changes = fc.dictionary(fc.constantFrom(...Object.keys(valid)), odd, { maxKeys: 6 });
  for (const change of fc.sample(changes, { seed: seedOf(1), numRuns: sized(4, 150) }))
    for (const code of HANDLERS.keys())
      t.not(
        (await client.request(code, { ...valid, ...change }, { ...valid, ...change })).code,
        1,
        `${code} ${JSON.stringify(change)}`,
      );
});

test('gRPC refuses malformed, oversized and unknown requests', async (t) => {
  const session = connectHttp2(`http://127.0.0.1:${grpcPort}`);
  t.teardown(() => session.destroy());
  const gzip = { 'grpc-encoding': 'gzip' };
  t.is(await grpcStatus(session, 'SendMessage', Buffer.from('not gzip'), gzip), 13);
  t.is(await grpcStatus(session, 'SendMessage', gzipSync(Buffer.alloc(1 << 20)), gzip), 8);
  t.is(await grpcStatus(session, 'SendMessage', Buffer.of(10, 99)), 40_000);
  t.is(await grpcStatus(session, 'PullMessage', Buffer.of()), 12);
  t.is(await grpcStatus(session, 'Heartbeat', Buffer.of()), 20_000);
});

test('a gRPC timeout of decades does not end a call early', async (t) => {
  const session = connectHttp2(`http://127.0.0.1:${grpcPort}`);
  t.teardown(() => session.destroy());
  const resource = { name: '%RETRY%patient' };
  const request = METHODS.ReceiveMessage[0].write({
    group: resource,
    queue: { topic: resource },
    batchSize: 1,
    autoRenew: true,
    waitMs: 50,
  });
  t.is(await grpcStatus(session, 'ReceiveMessage', request, { 'grpc-timeout': '31535999M' }), 40_401);
});
