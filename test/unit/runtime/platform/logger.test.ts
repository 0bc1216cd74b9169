/** The logger's formats and levels, and its behaviour when output fails. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { promisify } from 'node:util';
import test from 'ava';
import { createLogger, type LogFormat, type LogLevel } from '../../../../runtime/platform/logger.ts';
import { needs } from '../../../support/optional.ts';

function capture(level: LogLevel, format: LogFormat): { lines: string[]; log: ReturnType<typeof createLogger> } {
  const lines: string[] = [];
  return { lines, log: createLogger({ level, format, fields: { shard: 2 }, write: (line) => lines.push(line) }) };
}

test('writes one JSON object a line, with level, time, shard, fields and message', (t) => {
  const { lines, log } = capture('info', 'json');
  log.warn({ partition: 7, text: 'two\nlines' }, 'torn tail cut');
  t.is(lines.length, 1);
  t.is(lines[0]?.indexOf('\n'), (lines[0]?.length ?? 0) - 1);
  const { time, ...rest } = JSON.parse(lines[0] as string);
  t.deepEqual(rest, { level: 'warn', shard: 2, partition: 7, text: 'two\nlines', msg: 'torn tail cut' });
  t.true(Math.abs(Date.parse(time) - Date.now()) < 60_000);
});

test('a line that cites the manual says where its file is', (t) => {
  const { lines, log } = capture('info', 'json');
  log.info({}, 'see docs/guides/tls.md#transports.');
  log.error({ error: new Error('see docs/guides/tls.md#transports') }, 'crashed');
  log.warn({ manual: 'docs/guides/tls.md#transports' }, 'handshake failed');
  const { href } = new URL('../../../../docs/guides/tls.md#transports', import.meta.url);
  for (const line of lines) t.is(JSON.parse(line).manual, href);
});

test('logs only at or above the configured level', (t) => {
  for (const [level, heard] of [
    ['debug', 4],
    ['info', 3],
    ['warn', 2],
    ['error', 1],
  ] as const) {
    const { lines, log } = capture(level, 'json');
    for (const say of [log.debug, log.info, log.warn, log.error]) say({}, 'x');
    t.is(lines.length, heard);
  }
});

test('writes errors with their message and stack', (t) => {
  const json = capture('info', 'json');
  json.log.error({ error: new TypeError('odd') }, 'crashed');
  const { error } = JSON.parse(json.lines[0] as string);
  t.is(error.message, 'odd');
  t.is(error.type, 'TypeError');
  t.true(error.stack.includes('logger.test'));
  const pretty = capture('info', 'pretty');
  pretty.log.error({ error: new TypeError('odd'), actor: 'partition/7', n: 1 }, 'crashed');
  t.regex(
    pretty.lines[0] as string,
    /^\d\d:\d\d:\d\d\.\d{3} ERROR crashed shard=2 error=odd actor=partition\/7 n=1\nTypeError: odd\n/,
  );
});

test('a thread that exits after logging has lost no line', async (t) => {
  const child = spawn(
    process.execPath,
    [new URL('../../../support/runtime/platform/logger-process.ts', import.meta.url).pathname],
    {
      stdio: ['ignore', 'inherit', 'pipe'],
    },
  );
  let text = '';
  child.stderr.on('data', (piece) => {
    text += piece;
  });
  const [code] = await once(child, 'close');
  t.is(code, 7);
  const lines = text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  t.is(lines.length, 501);
  t.is(lines[500].error.message, 'last words');
});

test('a failed write drops the line without throwing', async (t) => {
  // A read-only descriptor makes every write fail.
  const refusing = openSync(new URL(import.meta.url), 'r');
  const child = spawn(
    process.execPath,
    [new URL('../../../support/runtime/platform/logger-process.ts', import.meta.url).pathname],
    {
      stdio: ['ignore', 'inherit', refusing],
    },
  );
  closeSync(refusing);
  const [code] = await once(child, 'close');
  t.is(code, 7);
});

test('an unread log pipe does not block the process', async (t) => {
  const child = spawn(
    process.execPath,
    [new URL('../../../support/runtime/platform/logger-unread.ts', import.meta.url).pathname],
    {
      stdio: ['ignore', 'inherit', 'pipe'],
    },
  );
  const [code] = await once(child, 'exit');
  t.is(code, 7);
  child.stderr.destroy();
});

needs('posix')('falls back to plain JSON when pino cannot be loaded', async (t) => {
  const script = new URL('../../../support/runtime/platform/logger-starved.ts', import.meta.url).pathname;
  const { stderr } = await promisify(execFile)('sh', ['-c', 'ulimit -n 128; exec "$0" "$1"', process.execPath, script]);
  const [starved, well] = stderr
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  t.like(starved, { level: 'error', shard: 1, error: { message: 'short' }, msg: 'starved' });
  t.like(well, { level: 'info', shard: 1, msg: 'well again' });
  t.false('pino' in well);
});
