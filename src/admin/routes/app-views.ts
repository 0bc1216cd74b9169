/** What the page of an app shows beyond its description: its recent figures, its totals, and the grants on its topics. */
import { Type } from '@sinclair/typebox';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { CLUSTER } from '../../model/access/access.ts';
import { type AppTotal, appTotals, totalsCsv } from '../../model/activity/app-report.ts';
import { appIdOf } from '../../model/activity/app-totals.ts';
import { appNameOf, GRANTS, type Grant } from '../../model/budgets/app.ts';
import { type Api, oneOf } from '../api.ts';
import { Apps } from '../apps/apps.ts';
import { readApps } from '../apps/storage.ts';
import { invalid, notFound } from '../errors.ts';
import { PAGE, type Page, page } from '../lists.ts';
import { readTotals } from '../monitoring/apps.ts';
import type { TimeSeries } from '../monitoring/history.ts';
import { APP_SERIES } from '../monitoring/sampler.ts';

export type AppHistory = Record<keyof typeof APP_SERIES, TimeSeries>;

export interface AppGrant {
  /** The app that has the right. */
  readonly app: string;
  readonly access: Grant;
  readonly topic: string;
}

const DATE = '^\\d{4}-(0[1-9]|1[0-2])(-(0[1-9]|[12]\\d|3[01]))?$';
const TOTALS = {
  app: Type.Optional(Type.String({ description: 'By default, all apps that the caller may see.' })),
  by: oneOf(['day', 'month'], { default: 'month' }),
  from: Type.Optional(Type.String({ pattern: DATE, description: 'The first day or month, such as 2027-01.' })),
  to: Type.Optional(Type.String({ pattern: DATE, description: 'The last day or month, such as 2027-01-31.' })),
  format: oneOf(['json', 'csv'], { default: 'json' }),
};

export function appViewRoutes(api: Api): void {
  const access = 'delegated';
  const { broker, sampler } = api.core;

  api.get(
    '/apps/:name/history',
    { summary: "Get an app's recent bytes and refusals per second, and its stored bytes", access },
    async ({ session, params: { name } }): Promise<AppHistory> => {
      if (!session.speaksFor(name)) session.require('describe', CLUSTER);
      if (!(await readApps(broker)).has(name)) throw notFound(`app ${name}`);
      await sampler.snapshot();
      const series = Object.keys(APP_SERIES).map((key) => [key, sampler.history.get(`app/${name}/${key}`)]);
      return Object.fromEntries(series);
    },
  );

  api.get(
    '/app-usage',
    { summary: "List each app's traffic and stored bytes, by the days or months of UTC", access, query: TOTALS },
    async ({ session, query, reply }): Promise<{ items: AppTotal[] } | string> => {
      if (query.app !== undefined && !session.speaksFor(query.app)) session.require('describe', CLUSTER);
      const { from, to } = query;
      if (from && to && from.slice(0, to.length) > to) throw invalid('from', `is ${from}, later than to, ${to}`);
      const apps = await readApps(broker);
      const ids = [...apps.values()].map(({ record }) => appIdOf(record));
      const seesAll = session.may('describe', CLUSTER);
      // A new app learns nothing of a deleted one that had its name.
      const items = appTotals(await readTotals(broker), brokerNow(), ids, query).filter(
        ({ app, deleted }) => app === (query.app ?? app) && (seesAll || (!deleted && session.speaksFor(app))),
      );
      if (query.app !== undefined && items.length === 0 && !apps.has(query.app)) throw notFound(`app ${query.app}`);
      if (query.format === 'json') return { items };
      reply.type('text/csv; charset=utf-8');
      return totalsCsv(items);
    },
  );

  api.get(
    '/apps/:name/grants',
    { summary: "List an app's grants, and those of other apps on its topics", access, query: PAGE },
    async ({ session, params: { name }, query }): Promise<Page<AppGrant>> => {
      if (!session.speaksFor(name)) session.require('describe', CLUSTER);
      const apps = await Apps.load(api, session);
      // The app's own login cannot revoke grants, so it does not learn the names of other apps.
      const seesOthers = session.teams.includes(name) || session.may('describe', CLUSTER);
      const holders = [apps.definitionOf(name).name, ...apps.names.filter((app) => seesOthers && app !== name)];
      const grants = holders.flatMap((app) => {
        const topics = apps.grantsOf(app);
        return GRANTS.flatMap((access) => topics[access].map((topic) => ({ app, access, topic })));
      });
      return page(
        grants.filter(({ app, topic }) => app === name || appNameOf(topic) === name),
        query,
      );
    },
  );
}
