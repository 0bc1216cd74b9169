/** Internal request API for delayed messages. */

import type { Delegation } from '../model/access.ts';
import type { Findings, ReviewQuery } from '../model/delegations.ts';
import type { TopicId } from '../model/ids.ts';
import type { DueKey, ScheduleHandle } from '../model/schedule.ts';
import type { HalfMessageReply, HalfMessageRequest } from './half-messages.ts';
import type { RepeatsReply, RepeatsRequest } from './repeats.ts';
import type { TopicIdPartition } from './topic-id-partition.ts';
import type { ValidateOnly } from './validate-only.ts';

/** Later messages to the topic with the same id are dropped for `windowMs`. */
export interface DeduplicationId {
  readonly id: string;
  readonly windowMs: number;
}

/** Stores records and appends each to the partition when it is due. All are accepted, or none. */
export interface ScheduleRequest extends TopicIdPartition {
  readonly call: 'schedule';
  /** One uncompressed record batch. Delivering a record reads its whole batch, so small batches are better. */
  readonly batch: Uint8Array;
  /** The due time of each record, in ms since the Unix epoch. */
  readonly times: readonly number[];
  /** `times` are delays from now on the scheduler's clock. */
  readonly relative?: boolean;
  /** Added by the broker: `times` are the ends of delays, and this is the sending node's time. Otherwise they are dates. */
  readonly delayedAt?: number;
  /** Makes retries safe: a recent request with the same token is not scheduled again. */
  readonly token?: string;
  /** One per record. */
  readonly ids?: readonly DeduplicationId[];
  /** Added by the broker: the sender, and the rights that it needs when the records are due. */
  readonly delegation?: Delegation | undefined;
  /** Added by the broker: a protocol's own limit, which applies if `scheduler.delayMsMax` is lower. */
  readonly delayMsAllowed?: number;
}

export interface ScheduleReply {
  readonly call: 'schedule';
  /** A duplicate has the handle of the first message with its id. */
  readonly handles: readonly ScheduleHandle[];
  /** With `ids`: whether each record was dropped. */
  readonly duplicates?: readonly boolean[];
  /** With `ids` and no delay: the offset of each record, or -1 for a duplicate and one that is not known yet. */
  readonly offsets?: readonly number[];
}

export interface CancelScheduledRequest extends ScheduleHandle, ValidateOnly {
  readonly call: 'cancelScheduled';
}

export interface RescheduleRequest extends ScheduleHandle {
  readonly call: 'reschedule';
  readonly to: number;
  /** `to` is a delay from now on the scheduler's clock. */
  readonly relative?: boolean;
}

export interface RescheduleReply {
  readonly call: 'reschedule';
  /** Replaces the old handle. */
  readonly handle: ScheduleHandle;
}

/** Lists waiting messages in due order. A page of large messages may be shorter than `countMax`. */
export interface ListScheduledRequest extends TopicIdPartition {
  readonly call: 'listScheduled';
  readonly after?: DueKey;
  /** Internal. Lists only the message with this id. */
  readonly id?: number;
  /** Internal. Lists only messages that may have one of these `message-id`s. The topic must have had a key index. */
  readonly messageIds?: readonly string[];
  readonly countMax: number;
}

export interface ListScheduledReply {
  readonly call: 'listScheduled';
  /** Number of messages that wait for this partition. */
  readonly total: number;
  readonly handles: readonly ScheduleHandle[];
  /** The `after` that continues a search by `id`, whose work per request is bounded. */
  readonly next?: DueKey;
  /** How many of the leading `messageIds` the page covers. */
  readonly answered?: number;
  /** One record per handle; empty if there are none. */
  readonly batch: Uint8Array;
}

export interface ScheduledCount extends TopicIdPartition {
  readonly messages: number;
  /** The earliest due time. */
  readonly deliverAt: number;
}

export interface CountScheduledReply {
  readonly call: 'countScheduled';
  /** The partitions that have waiting messages. */
  readonly parts: readonly ScheduledCount[];
  /** The topics in `parts` whose messages the caller may count, but not list. */
  readonly unreadable?: readonly TopicId[];
  /** The topics that have repeating messages. */
  readonly repeating?: readonly TopicId[];
  /** Internal: how many repeating messages each of those topics has. */
  readonly repeatCounts?: readonly (readonly [topic: TopicId, count: number])[];
  /** The topics with due messages that have left `parts`, and may not be in their partitions yet. */
  readonly appending?: readonly TopicId[];
  readonly findings?: Findings;
  /** The bytes that wait for each partition. */
  readonly sizes?: readonly (readonly [topic: TopicId, bytes: number])[];
}

export type SchedulingRequest =
  | HalfMessageRequest
  | RepeatsRequest
  | ScheduleRequest
  | CancelScheduledRequest
  | RescheduleRequest
  | ListScheduledRequest
  /** Both fields are internal. `review` asks for `findings` about the messages without a recorded user. */
  | { readonly call: 'countScheduled'; readonly review?: ReviewQuery; readonly sizes?: true };

export type SchedulingReply =
  | HalfMessageReply
  | RepeatsReply
  | ScheduleReply
  | { readonly call: 'cancelScheduled' }
  | RescheduleReply
  | ListScheduledReply
  | CountScheduledReply;
