/**
 * Iterates over the records of a batch. Keys, values and headers are decoded lazily, as views of the batch or its
 * decompressed copy.
 *
 * ```
 * length varint | attributes i8 | timestamp delta varlong | offset delta varint
 * | key length varint (-1: null), key | value length varint (-1: null), value
 * | header count varint, { key length varint, key, value length varint (-1: null), value }*
 * ```
 */

import { failed, ok, type Result } from '../model/faults.ts';
import type { Offset, Timestamp } from '../model/ids.ts';
import {
  BATCH_HEADER_BYTES,
  CONTROL_FLAG,
  type Codec,
  codecOf,
  LOG_APPEND_TIME_FLAG,
  readAttributes,
  readBaseOffset,
  readBaseTimestamp,
  readLastOffsetDelta,
  readMaxTimestamp,
  readRecordCount,
} from './batch.ts';
import { copyOf } from './payload.ts';
import { VarintReader } from './varint.ts';

export interface RecordHeader {
  readonly key: string;
  readonly value: Uint8Array | null;
}

/** Decompresses `bytes`. Fails if they are malformed or expand to more than `bytesMax`. */
export type Decompress = (codec: Codec, bytes: Uint8Array, bytesMax: number) => Result<Uint8Array>;

/**
 * Returns a cursor over one batch whose checksum and counts are already validated. `bytesMax` limits the decompressed
 * size.
 */
export function openRecords(batch: Uint8Array, decompress: Decompress, bytesMax: number): Result<Records> {
  const codec = codecOf(readAttributes(batch));
  if (codec === undefined) return failed('UNSUPPORTED_BATCH', 'record batch: compression is not known');
  const body = batch.subarray(BATCH_HEADER_BYTES);
  if (codec === 'none') return ok(new Records(batch, body));
  const opened = decompress(codec, body, bytesMax);
  return opened.ok ? ok(new Records(batch, opened.value)) : opened;
}

const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Cursor over a batch's records. Call `next`, then read the fields of the current record. */
export class Records {
  /** True for a control batch, such as a transaction marker, which consumers skip. */
  readonly control: boolean;
  #body: Uint8Array;
  readonly #reader = new VarintReader();
  readonly #lastOffsetDelta: number;
  readonly #baseOffset: number;
  readonly #baseTimestamp: number;
  /** Timestamp of all records under LogAppendTime, otherwise -1. */
  readonly #appendTimestamp: number;
  #left: number;
  #offsetDelta = -1;
  #timestamp = -1;
  #keyAt = 0;
  #keyBytes = -1;
  #valueAt = 0;
  #valueBytes = -1;
  #headersAt = 0;
  #headerCount = 0;
  #headerReader: VarintReader | null = null;
  #lastKey: Uint8Array | null = null;
  #lastHeaders: { readonly encoded: Uint8Array | null; readonly decoded: readonly RecordHeader[] } | null = null;

  constructor(batch: Uint8Array, body: Uint8Array) {
    const attributes = readAttributes(batch);
    this.control = (attributes & CONTROL_FLAG) !== 0;
    this.#body = body;
    this.#reader.over(body, 0, body.length);
    this.#left = readRecordCount(batch);
    this.#lastOffsetDelta = readLastOffsetDelta(batch);
    this.#baseOffset = readBaseOffset(batch);
    this.#baseTimestamp = readBaseTimestamp(batch);
    this.#appendTimestamp = (attributes & LOG_APPEND_TIME_FLAG) !== 0 ? readMaxTimestamp(batch) : -1;
  }

  /** Advances to the next record. Returns false at the end, or if the batch is {@link damaged}. */
  next(): boolean {
    const reader = this.#reader;
    if (reader.failed) return false;
    if (this.#left === 0) {
      if (reader.position !== this.#body.length) reader.fail();
      return false;
    }
    this.#left--;
    const length = reader.varint();
    const start = reader.skip(length);
    if (reader.failed) return false;
    reader.position = start;
    reader.end = start + length;
    this.#readFields();
    if (reader.position !== reader.end) reader.fail();
    reader.end = this.#body.length;
    return !reader.failed;
  }

  /** Passes the records below an offset without reading their keys, values and headers. Call `next` afterwards. */
  skipBefore(offset: number): void {
    const reader = this.#reader;
    for (; this.#left > 0 && !reader.failed; this.#left--) {
      const at = reader.position;
      const length = reader.varint();
      const start = reader.position;
      reader.byte();
      reader.skipVarlong();
      const isReached = this.#baseOffset + reader.varint() >= offset;
      reader.position = isReached ? at : start;
      if (isReached) return;
      reader.skip(length);
    }
  }

  /**
   * Goes on with a private copy of the next records, up to `count` of them, so that they outlive the batch's memory.
   * Returns false if that leaves records out.
   */
  detach(count: number): boolean {
    const reader = this.#reader;
    const isAll = count >= this.#left;
    const from = reader.position;
    this.#left = Math.min(count, this.#left);
    if (isAll) reader.position = this.#body.length;
    else for (let left = count; left > 0; left--) reader.skip(reader.varint());
    if (reader.failed) return isAll;
    this.#body = copyOf(this.#body.subarray(from, reader.position));
    reader.over(this.#body, 0, this.#body.length);
    return isAll;
  }

  /** The size of the memory that the keys, values and headers are views of. */
  get bodyBytes(): number {
    return this.#body.length;
  }

  /** True if a record is malformed or the record count disagrees with the header. */
  get damaged(): boolean {
    return this.#reader.failed;
  }

  get offset(): Offset {
    return (this.#baseOffset + this.#offsetDelta) as Offset;
  }

  /** -1 if the producer set no timestamp. */
  get timestamp(): Timestamp {
    return (this.#appendTimestamp >= 0 ? this.#appendTimestamp : this.#timestamp) as Timestamp;
  }

  get key(): Uint8Array | null {
    return view(this.#body, this.#keyAt, this.#keyBytes);
  }

  get value(): Uint8Array | null {
    return view(this.#body, this.#valueAt, this.#valueBytes);
  }

  /** The headers in their original order. Keys may repeat. */
  get headers(): readonly RecordHeader[] {
    const headers: RecordHeader[] = [];
    if (this.#headerCount === 0) return headers;
    const reader = this.#readerOfHeaders();
    for (let left = this.#headerCount; left > 0; left--) {
      const keyBytes = reader.varint();
      const key = decoder.decode(view(this.#body, reader.skip(keyBytes), keyBytes) ?? undefined);
      const valueBytes = reader.varint();
      headers.push({ key, value: view(this.#body, skipNullable(reader, valueBytes), valueBytes) });
    }
    return headers;
  }

  /** The value of the last header with this key, without decoding the others. */
  header(key: Uint8Array): Uint8Array | null {
    if (this.#headerCount === 0) return null;
    const reader = this.#readerOfHeaders();
    let value: Uint8Array | null = null;
    for (let left = this.#headerCount; left > 0; left--) {
      const keyBytes = reader.varint();
      const matches = this.#repeats(key, reader.skip(keyBytes), keyBytes);
      const valueBytes = reader.varint();
      const valueAt = skipNullable(reader, valueBytes);
      if (matches) value = view(this.#body, valueAt, valueBytes);
    }
    return value;
  }

  /** Like `key`, but returns the same view again while the key repeats, so that readers can compare by identity. */
  get sharedKey(): Uint8Array | null {
    if (!this.#repeats(this.#lastKey, this.#keyAt, this.#keyBytes)) this.#lastKey = this.key;
    return this.#lastKey;
  }

  /** Like {@link sharedKey}, for the headers. */
  get sharedHeaders(): readonly RecordHeader[] {
    const length = this.#reader.position - this.#headersAt;
    if (this.#lastHeaders === null || !this.#repeats(this.#lastHeaders.encoded, this.#headersAt, length))
      this.#lastHeaders = { encoded: view(this.#body, this.#headersAt, length), decoded: this.headers };
    return this.#lastHeaders.decoded;
  }

  #readerOfHeaders(): VarintReader {
    this.#headerReader ??= new VarintReader();
    return this.#headerReader.over(this.#body, this.#headersAt, this.#body.length);
  }

  #repeats(known: Uint8Array | null, at: number, length: number): boolean {
    if (known === null || known.length !== length) return false;
    for (let index = length - 1; index >= 0; index--) if (known[index] !== this.#body[at + index]) return false;
    return true;
  }

  #readFields(): void {
    const reader = this.#reader;
    reader.byte();
    this.#timestamp = this.#appendTimestamp >= 0 ? reader.skipVarlong() : this.#baseTimestamp + reader.varlong();
    const delta = reader.varint();
    // Offsets must increase within the batch's range, or a consumer could commit past records that it never read.
    if (delta <= this.#offsetDelta || delta > this.#lastOffsetDelta) reader.fail();
    if (!Number.isSafeInteger(this.#timestamp)) reader.fail();
    this.#offsetDelta = delta;
    this.#keyBytes = reader.varint();
    this.#keyAt = skipNullable(reader, this.#keyBytes);
    this.#valueBytes = reader.varint();
    this.#valueAt = skipNullable(reader, this.#valueBytes);
    this.#headerCount = reader.varint();
    this.#headersAt = reader.position;
    if (this.#headerCount < 0) reader.fail();
    for (let left = this.#headerCount; left > 0 && !reader.failed; left--) {
      reader.skip(reader.varint());
      skipNullable(reader, reader.varint());
    }
  }
}

/** Skips a key or value of `length` bytes (-1 for null) and returns its start position. */
export function skipNullable(reader: VarintReader, length: number): number {
  return length === -1 ? reader.position : reader.skip(length);
}

function view(body: Uint8Array, at: number, length: number): Uint8Array | null {
  return length < 0 ? null : body.subarray(at, at + length);
}
