/** The calls that a queue coordinator serves for one queue, or for one part of a named queue. */
import type { Principal } from '../../model/access/access.ts';
import type { PartitionIndex, TopicId } from '../../model/ids.ts';
import type { NewMessage, PublishOutcome } from '../../model/message.ts';
import type { KeepLimits } from '../../model/queues/kept-jobs.ts';
import type {
  Delivery,
  MessageLease,
  QueueRef,
  QueueReport,
  QueueSettings,
  QueueTotals,
  QueueWorker,
  Settlement,
} from '../../model/queues/queue.ts';
import {
  call,
  destructiveCall,
  internalCall,
  internalDestructiveCall,
  type RepliesOf,
  type RequestsOf,
  ROUTINE,
} from '../call.ts';
import { maySeeGroup, need, onCluster, onQueue, onTarget, onTopics } from '../needs.ts';
import {
  clientId,
  groupName,
  many,
  offset,
  offsetAt,
  orFault,
  partitionFields,
  partitionIndex,
  topicId,
  topicName,
} from '../shapes/common.ts';
import { type Direction, splitRaw } from '../shapes/direction.ts';
import {
  contentViews,
  copied,
  deliveryRows,
  messageBytes,
  rowOf,
  sumOf,
  unpackDeliveries,
  withMessages,
} from '../shapes/messages.ts';
import { anyMap, batchOf, messagesMax, originFields, queue, queueName } from '../shapes/queue.ts';
import {
  anyString,
  faultShape,
  flag,
  type InternalShape,
  internal,
  natural,
  oneOf,
  optional,
  type Shape,
  struct,
  structOf,
  text,
  type ValueOf,
} from '../shapes/shape.ts';
import type { OffsetAt } from '../topic-id-partition.ts';
import { queueMessageCalls, READS_QUEUE } from './queue-messages.ts';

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

/** What an outcome queue counts: all the jobs that it keeps, or the one at an offset. */
export type KeptQuery = 'all' | number;

const count = natural();
const position: Shape<number | OffsetAt> = {
  read: (value, context) =>
    typeof value === 'number' ? natural().read(value, context) : offsetAt.read(value, context),
};
const partitionQueue: Shape<QueueRef> = structOf({ name: groupName, ...partitionFields });

const report = struct<QueueReport>({
  queue,
  id: natural(),
  settings: anyMap(),
  ready: count,
  leased: count,
  delayed: count,
  scheduled: optional(count),
  parked: count,
  parkedReason: optional(anyString),
  consumers: count,
  workerCount: optional(count),
  workers: optional(
    many(
      struct<QueueWorker>({
        id: anyString,
        ...originFields,
        leased: count,
      }),
    ),
  ),
  oldestTimestamp: optional(natural()),
  start: natural(),
  bindings: many(natural<TopicId>()),
  totals: struct<QueueTotals>({
    delivered: count,
    acked: count,
    retried: count,
    expired: count,
    deadLettered: count,
    dropped: count,
  }),
});

/** A client declares a queue without any of these. */
type Unsent<T> = { readonly [K in keyof T]-?: InternalShape<Exclude<T[K], undefined>> };
const declaration: Unsent<QueueDeclaration> = {
  settings: internal(),
  reorders: internal(),
  from: internal(),
  unlessAdded: internal(),
  principal: internal(),
  definitionsVersion: internal(),
};

export interface Acquiring {
  readonly queue: QueueRef;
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

export interface Acquired {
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

export const leasedBytes = (part: Pick<Acquired, 'messages'> & Partial<Pick<Acquired, 'batches'>>): number =>
  messageBytes(part) + sumOf(part.batches ?? [], ({ length }) => length);

type SettlementFields = Omit<Settlement, 'report'> & { readonly reportBytes?: number };
const settlement = struct<SettlementFields>({
  first: natural(),
  last: natural(),
  leaseId: optional(natural()),
  action: oneOf('ack', 'nack', 'release', 'reject', 'extend', 'start'),
  stallsMax: optional(natural()),
  delayMs: optional(natural()),
  renewId: optional(flag),
  reason: optional(text(0, 1_000)),
  reportBytes: optional(natural()),
});

const settleFields = {
  queue,
  owner: optional(clientId),
  /** The request gets no response, unless its connection refuses it. It is for the action `start`. */
  silent: optional(flag),
  /** Moves the acked messages to this topic, exactly once. The topic is created if necessary. */
  moveTo: internal<string>(),
};
const settleShape = structOf({ ...settleFields, settlements: batchOf(settlement) });

/** The raw bytes are the reports. */
const settling: Direction<ValueOf<typeof settleFields> & { readonly settlements: readonly Settlement[] }> = {
  write: ({ call: _, settlements, ...fields }) => ({
    fields: {
      ...fields,
      settlements: settlements.map(({ report, ...rest }) => (report ? { ...rest, reportBytes: report.length } : rest)),
    },
    raw: settlements.flatMap(({ report }) => report ?? []),
  }),
  read(fields, raw, context) {
    const value = settleShape.read(fields, context);
    const sized = value?.settlements.map((one) => ({ one, length: one.reportBytes ?? 0 })) ?? [];
    // Copy, because the reports outlive their frame.
    const settlements =
      value &&
      splitRaw(sized, raw, context, ({ one: { reportBytes, ...rest } }, bytes) =>
        reportBytes === undefined ? rest : { ...rest, report: new Uint8Array(bytes) },
      );
    return settlements && { ...value, settlements };
  },
};

const settled = structOf({
  leaseId: natural(),
  /** A nack has ended its job, because a later job with the same id takes its place. */
  isReplaced: optional(flag),
  /** The settlement has taken effect, but its report was not stored. */
  reportFault: optional(faultShape),
});

const peekShape = structOf({ messages: deliveryRows });
const peeked: Direction<{ readonly messages: readonly Delivery[] }> = {
  write: ({ messages }) => ({ fields: { messages: messages.map(rowOf) }, raw: contentViews(messages) }),
  read(fields, raw, context) {
    const value = peekShape.read(fields, context);
    const messages = value && unpackDeliveries(value.messages, raw, context);
    return messages && { messages };
  },
};

const destination = structOf({ topic: topicId, partition: optional(partitionIndex), timestamp: optional(natural()) });
/** Only the broker's own messages have the other fields of a `NewMessage`. */
const enqueuing: Direction<{ readonly queue: QueueRef; readonly messages: readonly NewMessage[] }> = copied(
  withMessages('messages', batchOf(destination), { queue }),
);
const published: Shape<PublishOutcome> = orFault(structOf({ partition: natural<PartitionIndex>(), offset }));

const singleQueueCalls = {
  ...queueMessageCalls,
  acquire: internalCall<Acquiring, Acquired>({
    ...ROUTINE,
    needs: (r) => [...onQueue('read')(r), ...onTarget(r.declare?.settings?.deadLetterTopic)],
    coordinatorNeeds: 'read',
    fetches: leasedBytes,
  }),
  settle: call({
    kind: 44,
    ...ROUTINE,
    needs: (r) => [...onQueue('read')(r), ...onTarget(r.moveTo)],
    coordinatorNeeds: 'read',
    // A report is a job's result, progress or log.
    produces: ({ settlements }) => sumOf(settlements, ({ report }) => report?.length ?? 0),
    request: settling,
    reply: { outcomes: batchOf(orFault(settled)) },
  }),
  /** Completes the owner's waiting `acquire` requests. `abandoned`: the sender no longer reads their replies. */
  cancelAcquire: internalCall<{ queue: QueueRef; owner: string; abandoned?: boolean }>({
    ...ROUTINE,
    needs: onQueue('read'),
    coordinatorNeeds: null,
  }),
  /** Also returns the owner's messages to the queue. */
  releaseLeases: call({
    kind: 45,
    ...ROUTINE,
    needs: onQueue('read'),
    coordinatorNeeds: null,
    request: { queue, owner: clientId },
    reply: {},
  }),
  /** Also trims an outcome queue. Only the coordinator of its job queue gives `keep` or `counts`. */
  declareQueue: call({
    kind: 47,
    ...ROUTINE,
    needs: (r) => [...onQueue('read')(r), ...onTarget(r.settings?.deadLetterTopic)],
    coordinatorNeeds: null,
    request: { queue: partitionQueue, ...declaration, keep: internal<KeepLimits>(), counts: internal<KeptQuery>() },
    reply: { report, count: internal<number>() },
  }),
  describeQueue: internalCall<{ queue: QueueRef }, { report: QueueReport; partitionsAtStart?: number | undefined }>({
    effect: 'read',
    needs: onQueue('describe'),
    coordinatorNeeds: null,
  }),
  deleteQueue: internalDestructiveCall<{ queue: QueueRef }, { count: number }>({
    effect: 'destroy',
    needs: onQueue('delete'),
    coordinatorNeeds: null,
  }),
  /** Drops all messages that are not leased. */
  purgeQueue: destructiveCall({
    kind: 48,
    effect: 'destroy',
    needs: onQueue('delete'),
    coordinatorNeeds: 'delete',
    request: { queue },
    reply: { count },
  }),
  /** Restarts a partition queue at another offset and voids its leases. */
  resetQueue: destructiveCall({
    kind: 49,
    effect: 'destroy',
    needs: onQueue('read'),
    coordinatorNeeds: 'read',
    request: {
      queue,
      to: position,
      /** Set by a mirror: the ascending offsets before `to` that stay. */
      unfinished: internal<readonly number[]>(),
      /**
       * Set by RocketMQ: the id of a queue that moves forward to `to`, and keeps its later messages as they are. The request
       * has no effect on a queue with another id, which has been reset since.
       */
      advances: internal<number>(),
    },
    /** `from` was the first unfinished offset. Both offsets are absent if the impact could not be counted. */
    reply: { report, from: optional(natural()), to: optional(natural()) },
  }),
  unparkQueue: call({
    kind: 50,
    effect: 'change',
    needs: onQueue('read'),
    coordinatorNeeds: 'read',
    request: { queue, action: oneOf('retry', 'dead-letter') },
    reply: { count },
  }),
  /** Lists unfinished messages from a position on, without leasing them. An empty list marks the end. */
  peekQueue: call({
    kind: 51,
    ...READS_QUEUE,
    fetches: messageBytes,
    request: { queue, from: natural(), messagesMax },
    reply: peeked,
  }),
  /** Finishes messages whatever their state, like an ack. `moveTo` is as in `settle`. */
  removeMessages: destructiveCall({
    kind: 52,
    effect: 'destroy',
    needs: (r) => [...onQueue('read')(r), ...onTarget(r.moveTo)],
    coordinatorNeeds: 'read',
    audit: (r) => r.positions.length > 0,
    request: { queue, positions: batchOf(natural()), moveTo: optional(topicName) },
    reply: { count },
  }),
  /** A bound native indexed queue receives every later record of the topic, or those from the timestamp `since` on. */
  bind: internalCall<{ queue: QueueRef; topic: TopicId; since?: number }>({
    ...ROUTINE,
    needs: (r) => [...onQueue('read')(r), need('read', 'topic', r.topic)],
    coordinatorNeeds: null,
  }),
  unbind: internalCall<{ queue: QueueRef; topic: TopicId }>({
    ...ROUTINE,
    needs: onQueue('read'),
    coordinatorNeeds: null,
  }),
  /** Publishes to topics that the queue is bound to, and reports QUEUE_FULL for messages that it refuses. */
  enqueue: call({
    kind: 53,
    effect: 'change',
    needs: (r) => onTopics('write', r.messages),
    coordinatorNeeds: null,
    audit: false,
    produces: messageBytes,
    request: enqueuing,
    reply: { outcomes: batchOf(published) },
  }),
};

export const queueCalls = {
  ...singleQueueCalls,
  /** Lists the native queues, or those of an extension. */
  listQueues: call({
    kind: 46,
    effect: 'read',
    needs: (r) => (r.extension === undefined ? [] : onCluster('describe')()),
    visible: (r, may) => ({ ...r, queues: r.queues.filter(({ queue }) => maySeeGroup(may, queue.name)) }),
    request: {
      name: optional(queueName),
      extension: internal<string>(),
      /** Leaves out the details that a `name` asks for. */
      brief: internal<true>(),
      /** Only the queues of RocketMQ's POP groups. */
      popOnly: internal<true>(),
      /** The queue is being deleted, and so are its parts in topics that are kept for undo. */
      dropsDormant: internal<{ readonly undo: string | undefined }>(),
    },
    reply: { queues: many(report) },
  }),
  queueCommand: internalCall<{ extension: string; scope: string; command: unknown }, { result: unknown }>({
    effect: 'change',
    needs: onCluster('alter'),
    audit: false,
  }),
};

export type SingleQueueRequest = RequestsOf<typeof singleQueueCalls>;
export type QueueRequest = RequestsOf<typeof queueCalls>;
export type QueueReply = RepliesOf<typeof queueCalls>;
