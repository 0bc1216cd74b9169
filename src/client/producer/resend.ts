/** Recovers the messages of a batch whose topic has been deleted, because another topic may have its name now. */
import { decompress } from '../../compression/compression.ts';
import { DECOMPRESSED_BYTES_MAX } from '../../model/limits.ts';
import { openRecords } from '../../records/record.ts';
import { messageBytes } from '../message.ts';
import type { Outgoing } from './accumulator.ts';
import type { Batch } from './partition-queue.ts';

/** Null if the batch may have been stored, or has been sent again already. */
export function messagesOf(batch: Batch): Outgoing[] | null {
  const { queue, round, deadlineMs, pinned } = batch;
  if (batch.uncertain || batch.isResent || batch.isTrimmed) return null;
  const opened = openRecords(batch.bytes, decompress, DECOMPRESSED_BYTES_MAX);
  if (!opened.ok) return null;
  const records = opened.value;
  return batch.receipts.map((receipt, index) => {
    records.next();
    const { key, value, headers, timestamp } = records;
    const partition = pinned?.has(index) && { partition: queue.partition };
    const message = { topic: queue.topicName, key, value, headers, timestamp, ...partition };
    return { message, receipt, bytes: messageBytes(message), round, deadlineMs, isResent: true };
  });
}
