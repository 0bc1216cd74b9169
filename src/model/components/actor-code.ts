/**
 * Decides which nodes run a plugin's keyed actors while their code differs, as during a rolling deployment.
 *
 * A node has only its own code, and old code cannot read new state. So the version in effect is the oldest one among the
 * live nodes that can read what is committed. Normally a partition runs on its leader. If the leader's code has another
 * version or keeps failing, a node with the version in effect stands in for it.
 *
 * Every input comes from the cluster's metadata, so all nodes reach the same result, and no two of them keep taking a
 * partition from each other. While a change spreads, the partition's transactional id fences the previous owner.
 */
import type { NodeId, PartitionId } from '../ids.ts';

/** Each node of a cluster keeps a {@link NodeCode} here, under its id. Part of the data format. */
export const ACTOR_CODE = 'plugin-start/actor-code';

export interface ActorCode {
  readonly version: number;
  /** The plugin does not start on this node, or has not recovered from a crash for a while. */
  readonly isDown?: true;
}

/** By the name of the plugin. */
export type NodeCode = Readonly<Record<string, ActorCode>>;

export interface Division {
  /** The version in effect. */
  readonly version: number;
  /** The nodes that have this version, in ascending order. */
  readonly runners: readonly NodeId[];
  /** The other nodes that have the plugin. */
  readonly replaced: readonly NodeId[];
}

/**
 * @param nodes the live nodes that have the plugin.
 * @param committed the newest version of which a state is committed.
 */
export function divide(nodes: ReadonlyMap<NodeId, ActorCode>, committed: number): Division {
  const able = [...nodes].filter(([, { version, isDown }]) => !isDown && version >= committed);
  const version = able.length === 0 ? committed : Math.min(...able.map(([, code]) => code.version));
  const runners = able.flatMap(([node, code]) => (code.version === version ? node : []));
  runners.sort((one, other) => one - other);
  return { version, runners, replaced: [...nodes.keys()].filter((node) => !runners.includes(node)) };
}

/** The node that runs a partition whose leader is replaced. Undefined if no node can. */
export const standInFor = (partition: PartitionId, { runners }: Division): NodeId | undefined =>
  runners[partition % runners.length];
