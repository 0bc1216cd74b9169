/** Queues: their identity, placement and settings, and the leases that consumers hold on their messages. */

import { fnv1a } from '../../base/text.ts';
import type { RecordOrigin } from '../components/plugins.ts';
import { id, type Offset, type PartitionId, type PartitionIndex, type TopicId } from '../ids.ts';
import type { PublishedMessage } from '../message.ts';

/** Partitions 33..48 hold queue state. These numbers and both placement functions are part of the storage format. */
export const FIRST_QUEUE_PARTITION = 33;
export const QUEUE_PARTITIONS = 16;
/** The internal partition to which all coordinators copy records that would otherwise block retention. */
export const RELOCATION_LOG: PartitionId = id(57);

export const coordinatorOfPartition = (partition: PartitionId): PartitionId =>
  id(FIRST_QUEUE_PARTITION + ((partition + QUEUE_PARTITIONS - 1) % QUEUE_PARTITIONS));

/** @param scope a virtual host, an MQTT client id, or the name of a queue that has no scope. */
export const coordinatorOfScope = (scope: string): PartitionId =>
  id(FIRST_QUEUE_PARTITION + (fnv1a(scope) % QUEUE_PARTITIONS));

/** A partition queue consumes every record of one partition. A message's position is its offset. */
export interface PartitionQueueRef {
  readonly name: string;
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
}

/** An indexed queue holds references to the records that were routed to it, and numbers their positions itself. */
export interface IndexedQueueRef {
  readonly name: string;
  /** The coordinator extension that owns the queue. Absent for native queues. */
  readonly extension?: string;
  /** Queues of one scope share a coordinator. */
  readonly scope?: string;
}

export type QueueRef = PartitionQueueRef | IndexedQueueRef;

/** The delay before a nacked message is delivered again. The last delay of a list repeats. */
export type Backoff =
  | { readonly type: 'fixed'; readonly delayMs: number }
  | { readonly type: 'exponential'; readonly initialMs: number; readonly maxMs: number }
  | { readonly type: 'list'; readonly delaysMs: readonly number[] };

/** The settings of a queue. -1 disables a limit. The page on topic and queue settings gives the defaults. */
export interface QueueSettings {
  /** Default duration of a timed lease. */
  readonly leaseMs: number;
  /** A message that fails this many deliveries is a poison message. */
  readonly deliveriesMax: number;
  /** Messages that are leased, wait for a retry or wait behind their key. */
  readonly unackedMax: number;
  readonly backoff: Backoff;
  /** Created on first use. If empty, dead letters are counted and discarded. */
  readonly deadLetterTopic: string;
  readonly deadLetterExpired: boolean;
  /** Expiry relative to the later of the record's timestamp and its append. The `expires-at` header applies as well. */
  readonly messageTtlMs: number;
  /** `key`: one unacked message per key; messages without a key are unordered. `all`: one per queue. */
  readonly ordered: 'none' | 'key' | 'all';
  /** `park` keeps a poison message, and so holds back its key. `block` also stops the queue. See `queues.unpark`. */
  readonly poison: 'dead-letter' | 'park' | 'block';
  readonly paused: boolean;
  /** Refuses a deletion, a purge, a reset that skips messages, and a lower limit that would drop some. */
  readonly protected: boolean;
  readonly messagesPerSecondMax: number;
  readonly bytesPerSecondMax: number;
  /** Only the longest-standing consumer receives messages. */
  readonly singleActiveConsumer: boolean;
  /** An SQL92 condition on the headers. Messages that do not match count as consumed. */
  readonly filter: string;
  /** Indexed queues: the highest value of the `priority` header that is distinguished, up to 255. */
  readonly priorityMax: number;
  /** Indexed queues: limits on the ready messages and the bytes of their values. */
  readonly lengthMax: number;
  readonly lengthBytesMax: number;
  /** `drop-unsent` spares messages that were delivered before. */
  readonly overflow: 'drop-head' | 'drop-unsent' | 'reject-publish' | 'reject-publish-dlx';
  /** Indexed queues: the messages that may be leased at once, by all workers together. */
  readonly concurrencyMax: number;
  /** Indexed queues: the same for each key. Messages without a key are not limited. */
  readonly keyConcurrencyMax: number;
  /** Indexed queues: the deliveries in any period of `rateWindowMs`, to all workers together. */
  readonly rateMax: number;
  readonly rateWindowMs: number;
  /** A job queue, which records what becomes of each message. `client.jobs()` sets it. */
  readonly jobs: boolean;
  /** Job queues: how many completed jobs are kept, and for how long. The same limits apply to cancelled jobs. */
  readonly keepCompletedMax: number;
  readonly keepCompletedMs: number;
  /** Job queues: how many failed jobs are kept, and for how long. */
  readonly keepFailedMax: number;
  readonly keepFailedMs: number;
}

/** The settings that need one coordinator for the whole queue. */
export const WHOLE_QUEUE_DEFAULTS = {
  jobs: false,
  concurrencyMax: -1,
  keyConcurrencyMax: -1,
  rateMax: -1,
  rateWindowMs: 1_000,
  keepCompletedMax: -1,
  keepCompletedMs: -1,
  keepFailedMax: -1,
  keepFailedMs: -1,
};
export const WHOLE_QUEUE_NAMES = Object.keys(WHOLE_QUEUE_DEFAULTS) as readonly (keyof typeof WHOLE_QUEUE_DEFAULTS)[];

/** The name of one of those that the settings use. */
export const wholeQueueSettingIn = (settings: Partial<QueueSettings> | undefined): string | undefined =>
  WHOLE_QUEUE_NAMES.find((name) => settings?.[name] !== undefined && settings[name] !== WHOLE_QUEUE_DEFAULTS[name]);

export const QUEUE_DEFAULTS: QueueSettings = {
  leaseMs: 30_000,
  deliveriesMax: 5,
  unackedMax: 20_000,
  backoff: { type: 'fixed', delayMs: 0 },
  deadLetterTopic: '',
  deadLetterExpired: false,
  messageTtlMs: -1,
  ordered: 'none',
  poison: 'dead-letter',
  paused: false,
  protected: false,
  messagesPerSecondMax: -1,
  bytesPerSecondMax: -1,
  singleActiveConsumer: false,
  filter: '',
  priorityMax: 0,
  lengthMax: -1,
  lengthBytesMax: -1,
  overflow: 'drop-head',
  ...WHOLE_QUEUE_DEFAULTS,
};

export type DeadLetterReason = 'rejected' | 'delivery-limit' | 'expired' | 'overflow';

export interface Delivery extends PublishedMessage {
  readonly position: number;
  /** The acquire time in Unix ms, raised above earlier ids of the message or ordered queue. A fencing token. */
  readonly leaseId: number;
  /** 1 for the first delivery. */
  readonly deliveryCount: number;
  /** Also set if a delivery may have been forgotten in a recovery. */
  readonly redelivered: boolean;
  /** The value that the extension's matcher attached, or 0. */
  readonly tag: number;
}

/** A lease on the positions `first` to `last`, inclusive. */
export interface MessageLease {
  readonly first: number;
  readonly last: number;
  readonly deliveryCount: number;
  readonly leaseId: number;
}

export const isRedelivery = ({ deliveryCount }: Pick<MessageLease, 'deliveryCount'>): boolean => deliveryCount > 1;

/** Applies to all of the positions `first` to `last`, or fails with STALE_LEASE and applies to none. */
export interface Settlement {
  readonly first: number;
  readonly last: number;
  /** If absent, the lease must belong to the request's `owner`. */
  readonly leaseId?: number;
  /** `release` returns a message without counting the delivery. `reject` dead-letters it. `start` only brings `stallsMax`. */
  readonly action: 'ack' | 'nack' | 'release' | 'reject' | 'extend' | 'start';
  /** Says that a handler has begun, and how many of the message's leases may end unsettled without counting. */
  readonly stallsMax?: number;
  /** `nack`: overrides the backoff. `release`: postpones the message. `extend`: the new duration from now, by default the queue's `leaseMs`. */
  readonly delayMs?: number;
  /** `extend`: replace the lease id. */
  readonly renewId?: boolean;
  /** Error text for the dead letter. */
  readonly reason?: string;
  /** For one message of a job queue: what its worker has to tell about this attempt. */
  readonly report?: Uint8Array;
}

/** `delayed` is before the first attempt, and `retrying` between two. Only job queues remember the last two states. */
export const MESSAGE_STATES = [
  'delayed',
  'waiting',
  'running',
  'retrying',
  'failed',
  'completed',
  'cancelled',
] as const;
export type MessageState = (typeof MESSAGE_STATES)[number];
export const REMOVABLE_STATES = MESSAGE_STATES.filter((state) => state !== 'running');

/** That of a message which is not in its topic yet. */
export const NO_OFFSET = -1 as Offset;

/** A message that a queue still has. If it is finished, its copy has yet to be written. */
export interface HeldMessage extends PublishedMessage {
  /** -1 for a job that is in a scheduler, like its offset. */
  readonly position: number;
  readonly state: MessageState;
  readonly attempts: number;
  /** The end of its delay, lease or backoff, in Unix ms; otherwise 0. */
  readonly until: number;
  /** The latest error, and the short forms of attempt-history.ts. */
  readonly error: string;
  readonly history: string;
  readonly worker?: RecordOrigin;
  /** For a job: see `runOf`. */
  readonly run?: string;
}

/** Totals since the queue was declared. */
export interface QueueTotals {
  delivered: number;
  acked: number;
  retried: number;
  expired: number;
  deadLettered: number;
  /** Purged, refused by a length limit, deleted by retention, or dead without a dead-letter target. */
  dropped: number;
}

export const QUEUE_WORKERS_LISTED_MAX = 1_000;

/** A connection that holds messages of a queue, or has recently asked for some. */
export interface QueueWorker extends RecordOrigin {
  /** Identifies the connection. */
  readonly id: string;
  readonly leased: number;
}

export interface QueueReport {
  readonly queue: QueueRef;
  readonly id: number;
  readonly settings: QueueSettings;
  /** For a partition queue this counts offsets, including those of markers and compacted records. */
  readonly ready: number;
  readonly leased: number;
  readonly delayed: number;
  /** The delayed jobs, if there are any. `delayed` counts the messages that wait for a retry. */
  readonly scheduled?: number;
  readonly parked: number;
  /** Why the broker cannot move dead letters, while some are parked for that. */
  readonly parkedReason?: string;
  readonly consumers: number;
  readonly workerCount?: number;
  /** Reported only for a queue that the request names. */
  readonly workers?: readonly QueueWorker[];
  /** The timestamp of the oldest unfinished message. Reported only for a queue that the request names. */
  readonly oldestTimestamp?: number;
  /** The lowest unfinished position. */
  readonly start: number;
  /** The topics to which a native indexed queue is bound. */
  readonly bindings: readonly TopicId[];
  readonly totals: Readonly<QueueTotals>;
}
