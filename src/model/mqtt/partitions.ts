/** Which partition of the broker's MQTT topic stores a message. */

import { partitionOfKey } from '../../records/key-hash.ts';
import { id, type PartitionIndex } from '../ids.ts';

/** All retained messages share a partition, so that every coordinator agrees on which of two is the last. */
export const RETAINED_PARTITION: PartitionIndex = id(0);

/** Takes the client's other messages, on whichever shard or node it connects. */
export const partitionOfClient = (client: string, partitions: number): PartitionIndex =>
  id(partitions > 1 ? partitionOfKey(Buffer.from(client), partitions) : 0);
