/** A large simulated cluster takes a new node, rebalances onto it, and loses a voter. */
import assert from 'node:assert/strict';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../../../actors/catalog/contract.ts';
import type { ClusterInit } from '../../../actors/cluster/contract.ts';
import type { NodeInit } from '../../../actors/node.ts';
import type { NodeId } from '../../../src/model/ids.ts';
import { FIRST_USER_PARTITION } from '../../../src/model/ids.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../../src/model/limits.ts';
import type { OperatorCommand } from '../../../src/model/metadata/cluster-commands.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';

const RACKS = 3;
const STEP_MS_MAX = 300_000;

export class Growth {
  readonly cluster: SimulatedCluster;
  readonly #partitions: number;
  /** Nothing in the run stops it. */
  #contact: SimulatedNode;

  /** @param shards of each node. Default: one or two. */
  constructor(nodes: number, partitions: number, shards?: number) {
    // The first nodes share a rack, so voters that are merely chosen in order would share it too.
    const racks = Array.from({ length: nodes }, (_, index) => `rack-${Math.floor((index * RACKS) / nodes)}`);
    // Real nodes state a limit, and the controller counts their replicas only if the partitions could exceed it.
    const adjustInit = (init: NodeInit): NodeInit => {
      const { registration } = (init as NodeInit & ClusterInit).cluster;
      Object.assign(registration, { shardReplicasMax: FIRST_USER_PARTITION + partitions });
      return init;
    };
    this.cluster = new SimulatedCluster({ seed: 1, nodes, racks, adjustInit, ...(shards && { shards: () => shards }) });
    this.#partitions = partitions;
    this.#contact = this.cluster.nodes.at(-1) as SimulatedNode;
  }

  /** Each step throws if a check fails, and returns what it found. */
  readonly steps: Readonly<Record<string, () => string>> = {
    'form the cluster': () => {
      this.#settle();
      this.#until(() => this.#voterRacks().size === RACKS, 'voters in every rack');
      return `voters ${this.#voters().join(', ')}`;
    },
    'create the topics': () => {
      this.#command({ kind: 'drain', node: this.#contact.id });
      for (let left = this.#partitions; left > 0; left -= PARTITIONS_PER_TOPIC_MAX) {
        const partitions = Math.min(left, PARTITIONS_PER_TOPIC_MAX);
        this.#ask({ type: 'create', request: 0, name: `topic-${left}`, partitions, settings: {}, onDemand: false });
      }
      this.#settle();
      return `${this.cluster.state.groups.size} partition groups`;
    },
    'rebalance onto a new node': () => {
      const { term } = this.#quorum();
      this.#command({ kind: 'drain', node: this.#contact.id, cancel: true });
      const before = this.cluster.state.info.version;
      const { moves } = this.#command({ kind: 'rebalance', dryRun: false });
      this.#settle();
      assert.equal(this.#quorum().term, term, 'the controller has changed');
      assert.deepEqual(this.#command({ kind: 'rebalance', dryRun: true }).moves, []);
      const shards = this.cluster.nodes.reduce((sum, { shardCount }) => sum + shardCount, 0);
      const share = (this.#partitions * this.#contact.shardCount) / shards;
      const led = this.#partitionsLedBy(this.#contact.id);
      assert(Math.abs(led - share) <= share / 10, `the new node leads ${led} partitions instead of ${share}`);
      return `${moves.length} moves in ${this.cluster.state.info.version - before} entries of the metadata log`;
    },
    'lose the controller': () => {
      const { controller } = this.#quorum();
      if (controller === this.#contact.id) this.#contact = this.cluster.nodes[0] as SimulatedNode;
      this.cluster.nodes[controller - 1]?.crash('power');
      const isLed = () => [...this.cluster.state.groups.values()].every(({ leader }) => leader !== controller);
      this.#until(isLed, 'new leaders');
      return `node ${controller} is down, and every group has a leader`;
    },
    'replace the dead voter': () => {
      const count = this.#voters().length;
      const isReplaced = (voters: NodeId[]) =>
        voters.length === count && voters.every((node) => this.cluster.nodes[node - 1]?.up);
      while (!isReplaced(this.#voters())) {
        assert(this.cluster.world.clock.monotonic() < 2 * STEP_MS_MAX, 'the dead voter was not replaced');
        this.#until(this.cluster.spawn(this.cluster.sleep(1_000)), 'a second');
      }
      assert.equal(this.#voterRacks().size, RACKS);
      return `voters ${this.#voters().join(', ')}`;
    },
    'bring the node back': () => {
      for (const node of this.cluster.nodes) this.cluster.start(node);
      this.#settle();
      return 'every replica is in sync';
    },
  };

  #until(condition: () => boolean, waitingFor: string): void {
    this.cluster.runUntil(condition, STEP_MS_MAX, waitingFor);
    assert.deepEqual(this.cluster.violations, []);
  }

  /** Listing the problems is slow while many partitions move. */
  #settle(): void {
    this.#until(this.cluster.spawn(this.cluster.sleep(500)), 'the change to spread');
    this.#until(() => this.cluster.state.moving.size === 0 && this.cluster.problems.length === 0, 'full replication');
  }

  #ask(request: CatalogRequest): CatalogResponse {
    const responses: CatalogResponse[] = [];
    this.#contact.ask(catalogAddress(this.#contact.id), request, (one) => responses.push(one as CatalogResponse));
    this.#until(() => responses.length > 0, `the response to ${request.type}`);
    assert.notEqual(responses[0]?.type, 'refused', JSON.stringify(responses[0]));
    return responses[0] as CatalogResponse;
  }

  #command(command: OperatorCommand) {
    return this.#ask({ type: 'cluster', request: 0, command }) as CatalogResponse & { type: 'clusterChanged' };
  }

  #quorum() {
    return (this.#ask({ type: 'describeQuorum', request: 0 }) as CatalogResponse & { type: 'quorum' }).quorum;
  }

  #voters(): NodeId[] {
    return this.#quorum().nodes.flatMap(({ node, voter }) => (voter ? [node as NodeId] : []));
  }

  #voterRacks(): Set<string | undefined> {
    return new Set(this.#voters().map((node) => this.cluster.state.nodes.get(node)?.rack));
  }

  #partitionsLedBy(node: NodeId): number {
    const { state } = this.cluster;
    const partitions = [...state.assignments.keys()].filter((partition) => partition >= FIRST_USER_PARTITION);
    return partitions.filter((partition) => state.groupOf(partition)?.leader === node).length;
  }
}
