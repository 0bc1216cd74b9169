/** Tests `pub` and `sub` against a fake node on a real socket, including outages, interrupts and output errors. */

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { mock } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { INTERRUPT_GRACE_MS } from '../../../src/cli/commands/pub.ts';
import { cli } from '../../../src/cli/index.ts';
import { fault } from '../../../src/model/faults.ts';
import { serveFake } from '../../support/cli/served.ts';
import { valuesOf } from '../../support/client/world.ts';
import { type TestConsole, testConsole, testDependencies } from '../../support/console.ts';
import { needs } from '../../support/optional.ts';
import { until } from '../../support/until.ts';

interface Ended {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

async function run(server: string, args: readonly string[], input = ''): Promise<Ended> {
  const console = testConsole(input, { CALLBOARD_SERVER: server });
  const code = await cli(args, testDependencies(), console);
  return { code, out: console.out(), err: console.err() };
}

function folderOf(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-cli-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  return folder;
}

test('pub prints the partition and offset of a single message', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  const text = await run(server, ['pub', 'orders', 'grüße']);
  t.deepEqual([text.code, text.out], [0, 'Stored in orders, partition 0, offset 0.\n']);
  const json = await run(server, ['pub', 'orders', 'more', '--json']);
  t.like(JSON.parse(json.out), { topic: 'orders', acked: 1, failed: 0, partition: 0, offset: 1 });
  t.deepEqual(valuesOf(node.partition('orders', 0)), ['grüße', 'more']);
});

test('pub --acks none reports messages as sent, not stored', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  t.is((await run(server, ['pub', 'orders', 'x', '--acks', 'none'])).out, 'Sent to orders, partition 0.\n');
  t.regex((await run(server, ['pub', 'orders', 'x', 'y', '--acks', 'none'])).out, /^2 messages sent to orders in /);
  const path = join(folderOf(t), 'acked.tsv');
  const wrong = await run(server, ['pub', 'orders', 'x', '--acks', 'none', '--acked', path]);
  t.is(wrong.code, 2);
  t.regex(wrong.err, /--acked cannot be used with --acks none/);
  t.false(existsSync(path));
});

test('pub reports empty input', async (t) => {
  const { server } = await serveFake(t);
  const { code, out } = await run(server, ['pub', 'orders']);
  t.deepEqual([code, out], [0, 'Nothing was sent: the input had no messages.\n']);
});

test('pub stores lines, files and repeats with their key and headers', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 2);
  const lines = await run(server, ['pub', 'orders', '--partition', '1', '--compression', 'gzip'], 'one\n\ntwo\r\nlast');
  t.is(lines.code, 0, lines.err);
  t.regex(lines.out, /^4 messages stored in orders in /);
  t.deepEqual(valuesOf(node.partition('orders', 1)), ['one', '', 'two', 'last']);
  const path = join(folderOf(t), 'picture');
  writeFileSync(path, Buffer.from([0, 255, 10, 13]));
  const file = ['pub', 'orders', '--file', path, '--repeat', '2', '--partition', '0'];
  t.is((await run(server, [...file, '--key', 'k', '--header', 'a=b=c', '--header', 'a='])).code, 0);
  const shown = await run(server, [
    'sub',
    'orders',
    '--partition',
    '0',
    '--from',
    'beginning',
    '--count',
    '2',
    '--json',
  ]);
  t.is(shown.code, 0, shown.err);
  const [first, second] = shown.out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  t.like(first, { topic: 'orders', partition: 0, offset: 0, key: 'k', value: { base64: 'AP8KDQ==' } });
  t.deepEqual(first.headers, [
    { key: 'a', value: 'b=c' },
    { key: 'a', value: '' },
  ]);
  t.is(second.offset, 1);
});

test('pub --acked records every acknowledgement across disconnects', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 3);
  let requests = 0;
  node.fate = (request) => {
    if (request.call !== 'produce') return undefined;
    requests += 1;
    return requests % 3 === 0 ? 'forget' : requests % 5 === 0 ? 'drop' : undefined;
  };
  const path = join(folderOf(t), 'acked.tsv');
  const count = 50_000;
  const values = Array.from({ length: count }, (_, index) => `message ${index} ${'x'.repeat(60)}`);
  const { code, out, err } = await run(server, ['pub', 'orders', '--acked', path], `${values.join('\n')}\n`);
  t.is(code, 0, err);
  t.regex(out, /^50,000 messages stored/);
  t.true(requests > 5);
  const stored = [0, 1, 2].map((index) => valuesOf(node.partition('orders', index)));
  const lines = readFileSync(path, 'utf8').trim().split('\n');
  t.is(lines.length, count);
  t.is(new Set(lines.map((line) => line.split('\t')[2])).size, count);
  const wrong = lines.filter((line) => {
    const [partition, offset, value] = line.split('\t');
    return stored[Number(partition)]?.[Number(offset)] !== value;
  });
  t.deepEqual(wrong, []);
});

test.serial('Ctrl-C ends pub with a count of the stored messages', async (t) => {
  // A busy machine cannot empty a full producer within the grace period. The next test covers the end of that period.
  const start = globalThis.setTimeout;
  const timers = mock.method(
    globalThis,
    'setTimeout',
    (run: (...args: unknown[]) => void, ms: number, ...args: unknown[]) =>
      start(run, ms === INTERRUPT_GRACE_MS ? 120_000 : ms, ...args),
  );
  t.teardown(() => timers.mock.restore());
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  const console = testConsole('', { CALLBOARD_SERVER: server });
  let requests = 0;
  node.fate = (request) => {
    if (request.call === 'produce') requests += 1;
    // By now the producer is full and pub is waiting for memory.
    if (requests === 3) console.interrupt();
    return undefined;
  };
  t.is(await cli(['pub', 'orders', 'x'.repeat(10_000), '--repeat', '1000000000'], testDependencies(), console), 130);
  const stored = valuesOf(node.partition('orders', 0)).length;
  t.true(console.out().startsWith(`${stored.toLocaleString('en')} messages stored in orders`), console.out());
  t.regex(console.err(), /interrupted/);
});

test('pub prints its summary when interrupted during an outage', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  const input = new PassThrough();
  const console = { ...testConsole('', { CALLBOARD_SERVER: server }), input };
  const acked = join(folderOf(t), 'acked.tsv');
  const running = cli(['pub', 'orders', '--json', '--acked', acked], testDependencies(), console);
  input.write('stored\n');
  await until(() => existsSync(acked) && readFileSync(acked, 'utf8').includes('stored'));
  node.up = false;
  node.disconnect();
  input.write('late\n');
  await sleep(100);
  console.interrupt();
  t.is(await running, 130);
  t.like(JSON.parse(console.out()), { acked: 1, failed: 1 });
});

test('a rejected message exits with 4 and prints the fault', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  node.fate = (request) =>
    request.call === 'produce'
      ? {
          call: 'produce',
          parts: request.parts.map(({ topic, partition }) => ({
            topic,
            partition,
            fault: fault('BATCH_TOO_LARGE', 'a batch of 2 MiB'),
          })),
        }
      : undefined;
  const { code, out, err } = await run(server, ['pub', 'orders', 'x']);
  t.is(code, 4);
  t.is(out, '');
  t.regex(err, /the message was not stored: BATCH_TOO_LARGE: a batch of 2 MiB\nSend smaller batches/);
});

test('a stored message whose response is lost is reported as not acknowledged', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  let attempts = 0;
  node.fate = ({ call }) => (call === 'produce' ? (attempts++ === 0 ? 'forget' : 'hold') : undefined);
  const { err } = await run(server, ['pub', 'orders', 'x', '--timeout', '5s']);
  t.deepEqual(valuesOf(node.partition('orders', 0)), ['x']);
  t.regex(err, /the message was not acknowledged: TIMED_OUT/);
  t.notRegex(err, /not stored/);
});

test('pub retries an unreachable node until its timeout', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  node.up = false;
  const running = run(server, ['pub', 'orders', 'patient']);
  await sleep(300);
  node.up = true;
  t.is((await running).code, 0);
  t.deepEqual(valuesOf(node.partition('orders', 0)), ['patient']);
  node.up = false;
  node.disconnect();
  const late = await run(server, ['pub', 'orders', 'late', '--timeout', '400ms']);
  t.is(late.code, 3);
  t.regex(late.err, /no node answers at/);
});

test('pub continues if standard error is closed', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  node.up = false;
  let spoke = false;
  const gone = new Writable({
    write: (_chunk, _encoding, done) => {
      spoke = true;
      done(Object.assign(new Error('write EPIPE'), { code: 'EPIPE' }));
    },
  });
  const console = { ...testConsole('', { CALLBOARD_SERVER: server }), errors: gone };
  const running = cli(['pub', 'orders', 'patient'], testDependencies(), console);
  await until(() => spoke);
  node.up = true;
  t.is(await running, 0);
  t.deepEqual(valuesOf(node.partition('orders', 0)), ['patient']);
});

test('topic list shows each retention in a fitting unit', async (t) => {
  const { node, server } = await serveFake(t);
  for (const retentionMs of [60_000, 604_800_000, 1_500, -1]) {
    const topic = node.createTopic(`t${node.topics.size}`, 1);
    node.topics.set(topic.name, { ...topic, settings: { ...topic.settings, retentionMs } });
  }
  const { out } = await run(server, ['topic', 'list']);
  const told = out.split('\n').map((line) => line.split(/ {2,}/)[4]);
  t.deepEqual(told, ['RETENTION', '1min', '7d', '1500ms', 'forever', undefined]);
});

test('sub prints from a position, and ends at its count', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  await run(server, ['pub', 'orders'], 'a\nb\nc\nd\n');
  const { code, out } = await run(server, ['sub', 'orders', '--from', '1', '--count', '2']);
  t.is(code, 0);
  t.deepEqual(
    out
      .trim()
      .split('\n')
      .map((line) => line.split('\t').filter((_, column) => column !== 2)),
    [
      ['0', '1', '', 'b'],
      ['0', '2', '', 'c'],
    ],
  );
});

test('sub prints new messages until Ctrl-C and exits with 0', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  await run(server, ['pub', 'orders', 'before']);
  const console: TestConsole = testConsole('', { CALLBOARD_SERVER: server });
  const running = cli(['sub', 'orders'], testDependencies(), console);
  await until(() => node.requests.some((request) => request.call === 'fetch'));
  await run(server, ['pub', 'orders', 'after']);
  await until(() => console.out() !== '');
  t.regex(console.out(), /^0\t1\t\d+\t\tafter\n$/);
  console.interrupt();
  t.is(await running, 0);
  t.deepEqual(console.exits, []);
});

test('sub exits with 130 if interrupted before reaching --count', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  await run(server, ['pub', 'orders', 'one']);
  const console: TestConsole = testConsole('', { CALLBOARD_SERVER: server });
  const running = cli(['sub', 'orders', '--from', 'beginning', '--count', '2'], testDependencies(), console);
  await until(() => console.out() !== '');
  console.interrupt();
  t.is(await running, 130);
});

test('sub exits with 0 when its pipe is closed', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  await run(server, ['pub', 'orders'], 'line\n'.repeat(5_000));
  const console: TestConsole = testConsole('', { CALLBOARD_SERVER: server });
  const running = cli(['sub', 'orders', '--from', 'beginning'], testDependencies(), console);
  await until(() => console.out() !== '');
  console.output.destroy(Object.assign(new Error('write EPIPE'), { code: 'EPIPE' }));
  t.is(await running, 0);
  t.is(console.err(), '');
});

test('sub --group commits exactly the printed messages', async (t) => {
  const { node, server } = await serveFake(t);
  const topic = node.createTopic('orders', 1);
  await run(server, ['pub', 'orders'], 'a\nb\nc\nd\ne\n');
  const { code, out, err } = await run(server, [
    'sub',
    'orders',
    '--group',
    'g',
    '--from',
    'beginning',
    '--count',
    '3',
  ]);
  t.is(code, 0, err);
  t.deepEqual(
    out
      .trim()
      .split('\n')
      .map((line) => line.split('\t')[4]),
    ['a', 'b', 'c'],
  );
  t.is(node.groups.committed('g', topic, 0), 3);
  const wrong = await run(server, ['sub', 'orders', '--group', 'g', '--from', '17']);
  t.is(wrong.code, 2);
  t.regex(wrong.err, /cannot begin at an offset/);
});

test('sub --group reports that it is waiting for a missing topic', async (t) => {
  const { server } = await serveFake(t);
  const console = testConsole('', { CALLBOARD_SERVER: server });
  const running = cli(['sub', 'odrers', '--group', 'g'], testDependencies(), console);
  await until(() => console.err() !== '');
  console.interrupt();
  await running;
  t.is(console.err(), 'Topic "odrers" does not exist yet; waiting for it.\n');
});

test('sub --group commits nothing if the output cannot be written', async (t) => {
  const { node, server } = await serveFake(t);
  const topic = node.createTopic('orders', 1);
  await run(server, ['pub', 'orders'], 'line\n'.repeat(5_000));
  const full = new Writable({
    write: (_chunk, _encoding, done) => done(Object.assign(new Error('ENOSPC: no space left'), { code: 'ENOSPC' })),
  });
  const console = { ...testConsole('', { CALLBOARD_SERVER: server }), output: full };
  t.is(await cli(['sub', 'orders', '--group', 'g', '--from', 'beginning'], testDependencies(), console), 1);
  t.true(node.groups.committed('g', topic, 0) <= 0);
  t.is(console.err(), 'callboard: the output could not be written: ENOSPC: no space left\n');
});

needs('linux')('pub flushes and fails if the --acked file cannot be written', async (t) => {
  const { node, server } = await serveFake(t);
  node.createTopic('orders', 1);
  const many = `${'x'.repeat(100)}\n`.repeat(50_000);
  const { code, out, err } = await run(server, ['pub', 'orders', '--acked', '/dev/full'], many);
  t.is(code, 1);
  const stored = valuesOf(node.partition('orders', 0)).length;
  t.true(out.startsWith(`${stored.toLocaleString('en')} messages stored in orders`), out);
  t.regex(err, /^callboard: \/dev\/full is missing acknowledged messages: ENOSPC/);
});

test('sub, pub and status each report a lost connection once', async (t) => {
  const { node, server } = await serveFake(t);
  node.fate = () => 'hold';
  const commands = [['sub', 'orders'], ['pub', 'orders', 'x'], ['status']].map((args) => {
    const console = testConsole('', { CALLBOARD_SERVER: server });
    return { console, running: cli(args, testDependencies(), console) };
  });
  await until(() => node.requests.length === 3);
  node.up = false;
  node.disconnect();
  for (const { console, running } of commands) {
    await until(() => console.err().includes('Lost'));
    console.interrupt();
    await running;
    t.is(console.err().split(`Lost the connection to ${server}; reconnecting.\n`).length, 2);
  }
});
