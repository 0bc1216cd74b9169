/** Output helpers: buffered lines with backpressure, tables, and a progress line for terminals. */
import type { Writable } from 'node:stream';
import { printable } from '../base/printable.ts';
import type { Console } from './dependencies.ts';

/** Lines are buffered up to this size, because one system call per line would dominate the cost of `sub`. */
const BUFFER_CHARS = 64 * 1024;

/** A buffered writer that flushes when its buffer is full, or before the event loop goes on. */
export class Lines {
  readonly #stream: Writable;
  #buffer = '';
  /** Binary output is buffered as latin1, which maps each byte to one character. */
  #encoding: 'utf8' | 'latin1' = 'utf8';
  #scheduled = false;
  #drained: Promise<void> | null = null;

  constructor(stream: Writable) {
    this.#stream = stream;
  }

  /** Appends a line. If a promise is returned, await it before adding more. */
  add(line: string): Promise<void> | undefined {
    return this.#append(`${line}\n`, 'utf8');
  }

  /** Like {@link add}, but appends the bytes unchanged and without a line feed. */
  addBytes(bytes: Buffer): Promise<void> | undefined {
    return this.#append(bytes.toString('latin1'), 'latin1');
  }

  #append(text: string, encoding: 'utf8' | 'latin1'): Promise<void> | undefined {
    if (encoding !== this.#encoding) void this.#write();
    this.#encoding = encoding;
    this.#buffer += text;
    if (this.#buffer.length >= BUFFER_CHARS) return this.#write();
    if (!this.#scheduled) {
      this.#scheduled = true;
      // Before any timer, or a consumer could commit lines whose write has yet to fail.
      process.nextTick(() => {
        this.#scheduled = false;
        void this.#write();
      });
    }
    return this.#drained ?? undefined;
  }

  /** Resolves when all output is flushed or the stream is closed. */
  async end(): Promise<void> {
    await this.#write();
    if (this.#stream.destroyed) return;
    await new Promise<void>((resolve) => {
      this.#stream.write('', () => resolve());
    });
  }

  #write(): Promise<void> | undefined {
    const text = this.#buffer;
    this.#buffer = '';
    if (text === '' || this.#stream.destroyed || this.#stream.write(text, this.#encoding))
      return this.#drained ?? undefined;
    this.#drained ??= new Promise((resolve) => {
      const done = (): void => {
        this.#stream.off('drain', done);
        this.#stream.off('close', done);
        this.#drained = null;
        resolve();
      };
      this.#stream.on('drain', done);
      this.#stream.on('close', done);
    });
    return this.#drained;
  }
}

export type Row = Readonly<Record<string, string | number | boolean>>;

/** Formats rows as an aligned table. The first row's keys are the headings, and numbers are right-aligned. */
export function table(rows: readonly Row[]): string {
  const [first] = rows;
  if (!first) return '';
  const names = Object.keys(first);
  const texts = rows.map((row) => names.map((name) => printable(String(row[name] ?? ''))));
  const widths = names.map((name, column) =>
    texts.reduce((width, cells) => Math.max(width, cells[column]?.length ?? 0), name.length),
  );
  const rightward = names.map((name) => typeof first[name] === 'number');
  const line = (cells: readonly string[]): string =>
    cells
      .map((cell, column) =>
        rightward[column] ? cell.padStart(widths[column] ?? 0) : cell.padEnd(widths[column] ?? 0),
      )
      .join('  ')
      .trimEnd();
  return [line(names.map((name) => name.toUpperCase())), ...texts.map(line)].join('\n');
}

/** A status line that a terminal redraws every 200 ms. Any other stream gets a line every `reportMs`, if given. */
export class Progress {
  readonly #stream: Console['errors'];
  readonly #timer: NodeJS.Timeout | undefined;

  constructor(stream: Console['errors'], text: () => string, reportMs?: number) {
    this.#stream = stream;
    if (stream.isTTY) this.#timer = setInterval(() => stream.write(`\r${text()}\x1b[K`), 200);
    else if (reportMs !== undefined) this.#timer = setInterval(() => stream.write(`${text()}\n`), reportMs);
  }

  end(): void {
    clearInterval(this.#timer);
    if (this.#stream.isTTY) this.#stream.write('\r\x1b[K');
  }
}

/** Formats a 20-character progress bar with a percentage. */
export function bar(done: number, total: number): string {
  const part = total <= 0 ? 1 : Math.min(1, done / total);
  const cells = Math.round(part * 20);
  return `[${'#'.repeat(cells)}${'.'.repeat(20 - cells)}] ${Math.floor(part * 100)} %`;
}

/** Such as ` since 2027-01-04T09:12:00.000Z`, to follow a state. Empty without a time. */
export const sinceText = (at: number | undefined): string =>
  at === undefined ? '' : ` since ${new Date(at).toISOString()}`;

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;
