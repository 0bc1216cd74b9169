/** Unit tests for the CLI's argument parsers, line splitting, output formatting and `--acked` file. */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import fc from 'fast-check';
import { AckedFile } from '../../../src/cli/acked.ts';
import { statusText } from '../../../src/cli/commands/status.ts';
import { toFailure } from '../../../src/cli/exit.ts';
import { lineParser } from '../../../src/cli/input.ts';
import { LineSplitter, linesOf } from '../../../src/cli/lines.ts';
import { bar, Lines, Progress, table } from '../../../src/cli/output.ts';
import { parseDuration, parseServers, parseTopicSettings } from '../../../src/cli/parse.ts';
import { parsePosition } from '../../../src/cli/position.ts';
import { processConsole } from '../../../src/cli/process.ts';
import { messageJson, messageLine, plain, show } from '../../../src/cli/record.ts';
import { CallboardError, NODE_IS_DOWN } from '../../../src/client/errors.ts';
import { id, type Timestamp } from '../../../src/model/ids.ts';
import { BYTE_UNITS, parseQuantity, showBytes, showTime, TIME_UNITS } from '../../../src/model/units.ts';
import { seedOf } from '../../support/seeds.ts';
import { codePoint } from '../../support/unicode.ts';

const NOW = Date.parse('2026-11-21T12:00:00Z');

test('a position is a word, an offset, a time or an age', (t) => {
  t.is(parsePosition('beginning', NOW), 'begin');
  t.is(parsePosition('end', NOW), 'end');
  t.is(parsePosition('latest', NOW), 'end');
  t.deepEqual(parsePosition('@5', NOW), { timestamp: 5 });
  t.deepEqual(parsePosition(`offset:${NOW}`, NOW), { offset: NOW });
  t.deepEqual(parsePosition('1200', NOW), { offset: 1200 });
  t.deepEqual(parsePosition('2026-11-21T10:00Z', NOW), { timestamp: NOW - 7_200_000 });
  t.deepEqual(parsePosition('2026-11-20', NOW), { timestamp: Date.parse('2026-11-20') });
  t.deepEqual(parsePosition('15min', NOW), { timestamp: NOW - 900_000 });
  for (const wrong of ['', '-1', '1.5', 'soon', '99999999999999999999', '15 parsecs', '2026-99-99', '2026-02-30'])
    t.throws(() => parsePosition(wrong, NOW), { message: /is not a valid position/ }, wrong);
});

test('durations and server lists are parsed, and invalid ones rejected', (t) => {
  t.deepEqual(['30s', '500ms', '2min'].map(parseDuration), [30_000, 500, 120_000]);
  for (const wrong of ['', '0', '30', '-5s', '30d', 'x'])
    t.throws(() => parseDuration(wrong), { message: /not a valid duration/ }, wrong);
  t.deepEqual(parseServers('a, b:9000,[::1]:7,[::1]'), ['a:7625', 'b:9000', '[::1]:7', '[::1]:7625']);
  for (const wrong of ['', 'a:', 'a:0', 'a:70000', 'a b', 'a,,b', '::1'])
    t.throws(() => parseServers(wrong), { message: /not a valid server/ }, wrong);
});

test('topic settings accept units and are validated locally', (t) => {
  const given = ['retentionMs=7d', 'segmentBytes=64MiB', 'engine=memory', 'retentionBytes=-1'];
  t.deepEqual(parseTopicSettings(given), {
    retentionMs: 604_800_000,
    segmentBytes: 67_108_864,
    engine: 'memory',
    retentionBytes: -1,
  });
  for (const wrong of [
    '__proto__=1',
    'constructor=1',
    'retentionMs=7GiB',
    'engine=disk',
    'flushIntervalMs=1',
    'dirtyRatioMin=',
  ])
    t.throws(() => parseTopicSettings([wrong]), { message: /unknown topic setting|cannot be/ }, wrong);
});

test('line splitting does not depend on chunk boundaries', (t) => {
  const text = fc.array(fc.constantFrom('\n', 'a', 'ü', '\r', '\0', 'bc'), { maxLength: 40 });
  fc.assert(
    fc.property(text, fc.array(fc.nat(20)), fc.boolean(), (letters, cuts, raw) => {
      const bytes = Buffer.from(letters.join(''));
      const splitter = new LineSplitter(raw);
      const lines: (Buffer | null)[] = [];
      let from = 0;
      for (const cut of [...cuts, bytes.length]) {
        lines.push(...splitter.split(bytes.subarray(from, from + cut)));
        from += cut;
      }
      lines.push(...splitter.rest());
      const expected = bytes.toString().split(raw ? '\n' : /\r?\n/);
      if (expected.at(-1) === '') expected.pop();
      t.deepEqual(lines.map(String), expected);
    }),
  );
});

test('an overlong line is discarded and reported once', async (t) => {
  const input = Readable.from([...Array(20).fill(Buffer.alloc(1024 * 1024, 'x')), Buffer.from('\nnext')]);
  const lines: (Buffer | null)[] = [];
  for await (const list of linesOf(input, new AbortController().signal)) lines.push(...list);
  t.deepEqual(lines, [null, Buffer.from('next')]);
});

test('an interrupt ends the reading of lines, without an error', async (t) => {
  const input = new PassThrough();
  const ending = new AbortController();
  const lines: string[] = [];
  input.write('one\ntwo');
  for await (const list of linesOf(input, ending.signal)) {
    lines.push(...list.map(String));
    setImmediate(() => ending.abort());
  }
  t.deepEqual(lines, ['one']);
  t.true(input.destroyed);
});

const message = {
  topic: 'orders',
  partition: 3,
  offset: 17,
  timestamp: NOW,
  key: Buffer.from('k'),
  value: Buffer.from('grüße'),
  headers: [{ key: 'h', value: Buffer.from([0xff]) }],
};

test('a message is formatted as text and as JSON', (t) => {
  t.is(messageLine(message), `3\t17\t${NOW}\tk\tgrüße`);
  t.is(messageLine({ ...message, key: null, value: null }), `3\t17\t${NOW}\t\t`);
  t.deepEqual(JSON.parse(messageJson(message)), {
    topic: 'orders',
    partition: 3,
    offset: 17,
    timestamp: NOW,
    key: 'k',
    value: 'grüße',
    headers: [{ key: 'h', value: { base64: '/w==' } }],
  });
  t.is(JSON.parse(messageJson({ ...message, value: null })).value, null);
});

test('control characters and binary data are quoted', (t) => {
  t.is(plain(Buffer.from('two\nlines')), '"two\\nlines"');
  t.is(plain(Buffer.from('\x1b[2Jgone')), '"\\u001b[2Jgone"');
  t.is(plain(Buffer.from('a\tb')), 'a\tb');
  t.is(messageLine({ ...message, key: Buffer.from('a\tb') }).split('\t').length, 5);
  t.is(plain(Buffer.from([0xc3, 0x28])), '{"base64":"wyg="}');
});

test('any bytes survive a round trip through their JSON form', (t) => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 40 }), (bytes) => {
      const shown = JSON.parse(JSON.stringify(show(bytes)));
      const back = typeof shown === 'string' ? Buffer.from(shown) : Buffer.from(shown.base64, 'base64');
      t.true(back.equals(bytes));
    }),
  );
});

test('the acked file gets one line per acknowledgement without waiting for close', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-acked-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'acked.tsv');
  const file = new AckedFile(path);
  const sent = { topic: 'orders', partition: 1, timestamp: 0 };
  file.add({ ...sent, offset: 7 }, Buffer.from('value\twith tab'));
  await new Promise(setImmediate);
  t.is(readFileSync(path, 'utf8'), '1\t7\tvalue\twith tab\n');
  file.add({ ...sent, offset: 8 }, Buffer.from('two\nlines'));
  const long = 'x'.repeat(300_000);
  file.add({ ...sent, offset: 9 }, Buffer.from(long));
  for (let offset = 10; offset < 20_010; offset++) file.add({ ...sent, offset }, Buffer.from(`value ${offset}`));
  file.close();
  const lines = readFileSync(path, 'utf8').split('\n');
  t.is(lines[1], '1\t8\t"two\\nlines"');
  t.is(lines[2], `1\t9\t${long}`);
  t.is(lines[20_002], '1\t20009\tvalue 20009');
  t.is(lines.length, 20_004);
  t.throws(() => new AckedFile(folder), { message: /cannot be written/ });
});

test('buffered output applies backpressure and ends when the stream is destroyed', async (t) => {
  const stream = new PassThrough({ highWaterMark: 1024 });
  const lines = new Lines(stream);
  let waits: Promise<void> | undefined;
  for (let count = 0; waits === undefined && count < 10_000; count++) waits = lines.add('x'.repeat(100));
  t.truthy(waits);
  let waited = false;
  const done = waits?.then(() => {
    waited = true;
  });
  await new Promise(setImmediate);
  t.false(waited);
  stream.resume();
  await done;
  t.true(waited);
  stream.destroy();
  lines.add('nobody reads this');
  await lines.end();
});

test('tables are aligned, with numbers on the right', (t) => {
  t.is(table([]), '');
  const rows = [
    { name: 'a', count: 5, last: 'x' },
    { name: 'longer', count: 12345, last: '' },
  ];
  t.is(table(rows), 'NAME    COUNT  LAST\na           5  x\nlonger  12345');
  t.is(table(new Array(200_000).fill({ a: 'b' })).length, 400_001);
  t.is(bar(1, 4), '[#####...............] 25 %');
  t.is(bar(0, 0), '[####################] 100 %');
});

test('progress is shown only on a terminal', async (t) => {
  const shown = async (isTTY: boolean): Promise<string> => {
    const stream = Object.assign(new PassThrough(), { isTTY });
    const progress = new Progress(stream, () => 'half way');
    await new Promise((resolve) => setTimeout(resolve, 300));
    progress.end();
    stream.end();
    return (await stream.toArray()).join('');
  };
  t.regex(await shown(true), /half way.*\r/);
  t.is(await shown(false), '');
});

test('signals that arrive in quick succession count as one interrupt', async (t) => {
  let heard = 0;
  const forget = processConsole.onInterrupt(() => {
    heard += 1;
  });
  t.teardown(forget);
  process.emit('SIGINT', 'SIGINT');
  process.emit('SIGINT', 'SIGINT');
  process.emit('SIGTERM', 'SIGTERM');
  await sleep(600);
  t.is(heard, 1);
  process.emit('SIGINT', 'SIGINT');
  t.is(heard, 2);
});

test('client errors map to exit codes', (t) => {
  const codes = (['DISCONNECTED', 'TIMED_OUT', 'ABORTED', 'INVALID_OPTION', 'UNKNOWN_TOPIC', 'CLOSED'] as const).map(
    (code) => toFailure(new CallboardError(code, 'x'), 'a:1').exitCode,
  );
  t.deepEqual(codes, [3, 3, 130, 2, 4, 1]);
  t.is(toFailure('thrown', 'a:1').exitCode, 1);
});

test('a failed connection gets the hint for its cause', (t) => {
  const hintFor = (message: string) => toFailure(new CallboardError('DISCONNECTED', message), 'a:1').hint ?? '';
  t.regex(hintFor('a:1: SSL routines:tls_validate_record_header:wrong version number'), /does not use TLS/);
  t.regex(hintFor('a:1: self-signed certificate'), /a private authority with --ca/);
  t.regex(hintFor('a:1: connect ECONNREFUSED'), /callboard start/);
});

test('status shows restarting shards, refused writes and buffered I/O', (t) => {
  const node = {
    version: '1.2.3',
    node: 1,
    cluster: 'c',
    startedAt: id<Timestamp>(NOW - 90_061_000),
    shards: [
      { shard: 0, incarnation: 1, state: 'running' },
      { shard: 1, incarnation: 3, state: 'starting' },
    ],
    topics: 2,
    partitions: 8,
    storage: { folder: '/srv/x', direct: false, freeBytes: 2 ** 30, totalBytes: 2 ** 31, refusingWrites: true },
  } as const;
  const text = statusText(node, NOW);
  t.regex(text, /up {10}1 d 1 h, since 2026-11-20T10:58:59/);
  t.regex(text, /shards {6}2, 1 restarting/);
  t.regex(text, /writes {6}buffered/);
  t.regex(text, /1\.0 GiB of 2\.0 GiB free; WRITES ARE REFUSED/);
  t.notRegex(text, /^service|^certificate|^clock/m);
  t.regex(
    statusText({ ...node, outage: 'joining' }, NOW),
    /^service {5}OUT OF SERVICE \(joining\): it has not joined/m,
  );
  t.regex(statusText({ ...node, impaired: 'disk-slow' }, NOW), /^service {5}IMPAIRED \(disk-slow\)/m);
  t.regex(statusText({ ...node, clockSkewMs: -3_599_990 }, NOW), /^clock {7}SKEWED: .* is 1 h 0 min behind/m);
  const certificates = [{ setting: 'tls.ca', expiresAt: NOW - 1 }];
  t.regex(statusText({ ...node, certificates }, NOW), /^certificate tls\.ca HAS EXPIRED at 2026-11-21/m);
});

test('quantities accept common unit spellings and reject ambiguous ones', (t) => {
  const times = { '60m': 3_600_000, '1w': 604_800_000, '1h30m': 5_400_000, '1.5H': 5_400_000, '2 days': 172_800_000 };
  for (const [text, ms] of Object.entries(times)) t.is(parseQuantity(text, TIME_UNITS), ms, text);
  const sizes = { '512M': 2 ** 29, '1G': 2 ** 30, '300MB': 3e8, '64kb': 64_000, '0.5Gi': 2 ** 29 };
  for (const [text, bytes] of Object.entries(sizes)) t.is(parseQuantity(text, BYTE_UNITS), bytes, text);
  for (const text of ['', '-', '1M', '1.5', '1.000s', '1,5h', '1h30', '1MB', '1constructor'])
    t.is(parseQuantity(text, TIME_UNITS), undefined, text);
  fc.assert(
    fc.property(fc.nat(), fc.constantFrom(1, 1024, 60_000), (count, factor) => {
      t.is(parseQuantity(showBytes(count * factor), BYTE_UNITS), count * factor);
      t.is(parseQuantity(showTime(count * factor), TIME_UNITS), count * factor);
    }),
    { seed: seedOf(1) },
  );
});

test('JSON input restores any message that JSON output printed', (t) => {
  const bytes = fc.option(fc.oneof(fc.uint8Array(), fc.string({ unit: codePoint })).map((data) => Buffer.from(data)));
  const parse = lineParser('orders', { input: 'json', header: [] });
  fc.assert(
    fc.property(bytes, bytes, fc.array(fc.tuple(fc.string(), bytes)), (key, value, headers) => {
      const line = messageJson({
        ...message,
        key,
        value,
        headers: headers.map(([name, data]) => ({ key: name, value: data })),
      });
      t.deepEqual(parse(Buffer.from(line), 4), { topic: 'orders', partition: 3, timestamp: NOW, key, value, headers });
    }),
    { seed: seedOf(1) },
  );
});

test('the failure of one node during a command is not reported as that of all', (t) => {
  const { exitCode, message, hint } = toFailure(new CallboardError('DISCONNECTED', NODE_IS_DOWN), 'a:1,b:1,c:1');
  t.is(exitCode, 3);
  t.is(message, 'lost the connection during the command: the cluster reports the node as down');
  t.regex(hint ?? '', /may have taken effect/);
});
