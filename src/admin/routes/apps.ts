/** Apps, with their limits and grants. */

import { Type } from '@sinclair/typebox';
import type { FastifyRequest } from 'fastify';
import { someOf } from '../../base/text.ts';
import { CLUSTER } from '../../model/access/access.ts';
import { type App, type AppDetails, type AppSecrets, GRANTS, mqttTopicOf } from '../../model/budgets/app.ts';
import type { AppUsage } from '../../model/budgets/app-storage.ts';
import { NO_IMPACT, noting } from '../../model/operations/impact.ts';
import type { AccessReply, AccessRequest } from '../../requests/calls/access.ts';
import { vhostTopicOf } from '../../settings/amqp.ts';
import { type Api, flag, natural, oneOf } from '../api.ts';
import { affectedByDeletion, affectedByGrant } from '../apps/affected.ts';
import { Apps, newSecrets } from '../apps/apps.ts';
import { connectionsOf } from '../apps/connections.ts';
import { deletionImpact } from '../apps/deletion-impact.ts';
import { grantRule } from '../apps/rules.ts';
import { measure, readOwners } from '../apps/storage.ts';
import { IF_NONE_MATCH } from '../conditions.ts';
import { DRY_RUN } from '../dry-run.ts';
import { ApiError, notFound } from '../errors.ts';
import { PAGE, type Page, page } from '../lists.ts';
import type { Session } from '../session.ts';

const limit = (description: string) =>
  Type.Optional(
    Type.Unsafe<number | null>({
      type: ['integer', 'null'],
      minimum: 1,
      maximum: Number.MAX_SAFE_INTEGER,
      description: `${description} Null is unlimited.`,
    }),
  );
const LIMITS = {
  partitionsMax: limit('Partitions of its topics.'),
  storedBytesMax: limit('Bytes in one replica of its topics and delayed messages.'),
  produceRate: limit('Bytes per second; 10 MiB for a new app.'),
  fetchRate: limit('Bytes per second; 50 MiB for a new app.'),
  requestPercentage: limit("Percent of one thread's time."),
};
const TEAM = Type.Optional(
  Type.Unsafe<string | null>({
    type: ['string', 'null'],
    description: "The group of the identity provider whose members have the app's rights. Null is none.",
  }),
);
const GRANT = { access: oneOf(GRANTS), topic: Type.String({ description: 'A name, or a prefix and *.' }) };

export function appRoutes(api: Api): void {
  const { broker } = api;

  /** A team may make some changes to its own app, although it has no right on the cluster. */
  async function change(session: Session, owner: string | undefined, request: AccessRequest): Promise<AccessReply> {
    if (session.may('alter', CLUSTER) || !session.teams.some((app) => app === owner)) return session.call(request);
    const { user, address } = session.principal;
    const client = await broker.host.connect({ user, address, internal: true });
    return client.call(request).finally(() => client.close());
  }

  const ownerOf = async (topic: string): Promise<string> => (await readOwners(broker))(topic);

  async function topicsOf(app: string, all: readonly string[]): Promise<string[]> {
    const appOf = await readOwners(broker);
    return all.filter((topic) => appOf(topic) === app || topic === vhostTopicOf(broker.settings, app));
  }

  function requireTeamOrAdmin(session: Session, owner: string | undefined): void {
    if (!session.teams.some((app) => app === owner)) session.require('alter', CLUSTER);
  }

  async function detailsOf(session: Session, name: string, { hostname }: FastifyRequest): Promise<AppDetails> {
    const apps = await Apps.load(api, session);
    apps.definitionOf(name);
    const [[usage], { listeners = [] }] = await Promise.all([measure(broker, [name]), broker.call({ call: 'node' })]);
    return {
      ...apps.describe(name, usage as AppUsage),
      topics: (usage as AppUsage).topics.toSorted(),
      contents: (usage as AppUsage).contents.toSorted((a, b) => b.bytes - a.bytes),
      connections: connectionsOf(name, broker.settings, listeners, hostname.replace(/^\[|\]$/g, '')),
    };
  }

  api.get(
    '/apps',
    { summary: 'List apps', access: 'delegated', query: PAGE },
    async ({ session, query }): Promise<Page<App>> => {
      const apps = await Apps.load(api, session);
      const names = apps.names.filter((name) => session.speaksFor(name) || session.may('describe', CLUSTER));
      const described = (await measure(broker, names)).map((usage, at) => apps.describe(names[at] as string, usage));
      return page(described, query, ({ name }) => name);
    },
  );

  api.post(
    '/apps',
    {
      summary: 'Create an app, or complete one; only this response has its secrets',
      headers: IF_NONE_MATCH,
      body: {
        name: Type.String(),
        adopt: flag('Take over the user, topics and virtual host that exist under its name.'),
        team: TEAM,
        ...LIMITS,
      },
    },
    async ({ session, request, body, ifVersion }): Promise<AppDetails & AppSecrets> => {
      const { name, adopt, team, ...limits } = body;
      const apps = await Apps.load(api, session);
      if (apps.names.includes(name) && (ifVersion !== undefined || apps.definitionOf(name).state === 'ready'))
        throw new ApiError(409, 'APP_EXISTS', `app ${name} already exists`, {
          hint: 'Choose another name, or alter the app.',
        });
      const existing = await apps.check(name);
      if (existing.length > 0 && !adopt)
        throw new ApiError(409, 'APP_CONFLICT', `the name ${name} is in use: ${someOf(existing)}`, {
          hint: `Choose another name, or take these over with --adopt. Other users of ${name}/# then need a right on the topic ${mqttTopicOf(name)}.`,
        });
      const group = team === undefined ? apps.teamOf(name) : apps.checkTeam(team);
      const secrets = newSecrets();
      const hasSecrets = await apps.create(name, limits, secrets);
      await apps.setTeam(name, group);
      return { ...(await detailsOf(session, name, request)), ...(hasSecrets && secrets) };
    },
  );

  api.get(
    '/apps/:name',
    { summary: 'Describe an app, with its connection settings', access: 'delegated' },
    async ({ session, request, params: { name } }) => {
      if (!session.speaksFor(name)) session.require('describe', CLUSTER);
      return detailsOf(session, name, request);
    },
  );

  api.get(
    '/apps/:name/affected',
    {
      summary: "List whom the app's deletion would affect, or the topics that a grant would cover",
      access: 'delegated',
      query: { ...PAGE, grant: Type.Optional(GRANT.topic) },
    },
    async ({ session, params: { name }, query }): Promise<Page<{ description: string }>> => {
      const { grant } = query;
      requireTeamOrAdmin(session, grant && (await ownerOf(grant)));
      const apps = await Apps.load(api, session);
      apps.definitionOf(name);
      const topics = await broker.monitor({ kind: 'topicNames' });
      const found =
        grant === undefined
          ? await affectedByDeletion(api, apps.rules, name, await topicsOf(name, topics))
          : affectedByGrant(grant, topics, apps.names);
      return page(
        found.map((description) => ({ description })),
        query,
      );
    },
  );

  api.patch(
    '/apps/:name',
    {
      summary: "Change an app's limits, team or secrets; its team may change only the secrets",
      access: 'delegated',
      body: {
        ...LIMITS,
        team: TEAM,
        newSecrets: flag('Replace its password and signing key, which ends its logins, at once or after graceMs.'),
        graceMs: Type.Optional(natural('How long the old secrets stay valid. Without newSecrets, 0 ends a rotation.')),
      },
    },
    async ({ session, params: { name }, body }): Promise<AppSecrets> => {
      const { newSecrets: replaces, graceMs, team, ...limits } = body;
      const altersApp = Object.keys(limits).length > 0;
      requireTeamOrAdmin(session, altersApp || team !== undefined ? undefined : name);
      const apps = await Apps.load(api, session);
      apps.requireLive(name);
      if (apps.isAdministrator(name)) session.require('alter', CLUSTER);
      const group = team === undefined ? apps.teamOf(name) : apps.checkTeam(team);
      if (altersApp) await apps.alter(name, limits);
      await apps.setTeam(name, group);
      const secrets = replaces ? newSecrets() : {};
      const grace = graceMs === undefined ? {} : { graceMs };
      if (replaces || graceMs !== undefined)
        await change(session, name, { call: 'alterUser', name, create: false, ...secrets, ...grace });
      return secrets;
    },
  );

  api.delete(
    '/apps/:name',
    {
      summary: 'Delete an app with its user, rules and quota',
      query: {
        data: flag('Also delete its topics, archives, queues, groups, schemas, MQTT state and virtual host.'),
        ...DRY_RUN,
      },
      respondsToDryRun: true,
    },
    async ({ session, params: { name }, query: { data, dryRun } }) => {
      const apps = await Apps.load(api, session);
      if (dryRun) {
        await apps.checkDeletion(name, data);
        const topics = await broker.monitor({ kind: 'topicNames' });
        return { dryRun, impact: data ? await deletionImpact(broker, name, await topicsOf(name, topics)) : NO_IMPACT };
      }
      await apps.delete(name, { account: true, data });
      return { dryRun, impact: NO_IMPACT };
    },
  );

  api.post(
    '/apps/:name/grants',
    {
      summary: "Let an app produce to or consume another topic; the team of the topic's app may do so too",
      access: 'delegated',
      body: GRANT,
    },
    async ({ session, params: { name }, body: { access, topic } }) => {
      const owner = await ownerOf(topic);
      requireTeamOrAdmin(session, owner);
      (await Apps.load(api, session)).requireLive(name);
      await change(session, owner, { call: 'alterAcls', add: [grantRule(name, access, topic)], remove: [] });
    },
  );

  api.delete(
    '/apps/:name/grants',
    { summary: 'Revoke a grant', access: 'delegated', query: { ...GRANT, ...DRY_RUN }, respondsToDryRun: true },
    async ({ session, params: { name }, query: { access, topic, dryRun }, run }) => {
      const owner = await ownerOf(topic);
      requireTeamOrAdmin(session, owner);
      (await Apps.load(api, session)).requireLive(name);
      const remove = [grantRule(name, access, topic)];
      const reply = await change(session, owner, {
        call: 'alterAcls',
        add: [],
        remove,
        validateOnly: dryRun,
      });
      if ('removed' in reply && reply.removed === 0) throw notFound(`a grant for app ${name} to ${access} ${topic}`);
      return run.report(noting(`App ${name} can no longer ${access === 'produce' ? 'produce to' : access} ${topic}.`));
    },
  );
}
