/** Tests the input formats of `pub`, and the positions, topic selection and output formats of `sub`, on a real node. */
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import ava from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = ava.serial;
const node = await startNode({ engine: 'memory' });
const client = await connect({ server: node.native });
ava.after.always(async () => {
  await client.close();
  await node.stop();
});

/** Starts a command whose arguments are separated by spaces. */
function start(command: string, input: Iterable<Buffer> | AsyncIterable<Buffer> = [], isTTY = false) {
  const console = {
    ...testConsole('', { CALLBOARD_SERVER: `${node.native.host}:${node.native.port}` }),
    input: Readable.from(input),
  };
  for (const stream of [console.input, console.output, console.errors]) Object.assign(stream, { isTTY });
  const done = cli(command.split(' '), testDependencies(), console).then((code) => ({
    code,
    out: console.out(),
    err: console.err(),
  }));
  return { console, done };
}
const run = (command: string, input = '') => start(command, [Buffer.from(input)]).done;
const values = async (selection: string): Promise<string> => (await run(`sub ${selection} -e -f %s|`)).out;
const sortedLines = (text: string): string[] => text.trim().split('\n').sort();
test('pub handles CRLF and byte order marks, and --raw keeps them', async (t) => {
  const text = '\uFEFFä\r\nb\rc\r\n';
  const encodings = [Buffer.from(text), Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()];
  for (const bytes of encodings)
    await start(
      'pub windows -p 0',
      [...bytes].map((byte) => Buffer.of(byte)),
    ).done;
  t.is(await values('windows'), 'ä|b\rc|'.repeat(3));
  t.regex((await run('pub classic-mac', 'a\rb\r')).err, /line 1 contains a carriage return/);
  await run('pub raw -p 0 --raw', text);
  t.is(await values('raw'), '\uFEFFä\r|b\rc\r|');
});

test('pub shows no progress while lines are typed', async (t) => {
  async function* typing(): AsyncGenerator<Buffer> {
    await sleep(300);
    yield Buffer.from('hello\n');
  }
  const { code, err } = await start('pub typed', typing(), true).done;
  t.is(code, 0);
  t.false(err.includes('\r'));
});

test('pub stops at a line that is too long, or skips it', async (t) => {
  const lines = Array.from({ length: 20_000 }, (_, index) => (index === 4_999 ? 'x'.repeat(200_000) : 'x')).join('\n');
  await run('topic create long --set batchBytesMax=100KB');
  const stopped = await run('pub long', lines);
  t.is(stopped.code, 4);
  t.regex(stopped.err, /stopped at line 5000: .*100000.*--skip-invalid/s);
  t.is(await values('long'), 'x|'.repeat(4_999));
  const skipped = await run('pub long --skip-invalid --json', lines);
  t.is(skipped.code, 0);
  t.like(JSON.parse(skipped.out), { acked: 19_999, failed: 0, skipped: 1 });
  t.regex(skipped.err, /skipped line 5000/);
  t.like(
    JSON.parse((await run('pub long -z gzip --json', lines)).out),
    { acked: 20_000 },
    'the line fits when compressed',
  );
});

test('pub splits keys at the first separator, and sub formats each field', async (t) => {
  const { code, err } = await run('pub keyed -p 0 -K \\t -H h=1', 'a\tb\tc\n\nplain\nlater\tx\n');
  t.is(code, 2);
  t.regex(err, /stopped at line 3: the key separator "\\t" is missing/);
  t.is((await run('sub keyed -e -f %t,%p,%o,%k,%v,%K,%S,%h,%h{h},%%\\n')).out, 'keyed,0,0,a,b\tc,1,3,h=1,1,%\n');
  t.regex((await run('sub keyed -f %q')).err, /unknown placeholder "%q"/);
});

test('sub --json and pub --input json copy messages losslessly', async (t) => {
  await client.producer().sendBatch([
    {
      topic: 'source',
      partition: 1,
      key: Buffer.of(255),
      value: null,
      headers: [
        ['a', null],
        ['a', Buffer.of(254)],
      ],
    },
    { topic: 'source', partition: 0, key: '', value: '\uFEFFtwo\r\nlines', timestamp: Date.now() - 5_000 },
  ]);
  const { out } = await run('sub source -e --json');
  t.regex((await run('pub copy --input json', out)).out, /^2 messages/);
  t.deepEqual(sortedLines((await run('sub copy -e --json')).out), sortedLines(out.replaceAll('source', 'copy')));
  for (const line of ['{', '[]', '{"value":1}', '{"value":{"base64":"!"}}', '{"value":"","kye":""}'])
    t.regex((await run('pub copy --input json', line)).err, /stopped at line 1: /, line);
});

test('sub starts at a timestamp or the last messages, and rejects an offset past the end', async (t) => {
  const time = Date.now() - 10_000;
  await client
    .producer()
    .sendBatch(
      ['a', 'b', 'c'].map((value, index) => ({ topic: 'times', partition: 0, value, timestamp: time + index })),
    );
  for (const from of [time + 1, 1, -2]) t.is(await values(`times --from ${from}`), 'b|c|');
  for (const from of ['earliest', '-1h', -9]) t.is(await values(`times --from ${from}`), 'a|b|c|');
  const past = await run('sub times --from 999999');
  t.like(past, { code: 2, out: '' });
  t.regex(past.err, /valid range is 0 to 3/);
  const terminal = await start('sub times --from 2020-12-23 -n 1', [], true).done;
  t.regex(terminal.err, /Starting at 2020-12-23T00:00:00.000Z/);
  t.is(terminal.out, `0\t0\t${new Date(time).toISOString()}\t\ta\n`);
  t.is(Date.parse((await run('sub times -e -n 1 --time local -f %T')).out), time);
});

test('sub waits for a new topic and prints its first message', async (t) => {
  t.is((await run('sub late')).code, 4);
  const waiting = [start('sub late -n 1 --wait'), start('sub late -n 1', [], true), start('sub late -n 1 -g waits')];
  await until(() => waiting.every(({ console }) => console.err().includes('does not exist yet')));
  await run('pub late first');
  for (const { done } of waiting) t.regex((await done).out, /\tfirst\n$/);
});

test('sub reads several topics, and a pattern picks up new ones', async (t) => {
  for (const topic of ['app.a', 'app.b', 'appxc']) await run(`pub ${topic} x`);
  for (const selection of ['app.a app.b', 'app.a,app.b', 'app.*', '-r app.[ab]', 'app.? -g pattern']) {
    const { out } = await run(`sub ${selection} -e`);
    t.deepEqual(
      sortedLines(out).map((line) => line.split('\t')[0]),
      ['app.a', 'app.b'],
      selection,
    );
  }
  const { console, done } = start('sub app.* -o beginning -n 3 -f %s');
  await until(() => console.out() === 'xx');
  await run('pub app.new y');
  t.like(await done, { code: 0, out: 'xxy' });
});

test('sub --group --exit-at-end prints each message once over several runs', async (t) => {
  await run('pub drained -p 0 a b');
  t.is(await values('drained -g drain'), 'a|b|');
  t.like(await run('sub drained -g drain -e'), { code: 0, out: '' });
  await run('pub drained -p 0 c');
  t.is(await values('drained -g drain'), 'c|');
});
