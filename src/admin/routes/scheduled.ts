/** Schedules, lists, reschedules and cancels delayed messages. */

import { Type } from '@sinclair/typebox';
import type { DueTime } from '../../client/queue/schedule-sender.ts';
import type { ScheduledMessage } from '../../client/queue/scheduled-admin.ts';
import { type Api, natural } from '../api.ts';
import { DRY_RUN } from '../dry-run.ts';
import { invalid } from '../errors.ts';
import { FIXED_PAGE } from '../lists.ts';
import { contentJson, NEW_MESSAGE, outgoingMessage } from '../messages/json.ts';
import { sum } from '../monitoring/collect.ts';

/** After this time, a search that has filled its page stops counting. */
const COUNT_MS_MAX = 1_000;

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
      summary: 'List delayed messages by due time; while more is true, total is a lower bound',
      access,
      query: { ...FIXED_PAGE, topic: Type.Optional(Type.String()) },
    },
    async ({ session, query }) => {
      const { scheduled } = await session.admin();
      const { topic, search, offset, limit } = query;
      const text = search.toLowerCase();
      const items: ScheduledJson[] = [];
      const deadline = performance.now() + (search ? COUNT_MS_MAX : 0);
      let total = 0;
      let more = false;
      for await (const message of scheduled.scan({ topic })) {
        more = total > offset + limit && performance.now() >= deadline;
        if (more) break;
        if (search && ![message.topic, message.key, message.value].join(' ').toLowerCase().includes(text)) continue;
        if (total++ >= offset && items.length < limit) items.push(scheduledJson(message));
      }
      if (search || !more) return { items, total, more };
      const counts = await scheduled.count({ topic });
      const readable = counts.filter((part) => session.may('read', { type: 'topic', name: part.topic }));
      return { items, total: sum(readable.map(({ messages }) => messages)), more: false };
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
