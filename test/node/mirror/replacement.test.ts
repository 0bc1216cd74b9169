/** Reversals, rewinds and rehearsals. Each test has its own topics and mirrors between the same two sites. */
import { randomBytes } from 'node:crypto';
import { renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ConfirmChannel, connect as connectAmqp } from 'amqplib';
import test from 'ava';
import { connectAsync } from 'mqtt';
import { connect, type QueueMessage } from '../../../src/client/index.ts';
import { MIB } from '../../../src/model/limits.ts';
import { linkedSite } from '../../support/mirror/counting-link.ts';
import { caughtUp, problemOf, recordsIn, registryOf } from '../../support/mirror/support.ts';
import { callboard } from '../../support/node.ts';
import { type StoreServer, startFolder } from '../../support/object-stores.ts';
import { describe, fill, offloaded, range, readThrough } from '../../support/remote/harness.ts';
import { until } from '../../support/until.ts';

const PORTS = { 'mqtt.port': 0, 'amqp.port': 0 };
const stores = await Promise.all([startFolder(), startFolder()]);
const siteOn = ({ settings }: StoreServer) => linkedSite({ ...PORTS, ...settings, 'remote.backlogBytesMax': MIB });
const [primary, standby] = await Promise.all([siteOn(stores[0]), siteOn(stores[1])]);
type Site = typeof primary;
const NOW = { idleMs: 0, timeoutMs: 120_000 };
const LATER = { delayMs: 3_600_000 };

test.afterEach.always(async () => {
  for (const { link, mirrors, admin } of [primary, standby]) {
    link.open();
    for (const { name, state } of await mirrors.list()) {
      if (state === 'rehearsing') await mirrors.resume(name);
      await mirrors.delete(name, { topics: 'delete' });
    }
    for (const { name } of await admin.listTopics()) if (!name.startsWith('__')) await admin.deleteTopic(name);
  }
});
test.after.always(() =>
  Promise.all([primary.stop(), standby.stop()]).finally(() => Promise.all(stores.map(({ stop }) => stop()))),
);

/** Returns once the standby has all that the primary has now. */
async function mirror(name: string, options: Partial<Parameters<Site['mirrors']['create']>[1]> = {}) {
  const startedAt = Date.now();
  await standby.mirrors.create(name, { from: primary.from, topics: [`${name}*`], ...options });
  await caughtUp(standby.client, name);
  await until('the state', async () => ((await standby.mirrors.status(name)).stateAt ?? 0) > startedAt);
  await standby.mirrors.verify(name);
}

async function finish({ client }: Site, topic: string, count: number): Promise<string[]> {
  await using worker = client.queue({ queue: topic, topics: topic });
  const messages: QueueMessage[] = [];
  await until(
    async () =>
      messages.push(...(await worker.receive({ messagesMax: count - messages.length, waitMs: 200 }))) >= count,
  );
  for (const message of messages) await message.ack();
  return messages.map(({ value }) => String(value));
}

async function consume({ client }: Site, topic: string, count: number): Promise<string[]> {
  await using consumer = client.consumer({ topics: topic, group: topic, from: 'beginning', autoCommitMs: 0 });
  const values: string[] = [];
  for await (const message of consumer) {
    if (values.push(String(message.value)) < count) continue;
    await consumer.commit(message);
    break;
  }
  return values;
}

const delayedIn = async ({ admin }: Site, topic: string) =>
  (await admin.scheduled.list({ topic })).map(({ value }) => String(value));

const portOf = ({ node }: Site, listener: string) => node.listeners?.find(({ name }) => name === listener)?.port ?? 0;

const register = async ({ url }: Site, subject: string, name: string) => {
  const schema = JSON.stringify({ type: 'record', name, fields: [] });
  const response = await fetch(`${url}/registry/subjects/${subject}/versions`, {
    method: 'POST',
    body: JSON.stringify({ schema }),
  });
  return ((await response.json()) as { id: number }).id;
};
const subjectsOf = async ({ url }: Site) => (await fetch(`${url}/registry/subjects`)).json();

/** Each call is one batch of 10 kB. */
async function sendBatches(at: Site, topic: string, count: number) {
  for (let sent = 0; sent < count; sent++) await at.send(topic, randomBytes(5_000).toString('hex'));
}

test.serial('after 1 % of new data, a rehearsal and a reversal each transfer less than 5 % of the whole', async (t) => {
  const [partitions, batches, records] = [12, 4, 30];
  const others = 12;
  const whole = (partitions * batches + others) * records * 10_000;
  await primary.admin.createTopic('bulk', { partitions });
  await using producer = primary.client.producer({ lingerMs: 0, batchBytes: 500_000 });
  // One last batch of each partition is far more than the limit.
  for (let batch = 0; batch < partitions * batches; batch++) {
    const record = () => ({ topic: 'bulk', partition: batch % partitions, value: randomBytes(10_000) });
    await producer.sendBatch(Array.from({ length: records }, record));
  }
  // The replacements of several topics begin to fetch at different times.
  for (let other = 0; other < others; other++) {
    const record = () => ({ topic: `bulk-${other}`, value: randomBytes(10_000) });
    await producer.sendBatch(Array.from({ length: records }, record));
  }
  await finish(primary, 'bulk', 10);
  await mirror('bulk');
  primary.link.bytes = 0;
  await standby.mirrors.promote('bulk', { trial: true });
  await Promise.all([sendBatches(primary, 'bulk', 18), sendBatches(standby, 'bulk', 18)]);
  await standby.mirrors.resume('bulk');
  await until(async () => (await recordsIn(standby.client, 'bulk')).length === 1_458);
  t.log(`the rehearsal took ${primary.link.bytes} of ${whole} bytes`);
  t.true(primary.link.bytes < 0.05 * whole);

  await standby.mirrors.promote('bulk', { force: true });
  await Promise.all([sendBatches(primary, 'bulk', 2), sendBatches(standby, 'bulk', 18)]);
  standby.link.bytes = 0;
  const { setAside } = await primary.mirrors.reverse('back', { from: standby.from, topics: ['bulk*'] });
  t.log(`the reversal took ${standby.link.bytes} of ${whole} bytes`);
  t.true(standby.link.bytes < 0.05 * whole);
  t.like(setAside, [{ records: 2, partitions: [{ from: 138, to: 140 }] }]);
  t.like(await primary.mirrors.verify('back'), { equal: true, topics: [{ records: 1_476 }] });
});

test.serial('a reversal does not set aside copied records that the promoted side has removed', async (t) => {
  await primary.admin.createTopic('gone-keys', { settings: { cleanup: 'compact' } });
  const put = async ({ client }: Site, value: string) => {
    await using producer = client.producer({ lingerMs: 0 });
    await producer.sendBatch(['a', 'b'].map((key) => ({ topic: 'gone-keys', key, value })));
  };
  await Promise.all([put(primary, 'old'), primary.send('gone', 'a', 'b'), primary.send('gone-unknown', 'a')]);
  await mirror('gone');
  await standby.mirrors.promote('gone', { force: true });
  await Promise.all([put(standby, 'new'), standby.send('gone', 'c'), primary.send('gone', 'own')]);
  await standby.send('gone', 'd');
  await Promise.all([standby.trim('gone', 3), standby.trim('gone-unknown', 1)]);
  await standby.admin.alterTopic('gone-keys', { settings: { segmentMs: 1_000, dirtyRatioMin: 0 } });
  await until('the compaction', async () => {
    await put(standby, 'new');
    return !(await recordsIn(standby.client, 'gone-keys')).join().includes('old');
  });
  const { setAside } = await primary.mirrors.reverse('back', { from: standby.from });
  t.like(setAside, [{ topic: 'gone', partitions: [{ from: 2, to: 3, uncertainTo: undefined }] }]);
  t.is(setAside.length, 1);
  t.like(await primary.mirrors.verify('back'), { equal: true });

  // A rewind has no evidence of what the source once had.
  await primary.mirrors.promote('back', { force: true });
  await standby.trim('gone', 4);
  await primary.mirrors.resume('back', { rewind: true });
  t.regex(
    (await primary.run('status', 'back')).text,
    /offsets 3 to 3\n +The source may have had those before offset 4/,
  );
});

for (const way of ['promote', 'delete'] as const)
  test.serial(`if the other side fails during a reversal, ${way} brings back all that this side had`, async (t) => {
    const topic = `kept-${way}`;
    await primary.send(topic, 'a', 'b', 'c');
    await Promise.all([finish(primary, topic, 1), consume(primary, topic, 2)]);
    await primary.client.schedule({ topic, value: 'later' }, LATER);
    await mirror(topic);
    await standby.mirrors.promote(topic, { force: true });
    await primary.send(topic, 'own');
    await sendBatches(standby, topic, 20);
    const reversing = t.throwsAsync(
      primary.mirrors.reverse('back', { from: standby.from, topics: [topic], bytesPerSecond: 2_000 }),
    );
    const lagOf = async () => (await primary.mirrors.status('back')).topics[0]?.lagRecords ?? 0;
    await until('the replacement to follow', async () => (await lagOf()) > 0, { retryErrors: true });
    standby.link.shut();
    if (way === 'promote') {
      await t.throwsAsync(primary.mirrors.promote('back'), { message: /has not finished/ });
      const { text } = await primary.run('promote', 'back', '--force');
      t.regex(
        text,
        /reversal was abandoned. Writable again: kept-promote\n.*had before it.*lacks all that the other side/s,
      );
      t.notRegex(text, /as of|dropped or repeated|Not copied|earlier offsets/);
    } else t.deepEqual((await primary.mirrors.delete('back', { topics: 'keep' })).topics, [topic]);
    await reversing;
    await primary.send(topic, 'new');
    t.deepEqual(await recordsIn(primary.client, topic), ['0:a', '1:b', '2:c', '3:own', '4:new']);
    t.deepEqual(await finish(primary, topic, 4), ['b', 'c', 'own', 'new']);
    t.deepEqual(await consume(primary, topic, 1), ['c']);
    t.deepEqual(await delayedIn(primary, topic), ['later']);
    t.false((await primary.admin.listTopics()).some(({ name }) => name.startsWith(`${topic}.set-aside`)));
  });

test.serial('once a reversal has returned, this side has the offsets and the state of the other', async (t) => {
  await primary.send('done', 'a', 'b', 'c');
  await primary.send('done', 'd');
  await mirror('done');
  await standby.mirrors.promote('done', { force: true });
  await primary.trim('done', 3);
  await Promise.all([finish(standby, 'done', 1), consume(standby, 'done', 2)]);
  await standby.client.schedule({ topic: 'done', value: 'later' }, LATER);
  await primary.mirrors.reverse('back', { from: standby.from, topics: ['done'] });
  standby.link.shut();
  await primary.mirrors.promote('back', { force: true });
  t.deepEqual(await finish(primary, 'done', 3), ['b', 'c', 'd']);
  t.deepEqual(await consume(primary, 'done', 1), ['c']);
  t.deepEqual(await delayedIn(primary, 'done'), ['later']);
});

test.serial('a reversal copies what the first mirror did, and the topics that were created since', async (t) => {
  await Promise.all([primary.send('same', 'a'), standby.send('same-local', 'a')]);
  await mirror('same', { groups: ['g*'], bytesPerSecond: 1_000_000, schemas: await registryOf(primary) });
  await standby.mirrors.promote('same', NOW);
  await standby.mirrors.delete('same');
  await standby.send('same-new', 'a');
  const from = standby.from;
  await t.throwsAsync(primary.mirrors.reverse('back', { from }), { message: /add --schemas/ });
  const status = await primary.mirrors.reverse('back', { from, schemas: await registryOf(standby) });
  t.like(status, { bytesPerSecond: 1_000_000, selection: { topics: ['same*'], groups: ['g*'] } });
  t.deepEqual(
    status.topics.map(({ topic }) => topic),
    ['same', 'same-new'],
  );

  await primary.mirrors.promote('back', NOW);
  t.like(await standby.mirrors.reverse('same', { from: primary.from, skipSchemas: true }), {
    topicCount: 2,
    schemasUrl: null,
  });
});

test.serial('a tiered copy frees its disk and keeps all records, also as the replacement in a reversal', async (t) => {
  // The records' timestamps are an hour old, so only copies delete them from the disk.
  const settings = { tiered: true, segmentBytes: MIB, localRetentionMs: 600_000 };
  await primary.admin.createTopic('tier', { settings });
  await fill(primary.client, 'tier', 0, 200);
  await mirror('tier');
  await offloaded(standby.client, 'tier');
  t.true((await describe(primary.client, 'tier')).bytes > 6 * MIB);
  await callboard(['config', 'set', 'disk.freeBytesMin=1024GiB'], { server: standby.server });
  // The disk has less than 1.5 MiB. The upload backlog and a segment may add 1 MiB each.
  const { message } = await t.throwsAsync(standby.mirrors.promote('tier', { trial: true }));
  const needed = Number(/needs (\d+) on/.exec(message)?.[1]);
  t.true(needed > 2 * MIB && needed <= 3.5 * MIB, message);
  await callboard(['config', 'set', 'disk.freeBytesMin=1MiB'], { server: standby.server });
  await standby.mirrors.promote('tier', NOW);
  await primary.mirrors.reverse('tier-back', { from: standby.from, topics: ['tier'] });
  await offloaded(primary.client, 'tier');
  for (const { server } of [primary, standby]) {
    await using client = await connect({ server });
    t.deepEqual(await readThrough(client, 'tier', 199), range(0, 200));
  }
});

test.serial('a promotion does not need the store, even for a copy that has no record on the disk', async (t) => {
  await primary.admin.createTopic('idle', { settings: { tiered: true, localRetentionMs: 1_000 } });
  await primary.send('idle', 'a');
  await standby.mirrors.create('idle', { from: primary.from, topics: ['idle'] });
  await caughtUp(standby.client, 'idle');
  await offloaded(standby.client, 'idle', 0);
  const folder = join(stores[1].folder, 'tier');
  renameSync(folder, `${folder}.away`);
  writeFileSync(folder, '');
  t.teardown(() => {
    rmSync(folder);
    renameSync(`${folder}.away`, folder);
  });
  await standby.mirrors.promote('idle', { force: true });
  t.like(await standby.send('idle', 'b'), [{ offset: 1 }]);
});

test.serial('a rewind takes a promotion back, and sets aside what was written since', async (t) => {
  await primary.send('undo', 'a', 'b');
  await finish(primary, 'undo', 1);
  await mirror('undo');
  await standby.mirrors.promote('undo', { force: true });
  await Promise.all([primary.send('undo', 'c'), standby.send('undo', 'mistake')]);
  await finish(standby, 'undo', 2);
  await t.throwsAsync(standby.mirrors.resume('undo'), { message: /has been promoted/ });
  t.regex(
    (await standby.run('resume', 'undo', '--rewind', '--dry-run')).text,
    /Replaces undo .*Up to 1 message .*Nothing was changed/s,
  );
  const { setAside, state } = await standby.mirrors.resume('undo', { rewind: true });
  t.is(state, 'copying');
  t.deepEqual(await recordsIn(standby.client, setAside[0]?.into ?? ''), ['2:mistake']);
  await standby.mirrors.promote('undo', NOW);
  t.deepEqual(await finish(standby, 'undo', 2), ['b', 'c']);
});

test.serial('nothing of a rehearsal survives, even if the primary is lost during it', async (t) => {
  const mqtt = (at: Site, clientId: string, clean = false) =>
    connectAsync({ host: '127.0.0.1', port: portOf(at, 'mqtt'), clientId, clean, reconnectPeriod: 0 });
  async function subscribe(at: Site, clientId: string) {
    const device = await mqtt(at, clientId);
    await device.subscribeAsync('lamps/#', { qos: 1 });
    await device.endAsync();
  }
  async function withChannel<T>(at: Site, work: (channel: ConfirmChannel) => Promise<T>) {
    const connection = await connectAmqp({ hostname: '127.0.0.1', port: portOf(at, 'amqp') });
    return work(await connection.createConfirmChannel()).finally(() => connection.close());
  }
  const queuesOf = async ({ admin }: Site) =>
    (await admin.queues.list()).flatMap(({ name }) => (name.startsWith('drill') ? name : [])).sort();
  const sessionsOf = async ({ url }: Site) =>
    ((await (await fetch(`${url}/api/v1/mqtt/sessions`)).json()) as { items: { clientId: string }[] }).items.map(
      ({ clientId }) => clientId,
    );
  await primary.send('drill', 'a', 'b', 'c');
  await Promise.all([finish(primary, 'drill', 1), consume(primary, 'drill', 1), subscribe(primary, 'lamp')]);
  await primary.client.schedule({ topic: 'drill', value: 'later' }, LATER);
  await register(primary, 'drill-value', 'Real');
  const publisher = await mqtt(primary, 'switch', true);
  await publisher.publishAsync('lamps/hall', 'on', { qos: 1, retain: true }).finally(() => publisher.endAsync());
  await withChannel(primary, async (channel) => {
    await channel.assertQueue('tasks');
    channel.sendToQueue('tasks', Buffer.from('task'), { persistent: true });
    await channel.waitForConfirms();
  });
  await mirror('drill', { topics: ['drill*', 'mqtt*', 'amqp*'], schemas: await registryOf(primary) });

  async function useEverything() {
    t.deepEqual(await recordsIn(standby.client, 'drill'), ['0:a', '1:b', '2:c']);
    t.deepEqual([await queuesOf(standby), await sessionsOf(standby)], [['drill'], ['lamp']]);
    t.deepEqual([await delayedIn(standby, 'drill'), await subjectsOf(standby)], [['later'], ['drill-value']]);
    t.deepEqual(
      [await finish(standby, 'drill', 2), await consume(standby, 'drill', 2)],
      [
        ['b', 'c'],
        ['b', 'c'],
      ],
    );
    await Promise.all([
      standby.send('drill', 'test'),
      standby.admin.createTopic('drill-new'),
      subscribe(standby, 'test'),
    ]);
    await standby.client.schedule({ topic: 'drill', value: 'test' }, LATER);
    await standby.admin.queues.declare('drill-new', { topics: ['drill'], settings: { priorityMax: 2 } });
    await register(standby, 'test-value', 'Test');
    await withChannel(standby, async (channel) => {
      t.is(String(Object(await channel.get('tasks', { noAck: true })).content), 'task');
      // It would be refused if an earlier rehearsal's queue, with other arguments, were left.
      await channel.assertQueue('test', { maxLength: Date.now() % 1_000_000 });
    });
  }
  t.regex((await standby.run('promote', 'drill', '--trial')).text, /This is a rehearsal/);
  await useEverything();
  t.regex(
    (await standby.run('status', 'drill')).text,
    /rehearsing\nA rehearsal has been running .* the copy is \d+ s old/,
  );
  await t.throwsAsync(primary.mirrors.reverse('back', { from: standby.from }), { message: /only for a rehearsal/ });
  await t.throwsAsync(standby.admin.deleteGroup('drill'), { message: /during the rehearsal/ });
  t.is((await standby.admin.describeGroup('drill')).partitions.length, 1);
  t.regex((await standby.run('resume', 'drill', '--dry-run')).text, /created during the rehearsal: drill-new\./);
  t.like(await standby.mirrors.resume('drill'), { state: 'copying', rehearsal: undefined });
  t.deepEqual([await queuesOf(standby), await sessionsOf(standby)], [[], []]);
  t.like(await standby.mirrors.verify('drill'), { equal: true });

  await standby.mirrors.promote('drill', { trial: true });
  primary.link.shut();
  await useEverything();
  await standby.admin.deleteTopic('drill');
  await t.throwsAsync(standby.mirrors.promote('drill', { force: true }), { message: /mirror resume drill/ });
  await standby.mirrors.resume('drill');
  await standby.mirrors.promote('drill', { force: true });
  await useEverything();
});

test.serial('a consumer that keeps a reversal from finishing is a problem, until it stops', async (t) => {
  await primary.send('left', 'a');
  await consume(primary, 'left', 1);
  await mirror('left');
  await standby.mirrors.promote('left', { force: true });
  const consumer = primary.client.consumer({ topics: 'left', group: 'left', onError() {} });
  const running = consumer.run(() => {});
  await until(async () => (await primary.admin.describeGroup('left')).members.length);
  const reversing = primary.mirrors.reverse('back', { from: standby.from, timeoutMs: 120_000 });
  const problem = await until(() => problemOf(primary.client, 'back'), { retryErrors: true });
  t.regex(problem.message, /cannot be replaced: group "left".* stop its consumers/);
  await Promise.all([consumer.close(), running]);
  t.like(await reversing, { topics: [{ topic: 'left', state: 'copying' }] });
});

test.serial(
  'the age of a quiet topic counts from the start of a rehearsal, and not from its last record',
  async (t) => {
    await primary.client.producer().send({ topic: 'quiet', value: 'old', timestamp: Date.now() - 3_600_000 });
    await mirror('quiet');
    const caughtUpAt = Date.now();
    await standby.mirrors.status('quiet');
    await standby.mirrors.promote('quiet', { trial: true });
    primary.link.shut();
    const { lagSeconds } = await standby.mirrors.resume('quiet');
    t.true(lagSeconds <= (Date.now() - caughtUpAt) / 1_000, `the copy is ${lagSeconds} s old`);
  },
);
