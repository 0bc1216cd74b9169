/**
 * Encodes records into a batch, for clients and state logs. Records go into a reusable, growing buffer; the finished
 * batch is an exact-size copy.
 */
import { assert } from '../base/assert.ts';
import { writeInt16, writeInt32, writeInt64 } from '../base/bytes.ts';
import { copyBytes } from '../base/copy.ts';
import type { Crc32c } from '../base/crc.ts';
import { utf8Bytes, writeUtf8 } from '../base/text.ts';
import {
  BATCH_CHECKED_FROM,
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  type BatchProducer,
  CODECS,
  type Codec,
  NO_PRODUCER,
} from './batch.ts';
import { allocate, totalLength } from './payload.ts';
import type { RecordHeader } from './record.ts';
import { varintBytes, writeVarint } from './varint.ts';

/** A string is written as UTF-8. */
export type Content = Uint8Array | string | null;

export interface BatchOptions {
  /** Default: not compressed. */
  readonly compression?: { readonly codec: Exclude<Codec, 'none'>; compress(records: Uint8Array): Uint8Array };
  /** Makes the batch idempotent. */
  readonly producer?: BatchProducer;
  /** The builder is used for this batch only, so an uncompressed one can stay in its buffer. */
  readonly isOnly?: boolean;
}

const NO_HEADERS: readonly RecordHeader[] = [];
const INITIAL_BYTES = 4096;
/** Longer strings use the native encoder, which is faster than measuring and then writing each character. */
const NATIVE_FROM_CHARS = 32;
/** Maximum UTF-8 bytes per UTF-16 code unit. */
const UTF8_BYTES_MAX = 3;
const encoder = new TextEncoder();

export class BatchBuilder {
  #buffer: Uint8Array;
  #bytes = BATCH_HEADER_BYTES;
  #count = 0;
  #baseTimestamp = 0;
  #maxTimestamp = 0;
  /** Holds the encoded strings of the current record. */
  #scratch = new Uint8Array(0);
  #scratchUsed = 0;
  /** The values that were not copied, and where they belong in the buffer. */
  #kept: { readonly at: number; readonly value: Uint8Array }[] | null = null;

  /** @param initial the size of the first buffer, or the buffer itself. */
  constructor(initial: number | Uint8Array = INITIAL_BYTES) {
    this.#buffer =
      typeof initial === 'number'
        ? new Uint8Array(Math.max(initial, BATCH_HEADER_BYTES))
        : initial.fill(0, 0, BATCH_HEADER_BYTES);
  }

  get count(): number {
    return this.#count;
  }

  /** Size of the batch so far, before compression. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Appends a record. `timestamp` is a non-negative safe integer, in ms since the Unix epoch. */
  add(timestamp: number, key: Content, value: Content, headers: readonly RecordHeader[] = NO_HEADERS): void {
    assert(Number.isSafeInteger(timestamp) && timestamp >= 0, 'record timestamp must be a non-negative safe integer');
    if (this.#count === 0) {
      this.#baseTimestamp = timestamp;
      this.#maxTimestamp = timestamp;
    }
    this.#write(timestamp - this.#baseTimestamp, this.#encoded(key), this.#encoded(value), headers);
    this.#scratchUsed = 0;
    this.#count++;
    if (timestamp > this.#maxTimestamp) this.#maxTimestamp = timestamp;
  }

  #write(delta: number, key: Content, value: Content, headers: readonly RecordHeader[]): void {
    const keyBytes = contentBytes(key);
    const valueBytes = contentBytes(value);
    const length = recordLength(delta, this.#count, keyBytes, valueBytes, headers);
    this.#reserve(varintBytes(length) + length);
    const at = writeField(this.#buffer, this.#writeUpToValue(length, delta, key, keyBytes), value, valueBytes);
    this.#bytes = writeHeaders(this.#buffer, at, headers);
  }

  #writeUpToValue(length: number, delta: number, key: Content, keyBytes: number): number {
    const buffer = this.#buffer;
    let at = writeVarint(buffer, this.#bytes, length);
    buffer[at++] = 0;
    at = writeVarint(buffer, at, delta);
    at = writeVarint(buffer, at, this.#count);
    return writeField(buffer, at, key, keyBytes);
  }

  /** Like {@link add} with timestamp 0, but keeps the value instead of copying it. End with {@link finishViews}. */
  addKept(key: Content, value: Uint8Array, headers: readonly RecordHeader[]): void {
    const keyBytes = contentBytes(key);
    const length = recordLength(0, this.#count, keyBytes, value.length, headers);
    this.#reserve(varintBytes(length) + length - value.length);
    const at = writeVarint(this.#buffer, this.#writeUpToValue(length, 0, key, keyBytes), value.length);
    this.#kept ??= [];
    this.#kept.push({ at, value });
    this.#bytes = writeHeaders(this.#buffer, at, headers);
    this.#count++;
  }

  /** Returns the batch in pieces and without a checksum. The builder cannot be used again. */
  finishViews(): Uint8Array[] {
    const kept = this.#kept ?? [];
    const own = this.finish(() => 0, { isOnly: true });
    const views = kept.flatMap(({ at, value }, index) => [own.subarray(kept[index - 1]?.at ?? 0, at), value]);
    views.push(own.subarray(kept.at(-1)?.at ?? 0));
    writeInt32(own, 8, totalLength(views) - 12);
    return views;
  }

  /** Returns the batch, with base offset 0 and leader epoch 0, and resets the builder. */
  finish(crc32c: Crc32c, options: BatchOptions = {}): Uint8Array {
    assert(this.#count > 0, 'a batch has at least one record');
    const staysInPlace = options.isOnly && options.compression === undefined;
    const batch = staysInPlace ? this.#buffer.subarray(0, this.#bytes) : this.#assemble(options.compression);
    writeInt32(batch, 8, batch.length - 12);
    batch[16] = BATCH_MAGIC;
    writeInt16(batch, 21, CODECS.indexOf(options.compression?.codec ?? 'none'));
    writeInt32(batch, 23, this.#count - 1);
    writeInt64(batch, 27, this.#baseTimestamp);
    writeInt64(batch, 35, this.#maxTimestamp);
    writeInt64(batch, 43, options.producer?.producerId ?? NO_PRODUCER);
    writeInt16(batch, 51, options.producer?.producerEpoch ?? NO_PRODUCER);
    writeInt32(batch, 53, options.producer?.baseSequence ?? NO_PRODUCER);
    writeInt32(batch, 57, this.#count);
    writeInt32(batch, 17, crc32c(batch.subarray(BATCH_CHECKED_FROM)));
    this.clear();
    return batch;
  }

  /** Discards the records and keeps the buffer. */
  clear(): void {
    this.#bytes = BATCH_HEADER_BYTES;
    this.#count = 0;
  }

  /** Allocates the batch and fills in its body. The header is left zeroed. */
  #assemble(compression: BatchOptions['compression']): Uint8Array {
    const records = this.#buffer.subarray(BATCH_HEADER_BYTES, this.#bytes);
    const body = compression === undefined ? records : compression.compress(records);
    const batch = allocate(BATCH_HEADER_BYTES + body.length).fill(0, 0, BATCH_HEADER_BYTES);
    batch.set(body, BATCH_HEADER_BYTES);
    return batch;
  }

  /** Encodes a long string into the scratch buffer. The result is valid until the current record is written. */
  #encoded(content: Content): Content {
    if (typeof content !== 'string' || content.length <= NATIVE_FROM_CHARS) return content;
    const needed = UTF8_BYTES_MAX * content.length;
    if (this.#scratch.length - this.#scratchUsed < needed) {
      this.#scratch = new Uint8Array(2 * needed);
      this.#scratchUsed = 0;
    }
    const from = this.#scratchUsed;
    this.#scratchUsed += encoder.encodeInto(content, this.#scratch.subarray(from)).written;
    return this.#scratch.subarray(from, this.#scratchUsed);
  }

  #reserve(bytes: number): void {
    const needed = this.#bytes + bytes;
    if (needed <= this.#buffer.length) return;
    const larger = new Uint8Array(Math.max(needed, 2 * this.#buffer.length));
    larger.set(this.#buffer.subarray(0, this.#bytes));
    this.#buffer = larger;
  }
}

/** Upper bound on a record's uncompressed size, so that a producer can close a batch before it grows too large. */
export function recordBytesMax(key: Content, value: Content, headers: readonly RecordHeader[] = NO_HEADERS): number {
  // Length, attributes, timestamp delta and offset delta at their longest.
  return 5 + 1 + 10 + 5 + fieldBytes(contentBytes(key)) + fieldBytes(contentBytes(value)) + headersBytes(headers);
}

/** The exact size of the record at `index` of a batch, whose timestamp is `delta` ms after that of the first record. */
export function recordBytes(
  delta: number,
  index: number,
  key: Content,
  value: Content,
  headers: readonly RecordHeader[],
): number {
  const length = recordLength(delta, index, contentBytes(key), contentBytes(value), headers);
  return varintBytes(length) + length;
}

/** The value of a record's length field. */
function recordLength(
  delta: number,
  index: number,
  keyBytes: number,
  valueBytes: number,
  headers: readonly RecordHeader[],
): number {
  return (
    1 + varintBytes(delta) + varintBytes(index) + fieldBytes(keyBytes) + fieldBytes(valueBytes) + headersBytes(headers)
  );
}

/** Returns the byte length, or -1 for null as on the wire. */
function contentBytes(content: Content): number {
  if (content === null) return -1;
  return typeof content === 'string' ? utf8Bytes(content) : content.length;
}

/** Size of a field including its length prefix. */
function fieldBytes(contentLength: number): number {
  return varintBytes(contentLength) + Math.max(contentLength, 0);
}

function headersBytes(headers: readonly RecordHeader[]): number {
  let bytes = varintBytes(headers.length);
  for (const header of headers) bytes += fieldBytes(utf8Bytes(header.key)) + fieldBytes(contentBytes(header.value));
  return bytes;
}

function writeField(buffer: Uint8Array, at: number, content: Content, length: number): number {
  const position = writeVarint(buffer, at, length);
  if (content === null) return position;
  if (typeof content === 'string') return writeUtf8(buffer, position, content, length);
  copyBytes(buffer, position, content);
  return position + length;
}

function writeHeaders(buffer: Uint8Array, at: number, headers: readonly RecordHeader[]): number {
  let position = writeVarint(buffer, at, headers.length);
  for (const header of headers) {
    position = writeField(buffer, position, header.key, utf8Bytes(header.key));
    position = writeField(buffer, position, header.value, contentBytes(header.value));
  }
  return position;
}
