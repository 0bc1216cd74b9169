/** Repeating messages and deduplication, through the client and the CLI against a real node. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { connect, type OutgoingMessage } from '../../../src/client/index.ts';
import { embedded, first, numbers, valuesIn } from '../../support/client/embedded.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { until } from '../../support/until.ts';

const { server, client, stop } = await embedded({ 'topics.partitions': 3, 'scheduler.messagesMax': 10_000 });
const [producer, admin] = [client.producer(), client.admin()];
test.after.always(stop);

async function run(...words: string[]): Promise<string> {
  const console = testConsole('', { CALLBOARD_SERVER: server });
  await cli(words, testDependencies(), console);
  return console.out() + console.err();
}

test('a repeating message ticks, is replaced by name without losing its rhythm, and is removed', async (t) => {
  const { name, nextAt } = await client.schedule({ topic: 'ticks', key: 'k', value: 'old' }, { everyMs: 100 });
  t.is((await client.schedule({ topic: 'ticks', key: 'k', value: 'old' }, { everyMs: 100 })).name, name);
  await client.schedule({ topic: 'ticks', key: 'k', value: 'new' }, { name, everyMs: '100ms' });
  const ticks: number[] = [];
  for await (const message of client.reader({ topic: 'ticks' })) {
    t.is(message.header('repeat.name'), name);
    if (ticks.push(Number(message.header('repeat.tick'))) >= 4 && message.text() === 'new') break;
  }
  t.deepEqual(
    ticks,
    ticks.map((_, index) => nextAt + 100 * index),
  );
  t.like(await admin.repeats.list({ topic: 'ticks' }), [{ name, everyMs: 100, value: Buffer.from('new') }]);
  await admin.repeats.remove('ticks', name);
  t.deepEqual(await admin.repeats.list({ topic: 'ticks' }), []);
  await t.throwsAsync(admin.repeats.remove('ticks', name), { code: 'UNKNOWN_SCHEDULED' });
});

test('a cron expression follows its time zone, and invalid timings are refused', async (t) => {
  const message = { topic: 'cron', value: 'x' };
  const { nextAt } = await client.schedule(message, { cron: '0 9 1 1 *', timeZone: 'Asia/Kolkata' });
  t.regex(new Date(nextAt).toISOString(), /-01-01T03:30:00.000Z$/);
  const invalid = [
    { cron: 'daily' },
    { cron: '2030-01-01T00:00:00' },
    { cron: '0 0 30 2 *' },
    { cron: '@daily', timeZone: 'Mars/Olympus' },
    { cron: '@daily', everyMs: 1_000 },
    { everyMs: 5 },
  ];
  for (const timing of invalid) await t.throwsAsync(client.schedule(message, timing), { code: 'INVALID_REQUEST' });
  for (const bytes of [70_000, 2_000_000]) {
    const scheduling = client.schedule({ ...message, value: 'x'.repeat(bytes) }, { cron: '@daily' });
    const error = await t.throwsAsync(scheduling, { code: 'BATCH_TOO_LARGE' });
    t.regex(Object(error).hint, /No setting allows more than 65536 bytes/);
  }
});

test('a listing pages through all repeating messages, and a deleted topic takes its own along', async (t) => {
  await Promise.all(
    numbers(250).map((name) => client.schedule({ topic: 'many', value: name }, { name, everyMs: '1d' })),
  );
  const many = async () => (await admin.repeats.list()).filter(({ topic }) => topic === 'many');
  t.deepEqual(
    (await many()).map(({ name }) => name),
    numbers(250).sort(),
  );
  await admin.deleteTopic('many');
  await admin.createTopic('many');
  t.deepEqual(await many(), []);
});

test('an id is accepted once per topic, whatever the key, until its window ends', async (t) => {
  const send = (key: string, windowMs: number, id = 'a') =>
    producer.send({ topic: 'once', key, value: id, deduplication: { id, windowMs } });
  t.like(await send('first', 60_000), { duplicate: false, offset: 0 });
  for (const sent of await Promise.all(numbers(8).map((key) => send(key, 60_000))))
    t.like(sent, { duplicate: true, offset: -1 });
  t.is(
    (await Promise.all(numbers(8).map((key) => send(key, 60_000, 'b')))).filter((sent) => !sent.duplicate).length,
    1,
  );
  t.deepEqual((await valuesIn(client, 'once')).sort(), ['a', 'b']);
  const byHeader = { value: 'a', headers: { 'message-id': 'a' }, deduplication: {} };
  t.like(await producer.sendBatch(['once', 'other'].map((topic) => ({ ...byHeader, topic }))), [
    { duplicate: true },
    { duplicate: false },
  ]);
  t.is((await first(client.find({ topic: 'once', messageId: 'b' }))).text(), 'b');
  await send('short', 30, 'c');
  await until(async () => !(await send('short', 30, 'c')).duplicate);
});

test('delayed messages with ids are listed, rescheduled and cancelled like others', async (t) => {
  const delay = (value: string, partition: number, id?: string) =>
    client.schedule(
      { topic: 'later', partition, value, deduplication: id === undefined ? undefined : { id } },
      { delayMs: `${value}h` },
    );
  const [plain, guest] = [await delay('1', 1), await delay('2', 1, 'a'), await delay('3', 1)];
  t.like(await delay('4', 2, 'a'), { duplicate: true, handle: guest.handle, partition: 1 });
  t.deepEqual(
    (await admin.scheduled.list({ topic: 'later' })).map(({ value }) => String(value)),
    ['1', '2', '3'],
  );
  t.like(await admin.scheduled.count({ topic: 'later' }), [{ partition: 1, messages: 3 }]);
  await admin.scheduled.cancel(plain.handle);
  await admin.scheduled.reschedule(guest.handle, { delayMs: 0 });
  t.is((await first(client.reader({ topic: 'later' }))).text(), '2');
});

test('deduplication is refused where it cannot be honoured', async (t) => {
  const message: OutgoingMessage = { topic: 'refusing', value: 'x', deduplication: { id: 'a' } };
  const attempts = [
    () => client.transactionalProducer({ transactionalId: 'a' }).transaction((open) => open.send(message)),
    () => client.enqueue('q', message),
    () => client.request(message),
    () => client.schedule(message, { cron: '@daily' }),
    () => producer.send({ ...message, deduplication: {} }),
  ];
  for (const attempt of attempts) await t.throwsAsync(attempt, { code: 'INVALID_OPTION' });
  await t.throwsAsync(producer.send({ ...message, deduplication: { id: 'a', windowMs: '31d' } }), {
    code: 'DELAY_TOO_LONG',
  });
});

test('the CLI sets, lists and removes repeating messages, and reports a duplicate', async (t) => {
  t.regex(
    await run('repeat', 'set', 'cli', 'daily', 'hi', '--cron', '0 9 * * *', '--time-zone', 'Europe/Berlin'),
    /^daily repeats on cli/,
  );
  t.regex(await run('repeat', 'list', 'cli'), /daily +0 9 \* \* \* \(Europe\/Berlin\)/);
  t.regex(await run('repeat', 'remove', 'cli', 'daily'), /^Removed/);
  t.regex(await run('pub', 'cli', 'x', '--dedup-id', 'a'), /^Sent to cli/);
  t.regex(await run('pub', 'cli', 'x', '--dedup-id', 'a'), /^Dropped as a duplicate/);
});

test('a full scheduler refuses new ids, and a restart keeps the windows and merges old ticks', async (t) => {
  const data = mkdtempSync(join(tmpdir(), 'callboard-repeats-'));
  t.teardown(() => rmSync(data, { recursive: true, force: true }));
  const options = { data, 'topics.partitions': 1, 'scheduler.messagesMax': 10_000 };
  const withId = (id: string) => ({ topic: 'ids', value: '', deduplication: { id: id.padEnd(256) } });
  const before = await embedded(options);
  const filling = before.client.producer({ onError: () => undefined });
  await filling.sendBatch(numbers(1_360).map(withId));
  const overflow = async () => {
    for (const id of numbers(10)) await filling.send(withId(`more-${id}`));
  };
  await t.throwsAsync(overflow, { code: 'SCHEDULER_FULL' });
  await before.client.schedule({ topic: 'merged', value: '' }, { everyMs: 100, catchUpMs: 0 });
  await before.stop();
  const stoppedAt = Date.now();
  await until(() => Date.now() > stoppedAt + 500);
  const after = await embedded(options);
  t.true((await after.client.producer().send(withId('7'))).duplicate);
  const missed: number[] = [];
  for await (const message of after.client.reader({ topic: 'merged' })) {
    const tick = Number(message.header('repeat.tick'));
    if (tick > stoppedAt + 500) break;
    if (tick > stoppedAt) missed.push(tick);
  }
  t.true(missed.length <= 1);
  await after.stop();
});

test("ticks need the sender's right, and replacing another user's message needs the delete right", async (t) => {
  const password = 'a-long-password';
  const secured = await embedded({ 'auth.enabled': true, 'admin.password': password }, { user: 'admin', password });
  const root = secured.client;
  await root.admin().createTopic('guarded');
  const [ann, bob] = await Promise.all(
    ['ann', 'bob'].map(async (user) => {
      await root.access().addUser(user, { password });
      await root.access().addRules([{ user, action: 'write', name: 'guarded' }]);
      return connect(secured.server, { user, password });
    }),
  );
  const set = (by: typeof ann) =>
    (by as typeof root).schedule({ topic: 'guarded', value: 'x' }, { name: 'r', everyMs: 100 });
  await set(ann);
  await set(ann);
  await t.throwsAsync(set(bob), { message: /another user/ });
  t.deepEqual(await bob?.admin().repeats.list(), []);
  await Promise.all([ann?.close(), bob?.close()]);
  await root.access().deleteUser('ann');
  const report = async () => (await root.admin().repeats.list())[0];
  const refused = await until(report, { accept: (one) => one?.refusal !== undefined });
  const later = await until(report, { accept: (one) => (one?.nextAt ?? 0) > (refused?.nextAt ?? 0) + 100 });
  const last = await until(report, { accept: (one) => (one?.nextAt ?? 0) > (later?.nextAt ?? 0) });
  t.is(last?.ticks, later?.ticks);
  t.like(await root.access().delegations(), { items: [{ type: 'delayed', name: 'guarded', user: 'ann' }] });
  await secured.stop();
});
