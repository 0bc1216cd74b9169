/** What the page of an app shows beyond its description: its recent figures, and the grants on its topics. */
import { CLUSTER } from '../../model/access/access.ts';
import { appNameOf, GRANTS, type Grant } from '../../model/budgets/app.ts';
import type { Api } from '../api.ts';
import { Apps } from '../apps/apps.ts';
import { readApps } from '../apps/storage.ts';
import { notFound } from '../errors.ts';
import { PAGE, type Page, page } from '../lists.ts';
import type { TimeSeries } from '../monitoring/history.ts';
import { APP_SERIES } from '../monitoring/sampler.ts';

export type AppHistory = Record<keyof typeof APP_SERIES, TimeSeries>;

export interface AppGrant {
  /** The app that has the right. */
  readonly app: string;
  readonly access: Grant;
  readonly topic: string;
}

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
