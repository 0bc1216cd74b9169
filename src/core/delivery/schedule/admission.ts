/** Validates messages when they are scheduled, since no client is there to receive an error when they are due. */

import type { Crc32c } from '../../../base/crc.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../model/faults.ts';
import { writeRefusal } from '../../../model/mirror/link.ts';
import { HELD, SCHEDULED_PER_REQUEST_MAX, TIMESTAMP_HEADER } from '../../../model/queues/schedule.ts';
import { isCompacted, isInternal, type Topic } from '../../../model/topics/topic.ts';
import { showTime } from '../../../model/units.ts';
import { BATCH_HEADER_BYTES, NO_PRODUCER, readAttributes, readProducerId } from '../../../records/batch.ts';
import { recordBytesMax } from '../../../records/batch-builder.ts';
import { checkBatch } from '../../../records/batch-check.ts';
import { batchPolicyOf } from '../../../records/batch-policy.ts';
import { hashKey } from '../../../records/key-hash.ts';
import { headerBytes, headerNumber, PROPERTY } from '../../../records/properties.ts';
import { Records } from '../../../records/record.ts';
import type { DueEntry } from './due-index.ts';

/** A time in the past is accepted, and due at once. */
export function checkDueTime(deliverAt: number, now: number, delayMsMax: number): Fault | null {
  if (!Number.isInteger(deliverAt) || deliverAt < 0)
    return fault('INVALID_REQUEST', `the due time is ${deliverAt}; expected whole milliseconds since 1970`);
  if (deliverAt === HELD || deliverAt - now <= delayMsMax) return null;
  return fault('DELAY_TOO_LONG', `the delay is ${showTime(deliverAt - now)}; the limit is ${showTime(delayMsMax)}`);
}

export type Measure = Pick<DueEntry, 'size' | 'hash'>;

/** Describes each of the batch's `count` records, if the topic will accept them all. */
export function measureRecords(
  batch: Uint8Array,
  count: number,
  topic: Topic,
  crc32c: Crc32c,
  now: number,
): Result<Measure[]> {
  const { name, settings } = topic;
  const mirrored = writeRefusal(topic);
  if (mirrored !== null) return { ok: false, fault: mirrored };
  if (isInternal(name)) return failed('TOPIC_INTERNAL', `topic ${name} is internal`);
  if (count > SCHEDULED_PER_REQUEST_MAX)
    return failed('INVALID_REQUEST', `the request has ${count} messages; the limit is ${SCHEDULED_PER_REQUEST_MAX}`);
  const invalid = checkBatch(batch, crc32c);
  if (invalid !== null) return { ok: false, fault: invalid };
  if (readAttributes(batch) !== 0 || readProducerId(batch) !== NO_PRODUCER)
    return failed('UNSUPPORTED_BATCH', 'a scheduled batch must be uncompressed and have no producer id');
  const bytesMax = settings.batchBytesMax - BATCH_HEADER_BYTES;
  const policy = batchPolicyOf(settings, now, 1);
  const sizes: Measure[] = [];
  const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
  while (sizes.length <= count && records.next()) {
    const size = recordBytesMax(records.key, records.value, records.headers);
    if (size > bytesMax)
      return failed('BATCH_TOO_LARGE', `a scheduled message has ${size} bytes; the limit for ${name} is ${bytesMax}`);
    if (records.key === null && isCompacted(settings))
      return failed('INVALID_RECORD', `topic ${name} is compacted, and a message has no key`);
    const timestamp = headerNumber(records.headers, TIMESTAMP_HEADER) ?? now;
    if (policy !== null && (timestamp < policy.timeLeast || timestamp > policy.timeMost))
      return failed('INVALID_TIMESTAMP', `a message has timestamp ${timestamp}, too far from the node's time`);
    const messageId = settings.keyIndex ? headerBytes(records.headers, PROPERTY.messageId) : undefined;
    sizes.push({ size, hash: messageId === undefined ? 0 : hashKey(messageId) });
  }
  return sizes.length === count
    ? ok(sizes)
    : failed('INVALID_REQUEST', `times has ${count} entries; expected one per record`);
}
