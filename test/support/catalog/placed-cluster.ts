/** A cluster's metadata alone, for tests of placement. Moves finish at once. */

import { applyCommand } from '../../../src/core/catalog/cluster/commands.ts';
import { Draft } from '../../../src/core/catalog/cluster/draft.ts';
import {
  place,
  placeStateLogs,
  planRebalance,
  wouldRebalanceHelp,
} from '../../../src/core/catalog/cluster/placement.ts';
import { atOnce } from '../../../src/core/catalog/cluster/steps.ts';
import { FEATURE_LEVEL } from '../../../src/model/features.ts';
import { FIRST_USER_PARTITION, type NodeId, type PartitionId } from '../../../src/model/ids.ts';
import { ClusterState } from '../../../src/model/metadata/cluster.ts';

export const spreadOf = (counts: readonly number[]): number => Math.max(...counts) - Math.min(...counts);

export class PlacedCluster {
  readonly state = new ClusterState();
  readonly topics: { partitions: PartitionId[] }[] = [];
  #next: number = FIRST_USER_PARTITION;

  /** @param shards of each node. The nodes take turns in the racks. */
  constructor(shards: readonly number[], racks = 1) {
    for (const [index, count] of shards.entries()) this.addNode(count, `rack-${index % racks}`);
    this.change(placeStateLogs);
  }

  get partitions(): PartitionId[] {
    return this.topics.flatMap(({ partitions }) => partitions);
  }

  get isUneven(): boolean {
    return atOnce(wouldRebalanceHelp(new Draft(this.state), this.topics));
  }

  change(edit: (draft: Draft) => unknown): void {
    const draft = new Draft(this.state);
    edit(draft);
    for (const record of draft.finish()) this.state.apply(record);
  }

  addNode(shards: number, rack = 'rack-0'): void {
    const id = (this.state.nodes.size + 1) as NodeId;
    const shardTokens = Array.from({ length: shards }, String);
    const node = {
      id,
      name: `n${id}`,
      directory: '',
      rack,
      shardTokens,
      version: '',
      featureLevel: FEATURE_LEVEL,
      endpoints: {},
    };
    this.change((draft) => applyCommand(draft, { kind: 'register', node, hostCrashed: false }));
    this.setAlive(id, true);
  }

  setAlive(id: number, alive: boolean): void {
    this.change(({ nodes }) => {
      for (const node of nodes.values()) if (node.id === id) nodes.set(node.id, { ...node, alive });
    });
  }

  /** @param layoutOf replaces the automatic placement. */
  create(size: number, replicas = 3, layoutOf?: (index: number) => number[]): PartitionId[] {
    const partitions = Array.from({ length: size }, () => this.#next++ as PartitionId);
    this.topics.push({ partitions });
    if (layoutOf) this.assign(partitions.map((partition, index) => ({ partition, replicas: layoutOf(index) })));
    else this.change((draft) => place(draft, partitions, replicas, 'fsync'));
    return partitions;
  }

  assign(moves: readonly { partition: PartitionId; replicas: readonly number[] | null }[]): void {
    this.change((draft) => {
      for (const { partition, replicas } of moves)
        draft.assign({
          partition,
          group: draft.groupFor(replicas as NodeId[], 'fsync').id,
          minEpoch: draft.takeEpoch(),
        });
    });
  }

  /** Counts the moves of topics' partitions and state logs, and the replicas of the former that must be copied. */
  rebalance(): { moves: number; copies: number } {
    const moves = atOnce(planRebalance(new Draft(this.state), this.topics));
    const copies = moves.flatMap(({ partition, replicas }) =>
      partition < FIRST_USER_PARTITION
        ? []
        : (replicas ?? []).filter((node) => !this.replicasOf(partition).includes(node)),
    );
    this.assign(moves);
    return { moves: moves.length, copies: copies.length };
  }

  replicasOf(partition: PartitionId): readonly NodeId[] {
    return this.state.groupOf(partition)?.replicas ?? [];
  }

  /** For each node that is alive, the count on each of its shards. */
  count(partitions: Iterable<PartitionId>, nodesOf: (replicas: readonly NodeId[]) => readonly NodeId[]): number[][] {
    const live = this.state.members.filter(({ alive }) => alive);
    const counts = new Map(live.map(({ id, shardTokens }) => [id, shardTokens.map(() => 0)]));
    for (const partition of partitions)
      for (const node of nodesOf(this.replicasOf(partition).filter((one) => counts.has(one)))) {
        const shards = counts.get(node) as number[];
        (shards[partition % shards.length] as number)++;
      }
    return [...counts.values()];
  }

  /** The first replica that is alive leads. */
  leaders(partitions: Iterable<PartitionId> = this.partitions): number[][] {
    return this.count(partitions, (replicas) => replicas.slice(0, 1));
  }

  replicas(partitions: Iterable<PartitionId> = this.partitions): number[][] {
    return this.count(partitions, (replicas) => replicas);
  }
}
