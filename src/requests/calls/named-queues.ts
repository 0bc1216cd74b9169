/** The calls for named queues, share sessions and group limits. */

import type { Fault } from '../../model/faults.ts';
import type { GroupLimits } from '../../model/groups/group-limits.ts';
import type { SessionOutcome, SessionStep } from '../../model/groups/share-group.ts';
import { FETCH_BYTES_MAX, NAMES_PER_REQUEST_MAX } from '../../model/limits.ts';
import { JOB_ID_CHARS_MAX, JOB_NAMES_PER_WORKER_MAX } from '../../model/queues/job.ts';
import type { QueueDefinition, ShareSettings } from '../../model/queues/named-queue.ts';
import type { MessageLease, QueueRef, QueueSettings } from '../../model/queues/queue.ts';
import { mergeQueueSettings } from '../../model/queues/queue-settings.ts';
import { batchesIn } from '../../records/batch.ts';
import { call, destructiveCall, internalCall, type RequestsOf, ROUTINE, retryUnlessConditional } from '../call.ts';
import { loginOnly, maySeeGroup, need, onGroup, onTarget, onTopics } from '../needs.ts';
import {
  clientId,
  groupName,
  ifVersion,
  many,
  offsetAt,
  offsetOrNone,
  parts,
  places,
  topicId,
  validateOnly,
  waitMs,
} from '../shapes/common.ts';
import { type Direction, splitRaw } from '../shapes/direction.ts';
import { contentViews, deliveryRows, leasedRanges, rowOf, sumOf, unpackDeliveries } from '../shapes/messages.ts';
import { anyMap, batchOf, messagesMax, queue, queueName } from '../shapes/queue.ts';
import {
  anyString,
  faultShape,
  flag,
  integer,
  internal,
  list,
  natural,
  oneOf,
  optional,
  type Shape,
  struct,
  structOf,
  type TypeOf,
  text,
  ValidationContext,
} from '../shapes/shape.ts';
import { groupLimitFields } from './groups.ts';
import { type Acquired, leasedBytes } from './queues.ts';

const settings: Shape<Partial<QueueSettings>> = {
  read(value, context) {
    const given = anyMap<Partial<QueueSettings>>().read(value, context);
    const checked = given && mergeQueueSettings(undefined, given, true);
    return checked?.ok === false ? context.refuse(checked.fault.message, checked.fault.code) : given;
  },
};

const definition = struct<QueueDefinition>({
  name: anyString,
  kind: oneOf('partition', 'indexed', 'unused'),
  settings: anyMap(),
  share: anyMap(),
  runAs: internal(),
});

export interface ReceivedPart extends Pick<Acquired, 'messages'>, Partial<Pick<Acquired, 'batches' | 'leases'>> {
  readonly queue: QueueRef;
  readonly fault?: Fault;
  /** With `reportsStarts`: none of `messages` has had a lease before, not even one that did not count. */
  readonly isNew?: boolean;
}

export interface Received {
  readonly leaseMs: number;
  /** For a request with `reportsStarts`. */
  readonly deliveriesMax?: number;
  /** The parts with messages or an error. */
  readonly parts: readonly ReceivedPart[];
}

const lease = struct<MessageLease>({ first: natural(), last: natural(), deliveryCount: natural(), leaseId: natural() });
const receivedPart = structOf({
  queue,
  fault: optional(faultShape),
  messages: deliveryRows,
  leases: optional(batchOf(lease)),
  isNew: optional(flag),
  length: natural(),
});
const receivedShape = structOf({
  leaseMs: natural(),
  deliveriesMax: optional(offsetOrNone),
  parts: parts(receivedPart),
});

const received: Direction<Received> = {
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
    const value = receivedShape.read(fields, context);
    if (value === undefined) return undefined;
    const joined = splitRaw(value.parts, raw, context, ({ length: _, ...part }, bytes) => ({
      ...part,
      ...(part.leases === undefined
        ? { messages: unpackDeliveries(part.messages, bytes, context) }
        : { messages: [], batches: [...batchesIn(bytes)] }),
    }));
    if (joined === undefined || joined.some(({ messages }) => messages === undefined)) return undefined;
    return { ...value, parts: joined as readonly ReceivedPart[] };
  },
};

/** Reads only the leases from the fields of a response to `receive`. */
export function leasesOfResponse(fields: unknown) {
  const value = receivedShape.read(fields, new ValidationContext(false));
  if (value === undefined) return undefined;
  const rangesOf = ({ leases, messages }: TypeOf<typeof receivedPart>) =>
    leases?.map(({ first, last, leaseId }) => ({ first, last, leaseId })) ?? leasedRanges(messages);
  return {
    leaseMs: value.leaseMs,
    parts: value.parts.map((part) => ({ queue: part.queue, settlements: rangesOf(part) })),
  };
}

const configuresQueue = (r: { readonly share?: object; readonly settings?: object }): boolean =>
  r.share !== undefined || Object.keys(r.settings ?? {}).length > 0;

export const namedQueueCalls = {
  /** Changes a definition, applies it to all parts of the queue, and adds topics. */
  defineQueue: call({
    kind: 40,
    ...ROUTINE,
    needs: (r) => [
      ...(r.share === undefined ? [need('read', 'group', r.name)] : []),
      ...(configuresQueue(r) ? [need('alterConfigs', 'group', r.name)] : []),
      ...(r.topics ?? []).map((topic) => need('read', 'topic', topic)),
      ...onTarget(r.settings?.deadLetterTopic),
    ],
    audit: configuresQueue,
    retry: retryUnlessConditional,
    request: {
      name: groupName,
      /** Creates a missing queue. Native queues get a dead-letter topic and a backoff; share groups follow Kafka. */
      create: optional<'native' | 'share'>(oneOf('native')),
      settings: optional(settings),
      topics: optional(list(topicId, NAMES_PER_REQUEST_MAX)),
      /**
       * Where added topics start; by default at the beginning. `begin` is refused where it would run finished jobs again or
       * break the order of a key. A timestamp, where 0 means all records, is the user's choice and is not.
       */
      from: optional(offsetAt),
      validateOnly,
      ifVersion,
      share: internal<Partial<ShareSettings>>(),
      /** Names in `settings` or `share` that return to their defaults. */
      unset: internal<readonly string[]>(),
    },
    reply: { definition },
  }),
  /** Lists the created queues, and on request the `unused` definitions. With `name`, returns exactly that definition. */
  queueDefinitions: call({
    kind: 41,
    effect: 'read',
    needs: loginOnly,
    visible: (r, may) => ({ ...r, definitions: r.definitions.filter(({ name }) => maySeeGroup(may, name)) }),
    request: { name: optional(queueName), unused: internal<boolean>() },
    reply: {
      definitions: many(definition),
      /** The broker's time in Unix ms, by which finished jobs age. */
      now: natural(),
      /** For a request with `name`. */
      version: optional(anyString),
      /** Likewise. */
      ownedJobs: optional(structOf({ delayMsMax: natural() })),
      /** Likewise. Only the 0.6.0 client reads it. */
      jobQuestions: optional(flag),
    },
  }),
  /** Deletes the definition and the state of all parts. */
  dropQueue: destructiveCall({
    kind: 42,
    effect: 'destroy',
    needs: (r) => [need('delete', 'group', r.name)],
    request: { name: queueName, ifVersion },
    reply: {},
  }),
  /** Leases messages from whichever of the partitions has some. An owner runs one such request at a time. */
  receive: call({
    kind: 43,
    ...ROUTINE,
    needs: (r) => [need('read', 'group', r.name), ...onTopics('read', r.places)],
    fetches: ({ parts }) => sumOf(parts, leasedBytes),
    request: {
      name: queueName,
      owner: clientId,
      /** In order of preference; rotate them for fairness. An indexed queue ignores them. */
      places,
      messagesMax,
      /** With 0, which the broker sets for a client over its quota, the reply is empty and immediate. */
      bytesMax: integer(1, FETCH_BYTES_MAX),
      waitMs,
      /** Partition queues return stored batches and leases instead of messages, which is cheaper for large requests. */
      stored: optional(flag),
      /** These two are as in {@link Acquiring}. */
      names: optional(list(text(1, JOB_ID_CHARS_MAX), JOB_NAMES_PER_WORKER_MAX)),
      reportsStarts: optional(flag),
      /** For share consumers: returns stored batches, and applies the share settings. */
      share: internal<boolean>(),
      /** With `share`: the reply waits for this many bytes, and may then have several parts for one partition. */
      bytesMin: internal<number>(),
      /** The id of the owner's share session. If that ends during the wait, the request fails with UNKNOWN_MEMBER. */
      session: internal<number | undefined>(),
    },
    reply: received,
  }),
  shareSession: internalCall<SessionStep, { leaseMs: number; outcome: SessionOutcome }>({
    ...ROUTINE,
    needs: onGroup('read'),
  }),
  /** Changes the given limits and returns them all. The group need not exist. */
  limitGroup: call({
    kind: 54,
    effect: 'change',
    needs: onGroup('alterConfigs'),
    audited: ({ paused }) => ({ action: paused === undefined ? 'limit' : paused ? 'pause' : 'resume' }),
    retry: 'safe',
    request: {
      group: groupName,
      paused: optional(flag),
      messagesPerSecondMax: optional(offsetOrNone),
      bytesPerSecondMax: optional(offsetOrNone),
    },
    reply: struct<GroupLimits>(groupLimitFields),
  }),
};

export type NamedQueueRequest = RequestsOf<typeof namedQueueCalls>;
