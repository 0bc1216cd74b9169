/** Who uses what: the topics of a user, and the users of a topic. */

import { groupBy } from '../../base/collections.ts';
import { CLUSTER } from '../../model/access/access.ts';
import { OTHER } from '../../model/activity/metrics.ts';
import type { UseRates } from '../../model/activity/use.ts';
import { USER_MARK } from '../../model/budgets/quota.ts';
import { hasOutcomeName } from '../../model/queues/kept-jobs.ts';
import type { QueueRef } from '../../model/queues/queue.ts';
import { CLIENT_IDS_LISTED } from '../../requests/monitoring.ts';
import { type Api, oneOf } from '../api.ts';
import { nullIfRefused } from '../broker.ts';
import { PAGE, type Page, page } from '../lists.ts';
import { type Backlog, backlogsOf } from '../monitoring/backlogs.ts';
import { sum } from '../monitoring/collect.ts';
import { reused } from '../monitoring/reused.ts';
import {
  type ClusterUses,
  type Coverage,
  collectUses,
  type NamedUse,
  ratesOf,
  rowsOf,
  type UseRow,
} from '../monitoring/uses.ts';
import type { Session } from '../session.ts';

export interface UsageSummary {
  readonly user: string;
  readonly topics: number;
  readonly produced: UseRates;
  readonly consumed: UseRates;
  readonly connections: number;
  /** Null if no use is known. */
  readonly lastAt: number | null;
}

export interface UserUsage extends UsageSummary, Coverage {
  readonly backlogs: readonly Backlog[];
  readonly clients: readonly Omit<ClusterUses['connections'][number], 'user'>[];
  /** The user's own quotas, or else those of the default user. Null if they are unavailable. */
  readonly quotas: Record<'produceRate' | 'fetchRate' | 'requestPercentage', number | null> | null;
}

export interface TopicUsage extends Page<UseRow>, Coverage {
  readonly lastProducedAt: number | null;
  readonly lastConsumedAt: number | null;
  /** Groups and queues of the topic that no known user has read through, such as those of plugins and connectors. */
  readonly otherGroups: readonly string[];
  /** False if the offsets of some group could not be read. */
  readonly groupsComplete: boolean;
}

const ROWS = { ...PAGE, role: oneOf(['', 'produce', 'consume'], { default: '' }) };

const summaryOf = (user: string, uses: readonly NamedUse[], counts: ClusterUses['connections']): UsageSummary => ({
  user,
  topics: new Set(uses.map(({ topic }) => topic)).size,
  produced: ratesOf(uses.filter(({ role }) => role === 'produce')),
  consumed: ratesOf(uses.filter(({ role }) => role === 'consume')),
  connections: sum(counts.map(({ count }) => count)),
  lastAt: uses[0]?.lastAt ?? null,
});

const pageOf = (uses: readonly NamedUse[], query: Parameters<typeof page>[1] & { role: string }): Page<UseRow> =>
  page(rowsOf(uses.filter(({ role }) => role === (query.role || role))), query, ({ topic, user, protocol, via }) =>
    [topic, user, protocol, ...via].join(' '),
  );

/** Leaves out the topics, groups and queues that the caller may not describe now, and the names of users other than it and its teams' apps. */
function visibleTo(session: Session, { uses, implied }: ClusterUses, wanted: (use: NamedUse) => boolean): NamedUse[] {
  const seesAll = session.may('describe', CLUSTER);
  const { users } = session;
  return uses.filter(wanted).flatMap((use) => {
    if (!implied.has(use.topic) && !session.may('describe', { type: 'topic', name: use.topic })) return [];
    if (seesAll) return use;
    if (!users.includes(use.user)) return { ...use, user: OTHER, via: '' };
    const type = use.protocol === 'amqp' ? 'queue' : 'group';
    return session.may('describe', { type, name: use.via }) ? use : { ...use, via: '' };
  });
}

export function usageRoutes(api: Api): void {
  const access = 'delegated';
  const { broker, sampler } = api.core;
  const readUses = reused(() => collectUses(broker));

  async function readUsers(session: Session, ...names: string[]): Promise<ClusterUses> {
    if (!names.every((name) => session.speaksFor(name))) session.require('describe', CLUSTER);
    const all = await readUses();
    const connections = all.connections.filter(({ user }) => names.includes(user));
    return { ...all, uses: visibleTo(session, all, ({ user }) => names.includes(user)), connections };
  }

  async function quotasOf(user: string): Promise<UserUsage['quotas']> {
    const { quotas } = await broker.call({ call: 'quotas' });
    const [own, byDefault] = [USER_MARK + user, USER_MARK].map((key) => quotas.find(({ client }) => client === key));
    const { produceRate = null, fetchRate = null, requestPercentage = null } = { ...byDefault, ...own };
    return { produceRate, fetchRate, requestPercentage };
  }

  api.get(
    '/usage',
    { summary: 'List the users that are connected or have used a topic', access, query: PAGE },
    async ({ session, query }): Promise<Page<UsageSummary> & Coverage> => {
      const { since, missing, ...all } = await (session.may('describe', CLUSTER)
        ? readUses()
        : readUsers(session, ...session.users));
      const uses = groupBy(all.uses, ({ user }) => user);
      const counts = groupBy(all.connections, ({ user }) => user);
      const summaries = [...new Set([...uses.keys(), ...counts.keys()])]
        .sort()
        .map((user) => summaryOf(user, uses.get(user) ?? [], counts.get(user) ?? []));
      return { ...page(summaries, query, ({ user }) => user), since, missing };
    },
  );

  api.get(
    '/usage/:user',
    { summary: 'Show the rates, backlogs, connections and quotas of a user or app', access },
    async ({ session, params: { user } }): Promise<UserUsage> => {
      const { uses, connections, since, missing } = await readUsers(session, user);
      const seesQuotas = session.speaksFor(user) || session.may('describeConfigs', CLUSTER);
      const [backlogs, quotas] = await Promise.all([
        sampler.snapshot().then((snapshot) => backlogsOf(broker, snapshot, user, uses)),
        seesQuotas ? quotasOf(user).catch(nullIfRefused) : null,
      ]);
      const clients = [...groupBy(connections, ({ protocol, node }) => `${protocol} ${node}`).values()].map((same) => ({
        protocol: same[0].protocol,
        node: same[0].node,
        count: sum(same.map(({ count }) => count)),
        clientIds: [...new Set(same.flatMap(({ clientIds }) => clientIds))].slice(0, CLIENT_IDS_LISTED),
      }));
      clients.sort((a, b) => a.protocol.localeCompare(b.protocol) || a.node - b.node);
      return { ...summaryOf(user, uses, connections), backlogs, clients, quotas, since, missing };
    },
  );

  api.get(
    '/usage/:user/topics',
    { summary: 'List what a user or app produces and consumes', access, query: ROWS },
    async ({ session, params: { user }, query }): Promise<Page<UseRow> & Coverage> => {
      const { uses, since, missing } = await readUsers(session, user);
      return { ...pageOf(uses, query), since, missing };
    },
  );

  api.get(
    '/topics/:name/usage',
    { summary: "List a topic's producers and consumers with their last use", access, query: ROWS },
    async ({ session, params: { name }, query }): Promise<TopicUsage> => {
      const { id, createdAt } = await session.topic(name);
      const [all, { groups }, listed] = await Promise.all([
        readUses(),
        sampler.snapshot(),
        broker.call({ call: 'listQueues', brief: true }).catch(nullIfRefused),
      ]);
      const uses = visibleTo(session, all, ({ topic }) => topic === name);
      const known = new Set(all.uses.flatMap(({ topic, via }) => (topic === name ? via : [])));
      const { definitions } = await broker.call({ call: 'queueDefinitions', name });
      const isBuiltIn = (queue: QueueRef): boolean => hasOutcomeName(queue, name) && definitions[0]?.kind === 'unused';
      const readers = [
        ...(groups ?? []).flatMap(({ group, topics }) => (topics?.some(({ topic }) => topic === name) ? group : [])),
        ...(listed?.queues ?? []).flatMap(({ queue, bindings }) =>
          ('topic' in queue ? [queue.topic] : bindings).includes(id) && !isBuiltIn(queue) ? queue.name : [],
        ),
      ];
      const otherGroups = readers
        .filter((group) => !known.has(group))
        .map((group) => (session.may('describe', { type: 'group', name: group }) ? group : OTHER));
      return {
        ...pageOf(uses, query),
        lastProducedAt: uses.find(({ role }) => role === 'produce')?.lastAt ?? null,
        lastConsumedAt: uses.find(({ role }) => role === 'consume')?.lastAt ?? null,
        otherGroups: [...new Set(otherGroups)].sort(),
        groupsComplete: listed !== null && (groups?.every(({ topics }) => topics !== null) ?? false),
        since: Math.max(all.since, createdAt),
        missing: all.missing,
      };
    },
  );
}
