/**
 * The load's requests and acknowledgements, each with its position in the disk trace. Every partition has one
 * idempotent producer, so offset n can only hold the nth record sent.
 */
import { crc32c } from '@node-rs/crc32';
import { id, type Offset, type PartitionIndex, type ProducerId, type TopicId } from '../../../src/model/ids.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';

/** Trace positions of a request and its acknowledgement; Infinity if it did not happen. */
export interface Times {
  readonly asked: number;
  told: number;
}

export interface SentBatch extends Times {
  readonly base: number;
  readonly timestamp: number;
  readonly values: readonly string[];
}

export interface PartitionHistory {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly producerId: ProducerId;
  /** The topic's guarantee on power loss: all acknowledged records, or only their order. */
  readonly promise: 'all' | 'order';
  /** Retention may delete the oldest records. */
  readonly trimmed: boolean;
  readonly batches: SentBatch[];
}

export interface TopicHistory {
  readonly name: string;
  readonly created: Times;
  readonly deleted: Times;
  id: TopicId | null;
  partitions: readonly number[];
}

export interface Commit extends Times {
  readonly group: string;
  readonly topic: TopicId;
  readonly offset: Offset;
}

export class History {
  readonly lanes: PartitionHistory[] = [];
  readonly topics: TopicHistory[] = [];
  readonly commits: Commit[] = [];
  /** Issued producer ids, with the trace position of each response. */
  readonly producers: { readonly told: number; readonly producerId: ProducerId }[] = [];
}

export const endOf = (lane: PartitionHistory): number => {
  const last = lane.batches.at(-1);
  return last === undefined ? 0 : last.base + last.values.length;
};

/** The value expected at `offset`, if it was sent before `cut`. */
export function valueAt(lane: PartitionHistory, offset: number, cut: number): string | undefined {
  const batch = lane.batches.findLast(({ base }) => base <= offset);
  return batch === undefined || batch.asked > cut ? undefined : batch.values[offset - batch.base];
}

export function bytesOf({ producerId }: PartitionHistory, { base, timestamp, values }: SentBatch): Uint8Array {
  const builder = new BatchBuilder();
  for (const value of values) builder.add(timestamp, null, value);
  return builder.finish(crc32c, { producer: { producerId, producerEpoch: id(0), baseSequence: base } });
}
