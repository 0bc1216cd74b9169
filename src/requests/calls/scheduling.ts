/** The calls for delayed, repeating and transactional messages, which the schedulers keep. */
import type { Delegation, Principal } from '../../model/access/access.ts';
import type { Findings, ReviewQuery } from '../../model/access/delegations.ts';
import type { PartitionIndex, TopicId } from '../../model/ids.ts';
import { contentBytes, type MessageContent } from '../../model/message.ts';
import { ABSENT } from '../../model/metadata/versions.ts';
import {
  REPEAT_EVERY_MS_MIN,
  REPEAT_MS_MAX,
  REPEAT_NAME_CHARS_MAX,
  REPEATS_PER_PAGE_MAX,
  type RepeatTiming,
} from '../../model/queues/repeat.ts';
import {
  DEDUPLICATED_PER_REQUEST_MAX,
  DEDUPLICATION_ID_CHARS_MAX,
  type DueKey,
  SCHEDULED_BATCH_BYTES_MAX,
  SCHEDULED_PER_REQUEST_MAX,
  type ScheduleHandle,
} from '../../model/queues/schedule.ts';
import { call, destructiveCall, type RepliesOf, type RequestsOf, ROUTINE, retryUnlessConditional } from '../call.ts';
import { loginOnly, type Need, need, onTopicId } from '../needs.ts';
import { groupName, many, offsetOrNone, partitionFields, partitionIndex, topicId } from '../shapes/common.ts';
import { withBytes } from '../shapes/direction.ts';
import { batchBytes, sumOf, withMessages } from '../shapes/messages.ts';
import {
  anyString,
  type Fields,
  flag,
  integer,
  internal,
  list,
  natural,
  oneOf,
  optional,
  struct,
  structOf,
  type TypeOf,
  text,
  type ValueOf,
} from '../shapes/shape.ts';

/** The batch is uncompressed. */
const withBatch = <F extends Fields>(fields: F) => withBytes('batch', fields, SCHEDULED_BATCH_BYTES_MAX);
/** Makes retries safe: a recent request with the same token is not stored again. */
const token = optional(text(1, 64));
/** The sender, and the rights that it needs when the message is delivered. */
const delegation = internal<Delegation | undefined>();

// ---- delayed messages

const dueKey = { deliverAt: natural(), id: natural() };
const handleFields = { ...partitionFields, ...dueKey };
const handle = struct<ScheduleHandle>(handleFields);
const handles = list(handle, SCHEDULED_PER_REQUEST_MAX);

/** Later messages to the topic with the same id are dropped for `windowMs`. */
const deduplicationId = structOf({
  id: text(1, DEDUPLICATION_ID_CHARS_MAX),
  windowMs: integer(1, Number.MAX_SAFE_INTEGER),
});
export type DeduplicationId = TypeOf<typeof deduplicationId>;

/** `deliverAt` is the earliest due time. */
const scheduledCount = structOf({ ...partitionFields, messages: natural(), deliverAt: natural() });
export type ScheduledCount = TypeOf<typeof scheduledCount>;

/** Cancelling or rescheduling can hit another client's message, so it needs the right to delete records. */
const CHANGES_SCHEDULE = { needs: onTopicId('delete'), retry: 'unless-gone' } as const;

const delayCalls = {
  /**
   * Stores records and appends each to the partition when it is due. All are accepted, or none. Delivering a record reads its
   * whole batch, so small batches are better.
   */
  schedule: call({
    kind: 60,
    ...ROUTINE,
    needs: onTopicId('write'),
    produces: batchBytes,
    request: withBatch({
      ...partitionFields,
      /** The due time of each record, in ms since the Unix epoch. */
      times: list(natural(), SCHEDULED_PER_REQUEST_MAX),
      /** `times` are delays from now on the scheduler's clock. */
      relative: optional(flag),
      token,
      /** One per record. */
      ids: optional(list(deduplicationId, DEDUPLICATED_PER_REQUEST_MAX)),
      delegation,
      /** `times` are the ends of delays, and this is the sending node's time. Otherwise they are dates. */
      delayedAt: internal<number>(),
      /** A protocol's own limit, which applies if `scheduler.delayMsMax` is lower. */
      delayMsAllowed: internal<number>(),
    }),
    reply: {
      /** A duplicate has the handle of the first message with its id. */
      handles,
      /** With `ids`: whether each record was dropped. */
      duplicates: optional(list(flag, DEDUPLICATED_PER_REQUEST_MAX)),
      /** With `ids` and no delay: the offset of each record, or -1 for a duplicate and one that is not known yet. */
      offsets: optional(list(offsetOrNone, DEDUPLICATED_PER_REQUEST_MAX)),
    },
  }),
  cancelScheduled: destructiveCall({
    kind: 61,
    effect: 'destroy',
    ...CHANGES_SCHEDULE,
    request: { ...handleFields },
    reply: {},
  }),
  /** With `relative`, `to` is a delay from now on the scheduler's clock. The reply's handle replaces the old one. */
  reschedule: call({
    kind: 62,
    effect: 'change',
    ...CHANGES_SCHEDULE,
    audit: false,
    request: { ...handleFields, to: natural(), relative: optional(flag) },
    reply: { handle },
  }),
  /** Lists waiting messages in due order, with one record per handle. A page of large messages may be shorter than `countMax`. */
  listScheduled: call({
    kind: 63,
    effect: 'read',
    needs: onTopicId('read'),
    rechecked: true,
    fetches: batchBytes,
    request: {
      ...partitionFields,
      after: optional(struct<DueKey>(dueKey)),
      countMax: integer(0, SCHEDULED_PER_REQUEST_MAX),
      /** Lists only the message with this id. */
      id: internal<number>(),
      /** Lists only messages that may have one of these `message-id`s. The topic must have had a key index. */
      messageIds: internal<readonly string[]>(),
    },
    reply: withBatch({
      /** Number of messages that wait for this partition. */
      total: natural(),
      handles,
      /** The `after` that continues a search by `id`, whose work per request is bounded. */
      next: internal<DueKey>(),
      /** How many of the leading `messageIds` the page covers. */
      answered: internal<number>(),
    }),
  }),
  countScheduled: call({
    kind: 64,
    effect: 'read',
    needs: loginOnly,
    visible: (r, may) => {
      const parts = r.parts.filter(({ topic }) => may('topic', topic));
      const unreadable = [...new Set(parts.map(({ topic }) => topic))].filter((topic) => !may('topic', topic, 'read'));
      return {
        ...r,
        parts,
        ...(unreadable.length > 0 && { unreadable }),
        ...(r.appending && { appending: r.appending.filter((topic) => may('topic', topic)) }),
        ...(r.repeating && { repeating: r.repeating.filter((topic) => may('topic', topic, 'read')) }),
      };
    },
    /** `review` asks for `findings` about the messages without a recorded user. */
    request: { review: internal<ReviewQuery>(), sizes: internal<true>() },
    reply: {
      /** The partitions that have waiting messages. */
      parts: many(scheduledCount),
      /** The topics in `parts` whose messages the caller may count, but not list. */
      unreadable: optional(many(topicId)),
      /** The topics with due messages that have left `parts`, and may not be in their partitions yet. */
      appending: optional(many(topicId)),
      /** The topics that have repeating messages. */
      repeating: optional(many(topicId)),
      /** How many repeating messages each of those topics has. */
      repeatCounts: internal<readonly (readonly [topic: TopicId, count: number])[]>(),
      findings: internal<Findings>(),
      /** The bytes that wait for each partition. */
      sizes: internal<readonly (readonly [topic: TopicId, bytes: number])[]>(),
    },
  }),
};

// ---- repeating messages, which a name identifies within their topic

const repeatName = text(1, REPEAT_NAME_CHARS_MAX);
/** With the fields of a `RepeatTiming`. */
const repeatFields = {
  name: repeatName,
  /** By default the key's partition, or each partition in turn. */
  partition: optional(partitionIndex),
  cron: optional(text(1, 256)),
  timeZone: optional(text(1, 64)),
  everyMs: optional(integer(REPEAT_EVERY_MS_MIN, REPEAT_MS_MAX)),
  catchUpMs: integer(0, REPEAT_MS_MAX),
};
export interface RepeatReport extends RepeatTiming, MessageContent {
  readonly name: string;
  readonly partition?: PartitionIndex;
  /** Unix ms. */
  readonly nextAt: number;
  /** Messages sent so far. */
  readonly ticks: number;
  /** Why ticks are skipped or held back at present. */
  readonly refusal?: string;
}

const repeatReport = struct<Omit<RepeatReport, keyof MessageContent>>({
  ...repeatFields,
  nextAt: natural(),
  ticks: natural(),
  refusal: optional(anyString),
});

const repeatCalls = {
  /** Creates or replaces a repeating message, from a batch of one record. A replacement with the same timing keeps the next tick. */
  repeat: call({
    kind: 65,
    ...ROUTINE,
    retry: retryUnlessConditional,
    // The scheduler also demands `delete` for replacing another user's repeating message.
    needs: onTopicId('write'),
    produces: batchBytes,
    request: withBatch({ topic: topicId, ...repeatFields, delegation, ifVersion: optional(oneOf(ABSENT)) }),
    reply: { nextAt: natural() },
  }),
  removeRepeat: destructiveCall({
    kind: 66,
    effect: 'destroy',
    ...CHANGES_SCHEDULE,
    request: { topic: topicId, name: repeatName },
    reply: {},
  }),
  /** Returns one page, in name order. An empty page is the last. */
  listRepeats: call({
    kind: 67,
    effect: 'read',
    needs: onTopicId('read'),
    rechecked: true,
    fetches: ({ repeats }) => sumOf(repeats, contentBytes),
    request: { topic: topicId, after: optional(repeatName) },
    reply: withMessages('repeats', list(repeatReport, REPEATS_PER_PAGE_MAX), {}),
  }),
};

export type RepeatsReply = RepliesOf<typeof repeatCalls>;

// ---- transactional messages, which are half messages until their producer decides

const halfMessageId = { ...partitionFields, id: natural() };
export type HalfMessageId = ValueOf<typeof halfMessageId>;

/** `attempt` is 1 for the first check-back. */
const checkBack = structOf({ ...halfMessageId, attempt: natural() });
export type CheckBack = TypeOf<typeof checkBack> & MessageContent;

/** A producer group has the rights of the transactional id of the same name. */
const asProducer = (r: { readonly group: string; readonly topic: TopicId }): Need[] => [
  need('write', 'transaction', r.group),
  need('write', 'topic', r.topic),
];

const halfMessageCalls = {
  /** Stores a batch of one record, which consumers cannot see until it is committed. */
  prepareMessage: call({
    kind: 110,
    ...ROUTINE,
    needs: asProducer,
    produces: batchBytes,
    request: withBatch({
      ...partitionFields,
      /** Any producer of this group may be asked for the decision. */
      group: groupName,
      /** Time until the first check-back. Defaults to `scheduler.checkAfterMs`. */
      checkAfterMs: optional(natural()),
      token,
      delegation,
    }),
    reply: { id: natural() },
  }),
  /** Commits or rolls back. The first decision wins, and the reply reports that one. */
  resolveMessage: call({
    kind: 111,
    ...ROUTINE,
    needs: asProducer,
    request: { ...halfMessageId, group: groupName, commit: flag },
    reply: { committed: flag },
  }),
  /** Takes the group's due check-backs without waiting. Each goes to one caller and counts as sent. */
  claimChecks: call({
    kind: 112,
    ...ROUTINE,
    needs: (r) => [need('write', 'transaction', r.group)],
    rechecked: true,
    // A check-back contains the message, so it goes only to a producer that could have sent it and may decide it.
    visible: (r, may) => ({ ...r, checks: r.checks.filter(({ topic }) => may('topic', topic, 'write')) }),
    fetches: ({ checks }) => sumOf(checks, contentBytes),
    request: {
      group: groupName,
      /** Check-backs that this user may not answer are left for another producer. */
      principal: internal<Principal | undefined>(),
    },
    reply: withMessages('checks', list(checkBack, SCHEDULED_PER_REQUEST_MAX), {}),
  }),
};

export type HalfMessageReply = RepliesOf<typeof halfMessageCalls>;

export const schedulingCalls = { ...delayCalls, ...repeatCalls, ...halfMessageCalls };

export type SchedulingRequest = RequestsOf<typeof schedulingCalls>;
export type SchedulingReply = RepliesOf<typeof schedulingCalls>;
