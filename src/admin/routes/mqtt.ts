/** The MQTT sessions and retained messages of the whole cluster, or the caller's part of them. */

import { Type } from '@sinclair/typebox';
import { deleteRetained } from '../../client/retained.ts';
import { SESSION_SORTS, SESSION_STATES, type SessionPage } from '../../model/mqtt/reports.ts';
import { type Api, natural, oneOf } from '../api.ts';
import { DRY_RUN } from '../dry-run.ts';
import { notFound } from '../errors.ts';
import { PAGE } from '../lists.ts';

const FILTER = { minLength: 1, description: 'An MQTT topic filter. In a URL, # is %23 and + is %2B.' };
const after = (what: string) => Type.String({ default: '', description: `The last ${what} of the previous page.` });

export function mqttRoutes(api: Api): void {
  const access = 'delegated';
  const search = Type.String({
    ...PAGE.search,
    description: 'Text in the client id, user, address or a subscription, in any case.',
  });
  api.get(
    '/mqtt/sessions',
    {
      summary: 'Search MQTT sessions, or list slow subscribers',
      access,
      query: {
        state: oneOf(SESSION_STATES, { default: 'all' }),
        search,
        sort: Type.Optional(oneOf(SESSION_SORTS, { description: 'By default by client id.' })),
        after: after('client id'),
        afterQueued: Type.Optional(natural('With sort and after: the queued messages of that session.')),
        limit: PAGE.limit,
      },
    },
    async ({ session, query }): Promise<SessionPage> => {
      const { items, total } = await session.call({ call: 'mqttSessions', ...query });
      return { items, total };
    },
  );

  api.get(
    '/mqtt/sessions/:clientId',
    { summary: 'Describe an MQTT session', access },
    async ({ session, params: { clientId } }) => {
      const found = (await session.call({ call: 'mqttSession', clientId })).session;
      if (found === null) throw notFound(`MQTT session ${clientId}`);
      return found;
    },
  );

  api.delete(
    '/mqtt/sessions/:clientId',
    {
      summary: 'Delete an MQTT session with its subscriptions and undelivered messages',
      access,
      query: DRY_RUN,
      respondsToDryRun: true,
    },
    async ({ session, params: { clientId }, run }) => {
      const { found } = await (await session.client()).operate({ call: 'deleteMqttSession', clientId }, run.options);
      if (!found) throw notFound(`MQTT session ${clientId}`);
      return run.report();
    },
  );

  api.get(
    '/mqtt/retained',
    {
      summary: 'List retained MQTT messages',
      access,
      query: { filter: Type.String({ ...FILTER, default: '#' }), after: after('name'), limit: PAGE.limit },
    },
    async ({ session, query }) => {
      const { items, total } = await session.call({ call: 'mqttRetained', ...query });
      return { items, total };
    },
  );

  api.delete(
    '/mqtt/retained',
    {
      summary: 'Delete the retained MQTT messages that a filter matches',
      access,
      query: { filter: Type.String(FILTER), ...DRY_RUN },
    },
    async ({ session, query, run }) => {
      const impact = await deleteRetained(await session.client(), query.filter, run.options);
      return { deleted: impact.deleted, ...run.report(impact) };
    },
  );
}
