/**
 * Decides whether this node can serve clients. A node that is cut off, or cannot write its metadata log, never applies
 * the record that deposes it, so its peers also tell it what their metadata says about it.
 */
import type { Context } from '../../runtime/actor.ts';
import type { NodeId } from '../../src/model/ids.ts';
import type { Impairment, Outage } from '../../src/model/metadata/health.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { Standing } from './contract.ts';

/** Sending clients away is costly, so a cause that may be a short pause of some node must last this long. */
const GRACE_TICKS = 4;
/** The same for a node that has not been in service yet, whose peers may still be starting. */
const JOINING_GRACE_TICKS = 20;
const STALE_TICKS = 12;

export interface LocalState {
  readonly isRegistered: boolean;
  readonly hasController: boolean;
  readonly disk: Impairment | undefined;
}

export class ServiceStatus {
  /** What the node reports to the controller. */
  impairment: Impairment | undefined;
  outage: Outage | null = null;
  readonly #context: Context<never>;
  readonly #metadata: ShardMetadata;
  readonly #standings = new Map<NodeId, Standing>();
  #stale = { version: 0, ticks: 0 };
  #troubleTicks = 0;
  #hasJoined = false;

  constructor(context: Context<never>, metadata: ShardMetadata) {
    this.#context = context;
    this.#metadata = metadata;
  }

  record(peer: NodeId, standing: Standing): void {
    this.#standings.set(peer, standing);
  }

  /** Whether the peer's latest message says that it has no metadata. */
  isEmpty(peer: NodeId): boolean {
    return this.#standings.get(peer)?.version === 0;
  }

  /** Whether the disks of all reachable peers are overdue. */
  get arePeersWaiting(): boolean {
    const reachable = [...this.#standings].filter(([peer]) => this.#context.peers?.isReachable(peer));
    return reachable.length > 0 && reachable.every(([, { isWaiting }]) => isWaiting);
  }

  tick(): void {
    const { version } = this.#metadata.cluster.info;
    const isBehind = version === this.#stale.version && this.#newest().version > version;
    this.#stale = { version, ticks: isBehind ? this.#stale.ticks + 1 : 0 };
    this.#troubleTicks++;
  }

  update(local: LocalState): void {
    const { version, ticks } = this.#stale;
    const isStale = local.isRegistered && ticks >= STALE_TICKS && version === this.#metadata.cluster.info.version;
    this.impairment = local.disk ?? (isStale ? 'metadata-stale' : undefined);
    this.#hasJoined ||= local.isRegistered && this.#newest().alive;
    const trouble = this.#trouble(local) ?? (isStale ? (this.impairment as Impairment) : null);
    if (trouble === null) this.#troubleTicks = 0;
    const graceTicks = this.#hasJoined ? GRACE_TICKS : JOINING_GRACE_TICKS;
    const isCertain = this.outage !== null || this.impairment !== undefined || this.#troubleTicks > graceTicks;
    this.outage = isCertain ? trouble : null;
  }

  /** A missing controller alone is no outage: the leaders continue while they have their quorums. */
  #trouble({ isRegistered, hasController, disk }: LocalState): Outage | null {
    const { members, nodes, outdatedMembers } = this.#metadata.cluster;
    if (isRegistered && nodes.get(this.#context.node)?.state === 'removed') return 'removed';
    const reached = members.filter(({ id }) => this.#context.peers?.isReachable(id) && !this.isEmpty(id)).length;
    if (!hasController && 2 * reached <= members.length) {
      if (!this.#metadata.loaded) return 'joining';
      return isRegistered && outdatedMembers.length > 0 ? 'old-release' : 'no-quorum';
    }
    const { alive, impaired } = this.#newest();
    if (alive || (!isRegistered && hasController && disk === undefined)) return null;
    return impaired ?? disk ?? (this.#hasJoined ? 'cut-off' : 'joining');
  }

  /** What the newest metadata within reach says about this node. */
  #newest(): Omit<Standing, 'type'> {
    const { cluster, node } = this.#metadata;
    const { alive = false, impaired } = cluster.nodes.get(node) ?? {};
    let newest: Omit<Standing, 'type'> = { version: cluster.info.version, alive, impaired };
    for (const [peer, standing] of this.#standings)
      if (standing.version > newest.version && this.#context.peers?.isReachable(peer)) newest = standing;
    return newest;
  }
}
