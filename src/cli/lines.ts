/** Splits an input stream into lines of bytes, handling the line endings and byte order marks that Windows tools write. */
import type { Readable } from 'node:stream';
import { MIB } from '../model/limits.ts';

/** Bounds the memory used by input that has no line feeds. */
export const LINE_BYTES_MAX = 16 * MIB;
const LINE_FEED = 10;
const CARRIAGE_RETURN = 13;
const BYTE_ORDER_MARKS = [
  { encoding: 'utf-8', bytes: Buffer.of(0xef, 0xbb, 0xbf) },
  { encoding: 'utf-16le', bytes: Buffer.of(0xff, 0xfe) },
  { encoding: 'utf-16be', bytes: Buffer.of(0xfe, 0xff) },
];

/** A line without its terminator. Null stands for a line that exceeded {@link LINE_BYTES_MAX} and was discarded. */
export type Line = Buffer | null;

/**
 * Yields the lines that each chunk completes. Aborting `signal` destroys the stream and ends the iteration.
 * @param raw split at line feeds only, and keep every other byte.
 */
export async function* linesOf(stream: Readable, signal: AbortSignal, raw = false): AsyncGenerator<readonly Line[]> {
  const stop = (): void => void stream.destroy();
  signal.addEventListener('abort', stop);
  const splitter = new LineSplitter(raw);
  try {
    if (signal.aborted) return;
    for await (const chunk of raw ? stream : applyByteOrderMark(stream)) yield splitter.split(Buffer.from(chunk));
    yield splitter.rest();
  } catch (error) {
    if (!signal.aborted) throw error;
  } finally {
    signal.removeEventListener('abort', stop);
  }
}

/** Drops a leading byte order mark. If it indicates UTF-16, converts the stream to UTF-8. */
async function* applyByteOrderMark(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer | string> {
  /** The first bytes, held back while they could be an incomplete mark. Null once the encoding is known. */
  let pending: Buffer | null = Buffer.alloc(0);
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  for await (let chunk of chunks) {
    if (pending !== null) {
      const head: Buffer = Buffer.concat([pending, chunk]);
      const mark = BYTE_ORDER_MARKS.find(({ bytes }) => bytes.every((byte, at) => (head[at] ?? byte) === byte));
      const markBytes = mark?.bytes.length ?? 0;
      pending = head.length < markBytes ? head : null;
      if (pending !== null) continue;
      if (mark !== undefined && mark.encoding !== 'utf-8') decoder = new TextDecoder(mark.encoding);
      chunk = head.subarray(markBytes);
    }
    yield decoder?.decode(chunk, { stream: true }) ?? chunk;
  }
  yield pending ?? decoder?.decode() ?? '';
}

export class LineSplitter {
  readonly #raw: boolean;
  /** Pieces of the unfinished line. They are joined once, so that a long line takes linear time. */
  #pieces: Buffer[] = [];
  #bytes = 0;

  constructor(raw: boolean) {
    this.#raw = raw;
  }

  /** Returns the lines that end in `chunk`, as views of it. An overlong line is reported as soon as it passes the limit. */
  split(chunk: Buffer): Line[] {
    const lines: Line[] = [];
    let from = 0;
    for (let at = chunk.indexOf(LINE_FEED); at >= 0; at = chunk.indexOf(LINE_FEED, from)) {
      this.#append(chunk.subarray(from, at), lines);
      const line = this.#take();
      if (line !== undefined) lines.push(!this.#raw && line.at(-1) === CARRIAGE_RETURN ? line.subarray(0, -1) : line);
      from = at + 1;
    }
    if (from < chunk.length) this.#append(chunk.subarray(from), lines);
    return lines;
  }

  /** Returns the last line if the input did not end with a line feed. */
  rest(): Line[] {
    const line = this.#take();
    return line === undefined ? [] : [line];
  }

  #append(piece: Buffer, lines: Line[]): void {
    if (this.#bytes > LINE_BYTES_MAX) return;
    this.#bytes += piece.length;
    this.#pieces.push(piece);
    if (this.#bytes <= LINE_BYTES_MAX) return;
    this.#pieces = [];
    lines.push(null);
  }

  #take(): Buffer | undefined {
    this.#bytes = 0;
    return this.#pieces.length <= 1 ? this.#pieces.pop() : Buffer.concat(this.#pieces.splice(0));
  }
}
