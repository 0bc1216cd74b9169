/** Picks the leased records out of stored batches. */
import { decompress } from '../../compression/compression.ts';
import { DECOMPRESSED_BYTES_MAX } from '../../model/limits.ts';
import type { Delivery, PartitionQueueRef } from '../../model/queues/queue.ts';
import { openRecords } from '../../records/record.ts';
import type { ReceivedPart } from '../../requests/calls/named-queues.ts';
import { CallboardError } from '../errors.ts';

export function deliveriesOf({ queue, messages, batches = [], leases = [] }: ReceivedPart): readonly Delivery[] {
  if (batches.length === 0) return messages;
  const { topic, partition } = queue as PartitionQueueRef;
  const remaining = leases.toSorted((one, other) => other.first - one.first);
  const deliveries: Delivery[] = [];
  let lease = remaining.pop();
  for (const batch of batches) {
    const opened = openRecords(batch, decompress, DECOMPRESSED_BYTES_MAX);
    if (!opened.ok) throw CallboardError.from(opened.fault);
    for (const records = opened.value; lease !== undefined && records.next(); ) {
      if (records.offset < lease.first) continue;
      const { key, value, headers, offset, timestamp } = records;
      const { leaseId, deliveryCount } = lease;
      deliveries.push({
        key,
        value,
        headers,
        topic,
        partition,
        offset,
        timestamp,
        position: offset,
        leaseId,
        deliveryCount,
        redelivered: deliveryCount > 1,
        tag: 0,
      });
      if (offset >= lease.last) lease = remaining.pop();
    }
  }
  return deliveries;
}
