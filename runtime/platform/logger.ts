/**
 * The broker's logger and its only pino import. Writes one JSON or human-readable line per event. Writes are
 * synchronous so that a dying thread loses no lines; do not log per message.
 */
import { writeSync } from 'node:fs';
import type { Logger as Pino, LoggerOptions as PinoOptions } from 'pino';
import { printable } from '../../src/base/printable.ts';
import { citedIn } from '../../src/model/manual/manual.ts';
import { fileUrlOf } from '../../src/model/manual/manual-file.ts';
import { lazyPackage } from '../lazy-package.ts';
import type { Logger } from '../ports.ts';

const loadPino = lazyPackage<typeof import('pino')>('pino');

export type LogLevel = 'debug' | 'info' | 'warn' | 'error';
export type LogFormat = 'json' | 'pretty';
/** A level that the loggers of all threads follow. See {@link setLevel}. */
export type SharedLevel = Uint8Array;
export interface LoggerOptions {
  readonly level: LogLevel | SharedLevel;
  readonly format: LogFormat;
  /** Fields added to every line, such as the shard. */
  readonly fields?: Readonly<Record<string, unknown>>;
  /** Default: standard error. */
  readonly write?: (line: string) => void;
}

const STANDARD_ERROR = 2;
/** Delay before retrying a write to a full pipe. */
const BUSY_MS = 10;
/** After this many retries the line is dropped, so that a stalled reader cannot block the broker. */
const TRIES_MAX = 100;
const LEVELS: readonly LogLevel[] = ['debug', 'info', 'warn', 'error'];
/** pino is loaded after startup, but before clients are likely to exhaust the file descriptors. */
const LOAD_AFTER_MS = 1_000;

export const createSharedLevel = (): SharedLevel => new Uint8Array(new SharedArrayBuffer(1));

export function setLevel(shared: SharedLevel, level: LogLevel): void {
  shared[0] = LEVELS.indexOf(level);
}

/** Loads pino at the first log line or after one second, to keep it out of the startup path. */
export function createLogger(options: LoggerOptions): Logger {
  let pino: Pick<Pino, LogLevel> | null = null;
  const loaded = (): Pick<Pino, LogLevel> => {
    try {
      pino ??= openPino(options);
      return pino;
    } catch (error) {
      // Loading fails if file descriptors are exhausted. The next line tries again.
      return withoutPino(options, error as Error);
    }
  };
  setTimeout(loaded, LOAD_AFTER_MS).unref();
  const least = typeof options.level === 'string' ? [LEVELS.indexOf(options.level)] : options.level;
  const writes =
    (level: LogLevel): Logger[LogLevel] =>
    (fields, message) => {
      if (LEVELS.indexOf(level) >= (least[0] as number)) loaded()[level](withManual(fields, message), message);
    };
  return { debug: writes('debug'), info: writes('info'), warn: writes('warn'), error: writes('error') };
}

/**
 * A line may name a section of the manual in its field `manual`, or cite one in its message or error. That field then says
 * where the section is on this machine.
 */
function withManual(fields: { readonly error?: unknown; readonly manual?: unknown }, message: string): object {
  const [section] = citedIn(`${fields.manual ?? ''} ${message} ${isError(fields.error) ? fields.error.message : ''}`);
  return section === undefined ? fields : { ...fields, manual: fileUrlOf(section).href };
}

/** A fallback logger that always writes plain JSON. */
function withoutPino({ fields: own, write = toStandardError }: LoggerOptions, why: Error): Pick<Pino, LogLevel> {
  const bare = (_: string, value: unknown): unknown => (value instanceof Error ? { message: value.message } : value);
  const writes = (level: LogLevel) => (fields: object, message?: string) => {
    const line = { level, time: new Date().toISOString(), ...own, ...fields, msg: message, pino: why.message };
    write(`${printable(JSON.stringify(line, bare))}\n`);
  };
  return { debug: writes('debug'), info: writes('info'), warn: writes('warn'), error: writes('error') };
}

function openPino(options: LoggerOptions): Pino {
  const { pino, stdSerializers, stdTimeFunctions } = loadPino();
  const settings: PinoOptions = {
    level: 'debug',
    base: options.fields ?? {},
    timestamp: stdTimeFunctions.isoTime,
    formatters: { level: (level) => ({ level }) },
    serializers: { error: stdSerializers.err, err: stdSerializers.err },
  };
  const write = options.write ?? toStandardError;
  const format = options.format === 'json' ? json : pretty;
  return pino(settings, { write: (line: string) => write(format(line)) });
}

/**
 * Drops the line if the write fails, for example on a full disk. pino's own destination would throw into the caller.
 */
function toStandardError(line: string): void {
  for (let left = Buffer.from(wasCut ? `\n${line}` : line); left.length > 0; ) {
    try {
      left = left.subarray(writeSync(STANDARD_ERROR, left));
      wasCut = left.length > 0;
      tries = 0;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN' || tries >= TRIES_MAX) return;
      tries++;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BUSY_MS);
    }
  }
}

/** Retries since the last successful write. Shared, so that later lines do not each wait again. */
let tries = 0;
/** True if the last line was only partly written and lacks its newline. */
let wasCut = false;

/** JSON itself leaves the control characters above U+007E as they are. */
const json = (line: string): string => `${printable(line.trimEnd())}\n`;

/** `12:34:56.789 WARN message key=value …`; a stack goes on lines of its own. */
function pretty(line: string): string {
  const { time, level, msg, ...fields } = JSON.parse(line) as Record<string, unknown>;
  const clock = String(time).slice(11, 23);
  const words = [clock, String(level).toUpperCase().padEnd(5), String(msg ?? '')];
  let stack = '';
  for (const [name, value] of Object.entries(fields)) {
    if (isError(value)) {
      words.push(`${name}=${value.message}`);
      // Only a frame starts a line. The other line feeds belong to the message.
      for (const line of String(value.stack).split(/\n(?= {4}at )/)) stack += `\n${printable(line)}`;
    } else words.push(`${name}=${typeof value === 'string' ? value : JSON.stringify(value)}`);
  }
  return `${printable(words.join(' '))}${stack}\n`;
}

function isError(value: unknown): value is { readonly message: string; readonly stack: string } {
  return typeof value === 'object' && value !== null && 'stack' in value && 'message' in value;
}
