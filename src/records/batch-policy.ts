/**
 * Applies topic settings to batches that passed {@link checkBatch}: required keys, timestamp bounds, the storage codec
 * and LogAppendTime. Compressed batches are handled in a pool thread.
 */

import { writeInt16, writeInt32, writeInt64 } from '../base/bytes.ts';
import type { Crc32c } from '../base/crc.ts';
import { type Fault, failed, fault, type RecordFault, type Result } from '../model/faults.ts';
import { DECOMPRESSED_BYTES_MAX, RECORD_FAULTS_MAX } from '../model/limits.ts';
import { isCompacted, type TopicSettings } from '../model/topics/topic.ts';
import {
  BATCH_CHECKED_FROM,
  BATCH_HEADER_BYTES,
  CODEC_MASK,
  CODECS,
  type Codec,
  codecOf,
  LOG_APPEND_TIME_FLAG,
  readAttributes,
  readBaseTimestamp,
  readMaxTimestamp,
  readRecordCount,
} from './batch.ts';
import { isTimestamp, scanRecords } from './batch-check.ts';
import { type Decompress, skipNullable } from './record.ts';
import { VarintReader } from './varint.ts';

/** A topic's requirements for a batch. Plain data, because it is sent to pool threads. */
export interface BatchPolicy {
  /** Every record needs a key, as compacted topics require. */
  readonly keyed: boolean;
  /** Inclusive bounds on record timestamps, in ms since the Unix epoch. */
  readonly timeLeast: number;
  readonly timeMost: number;
  /** The broker replaces the timestamps. */
  readonly isStamped?: boolean;
  /** Codec to store batches with; null keeps the producer's. */
  readonly codec: Codec | null;
  /** Size limit for a recompressed batch. */
  readonly bytesMax: number;
  /** Maximum number of invalid records to report individually. */
  readonly namedMax: number;
}

/**
 * Returns the policy for a topic, or null if it accepts every valid batch unchanged.
 * @param batches number of batches in the request, which share its allowance of per-record errors.
 */
export function batchPolicyOf(settings: TopicSettings, now: number, batches: number): BatchPolicy | null {
  const { timestamps, timestampBeforeMsMax: before, timestampAfterMsMax: after, compression } = settings;
  const keyed = isCompacted(settings);
  // Bounds do not apply under LogAppendTime.
  const bounded = timestamps === 'create' && (before >= 0 || after >= 0);
  if (!keyed && !bounded && compression === 'producer') return null;
  return {
    keyed,
    timeLeast: bounded && before >= 0 ? now - before : Number.NEGATIVE_INFINITY,
    timeMost: bounded && after >= 0 ? now + after : Number.POSITIVE_INFINITY,
    isStamped: timestamps === 'append',
    codec: compression === 'producer' ? null : compression,
    bytesMax: settings.batchBytesMax,
    namedMax: Math.ceil(RECORD_FAULTS_MAX / batches),
  };
}

/** Whether the batch must be decompressed or recompressed, which happens in a pool thread. */
export function needsPool(batch: Uint8Array, policy: BatchPolicy): boolean {
  const own = codecOf(readAttributes(batch));
  return (policy.codec !== null && policy.codec !== own) || (inspectsRecords(policy) && own !== 'none');
}

/** Whether the policy requires reading individual records. */
export function inspectsRecords({ keyed, timeLeast, timeMost }: BatchPolicy): boolean {
  return keyed || Number.isFinite(timeLeast) || Number.isFinite(timeMost);
}

/** Timestamp of a record that has none. */
const NO_TIME = -1;

/** Checks keys and timestamps. `records` is the uncompressed body of the batch. */
export function checkBatchPolicy(batch: Uint8Array, records: Uint8Array, policy: BatchPolicy): Fault | null {
  const base = readBaseTimestamp(batch);
  const least = policy.timeLeast - base;
  const most = policy.timeMost - base;
  const wrong = new InvalidRecords(policy);
  const reader = new VarintReader().over(records, 0, records.length);
  for (let index = 0; index < readRecordCount(batch); index++) {
    const length = reader.varint();
    const start = reader.skip(length);
    const end = reader.position;
    if (reader.failed) break;
    reader.position = start + 1;
    const sinceBase = policy.isStamped ? reader.skipVarlong() : reader.varlong();
    reader.varint();
    const keyBytes = reader.varint();
    skipNullable(reader, keyBytes);
    if (reader.failed || reader.position > end) return unreadable;
    reader.position = end;
    if (policy.keyed && keyBytes < 0) wrong.keyless(index);
    else if ((sinceBase < least || sinceBase > most) && base + sinceBase !== NO_TIME)
      wrong.late(index, base + sinceBase);
  }
  return reader.failed || reader.position !== records.length ? unreadable : wrong.fault;
}

/** Counts a batch's invalid records and keeps details of the first few. */
class InvalidRecords {
  readonly #policy: BatchPolicy;
  readonly #named: RecordFault[] = [];
  #count = 0;
  #hasInvalidTimestamp = false;

  constructor(policy: BatchPolicy) {
    this.#policy = policy;
  }

  keyless(at: number): void {
    if (++this.#count <= this.#policy.namedMax) this.#named.push({ at, why: 'no key' });
  }

  late(at: number, timestamp: number): void {
    this.#hasInvalidTimestamp = true;
    const { namedMax, timeLeast: least, timeMost: most } = this.#policy;
    if (++this.#count <= namedMax) this.#named.push({ at, why: 'time', timestamp, least, most });
  }

  /** Null if all records are valid. */
  get fault(): Fault | null {
    const [first] = this.#named;
    if (first === undefined) return null;
    const what =
      first.why === 'time'
        ? `record ${first.at} has timestamp ${first.timestamp}, too far from the node's time`
        : `record ${first.at} has no key, and the topic is compacted`;
    const others = this.#count === 1 ? '' : `; ${this.#count - 1} more are invalid`;
    const wrong = fault(this.#hasInvalidTimestamp ? 'INVALID_TIMESTAMP' : 'INVALID_RECORD', `${what}${others}`);
    return { ...wrong, records: { count: this.#count, named: this.#named } };
  }
}

const unreadable = fault('CORRUPT_BATCH', 'record batch: the records do not match the header');

export interface Codecs {
  readonly decompress: Decompress;
  compress(codec: Exclude<Codec, 'none'>, bytes: Uint8Array): Uint8Array;
}

/**
 * The rewritten batch, or a marker if it is unchanged. A pool call must not return its input, which may be in shared
 * memory.
 */
export type PreparedBatch = Uint8Array | 'as it came';

/** Decompresses the batch, validates it, corrects its max timestamp and converts it to the topic's codec. Runs in a pool thread. */
export function applyBatchPolicy(
  batch: Uint8Array,
  policy: BatchPolicy,
  codecs: Codecs,
  crc32c: Crc32c,
): Result<PreparedBatch> {
  const own = codecOf(readAttributes(batch)) ?? 'none';
  const body = batch.subarray(BATCH_HEADER_BYTES);
  const opened = codecs.decompress(own, body, DECOMPRESSED_BYTES_MAX);
  if (!opened.ok)
    return opened.fault.code === 'CORRUPT_BATCH' ? { ok: false, fault: { ...opened.fault, malformed: true } } : opened;
  const maxTimestamp = scanRecords(batch, opened.value, 0, policy.isStamped);
  if (typeof maxTimestamp !== 'number') return { ok: false, fault: maxTimestamp };
  const wrong = checkBatchPolicy(batch, opened.value, policy);
  if (wrong !== null) return { ok: false, fault: wrong };
  const codec = policy.codec ?? own;
  if (codec === own && (policy.isStamped || maxTimestamp === readMaxTimestamp(batch)))
    return { ok: true, value: 'as it came' };
  let records = body;
  if (codec !== own) records = codec === 'none' ? opened.value : codecs.compress(codec, opened.value);
  const length = BATCH_HEADER_BYTES + records.length;
  if (length > policy.bytesMax)
    return failed('BATCH_TOO_LARGE', `the recompressed batch has ${length} bytes; the limit is ${policy.bytesMax}`);
  const written = new Uint8Array(length);
  written.set(batch.subarray(0, BATCH_HEADER_BYTES));
  written.set(records, BATCH_HEADER_BYTES);
  writeInt32(written, 8, written.length - 12);
  writeInt16(written, 21, (readAttributes(batch) & ~CODEC_MASK) | CODECS.indexOf(codec));
  writeInt64(written, 35, maxTimestamp);
  sealBatch(written, crc32c);
  return { ok: true, value: written };
}

/** Marks the batch as LogAppendTime with timestamp `now`, and updates its checksum. */
export function stampTime(batch: Uint8Array, now: number, crc32c: Crc32c): void {
  writeInt16(batch, 21, readAttributes(batch) | LOG_APPEND_TIME_FLAG);
  if (!isTimestamp(readBaseTimestamp(batch))) writeInt64(batch, 27, now);
  writeInt64(batch, 35, now);
  sealBatch(batch, crc32c);
}

function sealBatch(batch: Uint8Array, crc32c: Crc32c): void {
  writeInt32(batch, 17, crc32c(batch.subarray(BATCH_CHECKED_FROM)));
}
