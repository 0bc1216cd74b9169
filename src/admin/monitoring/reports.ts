/** What the lists that every node contributes to have in common. */
import type { MissingNode } from '../../requests/calls/access.ts';
import { type Broker, nullIfRefused, type ShardRef } from '../broker.ts';
import { membersOf } from './collect.ts';

export type { MissingNode };

export interface Reports<T> {
  readonly reports: readonly { readonly node: number; readonly report: T }[];
  /** The nodes of which a report is missing, in ascending order. */
  readonly missing: readonly MissingNode[];
}

/** Asks every shard. */
export async function gatherReports<T>(broker: Broker, ask: (at: ShardRef) => Promise<T>): Promise<Reports<T>> {
  const cluster = await broker.call({ call: 'describeCluster' });
  const missing: MissingNode[] = [];
  const nodes = await Promise.all(
    membersOf(broker, cluster).map(async ({ node, shards, reachable }) => {
      const asked = Array.from({ length: reachable ? shards : 0 }, (_, shard) =>
        ask({ node, shard }).then((report) => ({ node, report }), nullIfRefused),
      );
      const reports = (await Promise.all(asked)).filter((report) => report !== null);
      if (reports.length < shards) missing.push({ node, reason: 'unreachable' });
      return reports;
    }),
  );
  return { reports: nodes.flat(), missing: missing.sort((a, b) => a.node - b.node) };
}
