/**
 * The producer ids with which the owners of state logs move messages. An id stays the same across leaders, and
 * partitions never evict it, so a resent batch is always recognized. Part of the storage format.
 */
import { FIRST_USER_PARTITION, id, type PartitionId, type ProducerId } from '../ids.ts';

/** Far above the ids that the catalog derives from the clock. */
const FIRST_ID = 9e15;

export const brokerProducerId = (log: PartitionId): ProducerId => id(FIRST_ID + log);

export const isBrokerProducer = (producer: number): boolean =>
  producer >= FIRST_ID && producer < FIRST_ID + FIRST_USER_PARTITION;
