/** Converts between record batches and the messages that plugins see. */

import type { PartitionResponse } from '../../../actors/partition/contract.ts';
import { writeInt16, writeInt64 } from '../../base/bytes.ts';
import { crc32c } from '../../client/checksum.ts';
import { CallboardError } from '../../client/errors.ts';
import type { Payload } from '../../client/message.ts';
import { ReceivedMessage } from '../../client/received-message.ts';
import { compress, decompress } from '../../compression/compression.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import type { Offset } from '../../model/ids.ts';
import { DECOMPRESSED_BYTES_MAX, MIB } from '../../model/limits.ts';
import { contentBytes, type MessageContent } from '../../model/message.ts';
import {
  BATCH_HEADER_BYTES,
  type BatchProducer,
  codecOf,
  readAttributes,
  readBaseSequence,
  readProducerEpoch,
  readProducerId,
  readRecordCount,
  stampProducer,
} from '../../records/batch.ts';
import { BatchBuilder, recordBytesMax } from '../../records/batch-builder.ts';
import { checkBatch, scanRecords } from '../../records/batch-check.ts';
import { committedIn } from '../../records/committed-batches.ts';
import { openRecords, Records } from '../../records/record.ts';

const BATCH_BYTES_MAX = 4 * MIB;
/** Charged against the batch limit for each record, so that tiny records cannot exhaust the heap. */
export const RECORD_OVERHEAD_BYTES = 128;
/** A batch is copied several times, so it may take only this share of the memory limit. */
export const BATCH_MEMORY_SHARE = 1 / 16;

export type Batch = [ReceivedMessage, ...ReceivedMessage[]];
export type TimedContent = MessageContent & { readonly timestamp: number };

export function toBuffer(payload: Payload): Buffer | null {
  if (typeof payload === 'string') return Buffer.from(payload);
  if (Buffer.isBuffer(payload)) return payload;
  return payload ? Buffer.from(payload.buffer, payload.byteOffset, payload.length) : null;
}

type PlacedContent = TimedContent & { readonly offset: number };

/** Returns a record, such as the current one of a cursor, as a message. */
export const messageAt = (records: PlacedContent, topic: string, partition: number): ReceivedMessage =>
  new ReceivedMessage({
    topic,
    partition,
    offset: records.offset,
    timestamp: records.timestamp,
    key: toBuffer(records.key),
    value: toBuffer(records.value),
    headers: records.headers.map(({ key, value }) => ({ key, value: toBuffer(value) })),
  });

/** Yields the committed messages of a read, starting at `from`. */
export function* committedMessages(
  { bytes, aborted = [] }: Pick<Extract<PartitionResponse, { type: 'records' }>, 'bytes' | 'aborted'>,
  topic: string,
  partition: number,
  from: Offset,
): Generator<ReceivedMessage> {
  for (const batch of committedIn(bytes, aborted)) {
    const opened = openRecords(batch, decompress, DECOMPRESSED_BYTES_MAX);
    if (!opened.ok) throw CallboardError.from(opened.fault);
    const records = opened.value;
    while (records.next()) if (records.offset >= from) yield messageAt(records, topic, partition);
    if (records.damaged)
      throw new CallboardError('CORRUPT_BATCH', `a batch after offset ${from} has malformed records`);
  }
}

/** Groups messages, because a compressed read can expand to far more than fits in memory. */
export function* inBatches(
  messages: Iterable<ReceivedMessage>,
  countMax: (first: ReceivedMessage) => number,
): Generator<Batch, undefined> {
  const batch: ReceivedMessage[] = [];
  let bytes = 0;
  for (const message of messages) {
    bytes += contentBytes(message);
    if (batch.push(message) < countMax(batch[0] as ReceivedMessage) && bytes < BATCH_BYTES_MAX) continue;
    yield batch.splice(0) as Batch;
    bytes = 0;
  }
  if (batch.length > 0) yield batch as Batch;
}

export const offsetAfter = (batch: readonly ReceivedMessage[]): Offset =>
  ((batch.at(-1) as ReceivedMessage).offset + 1) as Offset;

/** Splits records into runs that fit a batch. */
export function* runsOf(records: readonly TimedContent[], bytesMax: number): Generator<TimedContent[]> {
  const run: TimedContent[] = [];
  let bytes = BATCH_HEADER_BYTES;
  for (const record of records) {
    const size = recordBytesMax(record.key, record.value, record.headers);
    if (run.length > 0 && bytes + size > bytesMax) {
      yield run.splice(0);
      bytes = BATCH_HEADER_BYTES;
    }
    run.push(record);
    bytes += size;
  }
  if (run.length > 0) yield run;
}

/** Builds a batch with the given producer fields, and the codec and flags in `attributes`. */
export function buildBatch(records: readonly TimedContent[], producer: BatchProducer, attributes = 0): Uint8Array {
  // The builder takes no negative timestamps, which Kafka allows. Shifting all of them leaves the deltas unchanged.
  const shift = records.reduce((min, { timestamp }) => Math.min(min, timestamp), 0);
  const newest = records.reduce((max, { timestamp }) => Math.max(max, timestamp), shift);
  const sizes = records.map(({ key, value, headers }) => recordBytesMax(key, value, headers));
  const builder = new BatchBuilder(sizes.reduce((sum, size) => sum + size, BATCH_HEADER_BYTES));
  for (const { timestamp, key, value, headers } of records) builder.add(timestamp - shift, key, value, headers);
  const codec = codecOf(attributes) ?? 'none';
  // `stampProducer` computes the checksum.
  const batch = builder.finish(
    () => 0,
    codec === 'none' ? { isOnly: true } : { compression: { codec, compress: (body) => compress(codec, body) } },
  );
  writeInt16(batch, 21, attributes);
  writeInt64(batch, 27, (records[0] as TimedContent).timestamp);
  writeInt64(batch, 35, newest);
  stampProducer(batch, producer, crc32c);
  return batch;
}

/** Validates the batch first, because rebuilding would give a corrupt one a valid checksum. */
export function openBody(batch: Uint8Array, bytesMax: number): Result<Uint8Array> {
  const invalid = checkBatch(batch, crc32c);
  if (invalid !== null) return { ok: false, fault: invalid };
  const body = decompress(codecOf(readAttributes(batch)) ?? 'none', batch.subarray(BATCH_HEADER_BYTES), bytesMax);
  if (!body.ok) return { ok: false, fault: { ...body.fault, malformed: true } };
  const scanned = scanRecords(batch, body.value);
  if (typeof scanned !== 'number') return { ok: false, fault: scanned };
  const bytes = body.value.length + RECORD_OVERHEAD_BYTES * readRecordCount(batch);
  return bytes <= bytesMax
    ? body
    : failed('BATCH_TOO_LARGE', `decoding the batch takes ${bytes} bytes; plugin.memory allows ${bytesMax}`);
}

export function contentsOf(batch: Uint8Array, bytesMax: number): Result<TimedContent[]> {
  const body = openBody(batch, bytesMax);
  if (!body.ok) return body;
  const contents: TimedContent[] = [];
  for (const records = new Records(batch, body.value); records.next(); ) contents.push(messageAt(records, '', -1));
  return ok(contents);
}

/** Builds a batch with the producer fields, codec and flags of another. */
export function rebuildBatch(batch: Uint8Array, contents: readonly TimedContent[]): Uint8Array {
  const producer = {
    producerId: readProducerId(batch),
    producerEpoch: readProducerEpoch(batch),
    baseSequence: readBaseSequence(batch),
  };
  return buildBatch(contents, producer, readAttributes(batch));
}
