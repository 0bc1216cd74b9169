/** The check behind `/health/in-sync`: whether this node's replicas have caught up with their leaders. */
import type { ClusterStatus } from '../requests/calls/cluster.ts';
import { coalesced } from './monitoring/reused.ts';

type Status = Pick<ClusterStatus, 'node' | 'groups'>;

/**
 * Looks only at this node's replicas, so that a node that is down does not fail the check on the others. A replica that
 * a move is still adding does not count, because no majority depends on it.
 */
export class InSyncCheck {
  readonly #describe: () => Promise<Status>;

  #hasCaughtUp = false;

  constructor(describe: () => Promise<Status>) {
    this.#describe = coalesced(describe);
  }

  /**
   * Returns the reason why the node is not in sync, or null. The reason names no topic, because the check needs no login.
   * @param once for a readiness probe, which also routes clients. The check then keeps passing after the node has caught
   * up, and ignores partitions without a leader. Otherwise an overload or one lost partition could fail it on every node.
   */
  async whyNot(once: boolean): Promise<string | null> {
    if (once && this.#hasCaughtUp) return null;
    const { node, groups } = await this.#describe();
    let behind = 0;
    let leaderless = 0;
    for (const { leader, members, inSync, rebuilding, partitions } of groups) {
      if (!members.includes(node) && !rebuilding.includes(node)) continue;
      if (leader < 0) leaderless += partitions;
      else if (!inSync.includes(node) || rebuilding.includes(node)) behind += partitions;
    }
    if (behind > 0) return `replicas on this node that are catching up: ${behind}`;
    this.#hasCaughtUp = true;
    return leaderless > 0 && !once ? `replicas on this node that have no leader: ${leaderless}` : null;
  }
}
