/** Gathers who uses which topic, from the saved record and from every shard. */
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { groupBy } from '../../base/collections.ts';
import { savedUses } from '../../model/activity/saved-uses.ts';
import { SINCE, USE_DOCUMENTS, type Use, type UseRates } from '../../model/activity/use.ts';
import type { ConnectionCount } from '../../requests/monitoring.ts';
import type { Broker } from '../broker.ts';
import { gatherReports, type MissingNode } from './reports.ts';

export interface NamedUse extends Omit<Use, 'topic'>, UseRates {
  readonly topic: string;
}

/** All that a user does with a topic in one role and protocol. */
export interface UseRow extends Omit<NamedUse, 'via'> {
  /** Its groups and queues, the most recent first. */
  readonly via: readonly string[];
}

export interface Coverage {
  /** Earlier uses may be unknown. In Unix ms. */
  readonly since: number;
  /** The nodes whose rates, connections and unsaved uses are left out. */
  readonly missing: readonly MissingNode[];
}

export interface ClusterUses extends Coverage {
  /** The most recent first. A use may occur several times. */
  readonly uses: readonly NamedUse[];
  readonly connections: readonly (ConnectionCount & { readonly node: number })[];
  /** The topics of MQTT and of virtual hosts, which a client uses without a right on them. */
  readonly implied: ReadonlySet<string>;
}

export async function collectUses(broker: Broker): Promise<ClusterUses> {
  const [{ topics }, { reports, missing }] = await Promise.all([
    broker.monitor({ kind: 'useScope' }),
    gatherReports(broker, (at) => broker.monitor({ kind: 'uses' }, at)),
  ]);
  // Read last, because a shard forgets a use once it is saved.
  const documents = await broker.readDocuments(USE_DOCUMENTS);
  const names = new Map(topics.map(([id, name]) => [id, name]));
  const uses = [...reports.flatMap(({ report }) => report.uses), ...savedUses(documents)].flatMap((use) => {
    const topic = names.get(use.topic);
    return topic === undefined ? [] : [{ messagesPerSecond: 0, bytesPerSecond: 0, ...use, topic }];
  });
  const saved = documents.find(({ key }) => key === SINCE);
  // Until the first save, the record is as old as the youngest node.
  const startedAt = Math.max(...reports.map(({ report }) => report.startedAt));
  const since = Number(saved?.json ?? (missing.length > 0 ? brokerNow() : startedAt));
  return {
    since,
    missing,
    uses: uses.sort((a, b) => b.lastAt - a.lastAt),
    connections: reports.flatMap(({ node, report }) => report.connections.map((count) => ({ ...count, node }))),
    implied: new Set(topics.flatMap(([, name, isVhost]) => (isVhost ? name : []))).add(broker.settings['mqtt.topic']),
  };
}

export const ratesOf = (uses: readonly UseRates[]): UseRates => ({
  messagesPerSecond: Math.round(100 * uses.reduce((sum, use) => sum + use.messagesPerSecond, 0)) / 100,
  bytesPerSecond: Math.round(uses.reduce((sum, use) => sum + use.bytesPerSecond, 0)),
});

/** @param uses the most recent first. */
export function rowsOf(uses: readonly NamedUse[]): UseRow[] {
  const groups = groupBy(uses, ({ topic, user, role, protocol }) => `${topic} ${user} ${protocol} ${role}`);
  return [...groups]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([, same]) => ({ ...same[0], ...ratesOf(same), via: [...new Set(same.flatMap(({ via }) => via || []))] }));
}
