/** Schedules, lists, reschedules and cancels delayed messages. */

import { Type } from '@sinclair/typebox';
import type { DueTime } from '../../client/queue/schedule-sender.ts';
import type { ScheduledMessage } from '../../client/queue/scheduled-admin.ts';
import { type Api, natural } from '../api.ts';
import { DRY_RUN } from '../dry-run.ts';
import { invalid } from '../errors.ts';
import { page } from '../lists.ts';
import { contentJson, LISTED_MESSAGES_MAX, MESSAGE_PAGE, NEW_MESSAGE, outgoingMessage } from '../messages/json.ts';
import { sum } from '../monitoring/collect.ts';

const DUE = { at: Type.Optional(natural('Unix ms.')), delayMs: Type.Optional(natural('Instead of at.')) };

function dueTime({ at, delayMs }: { at?: number; delayMs?: number }): DueTime {
  if (at !== undefined && delayMs === undefined) return { at };
  if (delayMs !== undefined && at === undefined) return { delayMs };
  throw invalid('at', 'or delayMs is required, but not both');
}

const scheduledJson = (message: ScheduledMessage) => ({ ...message, ...contentJson(message) });
export type ScheduledJson = ReturnType<typeof scheduledJson>;

export function scheduledRoutes(api: Api): void {
  const access = 'delegated';

  api.get(
    '/scheduled',
    {
      summary: `List delayed messages by due time; a search covers the next ${LISTED_MESSAGES_MAX}`,
      access,
      query: { ...MESSAGE_PAGE, topic: Type.Optional(Type.String()) },
    },
    async ({ session, query }) => {
      const { scheduled } = await session.admin();
      const { topic, search, offset, limit } = query;
      const next = await scheduled.list({ topic, limit: search ? LISTED_MESSAGES_MAX : offset + limit });
      const { items, total } = page(next, query, ({ topic, key, value }) => [topic, key, value].join(' '));
      const counts = search ? [] : await scheduled.count({ topic });
      const readable = counts.filter((part) => session.may('read', { type: 'topic', name: part.topic }));
      return { items: items.map(scheduledJson), total: search ? total : sum(readable.map(({ messages }) => messages)) };
    },
  );

  api.post(
    '/scheduled',
    {
      summary: 'Schedule a message',
      access,
      status: 201,
      exactNumbers: true,
      body: { topic: Type.String(), message: NEW_MESSAGE, ...DUE },
    },
    async ({ session, body }) =>
      (await session.client()).schedule(outgoingMessage(body.topic, body.message, 'message'), dueTime(body)),
  );

  api.patch(
    '/scheduled/:handle',
    { summary: 'Change the due time, which gives a new handle', access, body: DUE },
    async ({ session, params, body }) => (await session.admin()).scheduled.reschedule(params.handle, dueTime(body)),
  );

  api.delete(
    '/scheduled/:handle',
    { summary: 'Cancel a delayed message', access, query: DRY_RUN, respondsToDryRun: true },
    async ({ session, params, run }) => {
      await (await session.admin()).scheduled.cancel(params.handle, run.options);
      return run.report();
    },
  );
}
