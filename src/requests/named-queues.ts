/** Internal request API for named queues, share group membership and group limits. */

import type { Fault } from '../model/faults.ts';
import type { InspectedPartitions } from '../model/group.ts';
import type { GroupLimits } from '../model/group-limits.ts';
import type { TopicId } from '../model/ids.ts';
import type { QueueDefinition, ShareSettings } from '../model/named-queue.ts';
import type { QueueRef, QueueSettings } from '../model/queue.ts';
import type { SessionOutcome, SessionStep, ShareGroupReport, ShareHeartbeat } from '../model/share-group.ts';
import type { AcquireReply, AcquireRequest } from './queues.ts';
import type { OffsetAt, TopicIdPartition } from './topic-id-partition.ts';
import type { KeptForUndo, ValidateOnly } from './validate-only.ts';

/** Changes a definition, applies it to all parts of the queue, and adds topics. Idempotent. */
export interface DefineQueueRequest {
  readonly call: 'defineQueue';
  readonly name: string;
  /** Creates a missing queue. Native queues get a dead-letter topic and a backoff; share groups follow Kafka. */
  readonly create?: 'native' | 'share';
  readonly settings?: Partial<QueueSettings>;
  readonly topics?: readonly TopicId[];
  /**
   * Where added topics start; by default at the beginning. `begin` is refused where it would run finished jobs again or
   * break the order of a key. A timestamp, where 0 means all records, is the user's choice and is not.
   */
  readonly from?: OffsetAt;
  readonly share?: Partial<ShareSettings>;
  /** Names in `settings` or `share` that return to their defaults. */
  readonly unset?: readonly string[];
  readonly validateOnly?: boolean;
}

/** Leases messages from whichever of the partitions has some. An owner runs one such request at a time. */
export interface ReceiveRequest extends Pick<AcquireRequest, 'names' | 'reportsStarts'> {
  readonly call: 'receive';
  readonly name: string;
  readonly owner: string;
  /** In order of preference; rotate them for fairness. An indexed queue ignores them. */
  readonly places: readonly TopicIdPartition[];
  readonly messagesMax: number;
  /** With 0, which the broker sets for a client over its quota, the reply is empty and immediate. */
  readonly bytesMax: number;
  readonly waitMs: number;
  /** For share consumers: returns stored batches, and applies the share settings. */
  readonly share?: boolean;
  /** With `share`: the reply waits for this many bytes, and may then have several parts for one partition. */
  readonly bytesMin?: number;
  /** The id of the owner's share session. If that ends during the wait, the request fails with UNKNOWN_MEMBER. */
  readonly session?: number | undefined;
  /** Partition queues return stored batches and leases instead of messages, which is cheaper for large requests. */
  readonly stored?: boolean;
}

export interface ReceivedPart
  extends Pick<AcquireReply, 'messages'>,
    Partial<Pick<AcquireReply, 'batches' | 'leases'>> {
  readonly queue: QueueRef;
  readonly fault?: Fault;
  /** With `reportsStarts`: none of `messages` has had a lease before, not even one that did not count. */
  readonly isNew?: boolean;
}

export interface ReceiveReply {
  readonly call: 'receive';
  readonly leaseMs: number;
  /** For a request with `reportsStarts`. */
  readonly deliveriesMax?: number;
  /** The parts with messages or an error. */
  readonly parts: readonly ReceivedPart[];
}

/** Changes the given limits and returns them all. The group need not exist. */
export interface LimitGroupRequest extends Partial<GroupLimits> {
  readonly call: 'limitGroup';
  readonly group: string;
}

export interface ShareSessionRequest extends SessionStep {
  readonly call: 'shareSession';
}

export type NamedQueueRequest =
  | ShareSessionRequest
  | DefineQueueRequest
  | ReceiveRequest
  | LimitGroupRequest
  /** Lists the created queues, and on request the `unused` definitions. With `name`, returns exactly that definition. */
  | { readonly call: 'queueDefinitions'; readonly name?: string; readonly unused?: boolean }
  /** Deletes the definition and the state of all parts. */
  | ({ readonly call: 'dropQueue'; readonly name: string } & ValidateOnly & KeptForUndo);

export type NamedQueueReply =
  | { readonly call: 'defineQueue'; readonly definition: QueueDefinition }
  | ReceiveReply
  | { readonly call: 'shareSession'; readonly leaseMs: number; readonly outcome: SessionOutcome }
  | ({ readonly call: 'limitGroup' } & GroupLimits)
  | {
      readonly call: 'queueDefinitions';
      readonly definitions: readonly QueueDefinition[];
      /** The broker's time in Unix ms, by which finished jobs age. */
      readonly now: number;
      /** For a request with `name`. */
      readonly ownedJobs?: { readonly delayMsMax: number };
      /** Likewise. Only the 0.6.0 client reads it. */
      readonly jobQuestions?: boolean;
    }
  | { readonly call: 'dropQueue' };

/** Served by the group coordinator. */
export type ShareGroupRequest =
  | ({ readonly call: 'shareHeartbeat' } & ShareHeartbeat)
  | { readonly call: 'describeShareGroup'; readonly group: string };

export type ShareGroupReply =
  | {
      readonly call: 'shareHeartbeat';
      readonly epoch: number;
      readonly heartbeatMs: number;
      readonly assignment: readonly InspectedPartitions[];
    }
  | ({ readonly call: 'describeShareGroup' } & ShareGroupReport);
