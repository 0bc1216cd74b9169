/**
 * A selection has those records of a range of offsets that one queue coordinator may want. The actor that reads every
 * record builds it, so that the coordinator can skip the others without decoding or matching them.
 *
 * A coordinator on the same shard shares that actor's decoded records, so it is only told their offsets.
 *
 * Selections are never stored, but they travel between nodes of different releases. Each record is a byte of flags, the
 * distance from the previous offset, the timestamp, and the fields that differ from those of the previous record.
 */
import { assert } from '../../base/assert.ts';
import { utf8Bytes, writeUtf8 } from '../../base/text.ts';
import { id, type PartitionId, type PartitionIndex, type TopicId } from '../../model/ids.ts';
import { KIB, MIB } from '../../model/limits.ts';
import { contentBytes, producerOf, type StoredMessage, type TopicSequence } from '../../model/message.ts';
import type { RecordHeader } from '../../records/record.ts';
import { VarintReader, writeVarint } from '../../records/varint.ts';
import type { Decoded } from './record-cache.ts';
import {
  DECODED_BYTES_MAX,
  HEADER_BYTES,
  MESSAGE_BYTES,
  NO_BATCH,
  NUMBER_BYTES,
  SPAN_BYTES,
} from './record-decoding.ts';

export interface Selection {
  readonly log: PartitionId;
  /** The epoch of the log in which the records were read. See actors/queue-coordinator/loss-guard.ts. */
  readonly epoch: number;
  readonly first: number;
  readonly next: number;
  readonly bytes: Uint8Array;
  /** Instead of `bytes`: the first offset and the end of each run of selected records, in turn. */
  readonly runs?: readonly number[] | undefined;
  /** From partition 0 of a topic with several: a topic sequence number that was issued after the records were published. */
  readonly ticket?: TopicSequence | undefined;
}

/** A larger record is cheaper to read from its partition, which passes it by reference. */
const RECORD_BYTES_MAX = 32 * KIB;
const BYTES_MAX = MIB;
const INITIAL_BYTES = 512;
const VARINT_BYTES_MAX = 10;
const [NEW_BATCH, NEW_KEY, NEW_HEADERS] = [1, 2, 4];
const NO_BYTES = new Uint8Array(0);
const NO_HEADERS: readonly RecordHeader[] = [];
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

export class SelectionBuilder {
  readonly first: number;
  /** The offset of the first record that did not fit. The selection cannot reach beyond it. */
  closedAt = Number.POSITIVE_INFINITY;
  #buffer: Uint8Array = NO_BYTES;
  #length = 0;
  #decodedBytes = 0;
  #previous: StoredMessage | null = null;
  readonly #runs: number[] | undefined;

  /** @param isLocal the coordinator is on this shard. */
  constructor(first: number, isLocal = false) {
    this.first = first;
    this.#runs = isLocal ? [] : undefined;
  }

  /** The memory that it holds. */
  get bytes(): number {
    return this.#runs === undefined ? this.#buffer.length : NUMBER_BYTES * this.#runs.length;
  }

  get isClosed(): boolean {
    return this.closedAt !== Number.POSITIVE_INFINITY;
  }

  /** Whether the coordinator has to act on it. */
  get hasNews(): boolean {
    return this.bytes > 0 || this.isClosed;
  }

  /**
   * Call in the order of the offsets. A repeated record is ignored.
   * @param hasRoom false closes the selection.
   */
  add(message: StoredMessage, hasRoom: boolean): void {
    if (this.isClosed || message.logOffset === this.#previous?.logOffset) return;
    if (this.#runs === undefined) this.#addCopy(message, hasRoom);
    else this.#addOffset(this.#runs, message.logOffset, hasRoom);
  }

  #addCopy(message: StoredMessage, hasRoom: boolean): void {
    const size = contentBytes(message);
    this.#decodedBytes += MESSAGE_BYTES + HEADER_BYTES * message.headers.length;
    const fits = size <= RECORD_BYTES_MAX && this.#length < BYTES_MAX && this.#decodedBytes < DECODED_BYTES_MAX;
    if (hasRoom && fits) this.#write(message, size);
    else this.closedAt = message.logOffset;
  }

  /** @param next all records below this offset have been considered. */
  upTo(next: number): Pick<Selection, 'first' | 'next' | 'bytes' | 'runs'> {
    const bytes = this.#length === 0 ? NO_BYTES : this.#buffer.subarray(0, this.#length);
    return { first: this.first, next: Math.min(next, this.closedAt), bytes, runs: this.#runs };
  }

  #addOffset(runs: number[], offset: number, hasRoom: boolean): void {
    if (offset <= (runs[runs.length - 1] ?? -1)) runs[runs.length - 1] = offset + 1;
    else if (hasRoom && this.bytes < BYTES_MAX) runs.push(offset, offset + 1);
    else this.closedAt = offset;
  }

  #write(message: StoredMessage, size: number): void {
    const { logOffset, timestamp, key, value, headers, batch, topicSequence } = message;
    const previous = this.#previous;
    // A header's name was counted in characters, of which each takes up to three bytes.
    const numbers = 12 + 2 * headers.length + (topicSequence?.ends.length ?? 0);
    this.#reserve(size + 2 * (size - (value?.length ?? 0)) + VARINT_BYTES_MAX * numbers);
    const buffer = this.#buffer;
    const flags =
      (batch === previous?.batch ? 0 : NEW_BATCH) |
      (key === previous?.key ? 0 : NEW_KEY) |
      (headers === previous?.headers ? 0 : NEW_HEADERS);
    buffer[this.#length] = flags;
    let at = writeVarint(buffer, this.#length + 1, logOffset - (previous?.logOffset ?? this.first));
    at = writeVarint(buffer, at, timestamp);
    if (flags & NEW_BATCH)
      at = writeTopicSequence(buffer, writeVarint(buffer, at, producerOf(message) ?? -1), topicSequence);
    if (flags & NEW_KEY) at = writeBytes(buffer, at, key);
    if (flags & NEW_HEADERS) at = writeHeaders(buffer, at, headers);
    this.#length = writeBytes(buffer, at, value);
    this.#previous = message;
  }

  #reserve(bytes: number): void {
    const needed = this.#length + bytes;
    if (needed <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafe(Math.max(INITIAL_BYTES, needed, 2 * this.#buffer.length));
    if (this.#length > 0) larger.set(this.#buffer.subarray(0, this.#length));
    this.#buffer = larger;
  }
}

function writeBytes(buffer: Uint8Array, at: number, bytes: Uint8Array | null): number {
  const start = writeVarint(buffer, at, bytes?.length ?? -1);
  if (bytes !== null) buffer.set(bytes, start);
  return start + (bytes?.length ?? 0);
}

function writeHeaders(buffer: Uint8Array, start: number, headers: readonly RecordHeader[]): number {
  let at = writeVarint(buffer, start, headers.length);
  for (const { key, value } of headers) {
    const length = utf8Bytes(key);
    at = writeBytes(buffer, writeUtf8(buffer, writeVarint(buffer, at, length), key, length), value);
  }
  return at;
}

function writeTopicSequence(buffer: Uint8Array, start: number, topicSequence: TopicSequence | null): number {
  let at = writeVarint(buffer, start, topicSequence?.ends.length ?? -1);
  if (topicSequence !== null)
    for (const field of [topicSequence.epoch, topicSequence.since, topicSequence.serial, ...topicSequence.ends])
      at = writeVarint(buffer, at, field);
  return at;
}

function readBytes(reader: VarintReader): Uint8Array | null {
  const length = reader.varint();
  if (length < 0) return null;
  const start = reader.skip(length);
  return reader.bytes.subarray(start, start + length);
}

function readHeaders(reader: VarintReader): readonly RecordHeader[] {
  const headers: RecordHeader[] = [];
  for (let left = reader.varint(); left > 0 && !reader.failed; left--)
    headers.push({ key: decoder.decode(readBytes(reader) ?? NO_BYTES), value: readBytes(reader) });
  return headers;
}

function readTopicSequence(reader: VarintReader): TopicSequence | null {
  const length = reader.varint();
  if (length < 0) return null;
  const field = (): number => reader.varlong();
  return { epoch: field(), since: field(), serial: field(), ends: Array.from({ length }, field) };
}

/** As in a read, records that repeat a key, the headers or a topic sequence number share that object. */
export function decodeSelection(selection: Selection, topic: TopicId, partition: PartitionIndex): Decoded {
  const { log, first, next } = selection;
  const bytes = new Uint8Array(selection.bytes);
  const reader = new VarintReader().over(bytes, 0, bytes.length);
  const messages: StoredMessage[] = [];
  let memoryBytes = SPAN_BYTES + bytes.length;
  let logOffset = first;
  let producer = -1;
  let topicSequence: TopicSequence | null = null;
  let key: Uint8Array | null = null;
  let headers = NO_HEADERS;
  while (reader.position < reader.end) {
    const flags = reader.byte();
    logOffset += reader.varlong();
    const timestamp = reader.varlong();
    if (flags & NEW_BATCH) {
      producer = reader.varlong();
      topicSequence = readTopicSequence(reader);
    }
    if (flags & NEW_KEY) key = readBytes(reader);
    if (flags & NEW_HEADERS) headers = readHeaders(reader);
    const value = readBytes(reader);
    const offset = id<StoredMessage['offset']>(logOffset);
    const batch = NO_BATCH;
    messages.push({
      topic,
      partition,
      offset,
      timestamp,
      key,
      value,
      headers,
      log,
      logOffset,
      batch,
      topicSequence,
      producer,
    });
    memoryBytes += MESSAGE_BYTES + HEADER_BYTES * headers.length;
  }
  assert(!reader.failed, 'a selection is malformed');
  return { log, first, next, lost: false, messages, memoryBytes };
}
