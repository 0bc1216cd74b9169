/** Searches, redrives and deletes the dead letters of a queue or consumer group. */

import { Type } from '@sinclair/typebox';
import type { DeadLetter } from '../../client/queue/dead-letters.ts';
import { CAUSE_CHARS_MAX } from '../../model/queues/dead-letter-cause.ts';
import { JOB_ID_CHARS_MAX } from '../../model/queues/job.ts';
import type { Api } from '../api.ts';
import { nullIfRefused } from '../broker.ts';
import { DRY_RUN } from '../dry-run.ts';
import { notFound } from '../errors.ts';
import { describedPage, PAGE } from '../lists.ts';
import { MESSAGE_PAGE, messageJson } from '../messages/json.ts';
import { CHANGES, resendDeadLetter } from '../messages/resend.ts';
import { deadLetterSources, unresolvedIn } from '../monitoring/dead-letters.ts';

const search = Type.String({ default: '', maxLength: 300, description: 'Text in the key, the value or the error.' });
const cause = Type.Optional(
  Type.String({ minLength: 1, maxLength: CAUSE_CHARS_MAX, description: 'Only those of this cause, from /causes.' }),
);
const SELECTION = {
  ids: Type.Optional(
    Type.Array(Type.String({ minLength: 1, maxLength: JOB_ID_CHARS_MAX }), {
      maxItems: 1_000,
      description: 'From a list, or the ids of jobs. By default all.',
    }),
  ),
  search,
  cause,
  limit: Type.Optional(Type.Integer({ minimum: 1 })),
  ...DRY_RUN,
};
const REDRIVE = {
  ...SELECTION,
  to: Type.Optional(Type.String({ description: 'A topic. By default only this queue or group receives them.' })),
  messagesPerSecond: Type.Optional(Type.Number({ minimum: 1 })),
};

const letterJson = ({ message, ...letter }: DeadLetter) => ({ ...letter, ...messageJson(message) });
export type DeadLetterJson = ReturnType<typeof letterJson>;

export function deadLetterRoutes(api: Api): void {
  const access = 'delegated';

  api.get(
    '/dead-letters',
    { summary: 'List the queues and groups that have a dead-letter topic', access, query: PAGE },
    async ({ session, query }) => {
      const topics = (await api.broker.monitor({ kind: 'topicNames' })).filter((name) =>
        session.may('describe', { type: 'topic', name }),
      );
      const sources = deadLetterSources(topics, (await session.call({ call: 'queueDefinitions' })).definitions);
      return describedPage(
        [...sources].sort().map(([name, topic]) => ({ name, topic })),
        query,
        ({ name, topic }) => `${name} ${topic}`,
        async (source) => ({
          ...source,
          unresolved: await unresolvedIn(api.broker, source.topic).catch(nullIfRefused),
        }),
      );
    },
  );

  api.get(
    '/dead-letters/:name',
    {
      summary: 'List unresolved dead letters; while more is true, total is a lower bound',
      access,
      query: { ...MESSAGE_PAGE, search },
    },
    async ({ session, params, query: { search, offset, limit } }) => {
      const end = offset + limit;
      const letters = await (await session.admin()).deadLetters.list(params.name, { search, limit: end + 1 });
      return { items: letters.slice(offset, end).map(letterJson), total: letters.length, more: letters.length > end };
    },
  );

  api.get(
    '/dead-letters/:name/causes',
    { summary: 'Count the first 10,000 unresolved dead letters by cause', access, query: { search } },
    async ({ session, params, query }) => (await session.admin()).deadLetters.causes(params.name, { ...query }),
  );

  api.get(
    '/dead-letters/:name/messages',
    {
      summary: 'Read all unresolved dead letters in pages; while there is a cursor, more may follow',
      access,
      downloadable: true,
      query: {
        search,
        cause,
        cursor: Type.Optional(Type.String({ pattern: '^\\d{1,5}:\\d{1,15}$', description: 'From the previous page.' })),
        limit: Type.Integer({ default: 50, minimum: 1, maximum: 1_000 }),
      },
    },
    async ({ session, params, query }) => {
      const { letters, cursor } = await (await session.admin()).deadLetters.page(params.name, { ...query });
      return { items: letters.map(letterJson), cursor };
    },
  );

  api.post(
    '/dead-letters/:name/resend',
    {
      summary: 'Redrive one dead letter with another key, value or headers',
      access,
      exactNumbers: true,
      body: {
        id: Type.String({ minLength: 1, maxLength: JOB_ID_CHARS_MAX, description: "From a list, or a job's id." }),
        to: REDRIVE.to,
        ...CHANGES,
      },
    },
    async ({ session, params: { name }, body: { id, to, ...changes } }) => {
      const sent = await resendDeadLetter(session, name, id, to, changes);
      if (sent === undefined) throw notFound(`an unresolved dead letter ${id} of ${name}`);
      return sent;
    },
  );

  api.post(
    '/dead-letters/:name/redrive',
    { summary: 'Deliver dead letters again', access, body: REDRIVE },
    async ({ session, params, body, request, run }) => {
      // A rate-limited redrive takes as long as it needs, and ends if the caller disconnects.
      request.socket.setTimeout(0);
      const count = await (await session.admin()).deadLetters.redrive(params.name, { ...body, ...run.options });
      return { count, ...run.report() };
    },
  );

  api.post(
    '/dead-letters/:name/discard',
    { summary: 'Mark dead letters as resolved', access, body: SELECTION },
    async ({ session, params, body, run }) => {
      const count = await (await session.admin()).deadLetters.delete(params.name, { ...body, ...run.options });
      return { count, ...run.report() };
    },
  );
}
