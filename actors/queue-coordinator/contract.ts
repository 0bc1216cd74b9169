/**
 * The messages of a queue coordinator. It stops when it loses its state or its leadership, so a `down` tells a watcher
 * that its consumers, connection-bound leases and transient queues are gone, unless the reason is `moved`.
 */

import type { Address } from '../../runtime/actor.ts';
import type { Client } from '../../src/core/delivery/suspects.ts';
import type { Principal } from '../../src/model/access/access.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { PartitionQueueRef, QueueRef, QueueSettings } from '../../src/model/queues/queue.ts';
import type { Holders } from '../../src/model/topics/erasure.ts';
import type { Holder } from '../../src/model/topics/holders.ts';
import type { QueueReply, QueueRequest } from '../../src/requests/calls/queues.ts';
import type { PartitionIdentity } from '../partition/contract.ts';

/** Request number of a sender that wants no reply. */
export const NO_REPLY = 0;

/** In place of an extension's name: the command is a `ReviewQuery` for all recorded users of the coordinator. */
export const REVIEW_COMMAND = 'review';

/** In place of an extension's name: the command is answered as soon as the coordinator serves requests. */
export const PROBE_COMMAND = 'probe';

/** In place of an extension's name: the result is the `TopicSizes` of the copies that count against the limits of apps. */
export const COPIES_COMMAND = 'copies';

/** In place of an extension's name: the command is a list of `PopGroup`s, and the result says which are in use. */
export const POP_USE_COMMAND = 'popUse';

/** In place of an extension's name: the command is a `BacklogQuery`, and the result its `Backlogs`. */
export const BACKLOGS_COMMAND = 'backlogs';

/** In place of an extension's name: the command is a {@link SuspectNotice}, and the result a {@link SuspectAnswer}. */
export const SUSPECT_COMMAND = 'suspect';

/** A consumer is about to get a suspect from this part of a named queue, or has got it. */
export interface SuspectNotice extends Client {
  readonly part: QueueRef;
  readonly position: number;
  readonly quietMs: number;
}

export interface SuspectAnswer {
  /** The consumer holds a message of another part that rules the suspect out for now. */
  readonly isBusy: boolean;
  /** The suspect is still leased, and its quiet time lasts. */
  readonly isQuiet: boolean;
}

/** In place of an extension's name: the command is a {@link ReturnCommand}, and the result is {@link Returned}. */
export const RETURN_COMMAND = 'return';

/** Returns what the coordinator keeps for an undo entry. A deleted native queue is declared with `settings` and `runAs`. */
export interface ReturnCommand {
  readonly undo: string;
  readonly validateOnly: boolean;
  readonly settings?: Partial<QueueSettings>;
  readonly runAs?: Principal;
}

/** Numbers of messages. `repeated` ones were finished after the action, and `skipped` ones before it. */
export type Returned = Readonly<Record<'returned' | 'repeated' | 'skipped', number>>;

/** From the controller, before it ends this epoch → `handedOver`, or the coordinator stops. See hand-over/departure.ts. */
export interface HandOverRequest {
  readonly type: 'handOver';
  readonly request: number;
  /** `wait` has no response. It is repeated for as long as the controller waits for any coordinator. */
  readonly step: 'finish' | 'leave' | 'wait';
  readonly epoch: number;
}

/** How long the controller waits for each step while a node is failing, since the failover waits too. */
export const HAND_OVER_STEP_MS = 2_000;
/** How long it otherwise waits for both steps. That is half of the time that a node has to stop. */
export const HAND_OVER_MS_MAX = 10_000;
/** How long the successor of a coordinator and its clients wait for each other. */
export const RETURN_MS_MAX = HAND_OVER_MS_MAX + 5_000;
/** The pause after a fault with `moved`. The old node holds requests until the successor is known, so few are repeated. */
export const MOVE_RETRY_MS = 20;

/** → `queueReply` or `refused` */
export interface QueueCoordinatorRequest {
  readonly type: 'queueRequest';
  readonly request: number;
  readonly principal?: Principal;
  /** The version of the rules under which the sender has authorized the request. */
  readonly rightsVersion?: number;
  /** The client behind an `acquire`. */
  readonly origin?: RecordOrigin;
  readonly ask: QueueRequest;
}

export type QueueCoordinatorResponse =
  | { readonly type: 'queueReply'; readonly request: number; readonly reply: QueueReply }
  | { readonly type: 'refused'; readonly request: number; readonly fault: Fault };

/** From a partition that is about to delete records → `retentionAnswer`, or nothing. Group coordinators get it too. */
export interface RetentionQuery {
  readonly type: 'retentionQuery';
  readonly request: number;
  readonly log: PartitionId;
  readonly identity: PartitionIdentity | null;
  readonly begin: number;
  /** The records from here up to `begin` are hidden for an undo. */
  readonly keptFrom?: number;
  readonly end: number;
  /** Retention would delete the `expiredBytes` below this offset. */
  readonly before: number;
  readonly expiredBytes: number;
  /** For the first segments below `before`: their end, and the age in ms that all records up to there have. */
  readonly ages?: readonly (readonly [end: number, ageMs: number])[];
  /** Records below this offset must go even if they are unconsumed. */
  readonly dropBefore: number;
  /** `dropBefore` does not apply to native queues and components. Release 0.6.0 ignores it. */
  readonly sparesWork?: true;
  /** The same for the guests of the topic's app, while that is short of room. */
  readonly guestsDropBefore?: number;
  /** The groups whose committed offsets hold no records, because their POP queues do. */
  readonly popGroups?: readonly string[];
  /** Consumer groups, share groups and POP groups hold nothing. Release 0.6.0 ignores it, and so keeps more. */
  readonly isWorkOnly?: boolean;
  /** Messages that are only kept for undo hold nothing. */
  readonly ignoresKept?: true;
  /** Asks instead how many unfinished messages of queues and components the deleted offsets from `begin` up to `end` had. */
  readonly countsLosses?: true;
  /** Asks instead for the first offset that has yet to be routed. Any replica may send this. */
  readonly isRoutingOnly?: true;
  /** Asks instead which of the offsets from `begin` up to `end` are needed. Any replica may send this. */
  readonly erasure?: ErasureQuery;
}

export interface ErasureQuery {
  readonly holders: Holders;
  /** Otherwise a spilled page holds every offset between its lowest and its highest. */
  readonly readsPages: boolean;
  /** The leader epoch of the log that the sender knows, or 0. */
  readonly epoch: number;
}

export interface RetentionAnswer {
  readonly type: 'retentionAnswer';
  readonly request: number;
  /** The lowest offset that the coordinator needs, at most the query's `end`. */
  readonly lowest: number;
  /** The same for what counts against `unconsumedBytesMax`. Absent if that is `lowest`. */
  readonly counted?: number;
  /** Some of the consumers that need records below the query's `before`. */
  readonly holders?: readonly Holder[];
  /** The native queues that read other partitions of the topic through this coordinator, and those that read this log. */
  readonly readers?: readonly string[];
  readonly started?: readonly string[];
  /** The answer to `countsLosses`. */
  readonly lost?: number;
  /** The RocketMQ groups that have a POP queue in the log. Absent if this coordinator has none. */
  readonly popGroups?: readonly string[];
  readonly erasure?: {
    /** Whether the deciding queue is here, and consumes the log. */
    readonly isConsumed: boolean;
    /** The needed offsets below `lowest`, from the query's `begin` on. Null if there are none. */
    readonly bits: Uint8Array | null;
    /** Changes with the pages that were not read. 0 if there are none. */
    readonly unread: number;
  };
}

export const queueCoordinatorAddress = (
  node: Address['node'],
  log: PartitionId,
): Address<QueueCoordinatorRequest | RetentionQuery | HandOverRequest> => ({
  node,
  name: `queue-coordinator/${log}`,
  incarnation: 0,
});

/** How often a purge looks whether its queue has finished trimming. */
export const PURGE_RETRY_MS = 20;

/** With a {@link KeptPart}, adds it. With a `topic`, lists the names and settings of that topic's partition queues. */
export const KEPT_PART_COMMAND = 'keptPart';

/** A partition queue for a topic that is kept for undo. */
export interface KeptPart {
  readonly ref: PartitionQueueRef;
  readonly settings: QueueSettings;
  readonly start: readonly [PartitionId, number];
}
