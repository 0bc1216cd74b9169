/** Requests and responses of the scheduler actor, and its placement. */
import type { Address } from '../../runtime/actor.ts';
import type { Fault } from '../../src/model/faults.ts';
import {
  FIRST_SCHEDULER_PARTITION,
  id,
  type PartitionId,
  SCHEDULER_PARTITIONS,
  type TopicId,
} from '../../src/model/ids.ts';
import type { SchedulingReply, SchedulingRequest } from '../../src/requests/calls/scheduling.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';

/** → `schedulingDone` or `refused`. The scheduler takes ownership of a batch, which must not be in arena memory. */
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

/**
 * Keeps the topic's repeating messages and deduplication ids. It also delivers their messages, to any partition, because a
 * message must be logged atomically with its tick or id.
 */
export const homeSchedulerOf = (topic: TopicId): PartitionId => schedulerOf({ topic, partition: id(0) });

/** A home scheduler numbers its messages for another scheduler's partition from here, so that a handle finds them. */
export const FIRST_GUEST_ID = 2 ** 47;

export const schedulerAddress = (node: Address['node'], log: PartitionId): Address<SchedulerRequest> => ({
  node,
  name: `scheduler/${log}`,
  incarnation: 0,
});
