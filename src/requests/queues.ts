/** The internal requests for queues. */

import type { Principal } from '../model/access.ts';
import type { Fault } from '../model/faults.ts';
import type { Offset, PartitionIndex, TopicId } from '../model/ids.ts';
import type { KeepLimits } from '../model/kept-jobs.ts';
import type { MessageContent, NewMessage, PublishOutcome } from '../model/message.ts';
import type { RecordOrigin } from '../model/plugins.ts';
import type {
  Delivery,
  HeldMessage,
  MessageLease,
  MessageState,
  QueueRef,
  QueueReport,
  QueueSettings,
  Settlement,
} from '../model/queue.ts';
import type { OffsetAt } from './topic-id-partition.ts';
import type { KeptForUndo, ValidateOnly } from './validate-only.ts';

export interface QueueDeclaration {
  /** Merged into the settings of an existing queue. `ordered` and `priorityMax` cannot change. */
  readonly settings?: Partial<QueueSettings>;
  /** Allows `settings` to change `ordered`. Messages that are leased stay leased. */
  readonly reorders?: boolean;
  /** Where a new partition queue starts; by default at the beginning. */
  readonly from?: OffsetAt | number;
  /** `from` is not for a partition that was added later. If it may be one, a missing queue is `UNKNOWN_QUEUE`. */
  readonly unlessAdded?: boolean;
  /** For a connection that serves several users. By default the connection's user declares the queue. */
  readonly principal?: Principal;
  /** The version of the named queues' definitions that `settings` come from. A later definition overrides them. */
  readonly definitionsVersion?: number;
}

interface Call<Name extends string> {
  readonly call: Name;
  readonly queue: QueueRef;
}

export interface AcquireRequest extends Call<'acquire'> {
  /** Declares the queue first. */
  readonly declare?: QueueDeclaration;
  readonly messagesMax: number;
  /** The last message may exceed it, or with `raw` the first batch. */
  readonly bytesMax: number;
  readonly waitMs: number;
  /** Overrides the queue's setting. 0 binds the leases to the connection. */
  readonly leaseMs?: number;
  /** Lets `settle`, `cancelAcquire` and `releaseLeases` identify the consumer, from any connection. */
  readonly owner?: string;
  /** Partition queues: return the stored `batches` instead of `messages`. */
  readonly raw?: boolean;
  /** Also delivers the records of open and aborted transactions. */
  readonly uncommitted?: boolean;
  /** Ordered queues: also lease the messages that wait only behind those of this reply. The consumer keeps their order. */
  readonly takesRuns?: boolean;
  /** The owner has lost the reply to its last request, if any. Those leases end first, without counting as deliveries. */
  readonly resumes?: boolean;
  /** Job queues: leases only the jobs with these names. */
  readonly names?: readonly string[];
  /** A lease counts as a delivery only once a settlement has brought its `stallsMax`. */
  readonly reportsStarts?: boolean;
}

export interface AcquireReply {
  readonly call: 'acquire';
  readonly messages: readonly Delivery[];
  /** In offset order. They may include records that were not acquired. */
  readonly batches: readonly Uint8Array[];
  readonly leases: readonly MessageLease[];
  readonly leaseMs: number;
  /** Set if the message is a suspect, for which the other parts of the queue must make way. */
  readonly suspect?: { readonly position: number; readonly quietMs: number };
  /** The wait has ended early, because a suspect waits for the consumer. The polls of the other parts should end too. */
  readonly isBusy?: boolean;
}

export interface SettleRequest extends Call<'settle'> {
  readonly owner?: string;
  readonly settlements: readonly Settlement[];
  /** Moves the acked messages to this topic, exactly once. The topic is created if necessary. */
  readonly moveTo?: string;
  /** The request gets no response, unless its connection refuses it. It is for the action `start`. */
  readonly silent?: boolean;
}

export interface SettleReply {
  readonly call: 'settle';
  /**
   * `isReplaced`: a nack has ended its job, because a later job with the same id takes its place.
   * `reportFault`: the settlement has taken effect, but its report was not stored.
   */
  readonly outcomes: readonly (
    | { readonly leaseId: number; readonly isReplaced?: boolean; readonly reportFault?: Fault }
    | { readonly fault: Fault }
  )[];
}

/** Lists the messages that the queue holds, from a position on. Without a state, it lists those of any. */
export interface BrowseRequest extends Call<'browseQueue'> {
  /**
   * In place of listing messages: the reply has the `count` of these positions that are unfinished. If it is empty and
   * `state` is a final one, `count` is that of the jobs in the state whose records wait for disk space.
   */
  readonly among?: readonly number[];
  readonly state?: MessageState;
  readonly from: number;
  readonly messagesMax: number;
}

/**
 * Cancels a message, or makes it ready now. `remove` spares a running one, and leaves no record of a job. The message is
 * named by its position, or in a job queue by its id.
 */
export interface ChangeMessageRequest extends Call<'changeMessage'>, KeptForUndo {
  readonly action: 'cancel' | 'retry' | 'remove';
  readonly position?: number;
  readonly id?: string;
}

export interface FindJobsRequest extends Call<'findJobs'> {
  /** Distinct. */
  readonly ids: readonly string[];
  /** For a single id that the queue does not hold: also look among the finished jobs. */
  readonly withFinished?: boolean;
}

/** What an outcome queue counts: all the jobs that it keeps, or the one at an offset. */
export type KeptQuery = 'all' | number;

/** Adds each message whose `message-id` is not that of an unfinished job. */
export interface AddJobsRequest extends Call<'addJobs'> {
  readonly topic: TopicId;
  readonly messages: readonly MessageContent[];
  /** One for each message. */
  readonly delaysMs: readonly number[];
  /** Added by the broker, for interceptors. */
  readonly origin?: RecordOrigin;
}

/** Asks whether records that the client has just produced have become jobs. */
export interface ConfirmJobsRequest extends Call<'confirmJobs'> {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly offsets: readonly number[];
}

/** Where the record of a job is. */
export interface JobPlace {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly offset: Offset;
}

/** Adds jobs to those of a watcher, and waits until one of them has ended. It ends the watcher's earlier request. */
export interface AwaitJobsRequest extends Call<'awaitJobs'> {
  readonly watcher: string;
  /** Otherwise an unknown watcher is refused with UNKNOWN_MEMBER, and must begin again. */
  readonly isNew: boolean;
  readonly jobs: readonly JobPlace[];
  /** Whether it wants the results and errors, or only the states. */
  readonly reports: boolean;
  readonly waitMs: number;
}

export type MessageRequest =
  | BrowseRequest
  | ChangeMessageRequest
  | FindJobsRequest
  | Call<'countJobs'>
  | AddJobsRequest
  | ConfirmJobsRequest
  | AwaitJobsRequest;

/** Requests for one queue. */
export type SingleQueueRequest =
  | MessageRequest
  | AcquireRequest
  | SettleRequest
  /** Also trims an outcome queue. Only the coordinator of its job queue gives `keep` or `counts`. */
  | (Call<'declareQueue'> & QueueDeclaration & { readonly keep?: KeepLimits; readonly counts?: KeptQuery })
  | Call<'describeQueue'>
  | (Call<'deleteQueue'> & KeptForUndo)
  /** Drops all messages that are not leased. */
  | (Call<'purgeQueue'> & ValidateOnly & KeptForUndo)
  /**
   * Restarts a partition queue at another offset and voids its leases.
   * Only a mirror gives `unfinished`: the ascending offsets before `to` that stay.
   * Only RocketMQ gives `advances`: the id of a queue that moves forward to `to`, and keeps its later messages as they are.
   * The request has no effect on a queue with another id, which has been reset since.
   */
  | (Call<'resetQueue'> &
      KeptForUndo &
      ValidateOnly & {
        readonly to: OffsetAt | number;
        readonly unfinished?: readonly number[];
        readonly advances?: number;
      })
  | (Call<'unparkQueue'> & { readonly action: 'retry' | 'dead-letter' })
  /** Lists unfinished messages from a position on, without leasing them. An empty list marks the end. */
  | (Call<'peekQueue'> & { readonly from: number; readonly messagesMax: number })
  /** Finishes messages whatever their state, like an ack. See {@link SettleRequest.moveTo}. */
  | (Call<'removeMessages'> &
      ValidateOnly &
      KeptForUndo & { readonly positions: readonly number[]; readonly moveTo?: string })
  /** A bound native indexed queue receives every later record of the topic, or those from the timestamp `since` on. */
  | (Call<'bind'> & { readonly topic: TopicId; readonly since?: number })
  | (Call<'unbind'> & { readonly topic: TopicId })
  /** Publishes to topics that the queue is bound to, and reports QUEUE_FULL for messages that it refuses. */
  | (Call<'enqueue'> & { readonly messages: readonly NewMessage[] })
  /** Completes the owner's waiting `acquire` requests. `abandoned`: the sender no longer reads their replies. */
  | (Call<'cancelAcquire'> & { readonly owner: string; readonly abandoned?: boolean })
  /** Also returns the owner's messages to the queue. */
  | (Call<'releaseLeases'> & { readonly owner: string });

export type QueueRequest =
  | SingleQueueRequest
  /** Lists the native queues, or those of an extension. `brief` leaves out the details that a `name` asks for. */
  | {
      readonly call: 'listQueues';
      readonly name?: string;
      readonly extension?: string;
      readonly brief?: true;
      /** Internal: only the queues of RocketMQ's POP groups. */
      readonly popOnly?: true;
      /** Internal: the queue is being deleted, and so are its parts in topics that are kept for undo. */
      readonly dropsDormant?: { readonly undo: string | undefined };
    }
  | { readonly call: 'queueCommand'; readonly extension: string; readonly scope: string; readonly command: unknown };

type Replies<Name extends string, Fields = unknown> = Name extends string ? { readonly call: Name } & Fields : never;

export type QueueReply =
  | AcquireReply
  | SettleReply
  | Replies<'declareQueue', { readonly report: QueueReport; readonly count?: number }>
  | Replies<'describeQueue', { readonly report: QueueReport; readonly partitionsAtStart?: number | undefined }>
  | Replies<'resetQueue', { readonly report: QueueReport }>
  | Replies<'deleteQueue' | 'purgeQueue' | 'unparkQueue' | 'removeMessages', { readonly count: number }>
  | Replies<'peekQueue', { readonly messages: readonly Delivery[] }>
  /** `next` is the position that continues the list, unless it has ended. */
  | Replies<
      'browseQueue',
      { readonly messages: readonly HeldMessage[]; readonly next?: number; readonly count?: number }
    >
  /**
   * After a removal by id, `remaining` may list the final states in which a job with that id may have ended. If nothing was
   * changed, it also tells whether one is running.
   */
  | Replies<'changeMessage', { readonly changed: boolean; readonly remaining?: readonly MessageState[] }>
  /** Without `counts`, the client must count each state by itself. */
  | Replies<'countJobs', { readonly counts?: Readonly<Record<MessageState, number>> }>
  /**
   * `runs` covers the leading ids, at least one. It has the run of each one's latest job, if that is known, or the empty string.
   * With `isFinished`, `messages` has the latest stored record of a finished job that is kept, or no such job has finished.
   */
  | Replies<
      'findJobs',
      { readonly messages: readonly HeldMessage[]; readonly runs: readonly string[]; readonly isFinished?: boolean }
    >
  /** `tokens` is set if a job was not added. It has that of the job with each id, or the empty string. */
  | Replies<'addJobs' | 'confirmJobs', { readonly added: readonly boolean[]; readonly tokens?: readonly string[] }>
  /** The messages have no data. The client must look up the jobs that are `gone`. */
  | Replies<'awaitJobs', { readonly messages: readonly HeldMessage[]; readonly gone: readonly JobPlace[] }>
  | Replies<'enqueue', { readonly outcomes: readonly PublishOutcome[] }>
  | Replies<'bind' | 'unbind' | 'cancelAcquire' | 'releaseLeases'>
  | Replies<'listQueues', { readonly queues: readonly QueueReport[] }>
  | Replies<'queueCommand', { readonly result: unknown }>;
