/** What a mirror of a Callboard node copies beside the records, between nodes with different ids and shards. */
import { randomBytes } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { connect as connectAmqp } from 'amqplib';
import anyTest, { type TestFn } from 'ava';
import { mirrorSource } from '../../../src/protocols/kafka/calls/mirror-source.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { Wire as KafkaWire } from '../../support/kafka/wire.ts';
import { caughtUp, problemOf, recordsIn, site } from '../../support/mirror/support.ts';
import { persistent, Wire } from '../../support/mqtt-wire.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

type Site = Awaited<ReturnType<typeof site>>;
const test = anyTest as TestFn<{ primary: Site; standby: Site }>;
const PORTS = { 'mqtt.port': 0, 'amqp.port': 0 };
const NOW = { idleMs: 0, timeoutMs: 120_000 };
const LATER = { delayMs: 3_600_000 };

test.before(async (t) => {
  const [primary, standby] = await Promise.all([site({ ...PORTS, shards: shardsOr(2) }), site(PORTS)]);
  t.context = { primary, standby };
  await standby.admin.createTopic('local', { partitions: 3, settings: { mqttPrefix: 'zone' } });
});

test.after.always(({ context }) => Promise.all([context.primary.stop(), context.standby.stop()]));

const waitingIn = async ({ admin }: Site, topic: string): Promise<number> =>
  (await admin.scheduled.list({ topic })).length;

const portOf = ({ listeners }: Site['node'], listener: string): number =>
  listeners?.find(({ name }) => name === listener)?.port ?? 0;

async function channelOf({ node }: Site) {
  const connection = await connectAmqp({ hostname: '127.0.0.1', port: portOf(node, 'amqp') });
  const channel = await connection.createConfirmChannel();
  return Object.assign(channel, { [Symbol.asyncDispose]: () => channel.close().then(() => connection.close()) });
}

test.serial('settings follow the source once it uses them, and other storage is noted', async (t) => {
  const { primary, standby } = t.context;
  await primary.admin.createTopic('guarded', { settings: { keepUnconsumed: true, durability: 'interval' } });
  t.deepEqual((await standby.mirrors.create('settings', { from: primary.from, topics: ['guarded'] })).notes, []);
  await t.throwsAsync(standby.admin.alterTopic('guarded', { settings: { keepUnconsumed: false } }), {
    message: /keepUnconsumed cannot be changed/,
  });
  const altered = await standby.admin.alterTopic('guarded', { settings: { keyIndex: true, durability: 'fsync' } });
  t.true(altered.settings.keepUnconsumed);
  await primary.admin.alterTopic('guarded', { settings: { keepUnconsumed: false } });
  const { text } = await standby.run('promote', 'settings', '--idle', '1ms');
  t.regex(text, /Not copied: topic guarded: durability=interval is not copied; it is fsync here/);
  t.notRegex(text, /Nothing is missing/);
  t.like(
    (await standby.admin.listTopics()).find(({ name }) => name === 'guarded'),
    { settings: { keepUnconsumed: false, keyIndex: true } },
  );
});

test.serial('a job queue is promoted with its results, and runs only its unfinished jobs', async (t) => {
  const { primary, standby } = t.context;
  const ran: string[] = [];
  const jobsAt = ({ client }: Site) => client.jobs<{ mail: (id: string) => string }>('mails');
  const finish = async (where: Site, id: string): Promise<void> => {
    const worker = jobsAt(where);
    const working = worker.work({ mail: ({ data }) => `sent ${ran.push(data)}` });
    await worker.result(id, { timeoutMs: 60_000 });
    await Promise.all([worker.close(), working]);
  };
  const [before, after] = [jobsAt(primary), jobsAt(standby)];
  await before.add('mail', 'done', { id: 'done' });
  await finish(primary, 'done');
  for (const id of ['cancelled', 'waiting']) await before.add('mail', id, { id });
  await before.cancel('cancelled');
  await standby.mirrors.create('jobs', { from: primary.from, topics: ['mails*'] });
  t.like(await standby.mirrors.verify('jobs'), { equal: true, copied: ['queue mails (1 waiting message)'] });
  await t.throwsAsync(standby.admin.queues.describe('mails'), { code: 'UNKNOWN_QUEUE' });
  t.false((await standby.admin.listTopics()).some(({ name }) => name.startsWith('__')));
  await t.throwsAsync(standby.mirrors.promote('jobs', { ...NOW, topics: ['mails'] }), {
    message: /also uses mails.results/,
  });
  await standby.mirrors.promote('jobs', { ...NOW, topics: ['mails*'] });
  await finish(standby, 'waiting');
  t.deepEqual(ran, ['done', 'waiting']);
  t.is(await after.result('done'), 'sent 1');
  t.is((await after.get('cancelled'))?.state, 'cancelled');
});

test.serial('a promotion brings the leased, retried, delayed and half messages', async (t) => {
  const { primary, standby } = t.context;
  const topic = 'owed';
  await primary.admin.createTopic(topic, { partitions: 1 });
  await standby.mirrors.create(topic, { from: primary.from, topics: [topic] });
  await primary.client.producer().send({ topic, value: 'leased' });
  await using worker = primary.client.queue({ queue: topic, topics: topic, settings: { leaseMs: 3_600_000 } });
  const leased = await worker.receive();
  await primary.client.producer().send({ topic, value: 'retried' });
  await (await worker.receive())[0]?.nack(LATER);
  await primary.client.schedule({ topic, value: 'delayed' }, LATER);
  await using undecided = primary.client.halfMessages({ group: topic, check: () => 'unknown', pollMs: 3_600_000 });
  await undecided.prepare({ topic, value: 'half' }, { checkAfterMs: 500 });

  await standby.mirrors.promote(topic, NOW);
  t.like(await standby.admin.queues.describe(topic), { ready: 0, leased: 1, delayed: 1 });
  await leased[0]?.ack();
  await using _decider = standby.client.halfMessages({ group: topic, check: () => 'commit', pollMs: 20 });
  const [delayed] = await standby.admin.scheduled.list({ topic });
  await standby.admin.scheduled.reschedule(delayed?.handle ?? '', { delayMs: 0 });
  await until('the delayed and the half message', async () => (await standby.admin.queues.describe(topic)).ready === 2);
});

test.serial('a reverse names the scheduled messages that a forced promotion has missed', async (t) => {
  const { primary, standby } = t.context;
  const message = { topic: 'reminders', value: 'wake up' };
  const schedule = (name: string) =>
    Promise.all([
      primary.client.schedule(message, LATER),
      primary.client.schedule(message, { name, everyMs: 86_400_000 }),
    ]);
  await schedule('copied');
  await standby.mirrors.create('forced', { from: primary.from, topics: ['reminders'] });
  await until('the state', async () => /sessions: [\d.]+ s old/.test((await standby.run('status', 'forced')).text));
  await standby.mirrors.pause('forced');
  await schedule('missed');
  t.is(await waitingIn(standby, 'reminders'), 0);
  const { copied, notCopied } = await standby.mirrors.promote('forced', { force: true });
  t.deepEqual(copied, ['topic reminders (1 delayed message, 1 repeating message)']);
  t.true(notCopied?.every((text) => /not mirrored/.test(text)));
  for (const again of [standby.mirrors.status('forced'), standby.mirrors.promote('forced')])
    t.like((await again).lastPromotion, { complete: true, notCopied });
  const back = { from: standby.from, topics: ['reminders'] };
  await t.throwsAsync(primary.mirrors.reverse('back', back), {
    message: /got: topic reminders \(1 delayed message\), topic reminders \(the repeating message missed\)/,
  });
  t.is(await waitingIn(primary, 'reminders'), 2);
  await primary.mirrors.reverse('back', { ...back, discard: true });
  await until('the state', async () => (await primary.mirrors.status('back')).stateAt);
  t.deepEqual((await primary.mirrors.delete('back', { topics: 'keep' })).topics, ['reminders']);
  t.is(await waitingIn(primary, 'reminders'), 1);
});

test.serial("a queue that also consumes the standby's own topic is not replaced", async (t) => {
  const { primary, standby } = t.context;
  await primary.admin.createTopic('disputed');
  await primary.admin.queues.declare('rival', { topics: ['disputed'] });
  // A write to the mapped topic would create the standby's own MQTT topics, which the next test mirrors.
  await standby.admin.createTopic('unmapped');
  await standby.admin.queues.declare('rival', { topics: ['unmapped'], settings: { priorityMax: 2 } });
  await standby.send('unmapped', 'own');
  await standby.mirrors.create('rival', { from: primary.from, topics: ['disputed'] });
  await t.throwsAsync(standby.mirrors.promote('rival', NOW), { message: /queue rival.*: a queue of that name/ });
  t.regex((await standby.run('promote', 'rival', '--force')).text, /Not copied: queue rival/);
  t.is((await standby.admin.queues.describe('rival')).ready, 1);
});

test.serial("the source's AMQP queues and MQTT sessions are merged with the standby's own", async (t) => {
  const { primary, standby } = t.context;
  const mqtt = ({ node }: Site, client: string) => Wire.connect(portOf(node, 'mqtt'), persistent(client));
  const prepare = async (where: Site, queues: string[], client: string): Promise<void> => {
    await using channel = await channelOf(where);
    for (const queue of queues) await channel.bindQueue((await channel.assertQueue(queue)).queue, 'amq.fanout', '');
    const session = await mqtt(where, client);
    await session.subscribe('#');
    await session.disconnect();
  };
  const publish = async (where: Site, value: string): Promise<void> => {
    await using channel = await channelOf(where);
    channel.publish('amq.fanout', '', Buffer.from(value));
    await channel.waitForConfirms();
    const publisher = await mqtt(where, 'publisher');
    await publisher.publish('sensors/roof', value, { retain: true });
    await publisher.disconnect();
  };
  await primary.admin.createTopic('sensors', { settings: { mqttPrefix: 'sensors' } });
  await prepare(primary, ['a', 'b', 'c'], 'theirs');
  await publish(primary, '1');
  await standby.mirrors.create('protocols', { from: primary.from, topics: ['amqp*', 'mqtt*', 'sensors'] });
  await caughtUp(standby.client, 'protocols');
  await prepare(standby, ['a', 'x', 'y'], 'own');
  await publish(primary, '2');
  await standby.mirrors.promote('protocols', NOW);
  await publish(standby, '3');
  await using channel = await channelOf(standby);
  const found = { a: '', b: '', c: '', x: '', y: '' };
  for (const queue of ['a', 'b', 'c', 'x', 'y'] as const)
    for (let message = await channel.get(queue); message; message = await channel.get(queue))
      found[queue] += message.content;
  t.deepEqual(found, { a: '123', b: '123', c: '123', x: '23', y: '23' });
  for (const [client, values] of Object.entries({ theirs: '123', own: '23', late: '3' })) {
    const session = await mqtt(standby, client);
    if (client === 'late') await session.subscribe('sensors/#');
    t.deepEqual(
      await session.take(values.length),
      [...values].map((value) => `sensors/roof=${value}`),
    );
    await session.expectNothing();
    await session.disconnect();
  }
});

test('the source shows no other log, and refuses malformed requests', async (t) => {
  const wire = await KafkaWire.connect(t.context.primary.kafkaPort);
  t.teardown(() => wire.end());
  const valid = { action: 'read', names: [] as string[], version: '', log: 33, offset: 0 };
  const codeOf = async (change: Partial<typeof valid>) =>
    (await wire.request(mirrorSource, 0, { ...valid, ...change }))?.errorCode;
  t.is(await codeOf({}), errors.NONE);
  t.is(await codeOf({ offset: 2 ** 50 }), errors.OFFSET_OUT_OF_RANGE);
  const tooMany = { action: 'topics', names: Array(201).fill('a') };
  for (const change of [
    { log: 0 },
    { log: 64 },
    { log: -1 },
    { offset: -1 },
    { action: 'write' },
    { action: 'batch' },
    tooMany,
  ])
    t.is(await codeOf(change), errors.INVALID_REQUEST);
});

test.serial('a dead letter keeps its count of deaths across a promotion', async (t) => {
  const [primary, standby] = await Promise.all([site(PORTS), site(PORTS)]);
  t.teardown(() => standby.stop().then(primary.stop));
  async function rejectOnce(where: Site, isFirst = false): Promise<unknown> {
    await using channel = await channelOf(where);
    await channel.assertQueue('again', { deadLetterExchange: '' });
    if (isFirst) channel.sendToQueue('again', Buffer.from('a'));
    channel.reject(await until(async () => (await channel.get('again')) || undefined), false);
    return (await until(async () => (await channel.get('again')) || undefined)).properties.headers?.['x-death']?.[0]
      ?.count;
  }
  t.is(await rejectOnce(primary, true), 1);
  await standby.mirrors.create('deaths', { from: primary.from });
  await standby.mirrors.promote('deaths', NOW);
  t.is(await rejectOnce(standby), 2);
});

for (const use of ['schedules', 'finishes'])
  test.serial(`a promotion waits while a client of the source ${use} messages`, async (t) => {
    const { primary, standby } = t.context;
    await primary.send(use, ...Array.from({ length: 2_000 }, () => 'a'));
    const stop = new AbortController();
    const running =
      use === 'finishes'
        ? primary.client.queue({ queue: use, topics: use }).run(() => setTimeout(100), { signal: stop.signal })
        : until(async () => (await primary.client.schedule({ topic: use, value: 'a' }, LATER)) && stop.signal.aborted, {
            timeoutMs: NOW.timeoutMs,
          });
    await standby.mirrors.create(use, { from: primary.from, topics: [use] });
    await primary.client.schedule({ topic: use, value: 'tick' }, { name: use, everyMs: 1_000 });
    const onProgress = (doing: string) => void (doing.includes('stopped using') && doing.includes(use) && stop.abort());
    await standby.mirrors.promote(use, { ...NOW, idleMs: 3_000, onProgress });
    t.true(stop.signal.aborted);
    stop.abort();
    await running;
    const { state } = await primary.mirrors.reverse(use, { from: standby.from, topics: [use], timeoutMs: 60_000 });
    t.is(state, 'copying');
  });

test.serial('state that is larger than a ring reaches the other shards of a standby', async (t) => {
  const { primary: twoShards, standby: source } = t.context;
  await source.admin.createTopic('bulky', { partitions: 4 });
  const value = randomBytes(900_000);
  for (const partition of [0, 1, 2, 3]) await source.client.schedule({ topic: 'bulky', partition, value }, LATER);
  await twoShards.mirrors.create('bulky', { from: source.from, topics: ['bulky'] });
  await twoShards.mirrors.promote('bulky', NOW);
  t.deepEqual(
    (await twoShards.admin.scheduled.list({ topic: 'bulky' })).map((one) => value.equals(one.value as Buffer)),
    [true, true, true, true],
  );
});

test.serial('partition queues keep their topic in a reverse, until the other side has deleted them', async (t) => {
  const { primary, standby } = t.context;
  const topics = ['parcels'];
  const listed = async () =>
    (await primary.admin.queues.list())
      .filter(({ name }) => name.startsWith('pack-'))
      .map((queue) => `${queue.name} ${queue.topics} ${queue.ready}`)
      .sort();
  await primary.send('parcels', 'a', 'b');
  for (const name of ['pack-kept', 'pack-gone']) await primary.admin.queues.declare(name, { topics, from: 'end' });
  await standby.mirrors.create('parcels', { from: primary.from, topics });
  await standby.mirrors.promote('parcels', NOW);
  await primary.mirrors.reverse('parcels', { from: standby.from, topics });
  t.regex(String(await listed()), /^pack-gone parcels \d,pack-kept parcels \d$/);
  await primary.admin.queues.declare('pack-own', { topics });
  await standby.admin.queues.delete('pack-gone');
  await standby.send('parcels', 'c');
  const { notes } = await primary.mirrors.promote('parcels', NOW);
  t.deepEqual(notes, [
    'queue pack-gone no longer consumes parcels, as at the source',
    'what the source could still undo is final here: queue delete pack-gone',
  ]);
  t.deepEqual(await listed(), ['pack-kept parcels 1', 'pack-own parcels 3']);
});

test.serial('a reverse sets aside only the delayed messages and ticks that the other side lacks', async (t) => {
  const { primary, standby } = t.context;
  const topic = 'alarms';
  const schedule = (value: string) => primary.client.schedule({ topic, value }, LATER);
  await schedule('both');
  await primary.client.schedule({ topic, value: 'tick' }, { name: 'tick', everyMs: 200 });
  await standby.mirrors.create(topic, { from: primary.from, topics: [topic] });
  await standby.mirrors.promote(topic, { force: true });
  await primary.send(topic, 'written');
  for (const value of ['before', 'after']) await schedule(value);
  await primary.client.schedule({ topic, value: 'own tick' }, { name: 'own', everyMs: 200 });
  // Messages that are due at the same time share a batch.
  const at = Date.now() + 500;
  for (const { handle } of await primary.admin.scheduled.list({ topic }))
    await primary.admin.scheduled.reschedule(handle, { at }).catch(({ code }) => t.is(code, 'UNKNOWN_SCHEDULED'));
  await until(async () => /after.*own tick.*:tick/.test(String(await recordsIn(primary.client, topic))));
  await primary.admin.repeats.remove(topic, 'own');
  await until(async () => (await waitingIn(primary, topic)) === 0);
  const own = (await recordsIn(primary.client, topic)).filter((record) => !/:(both|tick)$/.test(record));
  const { setAside } = await primary.mirrors.reverse(topic, { from: standby.from, topics: [topic] });
  t.deepEqual(await recordsIn(primary.client, setAside[0]?.into ?? ''), own);
  t.is(setAside[0]?.records, own.length);
  await standby.admin.repeats.remove(topic, 'tick');
});

test.serial('ticks neither hold up a promotion, nor count as a loss while they wait at the old source', async (t) => {
  const { primary, standby } = t.context;
  const topic = 'clock';
  await primary.client.schedule({ topic, value: 'tick' }, { name: 'tick', everyMs: 100 });
  await standby.mirrors.create(topic, { from: primary.from, topics: [topic] });
  t.like(await standby.mirrors.promote(topic, { ...NOW, idleMs: 500 }), { topics: [{ missing: 0 }] });
  const atCut = await waitingIn(primary, topic);
  await until('a later tick', async () => (await waitingIn(primary, topic)) !== atCut);
  t.deepEqual((await primary.mirrors.reverse(topic, { from: standby.from, topics: [topic] })).setAside, []);
  await standby.admin.repeats.remove(topic, 'tick');
});

test.serial(
  'a reverse that has frozen a topic with a late message continues when repeated with --discard',
  async (t) => {
    const { primary, standby } = t.context;
    const topics = ['late-*'];
    for (const topic of ['late-a', 'late-b']) await primary.send(topic, 'a');
    await standby.mirrors.create('late', { from: primary.from, topics });
    await standby.mirrors.promote('late', NOW);
    await primary.client.schedule({ topic: 'late-b', value: 'missed' }, LATER);
    await primary.mirrors.reverse('late', { from: standby.from, topics: ['late-a'] });
    // Like a message that comes just after the command's check, this one is found only after the freeze.
    await primary.mirrors.alter('late', { topics });
    t.regex((await problemOf(primary.client, 'late')).message, /late-b \(1 delayed message\)/);
    t.is(await waitingIn(primary, 'late-b'), 1);
    const { code, text } = await primary.run('reverse', 'late', '--from', standby.from.join(), '--discard');
    t.is(code, 0, text);
    t.regex(text, /late-b +copying/);
    t.notRegex(text, /Problem/);
    t.is(await waitingIn(primary, 'late-b'), 0);
  },
);
