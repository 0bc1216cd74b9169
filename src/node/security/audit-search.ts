/** Searches the audit logs of all nodes, by asking the monitor of each. */
import type { NodeId } from '../../model/ids.ts';
import { type Ask, Broker } from '../../plugins/broker.ts';
import type { AuditSearch, MissingNode } from '../../requests/calls/access.ts';
import type { ClusterStatus } from '../../requests/calls/cluster.ts';
import type { MonitorQuery, MonitorResults } from '../../requests/monitoring.ts';

/** A node that hangs must not fail the whole search. */
const NODE_MS_MAX = 4_000;

/** Returns each node's newest `limit` matches, oldest first. */
export async function searchAuditLogs(ask: Ask, own: NodeId, limit: number, search: string): Promise<AuditSearch> {
  const broker = new Broker(own, (to, message) => ask(to, message, NODE_MS_MAX));
  async function monitor<Result>(node: number, name: string, query: MonitorQuery): Promise<Result> {
    const message = { type: 'monitor', query };
    const to = { node: node as NodeId, name, incarnation: 0 };
    return (await broker.ask<typeof message, { result: Result }>(to, message)).result;
  }
  const missing: MissingNode[] = [];
  let more = false;
  async function entriesOf({ node, reachable }: { node: number; reachable: boolean }) {
    const query = { kind: 'auditLog', limit, search } as const;
    const found = reachable && (await monitor<MonitorResults['auditLog']>(node, 'monitor/0', query).catch(() => null));
    // A node of 0.6.0 ignores the search, and responds with its newest entries.
    if (!found || (search !== '' && !('more' in found))) {
      missing.push({ node, reason: found ? 'outdated' : 'unreachable' });
      return [];
    }
    more ||= 'more' in found ? found.more : found.length === limit;
    return ('more' in found ? found.entries : found).map((entry) => ({ ...entry, node }));
  }
  const request = { call: 'describeCluster' } as const;
  const { nodes } = await monitor<ClusterStatus>(own, 'monitor/0.cluster', { kind: 'call', request });
  const lists = await Promise.all((nodes.length > 0 ? nodes : [{ node: own, reachable: true }]).map(entriesOf));
  const entries = lists.flat().sort((a, b) => Number(a.time > b.time) - Number(a.time < b.time));
  return { entries, more, missing: missing.sort((a, b) => a.node - b.node) };
}
