/** The calls about single messages of a queue, and about jobs. */

import type { RecordOrigin } from '../../model/components/plugins.ts';
import type { Offset } from '../../model/ids.ts';
import type { MessageContent } from '../../model/message.ts';
import { JOB_ID_CHARS_MAX, JOBS_PER_REQUEST_MAX } from '../../model/queues/job.ts';
import { type HeldMessage, MESSAGE_STATES, type MessageState } from '../../model/queues/queue.ts';
import { byAction, call, destructiveCall, type RequestsOf, ROUTINE } from '../call.ts';
import { onQueue, onTopicId } from '../needs.ts';
import { anyInteger, offset, offsetOrNone, partitionFields, topicId, waitMs } from '../shapes/common.ts';
import type { Direction } from '../shapes/direction.ts';
import { copied, messageBytes, packContents, unpackContents, withMessages } from '../shapes/messages.ts';
import { originFields, queue } from '../shapes/queue.ts';
import {
  anyString,
  flag,
  integer,
  internal,
  list,
  natural,
  oneOf,
  optional,
  type Shape,
  type ShapesOf,
  struct,
  structOf,
  type TypeOf,
  text,
  type ValueOf,
} from '../shapes/shape.ts';

export const READS_QUEUE = {
  effect: 'read',
  needs: onQueue('read'),
  coordinatorNeeds: 'read',
  rechecked: true,
} as const;

const some = <T>(item: Shape<T>): Shape<readonly T[]> => list(item, JOBS_PER_REQUEST_MAX);
const jobId = text(1, JOB_ID_CHARS_MAX);
const state = oneOf(...MESSAGE_STATES);

const countsByState = struct(
  Object.fromEntries(MESSAGE_STATES.map((name) => [name, natural()])) as ShapesOf<Record<MessageState, number>>,
);

const heldMessages = some(
  struct<Omit<HeldMessage, keyof MessageContent>>({
    ...partitionFields,
    offset: integer<Offset>(-1, Number.MAX_SAFE_INTEGER),
    timestamp: anyInteger,
    position: offsetOrNone,
    state,
    attempts: natural(),
    until: natural(),
    error: anyString,
    history: anyString,
    worker: optional(struct<RecordOrigin>(originFields)),
    run: optional(anyString),
  }),
);

const addFields = {
  queue,
  topic: topicId,
  /** One for each message. */
  delaysMs: some(natural()),
  /** For interceptors. */
  origin: internal<RecordOrigin>(),
};
const addShape = structOf(addFields);
const adding: Direction<ValueOf<typeof addFields> & { readonly messages: readonly MessageContent[] }> = {
  write: ({ call: _, messages, ...fields }) => ({ fields, raw: [packContents(messages)] }),
  read(fields, raw, context) {
    const value = addShape.read(fields, context);
    const messages = value && unpackContents(raw, value.delaysMs.length, context);
    return messages && { ...value, messages };
  },
};

const ADDS_JOBS = {
  ...ROUTINE,
  needs: onTopicId('write'),
  coordinatorNeeds: null,
  /** `tokens` is set if a job was not added. It has that of the job with each id, or the empty string. */
  reply: { added: some(flag), tokens: optional(some(anyString)) },
} as const;

/** Where the record of a job is. */
const jobPlace = structOf({ ...partitionFields, offset });
export type JobPlace = TypeOf<typeof jobPlace>;

export const queueMessageCalls = {
  /** Lists the messages that the queue holds, from a position on. Without a state, it lists those of any. */
  browseQueue: call({
    kind: 55,
    ...READS_QUEUE,
    fetches: messageBytes,
    request: {
      queue,
      state: optional(state),
      from: natural(),
      /**
       * In place of listing messages: the reply has the `count` of these positions that are unfinished. If it is empty and
       * `state` is a final one, `count` is that of the jobs in the state whose records wait for disk space.
       */
      among: optional(some(natural())),
      messagesMax: integer(1, JOBS_PER_REQUEST_MAX),
    },
    /** `next` is the position that continues the list, unless it has ended. */
    reply: withMessages('messages', heldMessages, { next: optional(natural()), count: optional(natural()) }),
  }),
  /**
   * Cancels a message, or makes it ready now. `remove` spares a running one, and leaves no record of a job. The message is
   * named by its position, or in a job queue by its id.
   */
  changeMessage: destructiveCall({
    kind: 56,
    effect: byAction({ cancel: 'destroy', retry: 'change', remove: 'destroy' }),
    // The coordinator also demands `delete` on the topic of a job that is in a scheduler.
    needs: onQueue('read'),
    coordinatorNeeds: 'read',
    retry: 'safe',
    request: {
      queue,
      action: oneOf('cancel', 'retry', 'remove'),
      position: optional(natural()),
      id: optional(jobId),
    },
    reply: {
      changed: flag,
      /**
       * After a removal by id, this may list the final states in which a job with that id may have ended. If nothing was
       * changed, it also tells whether one is running.
       */
      remaining: optional(list(state, MESSAGE_STATES.length)),
    },
  }),
  findJobs: call({
    kind: 57,
    ...READS_QUEUE,
    fetches: messageBytes,
    request: {
      queue,
      /** Distinct. */
      ids: some(jobId),
      /** For a single id that the queue does not hold: also look among the finished jobs. */
      withFinished: optional(flag),
    },
    reply: withMessages('messages', heldMessages, {
      /** Covers the leading ids, at least one. It has the run of each one's latest job, if that is known, or the empty string. */
      runs: some(anyString),
      /** `messages` has the latest stored record of a finished job that is kept, or no such job has finished. */
      isFinished: optional(flag),
    }),
  }),
  /** Without `counts`, the client must count each state by itself. */
  countJobs: call({ kind: 88, ...READS_QUEUE, request: { queue }, reply: { counts: optional(countsByState) } }),
  /** Adds each message whose `message-id` is not that of an unfinished job. */
  addJobs: call({ kind: 58, ...ADDS_JOBS, produces: messageBytes, request: copied(adding) }),
  /** Asks whether records that the client has just produced have become jobs. */
  confirmJobs: call({ kind: 59, ...ADDS_JOBS, request: { queue, ...partitionFields, offsets: some(natural()) } }),
  /**
   * Adds jobs to those of a watcher, and waits until one of them has ended. It ends the watcher's earlier request. The
   * coordinator withholds the results from a user who may not read their topics.
   */
  awaitJobs: call({
    kind: 68,
    ...READS_QUEUE,
    retry: 'by-caller',
    fetches: messageBytes,
    request: {
      queue,
      watcher: text(1, 64),
      /** Otherwise an unknown watcher is refused with UNKNOWN_MEMBER, and must begin again. */
      isNew: flag,
      jobs: some(jobPlace),
      /** Whether it wants the results and errors, or only the states. */
      reports: flag,
      waitMs,
    },
    /** The messages have no data. The client must look up the jobs that are `gone`. */
    reply: withMessages('messages', heldMessages, { gone: some(jobPlace) }),
  }),
};

export type MessageRequest = RequestsOf<typeof queueMessageCalls>;
