/** Keyed actors and redrives on a real node: protocols, rights, tools, reloads, crashes and memory. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ConsumeMessage, connect as connectAmqp } from 'amqplib';
import anyTest from 'ava';
import { connectAsync } from 'mqtt';
import { type Client, connect } from '../../../src/client/index.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { runCli } from '../../support/mirror/support.ts';
import { numbers, readTexts } from '../../support/plugins.ts';
import { PASSWORD, rule } from '../../support/secure-node.ts';
import { type RunningNode, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const INBOX = 'plugin.notes.inbox';
const folder = mkdtempSync(join(tmpdir(), 'callboard-actors-'));
const [mqttPort, amqpPort] = [await freePorts(), await freePorts()];
let node: RunningNode;
let client: Client;

function write(name: string, definition: string): string {
  writeFileSync(
    join(folder, `${name}.ts`),
    `import { defineActors } from 'callboard/plugin';\nexport default ${definition};`,
  );
  return `${name}.ts`;
}

const notes = (members = '') =>
  write(
    'notes',
    `{
    intercept: { topics: '*', handle: (record) => record.text()?.includes('secret') ? { value: '(' + record.text() + ')' } : {} },
    ...defineActors({
      name: 'notes', partitions: 2, retry: { deliveriesMax: 2 }, initial: () => '',
      from: { topics: 'in', key: (message) => message.text() === 'fatal key' ? process.exit(1) : String(message.key) },
      receive(message, self) {
        const text = message.text();
        if (text === 'exit') process.exit(1);
        if (text === 'timer') setImmediate(() => self.clearAlarm());
        if (text === 'typo') self.send('a', '', { actors: 'nots' });
        if (text === 'publish') self.publish({ topic: 'full', value: 'x' });
        if (text === 'throw') throw new Error('not good');
        if (text === 'delete') return self.delete();
        if (/^\\d+(h|ms)$/.test(text)) return self.setAlarm(text);
        self.reply((self.state += text === 'large' ? 'x'.repeat(250_000) : text));
      },
      alarm: (self) => self.publish({ topic: 'alarms', value: self.key }),
      ${members}
    }),
  }`,
  );
const ask = async (key: string, value: string) => (await client.actors('notes').ask(key, value)).text();
const status = async (name: string) => (await client.admin().listPlugins()).find((one) => one.name === name);

test.before(async () => {
  node = await startNode({
    ...{ engine: 'memory', 'auth.enabled': true, 'admin.password': PASSWORD, 'log.level': 'error' },
    ...{ 'mqtt.enabled': true, 'mqtt.port': mqttPort, 'amqp.enabled': true, 'amqp.port': amqpPort },
    ...{ 'plugin.folder': folder, 'plugin.memory': 2 ** 28, 'plugin.deadlineMs': 60_000, 'topics.partitions': 2 },
    data: join(folder, 'data'),
  });
  client = await connect({ server: node.native, user: 'admin', password: PASSWORD });
  await client.admin().createTopic(INBOX, { partitions: 2 });
  await client.admin().addPlugin(notes());
});

test.after.always(async () => {
  await client.close();
  await node.stop();
  rmSync(folder, { recursive: true });
});

test('a client sends, asks and reads state, and an alarm fires', async (t) => {
  const actors = client.actors<string>('notes');
  await actors.send('a', { n: 1 });
  t.is(await ask('a', '!'), '{"n":1}!');
  await Promise.all(numbers(500).map((key) => ask(key, '.')));
  t.deepEqual(await actors.state('a'), { key: 'a', state: '{"n":1}!', version: 1, alarmAt: null });
  await t.throwsAsync(ask('a', 'throw'), { code: 'RESPONDER_FAILED', message: /not good/ });
  t.is(await ask('a', '50ms'), null);
  t.deepEqual(await readTexts(client, 'alarms', 1), ['a']);
  await ask('a', 'delete');
  t.deepEqual([await actors.state('a'), await actors.state('never')], [undefined, undefined]);
  for (const method of ['send', 'ask', 'state'] as const) {
    await t.throwsAsync(client.actors('typo')[method]('a'), { message: /no plugin named typo/ });
    await t.throwsAsync(actors[method](''), { code: 'INVALID_OPTION' });
  }
});

test('a key has one actor whichever partition its messages are in, and each is intercepted once', async (t) => {
  const producer = client.producer();
  for (const topic of ['in', INBOX])
    for (const partition of [0, 1]) await producer.send({ topic, partition, key: 'b', value: 'secret' });
  t.is(await until(() => ask('b', ''), { accept: (text) => Number(text?.length) >= 32 }), '(secret)'.repeat(4));
});

test('a topic that actors read gains partitions only after their removal, which keeps their state', async (t) => {
  const admin = client.admin();
  for (const topic of [INBOX, 'in'])
    await t.throwsAsync(admin.alterTopic(topic, { partitions: 3 }), { message: /keyed actors of plugin notes read/ });
  await admin.changePlugin('notes', 'remove');
  await until(() => admin.alterTopic(INBOX, { partitions: 3 }), { retryErrors: true });
  await admin.addPlugin(notes());
  t.is(await ask('b', ''), '(secret)'.repeat(4));
});

test('a key waits at a dead letter that its topic cannot hold', async (t) => {
  const limit = (batchBytesMax: number) =>
    client.admin().alterTopic('plugin.notes.dlq', { settings: { batchBytesMax } });
  await limit(2_000);
  await client.actors('notes').send('heavy', 'throw', { headers: { padding: 'x'.repeat(3_000) } });
  await until(async () => (await client.actors('notes').state('heavy'))?.retry?.error.includes('a dead letter needs'));
  await limit(2 ** 24);
  t.is(await ask('heavy', 'next'), 'next');
});

test('the command line and the HTTP API show a state and an alarm', async (t) => {
  const environment = {
    CALLBOARD_SERVER: `127.0.0.1:${node.native.port}`,
    CALLBOARD_USER: 'admin',
    CALLBOARD_PASSWORD: PASSWORD,
  };
  const run = async (...args: string[]) => (await runCli(['actor', ...args], environment)).text;
  t.is(await run('ask', 'notes', 'c/d', 'hi'), 'hi\n');
  const before = Date.now();
  await ask('c/d', '1h');
  t.regex(await run('state', 'notes', 'c/d'), /state: +"hi"\nalarm: +20/);
  t.regex(await run('state', 'notes', 'none'), /no actor with the key/);
  const get = (key: string) =>
    fetch(`http://127.0.0.1:${node.admin.port}/api/v1/plugins/notes/actor?key=${key}`, {
      headers: { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` },
    });
  const { alarmAt } = (await (await get('c%2Fd')).json()) as { alarmAt: number };
  t.true(alarmAt >= before + 3_600_000 && alarmAt <= Date.now() + 3_600_000);
  t.is((await get('none')).status, 404);
  const longest = '界'.repeat(1_024);
  await ask(longest, 'hi');
  t.like(await (await get(longest)).json(), { state: 'hi' });
});

test('asking needs rights on the inbox and a reply topic, and a reply goes to no other topic', async (t) => {
  const replyTo = `${INBOX}.reply.ann`;
  for (const topic of [replyTo, 'private']) await client.admin().createTopic(topic);
  await client.access().addUser('ann', { password: PASSWORD });
  await using ann = await connect({ server: node.native, user: 'ann', password: PASSWORD });
  await t.throwsAsync(ann.actors('notes').send('e', '0'), { code: 'TOPIC_DENIED' });
  await client.access().addRules([rule('ann', `write topic ${INBOX}`), rule('ann', `read topic ${replyTo}`)]);
  await ann.actors('notes').send('e', '1', { headers: { 'reply-to': 'private' } });
  t.is((await ann.actors('notes').ask('e', '2', { replyTo })).text(), '12');
  await t.throwsAsync(ann.actors('notes').state('e'), { code: 'TOPIC_DENIED' });
  t.true((await client.find({ topic: 'private', since: 0 }).next()).done);
});

test('AMQP and MQTT clients address a key, and get replies only below it', async (t) => {
  const map = async (setting: string) => {
    await client.admin().alterTopic(INBOX, { settings: { [setting]: 'notes' } });
    await client.admin().alterTopic(`${INBOX}.reply`, { settings: { [setting]: 'replies' } });
  };
  await map('amqpExchange');
  const connection = await connectAmqp(`amqp://admin:${PASSWORD}@127.0.0.1:${amqpPort}`);
  t.teardown(() => connection.close());
  const channel = await connection.createChannel();
  for (const exchange of ['notes', 'replies']) await channel.assertExchange(exchange, 'topic');
  const { queue } = await channel.assertQueue('', { exclusive: true });
  await channel.bindQueue(queue, 'replies', '*.me');
  const got: string[] = [];
  const record = (reply: ConsumeMessage | null) => got.push(`${reply?.properties.correlationId} ${reply?.content}`);
  await channel.consume(queue, record, { noAck: true });
  const next = () => until(() => got.shift());
  channel.publish('notes', 'f', Buffer.from('1'), { replyTo: 'f.me', correlationId: 'first' });
  t.is(await next(), 'first 1');

  await map('mqttPrefix');
  channel.publish('notes', 'f', Buffer.from('2'), { replyTo: 'f.me', correlationId: 'second' });
  t.is(await next(), 'second 12');
  const device = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`, {
    protocolVersion: 5,
    username: 'admin',
    password: PASSWORD,
  });
  t.teardown(() => device.endAsync());
  device.on('message', (name, value, { properties }) => got.push(`${name} ${properties?.correlationData} ${value}`));
  await device.subscribeAsync('replies/#', { qos: 1 });
  await device.publishAsync('notes/f', '3');
  t.is(await next(), 'replies/f undefined 123');
  for (const responseTopic of ['replies/other', 'replies/f/phone'])
    await device.publishAsync('notes/f', '4', {
      qos: 1,
      properties: { responseTopic, correlationData: Buffer.from('id') },
    });
  t.is(await next(), 'replies/f/phone id 12344');
});

test("a handler's failing timer leaves the process running, and a send to an unknown plugin fails", async (t) => {
  const before = await status('notes');
  t.is(await ask('late', 'timer'), 'timer');
  await t.throwsAsync(ask('late', 'typo'), { message: /no plugin named nots has started keyed actors/ });
  t.is((await status('notes'))?.restarts, before?.restarts);
});

test('a message that ends the process becomes a dead letter, and the others of its batch are handled once', async (t) => {
  await client.producer().sendBatch(['1', 'exit', '2'].map((value) => ({ topic: INBOX, key: 'g', value })));
  await readTexts(client, 'plugin.notes.dlq', /exit/);
  t.is(await ask('g', ''), '12');
  await until(async () => (await status('notes'))?.stalled?.length === 0);
});

test('a message on which from.key ends the process becomes a dead letter too', async (t) => {
  await client.producer().sendBatch(['1', 'fatal key', '2'].map((value) => ({ topic: 'in', key: 'h', value })));
  await readTexts(client, 'plugin.notes.dlq', /fatal key/);
  t.is(await until(() => ask('h', ''), { accept: (text) => text?.endsWith('2') === true }), '12');
  await until(async () => (await status('notes'))?.stalled?.length === 0);
});

test('a change that would strand the state is refused, and the old code keeps running', async (t) => {
  const reload = (_file: string) => client.admin().changePlugin('notes', 'reload');
  await t.throwsAsync(reload(notes('partitions: 3')), { message: /partitions is 3, but/ });
  await t.throwsAsync(
    reload(write('notes', `{ name: 'notes', consume: { topics: 'in', singleton: true, store: true, handle() {} } }`)),
    { message: /keyed actors/ },
  );
  await reload(notes(`version: 2, migrate: (state) => 'old ' + state`));
  t.is(await ask('g', '3'), 'old 123');
  await t.throwsAsync(reload(notes()), { message: /state of version 2/ });
  t.is(await ask('g', '4'), 'old 1234');
  for (const topic of ['plugin.notes.state', 'plugin.notes.repartition'])
    await t.throwsAsync(client.admin().alterTopic(topic, { partitions: 3 }), { code: 'INVALID_SETTING' });
});

test('a key waits for a full topic, an alert names it, and an operator skips its message', async (t) => {
  const [admin, actors] = [client.admin(), client.actors('notes')];
  const api = (route: string, body?: object) =>
    fetch(`http://127.0.0.1:${node.admin.port}/api/v1/${route}`, {
      method: body ? 'PUT' : 'GET',
      headers: { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}`, 'content-type': 'application/json' },
      ...(body && { body: JSON.stringify(body) }),
    }).then((response) => response.text());
  await api('alerts/rules/actors-stuck', { measure: 'stuckActors', above: 0, forMs: 0 });
  await admin.createTopic('full', {
    partitions: 1,
    settings: { engine: 'local', keepUnconsumed: true, unconsumedBytesMax: 1_000 },
  });
  await admin.queues.declare('full', { topics: 'full' });
  const producer = client.producer();
  await until(() => producer.send({ topic: 'full', value: 'x'.repeat(2_000) }).then(() => false, Boolean));
  for (const value of ['publish', 'next']) await actors.send('stuck "one"', value);
  for (const key of numbers(4)) t.regex(String(await ask(`beside ${key}`, 'a')), /a$/);
  await until(async () =>
    /actors-stuck firing: notes has 1 .*stuck .*one.*cannot publish: full: /.test(await api('alerts')),
  );

  const skip = (...flags: string[]) =>
    runCli(['actor', 'skip', 'notes', 'stuck "one"', ...flags], {
      ...{ CALLBOARD_SERVER: `127.0.0.1:${node.native.port}`, CALLBOARD_USER: 'admin', CALLBOARD_PASSWORD: PASSWORD },
    });
  t.regex((await skip('--dry-run')).text, /Would skip.*unconsumedBytesMax.*handles 1 message/s);
  t.regex((await skip()).text, /^Skipped/);
  t.is(await ask('stuck "one"', ''), 'next');
  for (const flags of [[], ['--dry-run']]) t.regex((await skip(...flags)).text, /is not retrying/);
  await until(async () => (await api('alerts/events')).includes('actors-stuck cleared'));
});

test('actors that fill their memory wait before the process dies, name the setting, and can be deleted', async (t) => {
  const before = await status('notes');
  await client.producer().sendBatch(numbers(600).map((key) => ({ topic: 'in', key, value: 'large' })));
  const actors = client.actors('notes');
  await until(async () => (await actors.state('599'))?.retry?.error.includes('raise plugin.memory'));
  t.like(await actors.delete('g'), { existed: true });
  t.like(await status('notes'), { state: 'running', restarts: before?.restarts });
  await client.admin().changePlugin('notes', 'remove');
});

test('a consumer with a store reads new topics whole, gets redriven messages, and stops at a topic of another size', async (t) => {
  const [admin, producer] = [client.admin(), client.producer()];
  await producer.send({ topic: 'sales.old', value: 'skipped' });
  await admin.createTopic('totals', { partitions: 1 });
  await admin.addPlugin(
    write(
      'totals',
      `{ name: 'totals', consume: { topics: 'sales.*', from: 'end', store: true, retry: true,
    handle(messages, { store, publish, reject }) {
      setImmediate(() => store.get('too late').length);
      for (const message of messages)
        if (message.text() === 'b' && !message.header('dlq.reason')) reject(message);
        else publish({ topic: 'totals', value: message.topic + ' ' + store.update('all', (all = '') => all + message.text()) });
    } } }`,
    ),
  );
  await producer.send({ topic: 'sales.old', value: 'z' });
  await readTexts(client, 'totals', 1);
  await producer.sendBatch([...'abc'].map((value) => ({ topic: 'sales.new', partition: 1, value })));
  await readTexts(client, 'plugin.totals.dlq', 1);
  t.is(await admin.deadLetters.redrive('plugin.totals'), 1);
  t.deepEqual(await readTexts(client, 'totals', 4), ['sales.old z', 'sales.new a', 'sales.new ac', 'sales.new acb']);
  t.is((await status('totals'))?.restarts, 0);
  for (const partitions of [3, 1]) {
    await admin.deleteTopic('sales.new');
    await admin.createTopic('sales.new', { partitions });
    await until(async () =>
      (await status('totals'))?.stalled?.some((text) =>
        text.includes(`has ${partitions} partitions, but its store has 2`),
      ),
    );
  }
  await admin.alterTopic('sales.new', { partitions: 2 });
  await until(async () => (await status('totals'))?.state === 'running');
});
