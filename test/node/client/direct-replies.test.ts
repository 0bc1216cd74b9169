/** A reply reaches only its caller, with real clients and accounts. */
import test from 'ava';
import { connectAsync } from 'mqtt';
import type { Client, ReceivedMessage } from '../../../src/client/index.ts';
import { MIB } from '../../../src/model/limits.ts';
import { PASSWORD, secureNode } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const { node, tls, admin, open, addUser, stop } = await secureNode({ 'mqtt.port': 0, 'limits.frameBytes': 2 * MIB });
test.after.always(stop);

/** Creates the topics, and returns a caller and a responder that have only the documented rights. */
async function service(name: string): Promise<[caller: Client, responder: Client]> {
  for (const topic of [name, `${name}.reply`]) await admin.admin().createTopic(topic);
  return [
    await open(await addUser(`${name}-caller`, `write topic ${name}`, `read topic ${name}.reply`)),
    await open(await addUser(name, `read topic ${name}`, `read group ${name}`, `write topic ${name}.reply`)),
  ];
}
const storedIn = async (topic: string) => (await admin.admin().offsets(topic, 'end'))[0]?.offset;

test('a reply is stored only if its caller names a topic', async (t) => {
  const [caller, responder] = await service('quotes');
  void responder.respond({ queue: 'quotes', topics: 'quotes' }, (request) => `re ${request.text()}`);
  const reply = await caller.request({ topic: 'quotes', value: 'a' });
  t.deepEqual(
    [reply.text(), reply.topic, reply.offset, await storedIn('quotes.reply')],
    ['re a', 'quotes.reply', -1, 0],
  );
  const stored = await caller.request({ topic: 'quotes', value: 'b' }, { replyTo: 'quotes.reply' });
  t.deepEqual([stored.text(), stored.offset], ['re b', 0]);
});

test("a request's headers do not open its mailbox, and a reply needs the right to write its topic", async (t) => {
  const [caller, responder] = await service('secrets');
  const replying = caller.request({ topic: 'secrets', value: 'question' });
  const [request] = await responder.queue({ queue: 'secrets', topics: 'secrets' }).receive();
  const mailbox = request?.header('reply-mailbox') ?? '';
  const headers = request?.headers.filter(({ key }) => key === 'correlation-id') ?? [];
  const send = (client: Client, name: string, text: string) =>
    client.call({ call: 'sendReplies', name, mailbox, messages: [{ key: null, value: Buffer.from(text), headers }] });

  const poll = { call: 'takeReplies', name: 'secrets.reply', secret: mailbox, receipt: 0, waitMs: 300 } as const;
  const overheard = admin.call(poll);
  await t.throwsAsync(responder.call(poll), { code: 'TOPIC_DENIED' });
  await t.throwsAsync(send(caller, 'secrets.reply', 'forged'), { code: 'TOPIC_DENIED' });
  await send(caller, 'secrets', 'for a topic that the sender may write');
  await send(responder, 'secrets.reply', 'answer');
  t.is((await replying).text(), 'answer');
  t.deepEqual((await overheard).messages, []);
  await t.throwsAsync(responder.request({ topic: 'secrets' }), { code: 'TOPIC_DENIED' });
});

test('an MQTT responder does not see the mailbox, and answers through the topic', async (t) => {
  const [caller] = await service('lamps');
  await admin.admin().alterTopic('lamps', { settings: { mqttPrefix: 'lamps' } });
  const login = { username: 'admin', password: PASSWORD, protocolVersion: 5, ...tls } as const;
  const port = node.listeners?.find(({ name }) => name === 'mqtt')?.port;
  const device = await connectAsync(`mqtts://127.0.0.1:${port}`, login);
  t.teardown(() => device.endAsync(true));
  device.on('message', (_name, _value, { properties }) => {
    const headers = { 'correlation-id': properties?.correlationData };
    void admin
      .producer()
      .send({ topic: 'lamps.reply', value: Object.keys(properties?.userProperties ?? {}).join(), headers });
  });
  await device.subscribeAsync('lamps/#', { qos: 1 });
  t.is((await caller.request({ topic: 'lamps', key: 'hall', value: 'on', headers: { own: '1' } })).text(), 'own');
});

test("a handler may copy its request's headers into a request of its own", async (t) => {
  const [caller] = await service('outer');
  await service('inner');
  const copied = ({ headers }: ReceivedMessage) => headers.map(({ key, value }) => [key, value] as const);
  void admin.respond({ queue: 'inner', topics: 'inner' }, (request) => `${request.text()}!`);
  void admin.respond({ queue: 'outer', topics: 'outer' }, async (request) => {
    const message = { topic: 'inner', value: request.value, headers: copied(request) };
    await admin.producer().send({ ...message, headers: [...message.headers, ['reply-to', 'inner.reply']] });
    const replies = [await admin.request(message), await admin.request(message, { replyTo: 'inner.reply' })];
    return replies.map((reply) => reply.text()).join();
  });
  t.is((await caller.request({ topic: 'outer', value: 'a' })).text(), 'a!,a!');
  t.is(await storedIn('inner.reply'), 2);
});

test("a reply that exceeds a frame fails without closing the responder's connection", async (t) => {
  const [caller, responder] = await service('sizes');
  const errors: string[] = [];
  const options = { queue: 'sizes', topics: 'sizes', onError: ({ code }: { code: string }) => void errors.push(code) };
  void responder.respond(options, (request) => Buffer.alloc(Number(request.text())));
  t.is((await caller.request({ topic: 'sizes', value: String(MIB) })).value?.length, MIB);
  const tooLarge = caller.request({ topic: 'sizes', value: String(2 * MIB) }, { timeoutMs: 500 });
  await t.throwsAsync(tooLarge, { code: 'TIMED_OUT' });
  await until(() => errors.length > 0);
  t.is(errors[0], 'FRAME_TOO_LARGE');
});
