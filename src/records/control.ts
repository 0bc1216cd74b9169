/**
 * Control batches: the commit and abort markers that end a transaction in a partition (KIP-98). Each holds one record,
 * which takes an offset but is skipped by consumers.
 *
 * ```
 * key: version i16 = 0, type i16 (0: abort, 1: commit) | value: version i16 = 0, coordinator epoch i32
 * ```
 */

import { readInt16, readInt32, writeInt16, writeInt32, writeInt64 } from '../base/bytes.ts';
import { type Crc32c, shortCrc32c } from '../base/crc.ts';
import type { ProducerEpoch, ProducerId } from '../model/ids.ts';
import {
  BATCH_CHECKED_FROM,
  BATCH_HEADER_BYTES,
  batchEnd,
  CONTROL_FLAG,
  readAttributes,
  stampProducer,
  TRANSACTIONAL_FLAG,
} from './batch.ts';
import { BatchBuilder } from './batch-builder.ts';
import { Records } from './record.ts';

const ABORT = 0;
const COMMIT = 1;
/** Kafka's LEADER_CHANGE, which its clients skip. */
const EPOCH_MARKER = 2;
/**
 * librdkafka buffers a control record of version 0. Closing the consumer can then commit its offset, which skips the
 * buffered records before it (librdkafka issue 3400). It drops other versions as it parses the response.
 */
const EPOCH_MARKER_VERSION = 1;

export interface Marker {
  readonly producer: number;
  readonly epoch: number;
  readonly commit: boolean;
  readonly coordinatorEpoch: number;
  /** Timestamp of the marker, in ms since the Unix epoch. */
  readonly at: number;
}

export function markerBatch({ producer, epoch, commit, coordinatorEpoch, at }: Marker, crc32c: Crc32c): Uint8Array {
  const key = new Uint8Array(4);
  writeInt16(key, 2, commit ? COMMIT : ABORT);
  const value = new Uint8Array(6);
  writeInt32(value, 2, coordinatorEpoch);
  const builder = new BatchBuilder(BATCH_HEADER_BYTES + BATCH_CHECKED_FROM);
  builder.add(at, key, value);
  const batch = builder.finish(crc32c);
  writeInt16(batch, 21, TRANSACTIONAL_FLAG | CONTROL_FLAG);
  const who = { producerId: producer as ProducerId, producerEpoch: epoch as ProducerEpoch, baseSequence: -1 };
  stampProducer(batch, who, crc32c);
  return batch;
}

export function isControl(bytes: Uint8Array, at = 0): boolean {
  return (readAttributes(bytes, at) & CONTROL_FLAG) !== 0;
}

export function isTransactional(bytes: Uint8Array, at = 0): boolean {
  return (readAttributes(bytes, at) & TRANSACTIONAL_FLAG) !== 0;
}

/** A view of the key of a control batch's record; null if compaction has removed the record. */
function controlKey(batch: Uint8Array): Uint8Array | null {
  const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
  const key = records.next() ? records.key : null;
  return key === null || key.length < 4 ? null : key;
}

/** Returns the outcome that a control batch records, or null if it is not a transaction marker. */
export function readMarker(batch: Uint8Array): 'commit' | 'abort' | null {
  const key = controlKey(batch);
  if (key === null) return null;
  const type = readInt16(key, 2);
  return type === COMMIT ? 'commit' : type === ABORT ? 'abort' : null;
}

/** Returns the coordinator epoch of a transaction marker. */
export function readCoordinatorEpoch(batch: Uint8Array): number {
  const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
  const value = records.next() ? records.value : null;
  return value === null || value.length < 6 ? 0 : readInt32(value, 2);
}

/**
 * The batch with which a new leader commits its predecessors' batches. It has no timestamp, so lookups by time skip it.
 *
 * The key of an epoch marker has version 1, because librdkafka then drops the marker as it parses the response. With
 * version 0, librdkafka would buffer the marker, and closing the consumer could commit the marker's offset and skip the
 * unprocessed records before it. If a log has a stored marker of version 0, Kafka's Fetch returns a copy of it with
 * version 1.
 */
export function epochMarkerBatch(crc32c: Crc32c): Uint8Array {
  const key = new Uint8Array(4);
  writeInt16(key, 0, EPOCH_MARKER_VERSION);
  writeInt16(key, 2, EPOCH_MARKER);
  const builder = new BatchBuilder(BATCH_HEADER_BYTES + BATCH_CHECKED_FROM);
  builder.add(0, key, new Uint8Array(6));
  const batch = builder.finish(crc32c);
  writeInt16(batch, 21, CONTROL_FLAG);
  writeInt64(batch, 27, -1);
  writeInt64(batch, 35, -1);
  stampProducer(batch, { producerId: -1 as ProducerId, producerEpoch: -1 as ProducerEpoch, baseSequence: -1 }, crc32c);
  return batch;
}

/**
 * Adds stored batches to `pieces` as views, except for the epoch markers that 0.2.0 wrote with version 0. Those are
 * replaced by copies with the present version, because other readers share `bytes`.
 */
export function pushWithCurrentMarkers(pieces: Uint8Array[], bytes: Uint8Array): void {
  let pushed = 0;
  for (let at = 0, end = batchEnd(bytes, 0); end > 0; at = end, end = batchEnd(bytes, at)) {
    if ((readAttributes(bytes, at) & (CONTROL_FLAG | TRANSACTIONAL_FLAG)) !== CONTROL_FLAG) continue;
    const copy = new Uint8Array(bytes.subarray(at, end));
    const key = controlKey(copy);
    if (key === null || readInt16(key, 0) !== 0 || readInt16(key, 2) !== EPOCH_MARKER) continue;
    writeInt16(key, 0, EPOCH_MARKER_VERSION);
    writeInt32(copy, 17, shortCrc32c(copy, BATCH_CHECKED_FROM, copy.length, 0));
    if (at > pushed) pieces.push(bytes.subarray(pushed, at));
    pieces.push(copy);
    pushed = end;
  }
  if (pushed < bytes.length) pieces.push(pushed === 0 ? bytes : bytes.subarray(pushed));
}
