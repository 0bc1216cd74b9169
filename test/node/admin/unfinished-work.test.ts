/** Retention waits for work by default, names what it waits for, and reports what a chosen limit discards. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import anyTest from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const folder = mkdtempSync(join(tmpdir(), 'callboard-work-'));
const node = await startNode({
  'native.port': 0,
  'kafka.port': 0,
  'admin.port': 0,
  data: join(folder, 'data'),
  plugins: fileURLToPath(new URL('../../support/dependents/plugins/accounts.ts', import.meta.url)),
  'remote.url': pathToFileURL(join(folder, 'store')).href,
  'remote.intervalMs': 200,
  'topics.partitions': 1,
  'undo.keepMs': 0,
  'alerts.intervalMs': 1_000,
  'log.level': 'error',
});
const server = `127.0.0.1:${node.native.port}`;
const client = await connect({ server });
const [admin, producer] = [client.admin(), client.producer()];
test.after.always(async () => {
  await client.close();
  await node.stop();
  rmSync(folder, { recursive: true });
});

const SHORT = { retentionMs: 1_000, segmentMs: 1_000 };

async function run(command: string): Promise<string> {
  const console = testConsole('', { CALLBOARD_SERVER: server });
  const code = await cli(command.split(' '), testDependencies(), console);
  if (code !== 0) throw new Error(`${command}: ${console.err()}`);
  return console.out();
}

const http = (method: string, path: string, body?: object) =>
  fetch(`http://127.0.0.1:${node.admin.port}/api/v1${path}`, { method, ...(body && { body: JSON.stringify(body) }) });
const alerts = async () => JSON.stringify(await (await http('GET', '/alerts')).json());
const send = (topic: string) => producer.sendBatch(['1', '2', '3'].map((value) => ({ topic, key: 'a', value })));
const begin = async (topic: string) => (await admin.offsets(topic, 'begin'))[0]?.offset;

/** A topic with three messages and a queue of the same name. */
async function backlog(name: string, settings = {}): Promise<void> {
  await admin.createTopic(name, { settings: { ...SHORT, ...settings } });
  await admin.queues.declare(name, { topics: name });
  await send(name);
}

/** Waits until the commands in the topic's description appear, and returns them. */
async function remedies(topic: string): Promise<string[]> {
  await until(async () => (await run(`topic describe ${topic}`)).includes('Retention of'));
  const text = await run(`topic describe ${topic}`);
  return [...text.matchAll(/"callboard ([^"]+)"/g)].map((match) => match[1] as string);
}

test('the description and the disk alert name an abandoned queue, and their command frees its records', async (t) => {
  await backlog('orders');
  const [purge] = await remedies('orders');
  await http('PUT', '/alerts/rules/any-disk', { measure: 'diskUsedPercent', above: 0, forMs: 2_000 });
  await until(async () => (await alerts()).includes('Retention of orders waits for queue orders'));
  t.is(await begin('orders'), 0);
  await run(purge as string);
  await until(async () => (await begin('orders')) === 3);
  t.notRegex(await run('topic describe orders'), /Retention of/);
});

test('stopped actors keep their messages, until the named commands give them up', async (t) => {
  await admin.createTopic('payments', { settings: SHORT, ifNotExists: true });
  await admin.alterTopic('payments', { settings: SHORT });
  await producer.send({ topic: 'payments', key: 'a', value: '1' });
  await until(async () => (await begin('payments')) === 1);
  await run('plugin disable accounts');
  await send('payments');
  await until(async () => (await run('topic describe payments')).includes('waits for keyed actors accounts'));
  t.is(await begin('payments'), 1);
  for (const command of await remedies('payments')) await run(command);
  await until(async () => (await begin('payments')) === 4);
});

test("a reset counts a component's partition without an offset from its beginning", async (t) => {
  await admin.deleteTopic('payments');
  await admin.createTopic('payments');
  await run('pub payments --key a 1 2 3');
  const reset = 'group reset plugin.accounts --topic payments --to end';
  for (const command of [`${reset} --dry-run`, reset])
    t.regex(await run(command), /For keyed actors accounts: 3 messages dropped\.\n(?!.*leave out)/s);
});

test('the named commands also free the records of a component whose group was deleted', async (t) => {
  await admin.deleteGroup('plugin.accounts');
  await admin.alterTopic('payments', { settings: SHORT });
  await send('payments');
  await until(async () => (await run('topic describe payments')).includes('waits for keyed actors accounts'));
  t.is(await begin('payments'), 0);
  for (const command of await remedies('payments')) await run(command);
  await until(() => begin('payments'));
});

test("the dead-letter commands name the topic of a RocketMQ group's dead letters", async (t) => {
  await send('launches');
  await run('sub launches --group rockets --from beginning --exit-at-end');
  t.is(await run('dlq list rockets'), 'No dead letters found.\n');
  await admin.createTopic('rockets.dlq');
  await t.throwsAsync(run('dlq list rockets.dlq'), { message: /give the name of its owner, rockets/ });
  await admin.deleteTopic('rockets.dlq');
  await admin.createTopic('.DLQ.rockets');
  t.is(await run('dlq list rockets'), 'No dead letters found.\n');
  await send('.DLQ.rockets');
  t.regex(await run('dlq causes rockets'), /in the topic \.DLQ\.rockets/);
  const read = /"callboard ([^"]+)"/.exec(await run('dlq list rockets'))?.[1];
  t.is(await run(`${read} --format %s`), '123');
});

test('a tier keeps unfinished messages, which leave the local disk', async (t) => {
  await backlog('tiered', { tiered: true });
  await admin.createTopic('unread', { settings: { ...SHORT, tiered: true } });
  await send('unread');
  await until(async () => (await begin('unread')) === 3);
  await until(async () =>
    (await admin.describeTopic('tiered')).partitions.every((part) => 'bytes' in part && part.bytes === 0),
  );
  const worker = client.queue({ queue: 'tiered', topics: 'tiered' });
  const messages = await worker.receive({ messagesMax: 3, waitMs: 20_000 });
  t.deepEqual(
    messages.map((message) => message.text()),
    ['1', '2', '3'],
  );
  await Promise.all(messages.map((message) => message.ack()));
  await worker.close();
  await until(async () => (await begin('tiered')) === 3);
});

test('a default of false discards unfinished messages with an alert, and a command raises none', async (t) => {
  await backlog('emptied');
  t.is((await http('POST', '/topics/emptied/empty', {})).status, 200);
  await backlog('visits');
  t.regex(await run('topic alter visits --set retentionMs=1 --dry-run'), /^(?!.*dropped)/s);
  await run('config set topics.keepUnconsumed false');
  await until(async () => /topic\/visits has 3 unfinished/.test(await alerts()));
  t.notRegex(await alerts(), /topic\/(emptied|orders|tiered)/);
  await run('config set topics.keepUnconsumed auto');
  t.false('keepUnconsumed' in (await admin.describeTopic('visits')).topic.settings);
});

test('a bound on erasure says that it erases no finished message where no queue reads', async (t) => {
  await admin.createTopic('people');
  t.regex(await run('topic alter people --set eraseWithinMs=1min'), /No queue reads people/);
  t.notRegex(await run('topic alter orders --set eraseWithinMs=1min'), /No queue/);
});

for (const [topic, command] of [
  ['altered', 'queue alter altered --set deadLetterTopic=other'],
  ['deleted', 'queue delete deleted'],
] as const)
  test(`dead letters in a topic with a name of its own can be resolved after "${command}"`, async (t) => {
    const letters = `${topic}-errors`;
    await admin.createTopic(letters, { settings: SHORT });
    await send(topic);
    const worker = client.queue({ queue: topic, topics: topic, settings: { deadLetterTopic: letters } });
    for (const message of await worker.receive({ messagesMax: 3, waitMs: 20_000 })) await message.reject();
    await worker.close();
    await until(async () => (await admin.offsets(letters, 'end'))[0]?.offset === 3);
    await run(command);
    await until(async () => (await run(`topic describe ${letters}`)).includes(`waits for dead letters of ${letters}`));
    t.is((await admin.deadLetters.list(letters)).length, 3);
    await t.throwsAsync(admin.deadLetters.list('people'), { code: 'UNKNOWN_GROUP' });
    await run((await remedies(letters))[1] as string);
    await until(async () => (await begin(letters)) === 3);
  });

test('a time to live lets the messages of a queue without workers go, with an alert', async (t) => {
  await admin.createTopic('offers', { settings: SHORT });
  await admin.queues.declare('offers', { topics: 'offers', settings: { messageTtlMs: 3_000 } });
  const sentAt = Date.now();
  await send('offers');
  await until(async () => (await begin('offers')) === 3);
  t.true(Date.now() - sentAt >= 3_000);
  await until(async () => /topic\/offers has 3 unfinished/.test(await alerts()));
});
