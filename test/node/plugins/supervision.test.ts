/** What happens when plugin code is broken, throws, hangs or leaks. */

import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { type Admin, type Client, connect, type Producer } from '../../../src/client/index.ts';
import { joinErrors } from '../../../src/plugins/host/changes.ts';
import { checkDefinition } from '../../../src/plugins/worker/definition.ts';
import { PROBE, readTexts } from '../../support/plugins.ts';
import { type RunningNode, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

let folder: string;
let file: string;
let node: RunningNode;
let client: Client;
let producer: Producer;
let admin: Admin;
test.before(async () => {
  folder = mkdtempSync(join(tmpdir(), 'callboard-plugins-'));
  file = join(folder, 'probe.ts');
  copyFileSync(PROBE, file);
  node = await startNode({
    engine: 'memory',
    plugins: file,
    'plugin.memory': 2 ** 28,
    'plugin.deadlineMs': 60_000,
    'plugin.onFailure': 'open',
    'topics.partitions': 1,
  });
  client = await connect({ server: node.native });
  producer = client.producer();
  admin = client.admin();
});
const running = () => until(async () => (await admin.listPlugins()).find(({ state }) => state === 'running'));

function reloadWith(text: string): Promise<unknown> {
  writeFileSync(file, readFileSync(PROBE, 'utf8').replace('intercept: {', text));
  return admin.changePlugin('probe', 'reload');
}

test.after.always(async () => {
  await client.close();
  await node.stop();
  rmSync(folder, { recursive: true });
});

test.serial('a plugin that leaks Buffers restarts, and its topic fails open', async (t) => {
  await producer.send({ topic: 'probe.leak', value: 'leak' });
  t.like(await running(), { restarts: 1, lastError: 'it exceeded its memory limit of 256 MiB' });
  await producer.send({ topic: 'probe.leak', value: 'after' });
  t.deepEqual(await readTexts(client, 'probe.leak', 2), ['leak', 'AFTER']);
});

test.serial('a hung or blocked plugin restarts, and does not delay other topics of the connection', async (t) => {
  await reloadWith('deadlineMs: 3000, intercept: {');
  for (const [value, reason] of [
    ['hang', /did not finish/],
    ['block', /did not respond/],
  ] as const) {
    const stuck = producer.send({ topic: 'probe.leak', value });
    const other = client.producer({ lingerMs: 20 }).send({ topic: 'other', value });
    t.is((await Promise.race([stuck, other])).topic, 'other');
    await stuck;
    t.regex((await running()).lastError, reason);
  }
});

test.serial('failing closed refuses only the record that throws or hangs', async (t) => {
  await reloadWith("deadlineMs: 3000, intercept: { onFailure: 'closed',");
  const { restarts } = await running();
  const send = (value: string) => client.enqueue('closed', { topic: 'probe.closed', value }).catch(({ code }) => code);
  await admin.createTopic('probe.closed');
  await admin.queues.declare('closed', { topics: 'probe.closed', settings: { lengthMax: 10 } });
  t.is(await send('throw'), 'REJECTED_RECORD');
  t.like(await running(), { restarts });
  t.like(await Promise.all(['a', 'hang', 'b'].map(send)), [{ offset: 0 }, 'REJECTED_RECORD', { offset: 1 }]);
  t.deepEqual(await readTexts(client, 'probe.closed', 2), ['A', 'B']);
  t.like(await running(), { restarts: restarts + 1 });
});

test.serial('a failed reload keeps the old code running', async (t) => {
  await t.throwsAsync(reloadWith('intercept {'), { code: 'INVALID_PLUGIN', message: /probe\.ts.*\(\d+:\d+\)/ });
  const { digest } = await running();
  await t.throwsAsync(reloadWith("start() { throw new Error('no key') }, intercept: {"), {
    message: /failed to start.*no key/,
  });
  t.like(await admin.listPlugins(), [{ state: 'running', digest }]);
  await producer.send({ topic: 'probe.old', value: 'old' });
  t.deepEqual(await readTexts(client, 'probe.old', 1), ['OLD']);
});

test.serial('a crashed plugin of a standalone node takes its current file, unless that fails to start', async (t) => {
  await reloadWith('intercept: {');
  for (const [members, isTaken] of [
    ['start() { throw 1 },', false],
    ['start() {},', true],
  ] as const) {
    const { digest } = await running();
    writeFileSync(file, readFileSync(PROBE, 'utf8').replace('intercept: {', `${members} intercept: {`));
    await producer.send({ topic: 'probe.old', value: 'exit' });
    t.is((await running()).digest !== digest, isTaken);
  }
});

test('an error that several nodes report is given once', (t) => {
  t.is(joinErrors(['node 1: a', 'node 2: b', 'node 3: a', 'c', 'c']), 'nodes 1, 3: a; node 2: b; c');
});

test.serial('a node does not start with a missing or remote plugin', async (t) => {
  await t.throwsAsync(startNode({ engine: 'memory', plugins: join(folder, 'missing.ts') }), {
    message: /missing\.ts: the file does not exist/,
  });
  await t.throwsAsync(startNode({ engine: 'memory', plugins: `http://127.0.0.1:${node.admin.port}/a.js` }), {
    message: /paths of \.ts or \.js files/,
  });
});

test('an invalid definition is refused with the name of the member', (t) => {
  const cases: [unknown, RegExp][] = [
    [undefined, /default export is undefined/],
    [{ name: 'a b' }, /plugin.name is 'a b'/],
    [{ name: 'a', interceptor: {} }, /'interceptor'; expected one of name/],
    [{ name: 'a', intercept: { topics: 'a*b' } }, /plugin.intercept.topics is 'a\*b'/],
    [{ name: 'a', consume: { topics: 'a' } }, /plugin.consume.handle is undefined/],
  ];
  for (const [definition, message] of cases) t.throws(() => checkDefinition(definition), { message });
});

test.serial('plugins that start together can send to each other, and receive only after their start', async (t) => {
  const files = ['ping', 'pong'].map((name, index, names) => {
    const path = join(folder, `${name}.ts`);
    writeFileSync(
      path,
      `let delivery = 'not started';
      export default { name: '${name}', deadlineMs: 60000,
        async start({ send }) { delivery = await send({ plugin: '${names[1 - index]}' }, 'hello'); },
        receive: (_, { publish }) => publish({ topic: 'greetings', value: '${name} ' + delivery }),
        consume: { topics: '${name}', handle() {} } };`,
    );
    return path;
  });
  const pair = await startNode({ engine: 'memory', plugins: files, 'topics.partitions': 1 });
  const reader = await connect({ server: pair.native });
  t.teardown(() => reader.close().then(() => pair.stop()));
  t.deepEqual((await readTexts(reader, 'greetings', 2)).toSorted(), ['ping sent', 'pong sent']);
});
