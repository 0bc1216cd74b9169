/**
 * Connects a shard's replicas with the controller. It tells partitions when their placement changes, and reports which
 * replicas of the groups and moves that this node leads have caught up (R7, R9). Shard 0 combines the shards' reports.
 * It also writes the partitions' marks.
 * Kind `replica-manager`, keyed by shard, started with a cluster node. Lives on: every shard. View: its partitions.
 */
import type { Actor, Address, Context, Down, Drain } from '../../runtime/actor.ts';
import { isStable, sameNodes } from '../../src/core/catalog/cluster/draft.ts';
import type { NodeId, PartitionId } from '../../src/model/ids.ts';
import {
  type ClusterInfo,
  nodesOf,
  type PartitionAssignment,
  type PartitionGroup,
  writeQuorum,
} from '../../src/model/metadata/cluster.ts';
import type { NodeCommand } from '../../src/model/metadata/cluster-commands.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { type CatalogResponse, catalogAddress } from '../catalog/contract.ts';
import type { StorageInit } from '../journal/contract.ts';
import type { Continuation } from '../messaging/continuation.ts';
import { type MetadataChanged, metadataCacheAddress } from '../metadata-cache/contract.ts';
import {
  type ManagerRequest,
  partitionOf,
  replicaAddress,
  replicaManagerAddress,
  ShardReplicas,
} from '../partition/replication/contract.ts';
import { MarkWriter } from '../partition/replication/marks.ts';
import { CatchUps } from './catch-ups.ts';

type GroupProgress = NodeCommand & { readonly kind: 'groupProgress' };

/** Lists the groups for which a shard knows more than the metadata says. */
interface ShardProgress {
  readonly type: 'shardProgress';
  readonly shard: number;
  readonly groups: readonly GroupProgress[];
}

type Inbox =
  | ManagerRequest
  | ShardProgress
  | MetadataChanged
  | CatalogResponse
  | Down
  | Drain
  | Continuation
  | { readonly type: 'tick' };

const TICK_MS = 250;
/** The same command is not repeated sooner. */
const COMMAND_RETRY_MS = 500;
/** Keeps a partition that fails on every node from moving its group's leadership all the time. */
const ELECT_BACKOFF_MS = 30_000;
/** Replicas that are opened per tick in order to delete them. */
const REMOVALS_MAX = 32;

export const makeReplicaManager = (context: Context<Inbox>, _key: string, init: StorageInit): Actor<Inbox> =>
  new ReplicaManager(context, init);

class ReplicaManager implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #metadata: ShardMetadata;
  readonly #shard: ShardReplicas;
  readonly #catchUps: CatchUps;
  readonly #marks: MarkWriter;
  /** The metadata that the open partitions were last told about. */
  #info: ClusterInfo | null = null;
  #wasRegistered = false;
  #groups = new Map<number, PartitionGroup>();
  #assignments = new Map<PartitionId, PartitionAssignment | undefined>();
  readonly #removed: PartitionId[] = [];
  /** On shard 0: the latest report of each shard. */
  readonly #reports: (readonly GroupProgress[])[];
  /** When each recent command may be sent again. */
  readonly #retryAt = new Map<string, number>();
  #isSubscribed = false;
  #hasReported = true;
  #isReportDue = false;

  constructor(context: Context<Inbox>, init: StorageInit) {
    this.#context = context;
    this.#metadata = init.metadata;
    this.#shard = ShardReplicas.of(init);
    this.#catchUps = new CatchUps(context, init.metadata);
    this.#marks = new MarkWriter(context as Context<Continuation>, this.#shard.marks, init.crc32c);
    this.#reports = Array.from({ length: context.shards }, () => []);
    this.#tick();
  }

  receive(message: Inbox, from: Address): void {
    if (message.type === 'tick') this.#tick();
    else if (message.type === 'resume') message.run();
    else if (message.type === 'marked') this.#marks.advance();
    else if (message.type === 'metadataChanged') this.#notifyPartitions();
    else if (message.type === 'shardProgress') this.#combine(message);
    else if (message.type === 'command') this.#command(message.command);
    else if (message.type === 'reopen') this.#open(partitionOf(from));
    else if (message.type === 'elect') this.#elect(partitionOf(from));
    else if (message.type === 'down') this.#isSubscribed = false;
    else if (message.type === 'drain') this.#marks.finish(() => this.#context.stop());
    else if (message.type === 'caughtUp' && this.#catchUps.answered(message.request, partitionOf(from)))
      this.#isReportDue = true;
  }

  afterTurn(): void {
    if (!this.#isReportDue || !this.#metadata.registered) return;
    this.#isReportDue = false;
    this.#reportGroups();
    this.#reportMoves();
    this.#catchUps.prune();
  }

  inspect(): unknown {
    return { open: this.#shard.open.size, lagging: this.#shard.lagging.size };
  }

  #tick(): void {
    const context = this.#context;
    context.after(TICK_MS, { type: 'tick' });
    if (!this.#isSubscribed) {
      const cache = metadataCacheAddress(context.node, context.shard);
      context.watch(cache);
      this.#isSubscribed = context.send(cache, { type: 'watchMetadata' }) === 'sent';
    }
    for (const [key, at] of this.#retryAt) if (at <= context.monotonic()) this.#retryAt.delete(key);
    for (const partition of this.#removed.splice(-REMOVALS_MAX)) this.#open(partition);
    context.gauge('replication_uncommitted_bytes', this.#shard.uncommittedBytes.total);
    this.#catchUps.retry();
    this.#marks.advance();
    this.#isReportDue = true;
  }

  /** A partition with a full mailbox needs no notice, because it looks at the metadata before every message. */
  #open(partition: PartitionId): void {
    this.#context.send(replicaAddress(this.#context.node, partition), { type: 'placementChanged' });
  }

  #isLocal(partition: PartitionId): boolean {
    return partition % this.#context.shards === this.#context.shard;
  }

  #notifyPartitions(): void {
    const { cluster, registered, node } = this.#metadata;
    if (cluster.info === this.#info) return;
    const before = this.#assignments;
    this.#assignments = new Map();
    for (const partition of this.#shard.open) {
      const assignment = cluster.assignments.get(partition);
      const isSameGroup = cluster.groupOf(partition)?.version === this.#groups.get(assignment?.group ?? 0)?.version;
      if (registered !== this.#wasRegistered || assignment !== before.get(partition) || !isSameGroup)
        this.#open(partition);
      this.#assignments.set(partition, assignment);
    }
    // Replicas that were removed while the node was down are opened by the janitor.
    for (const old of this.#groups.values()) {
      if (!nodesOf(old).includes(node) || nodesOf(cluster.groups.get(old.id) ?? old).includes(node)) continue;
      for (const partition of cluster.partitionsOf(old.id)) if (this.#isLocal(partition)) this.#removed.push(partition);
    }
    this.#info = cluster.info;
    this.#groups = new Map(cluster.groups);
    this.#wasRegistered = registered;
    this.#isReportDue = true;
  }

  // ---- progress

  readonly #isReachable = (node: NodeId): boolean => this.#context.peers?.isReachable(node) ?? false;

  #reportGroups(): void {
    const { cluster, node } = this.#metadata;
    const { shard } = this.#context;
    const groups: GroupProgress[] = [];
    let underReplicated = 0;
    for (const group of cluster.groups.values()) {
      const { size } = cluster.partitionsOf(group.id);
      if (group.leader !== node || size === 0) continue;
      const progress = this.#progressOf(group);
      if (isNews(group, progress)) groups.push(progress);
      if (group.replicas.some((replica) => !group.inSync.includes(replica))) underReplicated += size;
    }
    if (shard === 0) this.#context.gauge('replication_under_replicated_partitions', underReplicated);
    if (groups.length > 0 || this.#hasReported)
      this.#context.send(replicaManagerAddress(node, 0) as Address as Address<Inbox>, {
        type: 'shardProgress',
        shard,
        groups,
      });
    this.#hasReported = groups.length > 0;
  }

  #progressOf(group: PartitionGroup): GroupProgress {
    const { id, version } = group;
    const { cluster } = this.#metadata;
    const partitions = cluster.partitionsOf(id);
    const lagging = new Set(
      [...this.#shard.lagging].flatMap(([partition, nodes]) => (partitions.has(partition) ? nodes : [])),
    );
    const live = nodesOf(group).filter((node) => this.#isReachable(node) && cluster.nodes.get(node)?.alive);
    const caughtUp = live.filter(
      (node) =>
        !(isStable(group) && group.inSync.includes(node)) &&
        this.#catchUps.isComplete(`group ${id} ${version}`, node, partitions),
    );
    const inSync = live.filter(
      (node) => !lagging.has(node) && (group.inSync.includes(node) || caughtUp.includes(node)),
    );
    return { kind: 'groupProgress', group: id, version, inSync, caughtUp };
  }

  /** A replica is in sync or has caught up only if every shard says so. */
  #combine({ shard, groups }: ShardProgress): void {
    this.#reports[shard] = groups;
    for (const progress of groups) {
      const group = this.#metadata.cluster.groups.get(progress.group);
      if (group?.version !== progress.version) continue;
      const reports = this.#reports.map((all) =>
        all.find((one) => one.group === group.id && one.version === group.version),
      );
      const inSync = progress.inSync.filter((node) =>
        reports.every((report) => (report ?? group).inSync.includes(node)),
      );
      const caughtUp = progress.caughtUp.filter((node) => reports.every((report) => report?.caughtUp.includes(node)));
      const combined = { ...progress, inSync, caughtUp };
      if (isNews(group, combined)) this.#command(combined);
    }
  }

  #reportMoves(): void {
    const { cluster } = this.#metadata;
    for (const partition of cluster.running) {
      const move = cluster.assignments.get(partition)?.move;
      if (move === undefined || !this.#isLocal(partition) || !this.#metadata.leads(partition)) continue;
      const epoch = cluster.placementOf(partition)?.epoch;
      const members = cluster.groups.get(move.group)?.members ?? [];
      const caughtUp = members.filter((node) =>
        this.#catchUps.isComplete(`move ${partition} ${epoch} ${move.version}`, node, [partition]),
      );
      // Copying waits for every reachable member, so that the partition does not arrive with fewer copies than it had.
      const isCopying =
        move.phase === 'copying' && members.some((node) => this.#isReachable(node) && !caughtUp.includes(node));
      if (epoch !== undefined && !isCopying && caughtUp.length >= writeQuorum(members.length))
        this.#command({ kind: 'moveProgress', partition, epoch, moveVersion: move.version });
    }
  }

  // ---- commands

  #elect(partition: PartitionId): void {
    const group = this.#metadata.cluster.groupOf(partition);
    if (group?.leader !== this.#context.node || group.inSync.length < 2) return;
    if (!this.#command({ kind: 'elect', group: group.id, epoch: group.epoch }, `elect ${group.id}`, ELECT_BACKOFF_MS))
      return;
    this.#context.count('replication_elections_requested', 1);
    this.#context.log.warn({ partition, group: group.id }, 'the partition keeps failing; asking for another leader');
  }

  /** Responses are ignored: a command is repeated until the metadata shows its effect. */
  #command(command: NodeCommand, key = JSON.stringify(command), retryMs = COMMAND_RETRY_MS): boolean {
    if (this.#retryAt.has(key)) return false;
    this.#retryAt.set(key, this.#context.monotonic() + retryMs);
    this.#context.send(catalogAddress(this.#context.node), { type: 'cluster', request: 0, command });
    return true;
  }
}

const isNews = (group: PartitionGroup, { inSync, caughtUp }: GroupProgress): boolean =>
  !sameNodes(group.inSync, inSync) || (!isStable(group) && caughtUp.length > 0);
