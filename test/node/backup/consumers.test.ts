/** Topics, queues and keyed actors are restored into a running node together with the positions of their consumers. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import amqplib from 'amqplib';
import anyTest from 'ava';
import { connectAsync, connect as connectMqtt } from 'mqtt';
import { restoreTopics } from '../../../src/backup/restore-topics.ts';
import type { TopicChoice } from '../../../src/backup/selective.ts';
import { connect } from '../../../src/client/index.ts';
import { deleteRecords } from '../../../src/protocols/kafka/calls/delete-records.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import type { Request, RequestOf } from '../../../src/requests/request.ts';
import { backup, contentsOf, newestIn, runOf, start, targetOf } from '../../support/backup/support.ts';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { freePort } from '../../support/node.ts';
import { PASSWORD, rule } from '../../support/secure-node.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const folder = mkdtempSync(join(tmpdir(), 'callboard-restore-'));
const backups = join(folder, 'backups');
const [mqttPort, amqpPort] = [await freePort(), await freePort()];
const node = await startNode({
  ...{ 'native.port': 0, 'kafka.port': 0, 'admin.port': 0, 'mqtt.port': mqttPort, 'amqp.port': amqpPort },
  data: join(folder, 'data'),
  plugins: fileURLToPath(new URL('../../support/dependents/plugins/accounts.ts', import.meta.url)),
  shards: 2,
  'auth.enabled': true,
  'admin.password': PASSWORD,
  'topics.partitions': 1,
  'groups.initialRebalanceMs': 0,
  'log.level': 'error',
});
const server = `127.0.0.1:${node.native.port}`;
const client = await connect({ server, user: 'admin', password: PASSWORD });
const admin = client.admin();
test.after.always(async () => {
  await client.close();
  await node.stop();
  rmSync(folder, { recursive: true });
});

const environment = { CALLBOARD_SERVER: server, CALLBOARD_USER: 'admin', CALLBOARD_PASSWORD: PASSWORD };
const backUp = () => backup(['create', '--to', backups], environment);
const restore = (words: string) => backup(['restore', '--from', backups, ...words.split(' ')], environment);

async function send(topic: string, ...values: string[]): Promise<void> {
  await using own = await connect({ server, user: 'admin', password: PASSWORD });
  await own.producer().sendBatch(values.map((value) => ({ topic, key: 'a', value, partition: 0 })));
}

async function commit(group: string, topic: string, offset: number): Promise<void> {
  const { id } = (await admin.describeTopic(topic)).topic;
  const offsets = [{ topic: id, partition: 0, offset }];
  await client.call({ call: 'commit', group, member: '', epoch: -1, offsets } as never);
}

const committed = async (group: string) =>
  (await admin.describeGroup(group)).partitions.map(({ topic, committed }) => `${topic} ${committed}`).sort();

/** Finishes the next messages of a queue. */
async function take(queue: string, topics: string[], count: number): Promise<string[]> {
  await using worker = client.queue({ queue, topics });
  const texts: string[] = [];
  while (texts.length < count)
    for (const message of await worker.receive({ messagesMax: 1 })) {
      texts.push(String(message.text()));
      await message.ack();
    }
  return texts;
}

const readyIn = async (queue: string) => (await admin.queues.describe(queue)).ready;
const valuesOf = async (topic: string) => (await contentsOf(client, topic)).map(({ value }) => value).join('');

type Step = RequestOf<'restore'>;

/** Sends a step, and waits for it if it outlasts its request. */
async function perform(request: Step): Promise<void> {
  let { job } = await client.call(request);
  while (job !== undefined)
    ({ job } = await client.call({ call: 'mirror', action: 'wait', name: '', options: '{}', job }));
}

const step = (action: Step['action'], ...records: unknown[]) =>
  perform({ call: 'restore', action, id: 'bare', bytes: Buffer.from(JSON.stringify(records)) });

/** Runs a restore of the newest backup up to a step, and returns the request of that step. */
async function stopBefore(action: Step['action'], choice: TopicChoice): Promise<Step> {
  const target = await targetOf(backups);
  const stop = (request: Request) => request.call === 'restore' && request.action === action && Promise.reject(request);
  const stopped = await restoreTopics(target, await newestIn(target), runOf(client, stop), choice).catch((one) => one);
  if (stopped.call !== 'restore') throw stopped;
  return stopped;
}

const protectQueue = (name: string, value: boolean) =>
  client.call({ call: 'defineQueue', name, topics: [], settings: { protected: value } });
const protectTopic = (name: string, value: boolean) => admin.alterTopic(name, { settings: { protected: value } });

test('groups, queues, schedules and mappings continue where the backup had them', async (t) => {
  await admin.createTopic('orders', { settings: { mqttPrefix: 'store', keepUnconsumed: true } });
  const login = { username: 'admin', password: PASSWORD, clientId: 'meter', clean: false };
  const url = `mqtt://127.0.0.1:${mqttPort}`;
  const offline = await connectAsync(url, login);
  await offline.subscribeAsync('store/#', { qos: 1 });
  await offline.endAsync();
  const { settings } = (await admin.describeTopic('orders')).topic;
  await Promise.all([send('orders', ...'abcd'), send('other', ...'xy')]);
  await commit('billing', 'orders', 3);
  await take('shipping', ['orders'], 2);
  await take('shipping', ['other'], 1);
  await client.schedule({ topic: 'orders', value: 'L' }, { delayMs: '1d' });
  await client.schedule({ topic: 'orders', value: 'R' }, { name: 'yearly', cron: '0 0 1 1 *' });
  await backUp();
  await commit('billing', 'other', 2);
  await send('orders', 'lost');
  await admin.deleteTopic('orders');
  await take('shipping', ['other'], 1);

  const preview = await restore('--topics orders --dry-run');
  t.regex(
    preview.json.impact.notes.join(),
    /group billing, with 1 message unfinished.*1 delayed message and 1 repeating/,
  );
  t.deepEqual(preview.json.impact.effects, []);
  await t.throwsAsync(admin.describeTopic('orders'), { code: 'UNKNOWN_TOPIC' });
  t.like(await restore('--topics orders'), { code: 0, json: { restored: ['orders'], impact: preview.json.impact } });
  t.deepEqual((await admin.describeTopic('orders')).topic.settings, settings);
  t.deepEqual(await committed('billing'), ['orders 3', 'other 2']);
  t.deepEqual(await take('shipping', ['orders', 'other'], 2), ['c', 'd']);
  t.is(await readyIn('shipping'), 0);
  t.like(await admin.repeats.list({ topic: 'orders' }), [{ name: 'yearly' }]);
  for (const { handle } of await admin.scheduled.list({ topic: 'orders' }))
    await admin.scheduled.reschedule(handle, { delayMs: 0 });
  await until(async () => (await valuesOf('orders')) === 'abcdL');

  let resumed = '';
  const meter = connectMqtt(url, login).on('message', (_, value) => {
    resumed += value;
  });
  await until(() => resumed === 'abcdL');
  await meter.endAsync();

  const received: string[] = [];
  const session = await connectAsync(url, { ...login, clientId: 'watcher' });
  t.teardown(() => session.endAsync());
  await session.on('message', (_, value) => received.push(String(value))).subscribeAsync('store/#', { qos: 1 });
  await send('orders', 'e');
  await until(() => received.length > 0);
  t.deepEqual(received, ['e']);

  t.like(await restore('--topics orders'), { code: 0, json: { unchanged: ['orders'] } });
  t.is(await readyIn('shipping'), 2);
});

test('AMQP queues get back their unfinished messages, before those of a newer topic, and keep those of others', async (t) => {
  const connection = await amqplib.connect(`amqp://admin:${PASSWORD}@127.0.0.1:${amqpPort}`);
  t.teardown(() => connection.close());
  const channel = await connection.createConfirmChannel();
  const createTopic = () => admin.createTopic('alarms', { settings: { amqpExchange: 'alarms' } });
  await createTopic();
  await channel.assertExchange('alarms', 'fanout');
  for (const queue of ['first', 'second', 'ended']) {
    await channel.assertQueue(queue, { maxPriority: 3 });
    await channel.bindQueue(queue, 'alarms', '');
  }
  async function publish(values: string, priority = 0): Promise<void> {
    for (const value of values) channel.publish('alarms', '', Buffer.from(value), { priority });
    await channel.waitForConfirms();
  }
  async function drain(queue: string): Promise<string> {
    const message = await channel.get(queue, { noAck: true });
    return message ? message.content + (await drain(queue)) : '';
  }
  await publish('ab');
  await publish('!', 3);
  t.is(await drain('second'), '!ab');
  // This waits until the acknowledgements are logged.
  await channel.bindQueue('second', 'alarms', 'again');
  await publish('c');
  await backUp();
  await channel.deleteQueue('ended');
  await admin.undo.forget((await admin.deleteTopic('alarms')).undo?.id ?? '');
  await createTopic();
  await send('alarms', 'n');
  channel.sendToQueue('first', Buffer.from('X'));
  await channel.waitForConfirms();

  const { json } = await restore('--topics alarms');
  t.regex(json.notes.join(), /of the restored messages belonged to AMQP queue ended/);
  await until(async () => (await channel.checkQueue('first')).messageCount === 6);
  t.deepEqual([await drain('first'), await drain('second')], ['!Xabcn', 'cn']);
});

test('MQTT sessions get back their unfinished messages, and a newer retained message stays', async (t) => {
  const url = `mqtt://127.0.0.1:${mqttPort}`;
  const login = { username: 'admin', password: PASSWORD, clean: false };
  const publisher = await connectAsync(url, { ...login, clean: true });
  t.teardown(() => publisher.endAsync());
  const publish = (value: string, retain = false) => publisher.publishAsync('lamp', value, { qos: 1, retain });
  /** Connects a session, and returns what it gets up to a message that is published afterwards. */
  async function visit(clientId: string, last: string, subscribes = false): Promise<string> {
    let received = '';
    const session = connectMqtt(url, { ...login, clientId }).on('message', (_, value) => {
      received += value;
    });
    await session.subscribeAsync(subscribes ? 'lamp' : 'none', { qos: 1 });
    await publish(last);
    await until(() => received.endsWith(last));
    await session.unsubscribeAsync('none');
    await session.endAsync();
    return received;
  }
  await visit('away', 'a', true);
  await visit('back', 'b', true);
  await publish('c', true);
  await backUp();
  await publish('D', true);
  t.is(await visit('back', 'e'), 'cDe');
  await admin.undo.forget((await admin.deleteTopic('mqtt')).undo?.id ?? '');

  t.like(await restore('--topics mqtt'), { code: 0 });
  t.deepEqual([await visit('away', 'f'), await visit('back', 'g')], ['bcf', 'cfg']);
  t.is(await visit('new', 'h', true), 'Dh');
});

test('a job queue gets back exactly its unfinished jobs, with their delays', async (t) => {
  const jobs = client.jobs<{ send(data: object): void }>('mails', { onError() {} });
  await jobs.add('send', {}, { id: 'cancelled' });
  await jobs.cancel('cancelled');
  await jobs.add('send', {}, { id: 'waiting' });
  await jobs.add('send', {}, { id: 'delayed', delayMs: '1d' });
  await backUp();
  const { json: listed } = await backup(['list', '--from', backups, '--contents']);
  t.like(
    listed.contents.queues.find(({ name }: { name: string }) => name === 'mails'),
    { topics: ['mails'], unfinished: 2 },
  );
  await admin.queues.delete('mails');
  await admin.deleteTopic('mails');
  t.like(await restore('--queues mails'), { code: 0, json: { restored: ['mails'] } });
  await using own = await connect({ server, user: 'admin', password: PASSWORD });
  const again = own.jobs('mails', { onError() {} });
  const states = await Promise.all(['cancelled', 'waiting', 'delayed'].map(async (id) => (await again.get(id))?.state));
  t.deepEqual(states, ['cancelled', 'waiting', 'delayed']);
});

test('a running worker runs no finished job again', async (t) => {
  await using own = await connect({ server, user: 'admin', password: PASSWORD });
  const jobs = own.jobs<{ send(data: object): void }>('letters', { onError() {} });
  const runs: string[] = [];
  jobs.work((run) => void runs.push(run.id)).catch(() => undefined);
  for (const id of 'ab') await (await jobs.add('send', {}, { id })).result();
  await backUp();
  await admin.deleteTopic('letters');
  t.like(await restore('--topics letters'), { code: 0 });
  await until(() => jobs.add('send', {}, { id: 'c' }), { retryErrors: true });
  await until(() => runs.includes('c'));
  t.deepEqual(runs, [...'abc']);
});

test('a job queue that has had a redrive runs no finished job again', async (t) => {
  await using own = await connect({ server, user: 'admin', password: PASSWORD });
  const jobs = own.jobs<{ send(data: object): void }>('parcels', { onError() {}, settings: { deliveriesMax: 1 } });
  const runs: string[] = [];
  const handle = ({ id }: { id: string }): void => {
    if (runs.push(id) === 1) throw new Error('the first run fails');
  };
  jobs.work(handle).catch(() => undefined);
  await jobs.add('send', {}, { id: 'a' });
  await until(() => admin.deadLetters.redrive('parcels'));
  await until(async () => (await jobs.get('a'))?.state === 'completed');
  await (await jobs.add('send', {}, { id: 'b' })).result();
  await backUp();
  await admin.deleteTopic('parcels');
  t.like(await restore('--topics parcels'), { code: 0 });
  await until(() => jobs.add('send', {}, { id: 'c' }), { retryErrors: true });
  await until(() => runs.includes('c'));
  t.deepEqual(runs, [...'aabc']);
});

for (const [kind, settings] of Object.entries({ plain: {}, ranked: { lengthMax: 100 } }))
  test(`a purged ${kind} queue returns in a topic that stays as it is`, async (t) => {
    await admin.createTopic(kind);
    for (const name of [kind, `${kind}-bystander`]) await admin.queues.declare(name, { topics: kind, settings });
    await send(kind, ...'abc');
    await take(kind, [kind], 1);
    await backUp();
    await send(kind, 'd');
    await take(`${kind}-bystander`, [kind], 3);
    await admin.queues.purge(kind);
    t.like(await restore(`--queues ${kind}`), { code: 0, json: { restored: [] } });
    t.deepEqual(await take(kind, [kind], 3), [...'bcd']);
    t.deepEqual([await readyIn(kind), await readyIn(`${kind}-bystander`)], [0, 1]);
  });

test('a restore that is interrupted before any step can be repeated, and keeps the newer records', async (t) => {
  await admin.createTopic('prices', { partitions: 3, settings: { cleanup: 'compact' } });
  await send('prices', ...'abc');
  await commit('shop', 'prices', 2);
  await take('labels', ['prices'], 1);
  const { json: older } = await backUp();
  const target = await targetOf(backups);
  const manifest = await newestIn(target);
  await admin.deleteTopic('prices');
  await send('prices', 'd');
  await commit('shop', 'prices', 1);
  await backUp();
  t.regex((await restore('--topics prices')).error, new RegExp(`exists.*another topic prices.*--id ${older.id}`, 's'));

  for (const step of ['appendAt', 'beginState', 'offsets', 'adopt', 'takeName']) {
    const stop = (request: Request) =>
      (request.call === 'restore' ? request.action : request.call) === step &&
      request.call !== 'offsets' &&
      Promise.reject(new Error('stop'));
    await t.throwsAsync(restoreTopics(target, manifest, runOf(client, stop), { topics: ['prices'] }), {
      message: 'stop',
    });
    await send('prices', '+');
  }
  t.like(await restore(`--topics prices --id ${older.id}`), { code: 0 });
  t.is(await valuesOf('prices'), 'abcd+++++');
  t.like((await admin.describeTopic('prices')).topic.settings, { cleanup: 'compact' });
  t.true((await committed('shop')).includes('prices 2'));
  t.deepEqual(await take('labels', ['prices'], 3), [...'bcd']);
});

test('keyed actors go back with their position, handle their input since then once, and repeat no change', async (t) => {
  const reach = (balance: number) =>
    until(async () => (await client.actors<{ balance: number }>('accounts').state('a'))?.state.balance ?? 0, {
      accept: (found) => found >= balance,
      retryErrors: true,
    });
  await send('payments', '1', '2');
  await reach(3);
  await backUp();
  await send('payments', '10');
  await reach(13);
  await client.actors('accounts').set('b', { state: { balance: 5 } });
  t.regex((await restore('--plugins accounts')).error, /plugin disable accounts/);
  await admin.changePlugin('accounts', 'disable');
  const { json } = await restore('--plugins accounts');
  t.deepEqual(json.impact.effects, [{ kind: 'actors', name: 'accounts', dropped: 0, repeated: 1 }]);
  t.notRegex(JSON.stringify(await client.call({ call: 'undo', action: 'list' })), /plugin\.accounts/);
  t.notRegex(await valuesOf('plugin.accounts.state'), /"balance":13/);
  await admin.changePlugin('accounts', 'enable');
  await send('payments', '100');
  t.is(await reach(113), 113);
  // Changes are applied in order, so a repeated one would have come first.
  t.like(await client.actors('accounts').delete('b'), { existed: false });
});

test('the broker rewinds only a stopped component whose input is complete', async (t) => {
  await send('fees', ...'abc');
  const { id: topic } = (await admin.describeTopic('fees')).topic;
  const rewind = (group: string, offset: number, begin?: number) => ({
    group,
    offsets: [{ topic, partition: 0, offset, metadata: '', begin }],
    rewinds: true,
  });
  await commit('plugin.tolls', 'fees', 3);
  const wire = await Wire.connect(node.kafka?.port ?? 0);
  t.teardown(() => wire.end());
  await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
  await wire.request(saslAuthenticate, 2, { authBytes: Buffer.from(`\0admin\0${PASSWORD}`) });
  const topics = [{ name: 'fees', partitions: [{ partitionIndex: 0, offset: 2 }] }];
  await wire.request(deleteRecords, 2, { topics, timeoutMs: 30_000 });
  const member = client.consumer({ group: 'plugin.squatted', topics: ['fees'] });
  t.teardown(() => member.close());
  member.run(() => {}).catch(() => undefined);
  await until(async () => (await admin.describeGroup('plugin.squatted')).members.length > 0, { retryErrors: true });
  for (const action of ['checkOffsets', 'offsets'] as const) {
    await t.throwsAsync(step(action, rewind('billing', 2)), { message: /not that of a plugin/ });
    await t.throwsAsync(step(action, rewind('plugin.accounts', 2)), { message: /plugin disable accounts/ });
    await t.throwsAsync(step(action, rewind('plugin.squatted', 2)), { code: 'GROUP_NOT_EMPTY' });
    await t.throwsAsync(step(action, rewind('plugin.tolls', 0)), { message: /skip 2 offsets .* partition 0 of fees/ });
  }
  await step('checkOffsets', rewind('plugin.tolls', 2));
  t.deepEqual(await committed('plugin.tolls'), ['fees 3']);
  await step('offsets', rewind('plugin.tolls', 1, 2));
  t.deepEqual(await committed('plugin.tolls'), ['fees 1']);

  const empty = { topics: [], staying: [], queues: [], wholeQueues: [], logs: [], markers: [], definitions: [] };
  const pluginStates = [{ plugin: 'accounts', documents: [] }];
  await t.throwsAsync(step('adopt', { ...empty, pluginStates, isForeign: false }), { message: /plugin disable/ });
});

test("a component's protected state is neither deleted nor merged, and its positions stay", async (t) => {
  const state = 'plugin.accounts.state';
  await backUp();
  await send('payments', '1000');
  await until(async () => (await committed('plugin.accounts')).includes('payments 5'));
  await admin.changePlugin('accounts', 'disable');
  await protectTopic(state, true);
  for (const words of ['--plugins accounts --dry-run', '--plugins accounts'])
    t.regex((await restore(words)).error, /plugin.accounts.state is protected/);
  t.true((await committed('plugin.accounts')).includes('payments 5'));

  await protectTopic(state, false);
  const takeName = await stopBefore('takeName', { plugins: ['accounts'] });
  const { name } = JSON.parse(Buffer.from(takeName.bytes).toString())[0].topic;
  await admin.createTopic(name);
  await t.throwsAsync(client.call(takeName), { message: new RegExp(`${name} exists`) });
  t.like(await restore('--plugins accounts'), { code: 0 });
});

for (const [kind, settings] of Object.entries({ bolted: {}, sorted: { lengthMax: 100 } }))
  test(`a protected ${kind} queue is not replaced`, async (t) => {
    await admin.createTopic(kind);
    await admin.queues.declare(kind, { topics: kind, settings });
    await send(kind, ...'abc');
    await backUp();
    await take(kind, [kind], 1);
    const adopt = await stopBefore('adopt', { queues: [kind] });
    await protectQueue(kind, true);
    const message = new RegExp(`queue ${kind} is protected, so a restore cannot replace it`);
    t.regex((await restore(`--queues ${kind} --dry-run`)).error, message);
    await t.throwsAsync(perform(adopt), { message });
    t.deepEqual(await take(kind, [kind], 2), [...'bc']);
  });

test('a protected queue gets back a deleted topic, and stays protected', async (t) => {
  await send('vault', ...'ab');
  await take('guard', ['vault'], 1);
  await backUp();
  await admin.deleteTopic('vault');
  await protectQueue('guard', true);
  t.like(await restore('--topics vault'), { code: 0 });
  t.is(await readyIn('guard'), 1);
  await t.throwsAsync(admin.queues.purge('guard'), { message: /is protected/ });
});

test('a queue that now also consumes another topic is not replaced', async (t) => {
  for (const topic of ['north', 'south']) await admin.createTopic(topic);
  await admin.queues.declare('compass', { topics: 'north', settings: { lengthMax: 100 } });
  await backUp();
  const adopt = await stopBefore('adopt', { queues: ['compass'] });
  await admin.queues.declare('compass', { topics: ['north', 'south'] });
  await send('south', 's');
  const message = /queue compass now also consumes south, and would lose those messages/;
  t.regex((await restore('--queues compass --dry-run')).error, message);
  await t.throwsAsync(perform(adopt), { message });

  await admin.deleteTopic('north');
  const { json } = await restore('--topics north');
  t.regex(json.impact.notes.join(), /Queue compass is not restored, because it also consumes south/);
  t.deepEqual(await take('compass', ['south'], 1), ['s']);
});

test('a restored topic replaces only a newer topic that is not protected', async (t) => {
  await send('safe', 'a');
  await backUp();
  await admin.deleteTopic('safe');
  const deletion = (await admin.undo.list()).find(({ subject }) => subject === 'safe');
  const [begin, takeName] = [
    await stopBefore('beginTopic', { topics: ['safe'] }),
    await stopBefore('takeName', { topics: ['safe'] }),
  ];
  await admin.undo.apply(deletion?.id ?? '');
  for (const request of [begin, takeName]) await t.throwsAsync(client.call(request), { message: /topic safe exists/ });
  t.is(await valuesOf('safe'), 'a');

  await admin.deleteTopic('safe');
  await send('safe', 'b');
  await protectTopic('safe', true);
  const message = /topic safe is protected, so a restore cannot replace it/;
  for (const request of [begin, takeName]) await t.throwsAsync(client.call(request), { message });
  await protectTopic('safe', false);
  await client.call(takeName);
  t.is(await valuesOf('safe'), 'ab');
});

test('the right to alter the cluster is needed, and is enough for a topic', async (t) => {
  await client.access().addUser('keeper', { password: PASSWORD });
  await send('ledger', ...'ab');
  await take('audit', ['ledger'], 1);
  await backUp();
  await admin.deleteTopic('ledger');
  const asKeeper = (words: string) =>
    backup(['restore', '--from', backups, ...words.split(' ')], { ...environment, CALLBOARD_USER: 'keeper' });
  t.regex((await asKeeper('--topics ledger')).error, /ACCESS_DENIED/);
  await client.access().addRules([rule('keeper', 'alter cluster')]);
  t.like(await asKeeper('--topics ledger'), { code: 0 });
  t.is(await readyIn('audit'), 1);
  t.regex((await asKeeper('--queues audit')).error, /right to describe topic ledger/);
});

test('a deletion is not undone on top of a restored copy', async (t) => {
  await send('stock', 'a');
  await backUp();
  await admin.deleteTopic('stock');
  t.like(await restore('--topics stock'), { code: 0 });
  const entry = (await admin.undo.list()).find(({ subject }) => subject === 'stock');
  await t.throwsAsync(admin.undo.apply(entry?.id ?? ''), { message: /has been restored since/ });
  t.is(await valuesOf('stock'), 'a');
});

test('--no-retention is refused for a topic that was restored before', async (t) => {
  await send('clicks', 'a');
  await backUp();
  await admin.deleteTopic('clicks');
  for (const words of ['--topics clicks', '--topics clicks --as copy']) {
    t.like(await restore(words), { code: 0 });
    t.regex((await restore(`${words} --no-retention`)).error, /restored from this backup before.*delete the topic/);
  }
});

test('the backup of an earlier release gives another cluster its consumers only on request', async (t) => {
  const recorded = restoreFolder('backup');
  t.teardown(() => rmSync(recorded, { recursive: true }));
  const other = await start(t);
  const run = (words: string) => other.run('restore', '--from', recorded, ...words.split(' '));
  t.like(await run('--topics work'), { code: 0 });
  t.deepEqual(await other.admin.queues.list(), []);
  await other.admin.deleteTopic('work');
  t.like(await run('--topics orders,reminders --queues work,urgent --no-retention'), { code: 0 });
  t.like(await other.admin.describeGroup('billing'), { partitions: [{ committed: 2 }] });
  for (const [queue, text] of Object.entries({ work: 'waiting', urgent: '9' })) {
    await using worker = other.client.queue({ queue, topics: queue });
    t.is((await worker.receive())[0]?.text(), text);
  }
});
