/**
 * Validates a produced batch: framing, checksum, counts, flags and, if uncompressed, the records. Runs in linear time
 * and allocates nothing per record.
 */

import type { Crc32c } from '../base/crc.ts';
import { type Fault, fault } from '../model/faults.ts';
import { TIMESTAMP_MIN } from '../model/limits.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  CODEC_MASK,
  CONTROL_FLAG,
  codecOf,
  DELETE_HORIZON_FLAG,
  hasValidCrc,
  LOG_APPEND_TIME_FLAG,
  NO_PRODUCER,
  readAttributes,
  readBaseSequence,
  readBaseTimestamp,
  readBatchBytes,
  readLastOffsetDelta,
  readMagic,
  readMaxTimestamp,
  readProducerEpoch,
  readProducerId,
  readRecordCount,
  stampMaxTimestamp,
  TRANSACTIONAL_FLAG,
} from './batch.ts';
import { skipNullable } from './record.ts';
import { VarintReader } from './varint.ts';

/**
 * Validates `bytes`, which must hold exactly one batch. Like Kafka, it corrects a max timestamp that disagrees with the
 * records; kafkajs and older versions of sarama send such headers.
 * @param isStamped the broker will replace the timestamps, so they may be anything.
 */
export function checkBatch(bytes: Uint8Array, crc32c: Crc32c, isStamped = false): Fault | null {
  return (
    checkFrame(bytes) ??
    (hasValidCrc(bytes, 0, crc32c) ? null : corrupt('checksum mismatch')) ??
    checkAttributes(readAttributes(bytes)) ??
    checkCounts(bytes) ??
    (isStamped ? null : checkTimes(bytes, crc32c)) ??
    checkProducer(bytes) ??
    checkBody(bytes, crc32c, isStamped)
  );
}

function corrupt(message: string): Fault {
  return fault('CORRUPT_BATCH', `record batch: ${message}`);
}

function malformed(message: string): Fault {
  return { ...corrupt(message), malformed: true };
}

function invalidTimestamp(what: string): Fault {
  return fault(
    'INVALID_TIMESTAMP',
    `record batch: ${what} is out of range; it must be in milliseconds, from ${TIMESTAMP_MIN} to ${Number.MAX_SAFE_INTEGER}`,
  );
}

function unsupported(message: string): Fault {
  return fault('UNSUPPORTED_BATCH', `record batch: ${message}`);
}

function checkFrame(bytes: Uint8Array): Fault | null {
  // Check the magic first: v0 and v1 message sets have it at the same position and can be shorter than a v2 header.
  if (bytes.length > 16 && readMagic(bytes) !== BATCH_MAGIC) return unsupported(`magic is ${readMagic(bytes)}, not 2`);
  if (bytes.length < BATCH_HEADER_BYTES) return corrupt(`${bytes.length} bytes is shorter than the header`);
  const length = readBatchBytes(bytes);
  if (length !== bytes.length) return corrupt(`its length says ${length} bytes, there are ${bytes.length}`);
  return null;
}

/** Flags that only the broker may set. */
const NODE_FLAGS: readonly (readonly [flag: number, name: string])[] = [
  [LOG_APPEND_TIME_FLAG, 'log append time'],
  [CONTROL_FLAG, 'control'],
  [DELETE_HORIZON_FLAG, 'delete horizon'],
];

function checkAttributes(attributes: number): Fault | null {
  const codec = codecOf(attributes);
  if (codec === undefined) return unsupported(`compression ${attributes & CODEC_MASK} is not known`);
  if ((attributes & ~(CODEC_MASK | TRANSACTIONAL_FLAG)) === 0) return null;
  for (const [flag, name] of NODE_FLAGS) {
    if ((attributes & flag) !== 0) return unsupported(`the ${name} flag may not be set by a client`);
  }
  return unsupported(`attributes 0x${(attributes & 0xffff).toString(16)} are not known`);
}

function checkCounts(bytes: Uint8Array): Fault | null {
  const count = readRecordCount(bytes);
  if (count < 1) return malformed(`its record count is ${count}`);
  const delta = readLastOffsetDelta(bytes);
  return delta === count - 1 ? null : malformed(`its record count is ${count}, its last offset delta ${delta}`);
}

/** Timestamps may be negative, but must be safe integers. */
export const isTimestamp = (value: number): boolean => Number.isSafeInteger(value) && value >= TIMESTAMP_MIN;

/** An impossible max timestamp becomes -1, which is corrected from the records, in a compressed batch too. */
function checkTimes(bytes: Uint8Array, crc32c: Crc32c): Fault | null {
  const base = readBaseTimestamp(bytes);
  if (!isTimestamp(base)) return invalidTimestamp(`base timestamp ${base}`);
  if (!isTimestamp(readMaxTimestamp(bytes))) stampMaxTimestamp(bytes, -1, crc32c);
  return null;
}

/** A producer id requires an epoch and a sequence, because duplicates cannot be detected without them. */
function checkProducer(bytes: Uint8Array): Fault | null {
  const id = readProducerId(bytes);
  if (id === NO_PRODUCER) {
    const transactional = (readAttributes(bytes) & TRANSACTIONAL_FLAG) !== 0;
    return transactional ? malformed('it is transactional and has no producer') : null;
  }
  if (!Number.isSafeInteger(id) || id < 0) return malformed('its producer id is out of range');
  if (readProducerEpoch(bytes) < 0) return malformed(`its producer epoch is ${readProducerEpoch(bytes)}`);
  if (readBaseSequence(bytes) < 0) return malformed(`its base sequence is ${readBaseSequence(bytes)}`);
  return null;
}

function checkBody(bytes: Uint8Array, crc32c: Crc32c, isStamped: boolean): Fault | null {
  if (bytes.length === BATCH_HEADER_BYTES) return malformed('it has no records');
  if (codecOf(readAttributes(bytes)) !== 'none') return null;
  const max = scanRecords(bytes, bytes, BATCH_HEADER_BYTES, isStamped);
  if (typeof max !== 'number') return max;
  if (!isStamped && max !== readMaxTimestamp(bytes)) stampMaxTimestamp(bytes, max, crc32c);
  return null;
}

const OUT_OF_RANGE = 'timestamp out of range';

/** Validates the uncompressed records in `bytes` against `header`. Returns their max timestamp (-1 if `isStamped`), or a fault. */
export function scanRecords(header: Uint8Array, bytes: Uint8Array, from = 0, isStamped = false): number | Fault {
  const result = scanWithReader(header, bytes, from, isStamped);
  // Drop the reference, which could keep a large decompressed batch alive.
  reader.over(NO_BYTES, 0, 0);
  return result;
}

/** Shared between calls, which is safe because validation is synchronous. */
const reader = new VarintReader();
const NO_BYTES = new Uint8Array(0);

function scanWithReader(header: Uint8Array, bytes: Uint8Array, from: number, isStamped: boolean): number | Fault {
  const count = readRecordCount(header);
  const times = isStamped ? null : timesOf(header);
  reader.over(bytes, from, bytes.length);
  // A forged count cannot prolong the loop: every record consumes at least one byte.
  for (let index = 0; index < count; index++) {
    const length = reader.varint();
    const start = reader.skip(length);
    if (reader.failed) return badRecord(index, 'its length is wrong');
    reader.position = start;
    reader.end = start + length;
    const wrong = checkRecord(index, times);
    if (wrong === OUT_OF_RANGE) return invalidTimestamp(`the timestamp of record ${index}`);
    if (wrong !== null) return badRecord(index, wrong);
    reader.end = bytes.length;
  }
  if (reader.position !== bytes.length) return malformed('trailing bytes after the last record');
  return times === null ? -1 : readBaseTimestamp(header) + times.newest;
}

function badRecord(index: number, what: string): Fault {
  return { ...malformed(`record ${index}: ${what}`), records: { count: 1, named: [{ at: index, why: 'unsound' }] } };
}

/** Timestamp bounds as deltas from the base timestamp. Deltas are small integers, which V8 does not allocate. */
interface Times {
  least: number;
  most: number;
  /** Largest delta seen so far. */
  newest: number;
}

/** Shared like the reader. */
const sharedTimes: Times = { least: 0, most: 0, newest: 0 };

function timesOf(bytes: Uint8Array): Times {
  const base = readBaseTimestamp(bytes);
  sharedTimes.least = TIMESTAMP_MIN - base;
  sharedTimes.most = Number.MAX_SAFE_INTEGER - base;
  sharedTimes.newest = Number.NEGATIVE_INFINITY;
  return sharedTimes;
}

/** Validates the record that ends at `reader.end`. Returns the problem, or null. */
function checkRecord(index: number, times: Times | null): string | null {
  reader.byte();
  const sinceBase = times === null ? reader.skipVarlong() : reader.varlong();
  if (reader.overflowed) return OUT_OF_RANGE;
  const delta = reader.varint();
  skipNullable(reader, reader.varint());
  skipNullable(reader, reader.varint());
  const headers = reader.varint();
  if (headers < 0) return `its header count is ${headers}`;
  for (let left = headers; left > 0 && !reader.failed; left--) {
    reader.skip(reader.varint());
    skipNullable(reader, reader.varint());
  }
  if (reader.failed || reader.position !== reader.end) return 'its fields do not fill its length';
  if (delta !== index) return `its offset delta is ${delta}`;
  if (times === null) return null;
  if (sinceBase < times.least || sinceBase > times.most) return OUT_OF_RANGE;
  if (sinceBase > times.newest) times.newest = sinceBase;
  return null;
}
