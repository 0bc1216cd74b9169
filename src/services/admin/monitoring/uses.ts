/** Gathers who uses which topic, from the saved record and from every shard. All readers share one recent result. */
import { brokerNow } from '../../../../runtime/platform/broker-now.ts';
import { savedUses } from '../../../model/activity/saved-uses.ts';
import { SINCE, USE_DOCUMENTS, type Use, type UseRates } from '../../../model/activity/use.ts';
import type { ConnectionCount } from '../../../requests/monitoring.ts';
import { type Broker, nullIfRefused } from '../broker.ts';
import { membersOf } from './collect.ts';

export interface NamedUse extends Omit<Use, 'topic'>, UseRates {
  readonly topic: string;
}

/** All that a user does with a topic in one role and protocol. */
export interface UseRow extends Omit<NamedUse, 'via'> {
  /** Its groups and queues, the most recent first. */
  readonly via: readonly string[];
}

export interface MissingNode {
  readonly node: number;
  readonly reason: 'unreachable' | 'earlier release';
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

/** A result is reused for this many times as long as it took, within these bounds. */
const REUSE_FACTOR = 10;
const REUSE_MS_MIN = 250;
const REUSE_MS_MAX = 5_000;

export class UseCollector {
  readonly #broker: Broker;
  #latest: Promise<ClusterUses> | null = null;
  #reuseUntil = 0;

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  read(): Promise<ClusterUses> {
    const startedAt = performance.now();
    if (this.#latest !== null && startedAt < this.#reuseUntil) return this.#latest;
    this.#reuseUntil = Number.POSITIVE_INFINITY;
    this.#latest = collect(this.#broker).finally(() => {
      const now = performance.now();
      this.#reuseUntil = now + Math.min(REUSE_MS_MAX, Math.max(REUSE_MS_MIN, REUSE_FACTOR * (now - startedAt)));
    });
    return this.#latest;
  }
}

async function collect(broker: Broker): Promise<ClusterUses> {
  const [cluster, { topics, earlierNodes }] = await Promise.all([
    broker.call({ call: 'describeCluster' }),
    broker.monitor({ kind: 'useScope' }),
  ]);
  const missing: MissingNode[] = [];
  const nodes = await Promise.all(
    membersOf(broker, cluster).map(async ({ node, shards, reachable }) => {
      const isEarlier = earlierNodes.includes(node);
      const asked = Array.from({ length: reachable && !isEarlier ? shards : 0 }, (_, shard) =>
        broker.monitor({ kind: 'uses' }, { node, shard }).catch(nullIfRefused),
      );
      const readings = (await Promise.all(asked)).filter((reading) => reading !== null);
      if (readings.length < shards) missing.push({ node, reason: isEarlier ? 'earlier release' : 'unreachable' });
      return readings.map((reading) => ({ node, ...reading }));
    }),
  );
  // Read last, because a shard forgets a use once it is saved.
  const documents = await broker.readDocuments(USE_DOCUMENTS);
  const names = new Map(topics.map(([id, name]) => [id, name]));
  const uses = [...nodes.flat().flatMap((reading) => reading.uses), ...savedUses(documents)].flatMap((use) => {
    const topic = names.get(use.topic);
    return topic === undefined ? [] : [{ messagesPerSecond: 0, bytesPerSecond: 0, ...use, topic }];
  });
  const saved = documents.find(({ key }) => key === SINCE);
  // Until the first save, the record is as old as the youngest node.
  const startedAt = Math.max(...nodes.flat().map((reading) => reading.startedAt));
  const since = Number(saved?.json ?? (missing.length > 0 ? brokerNow() : startedAt));
  return {
    since: earlierNodes.length > 0 ? brokerNow() : since,
    missing: missing.sort((a, b) => a.node - b.node),
    uses: uses.sort((a, b) => b.lastAt - a.lastAt),
    connections: nodes.flat().flatMap(({ node, connections }) => connections.map((count) => ({ ...count, node }))),
    implied: new Set(topics.flatMap(([, name, isVhost]) => (isVhost ? name : []))).add(broker.settings['mqtt.topic']),
  };
}

/** Like `Map.groupBy`, which Node 20 lacks. */
export function groupBy<T>(items: readonly T[], keyOf: (item: T) => string): Map<string, [T, ...T[]]> {
  const groups = new Map<string, [T, ...T[]]>();
  for (const item of items) {
    const key = keyOf(item);
    if (groups.get(key)?.push(item) === undefined) groups.set(key, [item]);
  }
  return groups;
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
