/** Decodes the records of `__consumer_offsets`, following Kafka's schemas. */
import { equal, notEqual } from 'node:assert/strict';
import { Reader } from '../../../src/protocols/kafka/codec/reader.ts';
import { BATCH_HEADER_BYTES, batchesIn, readNextOffset, readRecordCount } from '../../../src/records/batch.ts';
import { Records } from '../../../src/records/record.ts';

/** Returns `group topic:partition=offset metadata` or `group members=clients`, with `=null` for a tombstone. */
export function describeRecord(key: Uint8Array | null, value: Uint8Array | null): string {
  const keys = new Reader(key ?? new Uint8Array(0));
  const isOffset = keys.int16() === 1;
  const name = `${text(keys)} ${isOffset ? `${text(keys)}:${keys.int32()}` : 'members'}`;
  const values = new Reader(value ?? new Uint8Array(0));
  if (value !== null) equal(values.int16(), 3);
  const content = value === null ? null : isOffset ? commitOf(values) : membersOf(values);
  equal(keys.failed || values.failed || keys.left + values.left > 0, false, `${name} does not match its schema`);
  return `${name}=${content}`;
}

function text(reader: Reader): string | null {
  const length = reader.stringLength(false);
  return length < 0 ? null : reader.text(length);
}

const int32 = (reader: Reader) => reader.int32();
const int64 = (reader: Reader) => reader.int64();
const bytes = (reader: Reader) => reader.view(reader.int32());

function commitOf(reader: Reader): string {
  const [offset, _epoch, metadata, _at] = [reader.exactInt64(), reader.int32(), text(reader), reader.int64()];
  return `${offset} ${metadata}`.trim();
}

function membersOf(reader: Reader): string {
  for (const read of [text, int32, text, text, int64]) read(reader);
  const clients = Array.from({ length: reader.int32() }, () => {
    const [_id, _instance, client] = [text, text, text, text, int32, int32, bytes, bytes].map((read) => read(reader));
    return client;
  });
  return clients.join();
}

/** The records in `bytes`, and the offset after its last batch. */
export function describeBatches(bytes: Uint8Array): { records: string[]; next: number | undefined } {
  const described: string[] = [];
  let next: number | undefined;
  for (const batch of batchesIn(bytes)) {
    const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
    notEqual(readRecordCount(batch), 0, 'librdkafka fails on responses that have only empty batches');
    while (records.next()) if (!records.control) described.push(describeRecord(records.key, records.value));
    equal(records.damaged, false);
    next = readNextOffset(batch);
  }
  return { records: described, next };
}
