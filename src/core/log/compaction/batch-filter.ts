/**
 * Rewrites a batch without the records that compaction removes. Remaining records keep their offsets, and the batch
 * keeps its offset range.
 */

import { writeInt16, writeInt32, writeInt64 } from '../../../base/bytes.ts';
import type { Crc32c } from '../../../base/crc.ts';
import { DECOMPRESSED_BYTES_MAX } from '../../../model/limits.ts';
import {
  BATCH_CHECKED_FROM,
  BATCH_HEADER_BYTES,
  CODEC_MASK,
  codecOf,
  DELETE_HORIZON_FLAG,
  LOG_APPEND_TIME_FLAG,
  readAttributes,
  readBaseTimestamp,
  readMaxTimestamp,
  readRecordCount,
  TRANSACTIONAL_FLAG,
} from '../../../records/batch.ts';
import type { Codecs } from '../../../records/batch-policy.ts';
import { Records, skipNullable } from '../../../records/record.ts';
import { VarintReader, varintBytes, writeVarint } from '../../../records/varint.ts';

/** Most that a record can grow when its timestamp delta is re-encoded, including its length prefix. */
const REBASE_BYTES_MAX = 10;

/** The record being visited. The object is reused for the next record. */
export interface RawRecord {
  offsetDelta: number;
  timestampDelta: number;
  key: Uint8Array | null;
  isTombstone: boolean;
}

/** A batch with its records decompressed. */
export class OpenBatch {
  readonly header: Uint8Array;
  readonly #body: Uint8Array;
  readonly #reader = new VarintReader();

  private constructor(header: Uint8Array, body: Uint8Array) {
    this.header = header;
    this.#body = body;
  }

  get bodyBytes(): number {
    return this.#body.length;
  }

  records(): Records {
    return new Records(this.header, this.#body);
  }

  /** Returns null if the records cannot be decompressed or do not match the header. */
  static open(batch: Uint8Array, codecs: Codecs): OpenBatch | null {
    const codec = codecOf(readAttributes(batch));
    const packed = batch.subarray(BATCH_HEADER_BYTES);
    if (codec === undefined) return null;
    const body =
      codec === 'none'
        ? { ok: true as const, value: packed }
        : codecs.decompress(codec, packed, DECOMPRESSED_BYTES_MAX);
    if (!body.ok) return null;
    const open = new OpenBatch(batch, body.value);
    return open.each(() => {}) ? open : null;
  }

  /** Visits each record. Returns false if one is malformed or the count disagrees with the header. */
  each(visit: (record: RawRecord, bytes: Uint8Array) => void): boolean {
    const body = this.#body;
    const reader = this.#reader.over(body, 0, body.length);
    const record: RawRecord = { offsetDelta: -1, timestampDelta: 0, key: null, isTombstone: false };
    for (let left = readRecordCount(this.header); left > 0; left--) {
      const from = reader.position;
      const length = reader.varint();
      const start = reader.skip(length);
      if (reader.failed) return false;
      const end = reader.position;
      reader.position = start;
      const before = record.offsetDelta;
      this.#read(record);
      if (reader.failed || reader.position > end || record.offsetDelta <= before) return false;
      reader.position = end;
      visit(record, body.subarray(from, end));
    }
    return !reader.failed && reader.position === body.length;
  }

  #read(record: RawRecord): void {
    const reader = this.#reader;
    reader.byte();
    const isStamped = (readAttributes(this.header) & LOG_APPEND_TIME_FLAG) !== 0;
    record.timestampDelta = isStamped ? reader.skipVarlong() : reader.varlong();
    record.offsetDelta = reader.varint();
    const keyBytes = reader.varint();
    const keyAt = skipNullable(reader, keyBytes);
    record.key = keyBytes < 0 ? null : this.#body.subarray(keyAt, keyAt + keyBytes);
    record.isTombstone = reader.varint() < 0;
  }
}

export interface Rewritten {
  readonly stays: (record: RawRecord) => boolean;
  /** Delete horizon to set, in ms since the Unix epoch; -1 leaves it unchanged. */
  readonly horizon: number;
}

/**
 * Returns the batch with only the retained records. If there are none, the header remains to preserve the offset range.
 */
export function rewriteBatch(
  batch: OpenBatch,
  { stays, horizon }: Rewritten,
  codecs: Codecs,
  crc32c: Crc32c,
): Uint8Array {
  const { header } = batch;
  const attributes = readAttributes(header);
  const oldBase = readBaseTimestamp(header);
  // The delete horizon replaces the base timestamp (KIP-534).
  const base = horizon < 0 ? oldBase : horizon;
  const growth = base === oldBase ? 0 : REBASE_BYTES_MAX * readRecordCount(header);
  const output = new Uint8Array(batch.bodyBytes + growth);
  let kept = 0;
  let bytes = 0;
  let newest = -1;
  batch.each((record, raw) => {
    if (!stays(record)) return;
    newest = Math.max(newest, oldBase + record.timestampDelta);
    const moved = base === oldBase ? raw : withTimestampDelta(raw, oldBase + record.timestampDelta - base);
    output.set(moved, bytes);
    kept++;
    bytes += moved.length;
  });
  const codec = codecOf(attributes) ?? 'none';
  const records = output.subarray(0, bytes);
  const body = codec === 'none' || kept === 0 ? records : codecs.compress(codec, records);
  const written = new Uint8Array(BATCH_HEADER_BYTES + body.length);
  written.set(header.subarray(0, BATCH_HEADER_BYTES));
  written.set(body, BATCH_HEADER_BYTES);
  writeInt32(written, 8, written.length - 12);
  // An empty batch is uncompressed and non-transactional, so it needs no marker.
  const flags =
    (horizon < 0 ? attributes : attributes | DELETE_HORIZON_FLAG) &
    (kept === 0 ? ~(CODEC_MASK | TRANSACTIONAL_FLAG) : -1);
  writeInt16(written, 21, flags);
  writeInt64(written, 27, base);
  const isStamped = (attributes & LOG_APPEND_TIME_FLAG) !== 0 && kept > 0;
  writeInt64(written, 35, isStamped ? readMaxTimestamp(header) : newest);
  writeInt32(written, 57, kept);
  writeInt32(written, 17, crc32c(written.subarray(BATCH_CHECKED_FROM)));
  return written;
}

/** Re-encodes a record with a new timestamp delta. */
function withTimestampDelta(raw: Uint8Array, delta: number): Uint8Array {
  const reader = new VarintReader().over(raw, 0, raw.length);
  const length = reader.varint();
  const attributes = reader.byte();
  const deltaAt = reader.position;
  reader.skipVarlong();
  const rest = raw.subarray(reader.position);
  const longer = varintBytes(delta) - (reader.position - deltaAt);
  const moved = new Uint8Array(varintBytes(length + longer) + length + longer);
  let at = writeVarint(moved, 0, length + longer);
  moved[at++] = attributes;
  at = writeVarint(moved, at, delta);
  moved.set(rest, at);
  return moved;
}
