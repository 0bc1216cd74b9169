/** The cluster's key figures, and this node's status. */
import type { Api } from '../api.ts';
import type { Core } from '../core.ts';
import { readFullApps } from '../monitoring/apps.ts';
import { replicationOf, total, totalsBy } from '../monitoring/collect.ts';
import type { TimeSeries } from '../monitoring/history.ts';
import { perSnapshot, type Snapshot, topicRatesOf, totalsOf } from '../monitoring/sampler.ts';
import type { Session } from '../session.ts';

export type Overview = Awaited<ReturnType<typeof overview>>;

const BUSIEST_TOPICS = 5;

const figuresOf = perSnapshot((snapshot) => ({
  current: totalsOf(snapshot),
  connections: totalsBy(snapshot.samples, 'protocol_connections'),
  failingPlugins: [...totalsBy(snapshot.samples, 'plugin_failing')].filter(([, count]) => count > 0).length,
  nodes: [...snapshot.nodes].map(([node, reading]) => ({
    node,
    startedAt: reading?.status.startedAt ?? null,
    storage: reading?.status.storage ?? null,
    connections: reading && total(reading.samples, 'protocol_connections'),
  })),
}));

function busiestTopics(snapshot: Snapshot, session: Session) {
  const busiest: { name: string; messagesPerSecond: number }[] = [];
  for (const [name, messagesPerSecond] of topicRatesOf(snapshot)) {
    if (busiest.length === BUSIEST_TOPICS) break;
    if (session.may('describe', { type: 'topic', name })) busiest.push({ name, messagesPerSecond });
  }
  return busiest;
}

async function overview({ broker, sampler, alerts }: Core, session: Session) {
  const snapshot = await sampler.snapshot();
  const { cluster, groups } = snapshot;
  const status = snapshot.nodes.get(cluster.node)?.status;
  const { current, connections, failingPlugins, nodes } = figuresOf(snapshot);
  const history = Object.fromEntries(Object.keys(current).map((key) => [key, sampler.history.get(key)]));
  const { firing } = await alerts.state();
  return {
    cluster: cluster.cluster,
    alerts: { firing: firing.length, critical: firing.filter(({ severity }) => severity === 'critical').length },
    fullApps: (await readFullApps(broker)).map(({ name }) => name),
    failingPlugins,
    topics: status?.topics ?? null,
    partitions: status?.partitions ?? null,
    groups: groups?.length ?? null,
    replication: replicationOf(cluster),
    current,
    history: history as Record<keyof typeof current, TimeSeries>,
    nodes,
    listeners: (status?.listeners ?? []).map((listener) => ({
      ...listener,
      connections: connections.get(listener.name) ?? 0,
    })),
    busiestTopics: busiestTopics(snapshot, session),
  };
}

export function overviewRoutes(api: Api): void {
  api.get(
    '/overview',
    { summary: 'Get current and recent figures of the cluster; rates are per second', access: 'describe' },
    ({ session }) => overview(api.core, session),
  );

  api.get('/node', { summary: 'Get the status of this node', access: 'delegated' }, async ({ session }) =>
    (await session.admin()).node(),
  );
}
