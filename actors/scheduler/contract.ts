/** Requests and responses of the scheduler actor, and its placement. */
import type { Address } from '../../runtime/actor.ts';
import type { Fault } from '../../src/model/faults.ts';
import { FIRST_SCHEDULER_PARTITION, id, type PartitionId, SCHEDULER_PARTITIONS } from '../../src/model/ids.ts';
import type { SchedulingReply, SchedulingRequest } from '../../src/requests/scheduling.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';

/** → `schedulingDone` or `refused`. The scheduler takes ownership of a batch, which must not be in leased memory. */
export interface SchedulerRequest {
  readonly type: 'scheduling';
  readonly request: number;
  readonly ask: SchedulingRequest;
}

export type SchedulerResponse =
  | { readonly type: 'schedulingDone'; readonly request: number; readonly reply: SchedulingReply }
  | { readonly type: 'refused'; readonly request: number; readonly fault: Fault };

export interface SchedulerLimits {
  readonly delayMsMax: number;
  /** Waiting messages per scheduler. */
  readonly messagesMax: number;
  /** Check-backs of half messages. */
  readonly checkAfterMs: number;
  readonly checkIntervalMs: number;
  readonly checksMax: number;
}

export const SCHEDULERS = Array.from({ length: SCHEDULER_PARTITIONS }, (_, index) =>
  id<PartitionId>(FIRST_SCHEDULER_PARTITION + index),
);

/** Part of the storage format. */
export const schedulerOf = ({ topic, partition }: TopicIdPartition): PartitionId =>
  id(FIRST_SCHEDULER_PARTITION + ((topic + partition) % SCHEDULER_PARTITIONS));

export const schedulerAddress = (node: Address['node'], log: PartitionId): Address<SchedulerRequest> => ({
  node,
  name: `scheduler/${log}`,
  incarnation: 0,
});
