/** Lists the messages of a queue by their state, and opens, cancels, retries or removes them. */

import { Type } from '@sinclair/typebox';
import type { QueueEntry } from '../../client/queue/entries.ts';
import { JOB_ID_CHARS_MAX } from '../../model/queues/job.ts';
import { MESSAGE_STATES, REMOVABLE_STATES } from '../../model/queues/queue.ts';
import { type Api, oneOf } from '../api.ts';
import { DRY_RUN } from '../dry-run.ts';
import { ApiError, notFound } from '../errors.ts';
import { FIXED_PAGE } from '../lists.ts';
import { messageJson } from '../messages/json.ts';
import type { Session } from '../session.ts';

/** Not in the path, where an id such as `..` would not arrive. */
const ID = {
  id: Type.String({
    minLength: 1,
    maxLength: JOB_ID_CHARS_MAX,
    description: "From a list, a job's id, or the topic:partition:offset of one finished job.",
  }),
};
const JOB_NAME = Type.Optional(Type.String({ description: 'Only the jobs of this name.' }));
const LIST = {
  state: oneOf(MESSAGE_STATES, { description: 'Only a job queue has completed and cancelled.' }),
  name: JOB_NAME,
  order: Type.Optional(oneOf(['newest', 'oldest'], { description: 'Only for finished messages; by default newest.' })),
  cursor: Type.Optional(Type.String({ description: 'From the previous page.' })),
  limit: FIXED_PAGE.limit,
};
const CLEAN = {
  state: oneOf(REMOVABLE_STATES),
  olderThanMs: Type.Optional(
    Type.Integer({ minimum: 0, description: 'Only those that finished, or were added, at least this long ago.' }),
  ),
  ...DRY_RUN,
};
const END = { ...ID, ...DRY_RUN };
const keepFinished = Type.Optional(Type.Boolean({ description: 'Leaves the finished jobs that have had this id.' }));

const entryJson = ({ message, ...entry }: QueueEntry) => ({ ...entry, ...messageJson(message) });
export type QueueEntryJson = ReturnType<typeof entryJson>;

const messagesOf = async (session: Session) => (await session.admin()).queues.messages;

async function find(session: Session, queue: string, id: string): Promise<QueueEntry> {
  const entry = await (await messagesOf(session)).get(queue, id);
  if (entry === undefined) throw notFound(`message ${id} of queue ${queue}`);
  return entry;
}

async function wrongState(session: Session, queue: string, id: string, rule: string): Promise<ApiError> {
  const { state } = await find(session, queue, id);
  return new ApiError(409, 'WRONG_STATE', `message ${id} is ${state}; only ${rule}`);
}

export function queueMessageRoutes(api: Api): void {
  const access = 'delegated';

  api.get(
    '/queues/:name/counts',
    { summary: "Count a queue's messages by state", access },
    async ({ session, params }) => (await messagesOf(session)).counts(params.name),
  );

  api.get(
    '/queues/:name/messages',
    { summary: 'List the messages in one state; while there is a cursor, more may follow', access, query: LIST },
    async ({ session, params, query }) => {
      const { messages, cursor } = await (await messagesOf(session)).list(params.name, { ...query });
      return { items: messages.map(entryJson), cursor };
    },
  );

  api.get(
    '/queues/:name/message',
    { summary: 'Show a message with its attempts and errors', access, query: ID },
    async ({ session, params, query }) => entryJson(await find(session, params.name, query.id)),
  );

  api.post(
    '/queues/:name/clean',
    { summary: 'Remove the messages in one state', access, body: CLEAN },
    async ({ session, params, body: { state, olderThanMs }, request, run }) => {
      // It takes as long as it needs, and ends if the caller disconnects.
      request.socket.setTimeout(0);
      const count = await (await messagesOf(session)).clean(params.name, state, { olderThanMs, ...run.options });
      return { count, ...run.report() };
    },
  );

  api.post(
    '/queues/:name/retry-failed',
    { summary: 'Retry all failed messages', access, body: { name: JOB_NAME } },
    async ({ session, params, body, request }) => {
      request.socket.setTimeout(0);
      return { count: await (await messagesOf(session)).retryFailed(params.name, { name: body.name }) };
    },
  );

  api.post(
    '/queues/:name/message/retry',
    { summary: 'Make a delayed, retrying or failed message ready now', access, body: ID },
    async ({ session, params: { name }, body: { id } }) => {
      if (!(await (await messagesOf(session)).retry(name, id)))
        throw await wrongState(
          session,
          name,
          id,
          'a delayed, retrying or failed one can be retried, and a failed job only while its id is not in use',
        );
    },
  );

  api.post(
    '/queues/:name/message/cancel',
    { summary: 'Cancel an unfinished message', access, body: END, respondsToDryRun: true },
    async ({ session, params: { name }, body: { id }, run }) => {
      if (await (await messagesOf(session)).cancel(name, id, run.options)) return run.report();
      throw await wrongState(session, name, id, 'an unfinished message can be cancelled');
    },
  );

  api.post(
    '/queues/:name/message/remove',
    { summary: 'Remove a message without a record', access, body: { ...END, keepFinished }, respondsToDryRun: true },
    async ({ session, params: { name }, body: { id, keepFinished }, run }) => {
      if (await (await messagesOf(session)).remove(name, id, { ...run.options, keepFinished })) return run.report();
      const rule = `one that is not running${keepFinished ? ' or finished' : ''} can be removed`;
      throw await wrongState(session, name, id, rule);
    },
  );
}
