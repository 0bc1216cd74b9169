/** The calls for named queues and their parts, and limitGroup. */

import { batchesIn } from '../../../model/batch.ts';
import type { Fault } from '../../../model/faults.ts';
import type { Offset, PartitionIndex, TopicId } from '../../../model/ids.ts';
import { JOB_ID_CHARS_MAX, JOB_NAMES_PER_WORKER_MAX } from '../../../model/job.ts';
import { isRecord } from '../../../model/json.ts';
import { FETCH_BYTES_MAX, NAMES_PER_REQUEST_MAX, WAIT_MS_MAX } from '../../../model/limits.ts';
import { QUEUE_BATCH_MAX, type QueueDefinition } from '../../../model/named-queue.ts';
import { copyOf } from '../../../model/payload.ts';
import type { RecordOrigin } from '../../../model/plugins.ts';
import type {
  MessageLease,
  PartitionQueueRef,
  QueueRef,
  QueueReport,
  QueueSettings,
  QueueTotals,
  QueueWorker,
  Settlement,
} from '../../../model/queue.ts';
import { mergeQueueSettings } from '../../../model/queue-settings.ts';
import type { ReceivedPart } from '../../../requests/named-queues.ts';
import type { OffsetAt } from '../../../requests/topic-id-partition.ts';
import { type Call, splitRaw } from '../call.ts';
import {
  clientId,
  groupName,
  many,
  offsetAt,
  offsetOrNone,
  partitionFields,
  parts,
  places,
  topicName,
} from '../common-shapes.ts';
import { RESPONSE_BIT } from '../frame.ts';
import {
  contentViews,
  deliveryRows,
  leasedRanges,
  packContents,
  rowOf,
  unpackContents,
  unpackDeliveries,
} from '../message-list.ts';
import { plainCall, plainFields } from '../plain-call.ts';
import {
  anyString,
  byField,
  faultShape,
  flag,
  integer,
  list,
  natural,
  oneOf,
  optional,
  type Shape,
  type ShapesOf,
  struct,
  text,
  ValidationContext,
} from '../shape.ts';
import { undoId } from './undo.ts';

type Rows = readonly (readonly number[])[];

const batchOf = <T>(item: Shape<T>): Shape<readonly T[]> => list(item, QUEUE_BATCH_MAX);
const orFault = <T>(shape: Shape<T>): Shape<T | { fault: Fault }> =>
  byField('fault', struct<{ fault: Fault }>({ fault: faultShape }), shape);

/** Settings in a response are passed through, so that a newer broker can add some. */
const anyMap = <T>(): Shape<T> => ({
  read: (value, context) => (isRecord(value) ? (value as T) : context.refuse('not a map')),
});

const settings: Shape<Partial<QueueSettings>> = {
  read(value, context) {
    const given = anyMap<Partial<QueueSettings>>().read(value, context);
    const checked = given && mergeQueueSettings(undefined, given, true);
    return checked?.ok === false ? context.refuse(checked.fault.message, checked.fault.code) : given;
  },
};

/** Kafka clients can give a share group any printable name. Queues of other protocols cannot be addressed. */
const queueName = clientId;
export const queue: Shape<QueueRef> = byField(
  'topic',
  struct<PartitionQueueRef>({ name: queueName, ...partitionFields }),
  struct<{ name: string }>({ name: queueName }),
);
const partitionQueue = struct<PartitionQueueRef>({ name: groupName, ...partitionFields });
const position: Shape<number | OffsetAt> = {
  read: (value, context) =>
    typeof value === 'number' ? natural().read(value, context) : offsetAt.read(value, context),
};
const count = natural();
const messagesMax = integer(1, QUEUE_BATCH_MAX);

const definition = struct<Omit<QueueDefinition, 'runAs'>>({
  name: anyString,
  kind: oneOf('partition', 'indexed', 'unused'),
  settings: anyMap(),
  share: anyMap(),
});

export const originFields: ShapesOf<RecordOrigin> = {
  protocol: oneOf('native', 'kafka', 'mqtt', 'amqp', 'rocketmq', 'broker'),
  user: anyString,
  clientId: anyString,
  address: anyString,
};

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

const settling = struct<{
  queue: QueueRef;
  owner?: string;
  silent?: boolean;
  settlements: readonly SettlementFields[];
}>({
  silent: optional(flag),
  queue,
  owner: optional(clientId),
  settlements: batchOf(settlement),
});

/** The raw bytes are the reports. */
const settle: Call<'settle'> = {
  kind: 44,
  request: {
    write: ({ call: _, settlements, ...fields }) => ({
      fields: {
        ...fields,
        settlements: settlements.map(({ report, ...rest }) =>
          report ? { ...rest, reportBytes: report.length } : rest,
        ),
      },
      raw: settlements.flatMap(({ report }) => report ?? []),
    }),
    read(fields, raw, context) {
      const value = settling.read(fields, context);
      const sized = value?.settlements.map((one) => ({ one, length: one.reportBytes ?? 0 })) ?? [];
      // Copy, because the reports outlive their frame.
      const settlements =
        value &&
        splitRaw(sized, raw, context, ({ one: { reportBytes, ...rest } }, bytes) =>
          reportBytes === undefined ? rest : { ...rest, report: new Uint8Array(bytes) },
        );
      return settlements && { call: 'settle', ...value, settlements };
    },
  },
  reply: plainFields('settle', {
    outcomes: batchOf(
      orFault(
        struct<{ leaseId: number; isReplaced?: boolean; reportFault?: Fault }>({
          leaseId: natural(),
          isReplaced: optional(flag),
          reportFault: optional(faultShape),
        }),
      ),
    ),
  }),
};

type PartFields = Omit<ReceivedPart, 'messages' | 'batches'> & { messages: Rows; length: number };

const leases = batchOf(
  struct<MessageLease>({ first: natural(), last: natural(), deliveryCount: count, leaseId: natural() }),
);

const received = struct<{ leaseMs: number; deliveriesMax?: number; parts: readonly PartFields[] }>({
  leaseMs: natural(),
  deliveriesMax: optional(offsetOrNone),
  parts: parts(
    struct<PartFields>({
      queue,
      fault: optional(faultShape),
      messages: deliveryRows,
      leases: optional(leases),
      isNew: optional(flag),
      length: natural(),
    }),
  ),
});

const receive: Call<'receive'> = {
  kind: 43,
  request: plainFields('receive', {
    name: queueName,
    owner: clientId,
    places,
    messagesMax,
    bytesMax: integer(1, FETCH_BYTES_MAX),
    waitMs: integer(0, WAIT_MS_MAX),
    stored: optional(flag),
    names: optional(list(text(1, JOB_ID_CHARS_MAX), JOB_NAMES_PER_WORKER_MAX)),
    reportsStarts: optional(flag),
  }),
  reply: {
    write(reply) {
      const raw = reply.parts.map(({ messages, batches }) => (batches?.length ? batches : contentViews(messages)));
      const fields = reply.parts.map((part, index) => ({
        queue: part.queue,
        ...(part.fault && { fault: part.fault }),
        messages: part.messages.map(rowOf),
        ...(part.batches?.length ? { leases: part.leases } : {}),
        ...(part.isNew && { isNew: true }),
        length: raw[index]?.reduce((sum, bytes) => sum + bytes.length, 0),
      }));
      const { leaseMs, deliveriesMax } = reply;
      return {
        fields: { leaseMs, ...(deliveriesMax !== undefined && { deliveriesMax }), parts: fields },
        raw: raw.flat(),
      };
    },
    read(fields, raw, context) {
      const value = received.read(fields, context);
      if (value === undefined) return undefined;
      const joined = splitRaw(value.parts, raw, context, ({ length: _, ...part }, bytes) => ({
        ...part,
        ...(part.leases === undefined
          ? { messages: unpackDeliveries(part.messages, bytes, context) }
          : { messages: [], batches: [...batchesIn(bytes)] }),
      }));
      if (joined === undefined || joined.some(({ messages }) => messages === undefined)) return undefined;
      return { call: 'receive', ...value, parts: joined as readonly ReceivedPart[] };
    },
  },
};

/** Reads only the leases from the fields of a response. Returns undefined unless it answers `receive`. */
export function leasesOfResponse(kind: number, fields: unknown) {
  const value =
    kind === (receive.kind | RESPONSE_BIT) ? received.read(fields, new ValidationContext(false)) : undefined;
  if (value === undefined) return undefined;
  const rangesOf = ({ leases, messages }: PartFields) =>
    leases?.map(({ first, last, leaseId }) => ({ first, last, leaseId })) ?? leasedRanges(messages);
  return {
    leaseMs: value.leaseMs,
    parts: value.parts.map((part) => ({ queue: part.queue, settlements: rangesOf(part) })),
  };
}

const peeked = struct<{ messages: Rows }>({ messages: deliveryRows });

const peekQueue: Call<'peekQueue'> = {
  kind: 51,
  request: plainFields('peekQueue', { queue, from: natural(), messagesMax }),
  reply: {
    write: ({ messages }) => ({ fields: { messages: messages.map(rowOf) }, raw: contentViews(messages) }),
    read(fields, raw, context) {
      const value = peeked.read(fields, context);
      const messages = value && unpackDeliveries(value.messages, raw, context);
      return messages && { call: 'peekQueue', messages };
    },
  },
};

type Destination = { topic: TopicId; partition?: PartitionIndex; timestamp?: number };

const enqueued = struct<{ queue: QueueRef; messages: readonly Destination[] }>({
  queue,
  messages: batchOf(
    struct<Destination>({
      topic: natural(),
      partition: optional(partitionFields.partition),
      timestamp: optional(natural()),
    }),
  ),
});

const enqueue: Call<'enqueue'> = {
  kind: 53,
  request: {
    write: (request) => ({
      fields: {
        queue: request.queue,
        messages: request.messages.map(
          ({ key: _key, value: _value, headers: _headers, ...destination }) => destination,
        ),
      },
      raw: [packContents(request.messages)],
    }),
    read(fields, raw, context) {
      const value = enqueued.read(fields, context);
      // Copy, because the messages outlive their frame.
      const contents = value && unpackContents(copyOf(raw), value.messages.length, context);
      if (value === undefined || contents === undefined) return undefined;
      return {
        call: 'enqueue',
        queue: value.queue,
        messages: contents.map((content, index) => ({ ...(value.messages[index] as Destination), ...content })),
      };
    },
  },
  reply: plainFields('enqueue', {
    outcomes: batchOf(
      orFault(struct<{ partition: PartitionIndex; offset: Offset }>({ partition: natural(), offset: natural() })),
    ),
  }),
};

export const groupLimitFields = { paused: flag, messagesPerSecondMax: offsetOrNone, bytesPerSecondMax: offsetOrNone };

export const queueCalls = {
  defineQueue: plainCall(
    'defineQueue',
    40,
    {
      name: groupName,
      create: optional(oneOf('native')),
      settings: optional(settings),
      topics: optional(list(natural<TopicId>(), NAMES_PER_REQUEST_MAX)),
      from: optional(offsetAt),
      validateOnly: optional(flag),
    },
    { definition },
  ),
  queueDefinitions: plainCall(
    'queueDefinitions',
    41,
    { name: optional(queueName) },
    {
      definitions: many(definition),
      now: natural(),
      jobQuestions: optional(flag),
      ownedJobs: optional(struct<{ delayMsMax: number }>({ delayMsMax: natural() })),
    },
  ),
  dropQueue: plainCall('dropQueue', 42, { name: queueName, validateOnly: optional(flag), undo: optional(undoId) }, {}),
  receive,
  settle,
  releaseLeases: plainCall('releaseLeases', 45, { queue, owner: clientId }, {}),
  listQueues: plainCall('listQueues', 46, { name: optional(queueName) }, { queues: many(report) }),
  declareQueue: plainCall('declareQueue', 47, { queue: partitionQueue }, { report }),
  purgeQueue: plainCall('purgeQueue', 48, { queue, validateOnly: optional(flag), undo: optional(undoId) }, { count }),
  resetQueue: plainCall(
    'resetQueue',
    49,
    { queue, to: position, validateOnly: optional(flag), undo: optional(undoId) },
    { report },
  ),
  unparkQueue: plainCall('unparkQueue', 50, { queue, action: oneOf('retry', 'dead-letter') }, { count }),
  peekQueue,
  removeMessages: plainCall(
    'removeMessages',
    52,
    {
      queue,
      positions: batchOf(natural()),
      moveTo: optional(topicName),
      validateOnly: optional(flag),
      undo: optional(undoId),
    },
    { count },
  ),
  enqueue,
  limitGroup: plainCall(
    'limitGroup',
    54,
    {
      group: groupName,
      paused: optional(flag),
      messagesPerSecondMax: optional(offsetOrNone),
      bytesPerSecondMax: optional(offsetOrNone),
    },
    groupLimitFields,
  ),
};
