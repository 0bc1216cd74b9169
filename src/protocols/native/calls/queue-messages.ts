/** The calls about single messages of a queue, and about jobs. The raw bytes hold the keys, values and headers. */

import type { Offset, TopicId } from '../../../model/ids.ts';
import { JOB_ID_CHARS_MAX, JOBS_PER_REQUEST_MAX } from '../../../model/job.ts';
import { WAIT_MS_MAX } from '../../../model/limits.ts';
import type { MessageContent } from '../../../model/message.ts';
import { copyOf } from '../../../model/payload.ts';
import type { RecordOrigin } from '../../../model/plugins.ts';
import { type HeldMessage, MESSAGE_STATES, type MessageState, type QueueRef } from '../../../model/queue.ts';
import type { JobPlace } from '../../../requests/queues.ts';
import type { Call } from '../call.ts';
import { partitionFields } from '../common-shapes.ts';
import { packContents, unpackContents, withMessages } from '../message-list.ts';
import { plainCall, plainFields } from '../plain-call.ts';
import {
  anyString,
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
} from '../shape.ts';
import { originFields, queue } from './queues.ts';
import { undoId } from './undo.ts';

type HeldFields = Omit<HeldMessage, keyof MessageContent>;

const some = <T>(item: Shape<T>): Shape<readonly T[]> => list(item, JOBS_PER_REQUEST_MAX);
const jobId = text(1, JOB_ID_CHARS_MAX);
const state = oneOf(...MESSAGE_STATES);

const countsByState = struct(
  Object.fromEntries(MESSAGE_STATES.map((name) => [name, natural()])) as ShapesOf<Record<MessageState, number>>,
);

const held = struct<HeldFields>({
  ...partitionFields,
  offset: integer<Offset>(-1, Number.MAX_SAFE_INTEGER),
  timestamp: integer(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER),
  position: integer(-1, Number.MAX_SAFE_INTEGER),
  state,
  attempts: natural(),
  until: natural(),
  error: anyString,
  history: anyString,
  worker: optional(struct<RecordOrigin>(originFields)),
  run: optional(anyString),
});

const browseQueue: Call<'browseQueue'> = {
  kind: 55,
  request: plainFields('browseQueue', {
    queue,
    state: optional(state),
    from: natural(),
    among: optional(some(natural())),
    messagesMax: integer(1, JOBS_PER_REQUEST_MAX),
  }),
  reply: withMessages('browseQueue', 'messages', some(held), { next: optional(natural()), count: optional(natural()) }),
};

const findJobs: Call<'findJobs'> = {
  kind: 57,
  request: plainFields('findJobs', { queue, ids: some(jobId), withFinished: optional(flag) }),
  reply: withMessages('findJobs', 'messages', some(held), { runs: some(anyString), isFinished: optional(flag) }),
};

const adding = struct<{ queue: QueueRef; topic: TopicId; delaysMs: readonly number[] }>({
  queue,
  topic: natural(),
  delaysMs: some(natural()),
});

const addJobs: Call<'addJobs'> = {
  kind: 58,
  request: {
    write: ({ call: _, messages, ...fields }) => ({ fields, raw: [packContents(messages)] }),
    read(fields, raw, context) {
      const value = adding.read(fields, context);
      // Copy, because the messages outlive their frame.
      const messages = value && unpackContents(copyOf(raw), value.delaysMs.length, context);
      return messages && { call: 'addJobs', ...value, messages };
    },
  },
  reply: plainFields('addJobs', { added: some(flag), tokens: optional(some(anyString)) }),
};

const jobPlaces = some(struct<JobPlace>({ ...partitionFields, offset: natural() }));

const awaitJobs: Call<'awaitJobs'> = {
  kind: 68,
  request: plainFields('awaitJobs', {
    queue,
    watcher: text(1, 64),
    isNew: flag,
    jobs: jobPlaces,
    reports: flag,
    waitMs: integer(0, WAIT_MS_MAX),
  }),
  reply: withMessages('awaitJobs', 'messages', some(held), { gone: jobPlaces }),
};

export const queueMessageCalls = {
  browseQueue,
  changeMessage: plainCall(
    'changeMessage',
    56,
    {
      queue,
      action: oneOf('cancel', 'retry', 'remove'),
      position: optional(natural()),
      id: optional(jobId),
      undo: optional(undoId),
    },
    { changed: flag, remaining: optional(list(state, MESSAGE_STATES.length)) },
  ),
  findJobs,
  countJobs: plainCall('countJobs', 88, { queue }, { counts: optional(countsByState) }),
  addJobs,
  confirmJobs: plainCall(
    'confirmJobs',
    59,
    { queue, ...partitionFields, offsets: some(natural()) },
    { added: some(flag), tokens: optional(some(anyString)) },
  ),
  awaitJobs,
};
