/** What the lists that every node contributes to have in common. */
import { type Broker, nullIfRefused, type ShardRef } from '../broker.ts';
import { membersOf } from './collect.ts';

export interface MissingNode {
  readonly node: number;
  readonly reason: 'unreachable';
}

export interface Reports<T> {
  readonly reports: readonly { readonly node: number; readonly report: T }[];
  /** The nodes of which a report is missing, in ascending order. */
  readonly missing: readonly MissingNode[];
}

/** Asks every shard, or the first of each node. */
export async function gatherReports<T>(
  broker: Broker,
  from: 'shards' | 'nodes',
  ask: (at: ShardRef) => Promise<T>,
): Promise<Reports<T>> {
  const cluster = await broker.call({ call: 'describeCluster' });
  const missing: MissingNode[] = [];
  const nodes = await Promise.all(
    membersOf(broker, cluster).map(async ({ node, shards, reachable }) => {
      const wanted = from === 'shards' ? shards : 1;
      const asked = Array.from({ length: reachable ? wanted : 0 }, (_, shard) =>
        ask({ node, shard }).then((report) => ({ node, report }), nullIfRefused),
      );
      const reports = (await Promise.all(asked)).filter((report) => report !== null);
      if (reports.length < wanted) missing.push({ node, reason: 'unreachable' });
      return reports;
    }),
  );
  return { reports: nodes.flat(), missing: missing.sort((a, b) => a.node - b.node) };
}
