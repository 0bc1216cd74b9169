/** Converts between record batches and the messages that plugins see. */
import { crc32c } from '../../client/checksum.ts';
import type { Payload } from '../../client/message.ts';
import { ReceivedMessage } from '../../client/received-message.ts';
import { compress } from '../../compression/compression.ts';
import { type BatchProducer, codecOf, stampProducer } from '../../model/batch.ts';
import { BatchBuilder } from '../../model/batch-builder.ts';
import { writeInt16, writeInt64 } from '../../model/bytes.ts';
import type { MessageContent } from '../../model/message.ts';
import type { Records } from '../../model/record.ts';

export type TimedContent = MessageContent & { readonly timestamp: number };

export function toBuffer(payload: Payload): Buffer | null {
  if (typeof payload === 'string') return Buffer.from(payload);
  return payload ? Buffer.from(payload.buffer, payload.byteOffset, payload.length) : null;
}

/** Returns the cursor's current record. */
export const messageAt = (records: Records, topic: string, partition: number): ReceivedMessage =>
  new ReceivedMessage({
    topic,
    partition,
    offset: records.offset,
    timestamp: records.timestamp,
    key: toBuffer(records.key),
    value: toBuffer(records.value),
    headers: records.headers.map(({ key, value }) => ({ key, value: toBuffer(value) })),
  });

/** Builds a batch with the given producer fields, and the codec and flags in `attributes`. */
export function buildBatch(records: readonly TimedContent[], producer: BatchProducer, attributes = 0): Uint8Array {
  // The builder takes no negative timestamps, which Kafka allows. Shifting all of them leaves the deltas unchanged.
  const shift = records.reduce((min, { timestamp }) => Math.min(min, timestamp), 0);
  const newest = records.reduce((max, { timestamp }) => Math.max(max, timestamp), shift);
  const builder = new BatchBuilder();
  for (const { timestamp, key, value, headers } of records) builder.add(timestamp - shift, key, value, headers);
  const codec = codecOf(attributes) ?? 'none';
  const batch = builder.finish(
    crc32c,
    codec === 'none' ? {} : { compression: { codec, compress: (body) => compress(codec, body) } },
  );
  writeInt16(batch, 21, attributes);
  writeInt64(batch, 27, (records[0] as TimedContent).timestamp);
  writeInt64(batch, 35, newest);
  stampProducer(batch, producer, crc32c);
  return batch;
}
