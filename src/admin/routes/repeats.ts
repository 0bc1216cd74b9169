/** Lists, sets and removes repeating messages. */

import { Type } from '@sinclair/typebox';
import type { RepeatingMessage, RepeatOptions } from '../../client/queue/repeats.ts';
import { REPEAT_EVERY_MS_MIN, REPEAT_MS_MAX, REPEAT_NAME_CHARS_MAX } from '../../model/queues/repeat.ts';
import type { Api } from '../api.ts';
import { IF_NONE_MATCH } from '../conditions.ts';
import { DRY_RUN } from '../dry-run.ts';
import { invalid } from '../errors.ts';
import { PAGE, page } from '../lists.ts';
import { contentJson, NEW_MESSAGE, outgoingMessage } from '../messages/json.ts';

/** Not in the path, where a name such as `..` would not arrive. */
const IDENTITY = { topic: Type.String(), name: Type.String({ minLength: 1, maxLength: REPEAT_NAME_CHARS_MAX }) };
const span = (minimum: number, description: string) =>
  Type.Optional(Type.Integer({ minimum, maximum: REPEAT_MS_MAX, description }));
const REPEAT = {
  ...IDENTITY,
  message: NEW_MESSAGE,
  cron: Type.Optional(Type.String({ description: 'Five fields, or six with seconds first.' })),
  timeZone: Type.Optional(Type.String({ description: 'The IANA time zone of cron; by default UTC.' })),
  everyMs: span(REPEAT_EVERY_MS_MIN, 'Instead of cron.'),
  catchUpMs: span(0, 'After an outage, ticks older than this become one message; by default an hour.'),
};

const repeatJson = (repeat: RepeatingMessage) => ({ ...repeat, ...contentJson(repeat) });
export type RepeatJson = ReturnType<typeof repeatJson>;

export function repeatRoutes(api: Api): void {
  const access = 'delegated';

  api.get(
    '/repeats',
    {
      summary: 'List the repeating messages of the topics that the caller may read',
      access,
      query: {
        ...PAGE,
        topic: Type.Optional(Type.String()),
        queue: Type.Optional(Type.String({ description: 'Only those in the topics of this queue.' })),
      },
    },
    async ({ session, query }) => {
      const { repeats, queues } = await session.admin();
      const topics = query.queue === undefined ? undefined : (await queues.describe(query.queue)).topics;
      const all = (await repeats.list({ topic: query.topic })).filter(({ topic }) => topics?.includes(topic) ?? true);
      return page(all.map(repeatJson), query, ({ topic, name, key, value }) => [topic, name, key, value].join(' '));
    },
  );

  api.post(
    '/repeats',
    {
      summary: 'Create a repeating message, or replace the one of that name',
      access,
      exactNumbers: true,
      body: REPEAT,
      headers: IF_NONE_MATCH,
    },
    async ({ session, body: { topic, message, ...timing }, ifVersion }) => {
      if ((timing.cron === undefined) === (timing.everyMs === undefined))
        throw invalid('cron', 'or everyMs is required, but not both');
      const options = { ...timing, ifVersion } as RepeatOptions;
      return (await session.client()).schedule(outgoingMessage(topic, message, 'message'), options);
    },
  );

  api.delete(
    '/repeats',
    { summary: 'Stop a repeating message', access, query: { ...IDENTITY, ...DRY_RUN }, respondsToDryRun: true },
    async ({ session, query, run }) => {
      await (await session.admin()).repeats.remove(query.topic, query.name, run.options);
      return run.report();
    },
  );
}
