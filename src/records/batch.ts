/**
 * Reads and updates the header of a Kafka v2 record batch in place. The same bytes are used on the wire and on disk.
 *
 * ```
 * 0  base offset i64 | 8 length i32 (of what follows it) | 12 leader epoch i32 | 16 magic i8 = 2 | 17 CRC-32C u32
 * 21 attributes i16 | 23 last offset delta i32 | 27 base timestamp i64 | 35 max timestamp i64
 * 43 producer id i64 | 51 producer epoch i16 | 53 base sequence i32 | 57 record count i32 | 61 records
 * ```
 * The checksum runs from the attributes to the end, so it excludes the base offset and leader epoch that the broker
 * assigns. The accessors assume a complete header that passed `checkBatch`.
 */
import { readInt16, readInt32, readInt64, readUint32, writeInt16, writeInt32, writeInt64 } from '../base/bytes.ts';
import type { Crc32c } from '../base/crc.ts';
import type { Epoch, Offset, ProducerEpoch, ProducerId, Timestamp } from '../model/ids.ts';

export const BATCH_HEADER_BYTES = 61;
export const BATCH_MAGIC = 2;
/** The length field excludes itself and the base offset. */
const UNCOUNTED_BYTES = 12;
/** The checksum covers the batch from here. */
export const BATCH_CHECKED_FROM = 21;

/** Indexed by bits 0 to 2 of the attributes. */
export const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const;
export type Codec = (typeof CODECS)[number];

/** Bit masks for the attributes field. */
export const CODEC_MASK = 0x07;
export const LOG_APPEND_TIME_FLAG = 0x08;
export const TRANSACTIONAL_FLAG = 0x10;
export const CONTROL_FLAG = 0x20;
export const DELETE_HORIZON_FLAG = 0x40;

/** Producer id, epoch and sequence of a non-idempotent producer. */
export const NO_PRODUCER = -1;
export const SEQUENCE_MAX = 0x7fff_ffff;

export const readBaseOffset = (bytes: Uint8Array, at = 0): Offset => readInt64(bytes, at) as Offset;
/** Total size of the batch according to its length field. */
export const readBatchBytes = (bytes: Uint8Array, at = 0): number => UNCOUNTED_BYTES + readInt32(bytes, at + 8);
export const readEpoch = (bytes: Uint8Array, at = 0): Epoch => readInt32(bytes, at + 12) as Epoch;
export const readMagic = (bytes: Uint8Array, at = 0): number => bytes[at + 16] ?? 0;
export const readCrc = (bytes: Uint8Array, at = 0): number => readUint32(bytes, at + 17);
export const readAttributes = (bytes: Uint8Array, at = 0): number => readInt16(bytes, at + 21);
export const isCompressed = (bytes: Uint8Array): boolean => (readAttributes(bytes) & CODEC_MASK) !== 0;
export const readLastOffsetDelta = (bytes: Uint8Array, at = 0): number => readInt32(bytes, at + 23);
/** Returns -1 if the producer set no timestamp. */
export const readBaseTimestamp = (bytes: Uint8Array, at = 0): Timestamp => readInt64(bytes, at + 27) as Timestamp;
export const readMaxTimestamp = (bytes: Uint8Array, at = 0): Timestamp => readInt64(bytes, at + 35) as Timestamp;
/** {@link NO_PRODUCER} where the producer is not idempotent. */
export const readProducerId = (bytes: Uint8Array, at = 0): ProducerId => readInt64(bytes, at + 43) as ProducerId;
export const readProducerEpoch = (bytes: Uint8Array, at = 0): ProducerEpoch =>
  readInt16(bytes, at + 51) as ProducerEpoch;
export const readBaseSequence = (bytes: Uint8Array, at = 0): number => readInt32(bytes, at + 53);
export const readRecordCount = (bytes: Uint8Array, at = 0): number => readInt32(bytes, at + 57);
/** Offset that follows the batch. */
export const readNextOffset = (bytes: Uint8Array, at = 0): Offset =>
  (readInt64(bytes, at) + readLastOffsetDelta(bytes, at) + 1) as Offset;

/** Returns the codec in `attributes`, or undefined for an unassigned codec number. */
export function codecOf(attributes: number): Codec | undefined {
  return CODECS[attributes & CODEC_MASK];
}

/** Sequence number of a batch's last record. Sequences wrap from 2^31 - 1 to 0. */
export function lastSequence(baseSequence: number, lastOffsetDelta: number): number {
  return (baseSequence + lastOffsetDelta) % (SEQUENCE_MAX + 1);
}

/** Sets the base offset and leader epoch, which the checksum does not cover. */
export function stampBatch(bytes: Uint8Array, at: number, baseOffset: Offset, epoch: Epoch): void {
  writeInt64(bytes, at, baseOffset);
  writeInt32(bytes, at + 12, epoch);
}

/** Copies a batch's header. */
export const headerOf = (batch: Uint8Array): Uint8Array => new Uint8Array(batch.subarray(0, BATCH_HEADER_BYTES));

/** Sets the producer fields and updates the checksum. */
export function stampProducer(bytes: Uint8Array, producer: BatchProducer, crc32c: Crc32c): void {
  writeInt64(bytes, 43, producer.producerId);
  writeInt16(bytes, 51, producer.producerEpoch);
  writeInt32(bytes, 53, producer.baseSequence);
  writeInt32(bytes, 17, crc32c(bytes.subarray(BATCH_CHECKED_FROM, readBatchBytes(bytes))));
}

/** Sets the max timestamp and updates the checksum. */
export function stampMaxTimestamp(bytes: Uint8Array, newest: number, crc32c: Crc32c): void {
  writeInt64(bytes, 35, newest);
  writeInt32(bytes, 17, crc32c(bytes.subarray(BATCH_CHECKED_FROM, readBatchBytes(bytes))));
}

/** The header fields of an idempotent producer. */
export interface BatchProducer {
  readonly producerId: ProducerId;
  readonly producerEpoch: ProducerEpoch;
  readonly baseSequence: number;
}

/** Verifies the checksum of the batch at `at`. Its length field must already be validated. */
export function hasValidCrc(bytes: Uint8Array, at: number, crc32c: Crc32c): boolean {
  return crc32c(bytes.subarray(at + BATCH_CHECKED_FROM, at + readBatchBytes(bytes, at))) === readCrc(bytes, at);
}

/** Returns the end position of the batch at `at`, or -1 if it is truncated or has an invalid length. */
export function batchEnd(bytes: Uint8Array, at: number): number {
  if (bytes.length - at < BATCH_HEADER_BYTES) return -1;
  const length = readBatchBytes(bytes, at);
  return length < BATCH_HEADER_BYTES || length > bytes.length - at ? -1 : at + length;
}

/** Yields a view of each complete batch, ignoring a trailing partial one. */
export function* batchesIn(bytes: Uint8Array): Generator<Uint8Array, void, undefined> {
  for (let at = 0, end = batchEnd(bytes, 0); end > 0; at = end, end = batchEnd(bytes, at))
    yield bytes.subarray(at, end);
}
