/** Reads a topic's partitions forwards or backwards, merged by timestamp, within limits on time and memory. */
import { CallboardError } from '../../client/errors.ts';
import { PartitionStream } from '../../client/fetch/partition-stream.ts';
import type { Message } from '../../client/message.ts';
import type { Filter } from '../../filter/filter.ts';
import { id, type Offset, type PartitionIndex } from '../../model/ids.ts';
import { KIB, MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { schemaIdOf } from '../../records/values/layout.ts';
import type { ReplyOf } from '../../requests/request.ts';
import type { Layouts } from '../../schemas/layouts.ts';
import type { Session } from '../session.ts';

/** The offsets that remain to be read: from `low` up to, but not including, `high`. */
export interface Range {
  readonly partition: number;
  low: number;
  high: number;
}

export interface ScanOptions {
  readonly backwards: boolean;
  readonly limit: number;
  readonly search: string;
  readonly filter: Filter;
  readonly layouts: Layouts;
}

/** A request that reaches one of these limits returns what it has, with a cursor. */
const SCAN_MS_MAX = 1_500;
const RESULT_BYTES_MAX = 2 * MIB;
const FIRST_SPAN_MAX = 64;
/** Divided among the partitions. */
const WINDOWS_BYTES_MAX = 8 * MIB;

export const sizeOf = ({ key, value, headers }: Message): number =>
  headers.reduce(
    (size, header) => size + 100 + header.key.length + (header.value?.length ?? 0),
    300 + (key?.length ?? 0) + (value?.length ?? 0),
  );

/** Copies a message, so that it does not keep its whole decompressed batch in memory. */
export function detach(message: Message): Message {
  const copy = (bytes: Buffer | null): Buffer | null => bytes && Buffer.from(bytes);
  return {
    ...message,
    key: copy(message.key),
    value: copy(message.value),
    headers: message.headers.map(({ key, value }) => ({ key, value: copy(value) })),
  };
}

export async function fetchOnce(
  session: Session,
  topic: Topic,
  from: readonly Omit<Range, 'high'>[],
  bytesMax: number,
  waitMs: number,
): Promise<ReplyOf<'fetch'>['parts']> {
  const add = from.map(({ partition, low }) => ({
    topic: topic.id,
    partition: id<PartitionIndex>(partition),
    offset: id<Offset>(low),
    bytesMax,
  }));
  const request = { call: 'fetch', session: 0, add, drop: [], bytesMin: 1, bytesMax, waitMs } as const;
  const reply = await session.call(request);
  await session.call({ ...request, session: reply.session, add: [], close: true });
  for (const { fault } of reply.parts) if (fault !== undefined) throw CallboardError.from(fault);
  return reply.parts;
}

/** Reads one partition a window at a time, and narrows its range as messages are taken. */
class PartitionScan {
  readonly #session: Session;
  readonly #topic: Topic;
  readonly #range: Range;
  readonly #backwards: boolean;
  readonly #bytesMax: number;
  /** The next message is the last. */
  #window: Message[] = [];
  /** Where the range continues once the window is used up. */
  #next = 0;
  /** Offsets in the next window. It grows, so that a short page is cheap and a long search is fast. */
  #span: number;

  constructor(session: Session, topic: Topic, range: Range, backwards: boolean, bytesMax: number, span: number) {
    this.#span = span;
    this.#session = session;
    this.#topic = topic;
    this.#range = range;
    this.#backwards = backwards;
    this.#bytesMax = bytesMax;
  }

  get head(): Message | undefined {
    return this.#window.at(-1);
  }

  get needsWindow(): boolean {
    return this.#window.length === 0 && this.#range.low < this.#range.high;
  }

  take(): Message {
    const message = this.#window.pop() as Message;
    this.#narrow();
    return message;
  }

  async load(): Promise<void> {
    const { low, high } = this.#range;
    const from = this.#backwards ? Math.max(low, high - this.#span) : low;
    const to = Math.min(high, from + this.#span);
    const window: Message[] = [];
    let bytes = 0;
    let isFull = false;
    for await (const message of this.#read(from, to)) {
      window.push(detach(message));
      bytes += sizeOf(message);
      isFull ||= bytes > this.#bytesMax;
      if (isFull && !this.#backwards) break;
      while (bytes > this.#bytesMax && window.length > 1) bytes -= sizeOf(window.shift() as Message);
    }
    this.#span = isFull ? window.length : 2 * this.#span;
    this.#window = this.#backwards ? window : window.reverse();
    const last = isFull ? this.#window[0]?.offset : undefined;
    this.#next = this.#backwards ? (last ?? from) : (last ?? to - 1) + 1;
    this.#narrow();
  }

  #narrow(): void {
    const { head } = this;
    if (this.#backwards) this.#range.high = head ? head.offset + 1 : this.#next;
    else this.#range.low = head ? head.offset : this.#next;
  }

  async *#read(from: number, to: number): AsyncGenerator<Message> {
    const { partition } = this.#range;
    const stream = new PartitionStream(this.#topic.name, this.#topic.id, id(partition), id(from));
    // A fetch is charged in full, so the first is small. It returns at least one batch.
    for (let wanted = (to - from) * KIB; stream.fetchOffset < to; wanted *= 2) {
      const bytesMax = Math.min(this.#bytesMax, wanted);
      const [part] = await fetchOnce(
        this.#session,
        this.#topic,
        [{ partition, low: stream.fetchOffset }],
        bytesMax,
        5_000,
      );
      if (!part?.bytes.length)
        throw new CallboardError(
          'UNAVAILABLE',
          `partition ${partition} returned no records at offset ${stream.fetchOffset}`,
        );
      stream.add(part.bytes, part.aborted);
      for (let message = stream.take(); message !== null && message.offset < to; message = stream.take()) yield message;
    }
  }
}

function contains({ key, value, headers }: Message, text: string): boolean {
  const has = (field: Buffer | string | null): boolean => field?.toString().toLowerCase().includes(text) === true;
  return has(value) || has(key) || headers.some((header) => has(header.key) || has(header.value));
}

/** Narrows `ranges` to the offsets that were not examined. */
export async function scan(
  session: Session,
  topic: Topic,
  ranges: readonly Range[],
  { backwards, limit, search, filter, layouts }: ScanOptions,
): Promise<{ messages: Message[]; scanned: number }> {
  const windowBytes = Math.min(MIB, Math.floor(WINDOWS_BYTES_MAX / ranges.length));
  // What is read counts against the caller's fetch quota, also if it is not returned.
  const span = Math.min(FIRST_SPAN_MAX, limit);
  const scans = ranges.map((range) => new PartitionScan(session, topic, range, backwards, windowBytes, span));
  const rank = ({ head }: PartitionScan): number =>
    head ? head.timestamp * (backwards ? -1 : 1) : Number.POSITIVE_INFINITY;
  const text = search.toLowerCase();
  const messages: Message[] = [];
  let scanned = 0;
  let bytes = 0;
  // The first windows do not count towards the time limit, so that every request makes progress.
  for (const partition of scans) if (partition.needsWindow) await partition.load();
  const deadline = performance.now() + SCAN_MS_MAX;
  while (messages.length < limit && bytes < RESULT_BYTES_MAX) {
    const empty = scans.find(({ needsWindow }) => needsWindow);
    if (empty !== undefined) {
      if (performance.now() > deadline) break;
      await empty.load();
      continue;
    }
    const next = scans.reduce((best, other) => (rank(other) < rank(best) ? other : best));
    if (next.head === undefined) break;
    const message = next.take();
    scanned++;
    if (filter.readsValue && schemaIdOf(message.value) !== null) await layouts.load([message.value]);
    if (!filter(message, layouts.of) || (text !== '' && !contains(message, text))) continue;
    messages.push(message);
    bytes += sizeOf(message);
  }
  return { messages, scanned };
}
