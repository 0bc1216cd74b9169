/** Tells whether all nodes have the feature `ownedJobs`. A node of 0.3.0 refuses the fields and calls that came with it. */
import { type Feature, notSupported } from '../../model/features.ts';
import { CallboardError } from '../errors.ts';
import type { ClusterIdentity } from '../network/cluster-identity.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';

export type OwnedJobs = { readonly delayMsMax: number } | undefined;

interface Known {
  readonly generation: number;
  readonly answer: Promise<OwnedJobs>;
  /** On the monotonic clock. */
  readonly staleAtMs: number;
}

const UPGRADE_POLL_MS = 2_000;
const known = new WeakMap<ClusterIdentity, Known>();

/** @param isStale asks again, because the limit may have changed. */
export function ownedJobsOf(connection: ReconnectingConnection, queue: string, isStale = false): Promise<OwnedJobs> {
  const { cluster, options } = connection;
  const { clock } = options.world;
  const before = known.get(cluster);
  const isFresh = before?.generation === cluster.generation && !isStale && clock.monotonicMs() < before.staleAtMs;
  if (isFresh) return before.answer;
  const { generation } = cluster;
  // A call in progress is not shared, because its connection may be closed before the others.
  return connection.call({ call: 'queueDefinitions', name: queue }).then(({ ownedJobs }) => {
    const staleAtMs = ownedJobs === undefined ? clock.monotonicMs() + UPGRADE_POLL_MS : Number.POSITIVE_INFINITY;
    known.set(cluster, { generation, answer: Promise.resolve(ownedJobs), staleAtMs });
    return ownedJobs;
  });
}

/** A node of 0.3.0 would only report an unknown field. @param feature came with `ownedJobs`. */
export async function requireOwnedJobs(
  connection: ReconnectingConnection,
  queue: string,
  feature: Feature = 'ownedJobs',
): Promise<void> {
  if ((await ownedJobsOf(connection, queue)) === undefined) throw CallboardError.from(notSupported(feature));
}
