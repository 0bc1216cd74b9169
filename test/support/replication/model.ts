/**
 * Runs the real replica state machines and the real controller decisions for one partition on five nodes. A seed fixes a
 * schedule of lost, repeated and reordered messages, late metadata, crashes, lost disks and membership changes.
 */

import assert from 'node:assert/strict';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { applyCommand } from '../../../src/core/catalog/cluster/commands.ts';
import { Draft } from '../../../src/core/catalog/cluster/draft.ts';
import { Reconciler } from '../../../src/core/catalog/cluster/reconciler.ts';
import type { ReplicaMessage, ReplicaNetwork } from '../../../src/core/replication/protocol.ts';
import { Replica } from '../../../src/core/replication/replica.ts';
import { FEATURE_LEVEL } from '../../../src/model/features.ts';
import { id, type NodeId, FIRST_USER_PARTITION as PARTITION } from '../../../src/model/ids.ts';
import { ClusterState, type PartitionPlacement, recoveryQuorum } from '../../../src/model/metadata/cluster.ts';
import type { NodeCommand } from '../../../src/model/metadata/cluster-commands.ts';
import { epochAt } from '../../../src/model/topics/epoch-history.ts';
import { ModelStore } from './model-store.ts';

const NODES = [1, 2, 3, 4, 5].map((node) => id<NodeId>(node));
const STEPS = 1_500;
const IN_FLIGHT_MAX = 40;

class ModelNode implements ReplicaNetwork {
  readonly node: NodeId;
  readonly #model: Model;
  /** Index of the placement that this node has applied. */
  applied = 0;
  store: ModelStore;
  replica: Replica;
  #goal: { readonly version: number; readonly end: number } | null = null;

  constructor(node: NodeId, model: Model) {
    this.node = node;
    this.#model = model;
    this.store = this.#emptyStore();
    this.replica = new Replica(this.store, this, -1);
  }

  get placement(): PartitionPlacement {
    return this.#model.placements[this.applied] as PartitionPlacement;
  }

  readonly isReachable = (): boolean => true;
  readonly maySend = (): boolean => true;
  readonly mayCopy = (): boolean => true;
  readonly copied = (): void => undefined;
  readonly send = (to: NodeId, message: ReplicaMessage): void =>
    this.#model.post(() => this.#model.deliver(this.node, to, message));
  readonly respond = this.send;

  #emptyStore(): ModelStore {
    const model = this.#model;
    return new ModelStore({
      below: (bound) => model.random.below(bound),
      newValue: () => model.random.uint32(),
      committed: (offset, value) => model.checkAgreement(this, offset, value),
    });
  }

  restart(): void {
    this.store.crash();
    this.replica = new Replica(this.store, this, this.replica.ledEpoch);
  }

  erase(): void {
    this.store = this.#emptyStore();
    this.restart();
  }

  advance(): void {
    if (this.store.busy) this.restart();
    this.replica.place(this.placement);
    this.replica.advance();
    this.#model.checkLeader(this);
  }

  produce(): void {
    if (this.replica.leader?.isServing) this.store.push(this.placement.epoch);
  }

  tick(): void {
    this.replica.leader?.tick();
    for (const follower of this.replica.leader?.followers.values() ?? [])
      if (follower.lacksHighWatermark) follower.announce();
  }

  /** Does the replica manager's job. */
  report(): void {
    const { leader, needsNewEpoch } = this.replica;
    const { group, epoch, assigned } = this.placement;
    const { version } = group;
    if (needsNewEpoch) this.#model.command({ kind: 'newEpoch', partition: PARTITION, epoch });
    if (!leader?.isRecovered) return;
    if (this.#goal?.version !== version) this.#goal = { version, end: this.store.logEndOffset };
    const { end } = this.#goal;
    const caughtUp = assigned.filter((node) => leader.storedBy(node) >= end);
    // Safety must not depend on `inSync`, so it names everyone.
    this.#model.command({ kind: 'groupProgress', group: group.id, version, inSync: assigned, caughtUp });
  }
}

export class Model {
  readonly random: SeededRandom;
  readonly placements: PartitionPlacement[] = [];
  readonly nodes: ModelNode[];
  /** By offset: the value, and the lowest epoch in which a replica committed it. */
  readonly committed: { readonly value: number | undefined; epoch: number }[] = [];
  readonly #state = new ClusterState();
  #inFlight: (() => void)[] = [];
  #isolated: NodeId[] = [];

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
    this.nodes = NODES.map((node) => new ModelNode(node, this));
    this.#decide((draft) => {
      draft.info = { ...draft.info, formed: true, nextEpoch: 1 };
      const facts = {
        directory: '',
        shardTokens: [],
        rack: '',
        version: '',
        featureLevel: FEATURE_LEVEL,
        endpoints: {},
      };
      for (const node of NODES)
        draft.nodes.set(node, { ...facts, id: node, name: `n${node}`, incarnation: 1, state: 'active', alive: true });
      const group = draft.groupFor(NODES.slice(0, this.#pick([2, 3, 3, 3, 4, 5])), 'fsync');
      draft.assign({ partition: PARTITION, group: group.id, minEpoch: id(0) });
    });
  }

  get #placement(): PartitionPlacement {
    return this.placements.at(-1) as PartitionPlacement;
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.random.below(items.length)] as T;
  }

  // ---- checks

  checkAgreement({ node, placement }: ModelNode, offset: number, value: number | undefined): void {
    if (this.committed[offset] === undefined) this.#checkRecoverable(offset, value);
    const known = this.committed[offset] ?? { value, epoch: placement.epoch };
    this.committed[offset] = known;
    if (known.value !== value) assert.fail(`node ${node} commits another record at offset ${offset}`);
    known.epoch = Math.min(known.epoch, placement.epoch);
  }

  /** A member without the record must not have the best log of any recovery quorum, even if all the others crash. */
  #checkRecoverable(offset: number, value: number | undefined): void {
    const { members, rebuilding } = this.#placement.group;
    const intact = this.nodes.filter(({ node }) => members.includes(node) && !rebuilding.includes(node));
    const rank = ({ epochs }: ModelStore, end: number): number => epochAt(epochs, end - 1) * 2 ** 20 + end;
    for (const { node, store } of intact) {
      if (store.values[offset] === value) continue;
      const beaten = intact.filter((other) => rank(other.store, other.store.stored) <= rank(store, store.logEndOffset));
      if (beaten.length >= recoveryQuorum(members.length))
        assert.fail(`node ${node} could replace committed offset ${offset}`);
    }
  }

  checkLeader({ node, store, replica: { leader } }: ModelNode): void {
    if (!leader?.isRecovered) return;
    const last = this.committed.findLastIndex(({ epoch }) => epoch < leader.epoch);
    if (store.values[last] !== this.committed[last]?.value)
      assert.fail(`leader ${node} lacks committed offset ${last}`);
    if (leader.isServing && store.highWatermark <= last) assert.fail(`leader ${node} reports a lower high watermark`);
  }

  // ---- controller

  #decide(change: (draft: Draft) => void): void {
    const draft = new Draft(this.#state);
    change(draft);
    for (const record of draft.finish()) {
      this.#state.apply(record);
      this.placements.push(this.#state.placementOf(PARTITION) as PartitionPlacement);
      this.#checkRecoverable(this.committed.length - 1, this.committed.at(-1)?.value);
    }
  }

  command(command: NodeCommand): void {
    this.post(() => this.#decide((draft) => applyCommand(draft, command)));
  }

  /** The controller may be wrong about which nodes are down. */
  #reconcile(suspects: readonly (NodeId | null)[]): void {
    const isAlive = (node: { readonly id: NodeId }): boolean => !suspects.includes(node.id);
    // A set shrinks only in the round after the failure is recorded.
    for (let round = 0; round < 2; round++)
      this.#decide((draft) =>
        new Reconciler().reconcile(draft, {
          controller: id(1),
          now: 0,
          failureTimeoutMs: 1_000,
          mayForm: true,
          impairmentOf: () => undefined,
          setAsideBy: () => undefined,
          isAlive,
          reaches: () => true,
          isConfirmed: () => true,
          defaultPartitions: () => [],
        }),
      );
  }

  #appoint(): void {
    const { group } = this.#placement;
    this.#decide((draft) => draft.changeGroup(group.id, { leader: this.#pick(group.members) }, true));
  }

  #reassign(): void {
    const replicas = this.#someNodes(0.45);
    if (replicas.length > 0) this.#decide((draft) => draft.changeGroup(this.#placement.group.id, { replicas }));
  }

  /** Losses that would need an unclean recovery are left out. */
  #loseDisk(victim: ModelNode): void {
    const { id: group, members, rebuilding } = this.#placement.group;
    const { node } = victim;
    if (
      members.filter((other) => other !== node && !rebuilding.includes(other)).length < recoveryQuorum(members.length)
    )
      return;
    this.#decide((draft) => applyCommand(draft, { kind: 'dataLost', group, node }));
    victim.applied = this.placements.length - 1;
    victim.erase();
  }

  // ---- schedule

  #someNodes(probability: number): NodeId[] {
    return NODES.filter(() => this.random.chance(probability));
  }

  post(delivery: () => void): void {
    if (this.#inFlight.push(delivery) > IN_FLIGHT_MAX) this.#inFlight.splice(this.random.below(IN_FLIGHT_MAX), 1);
  }

  deliver(from: NodeId, to: NodeId, message: ReplicaMessage): void {
    if (this.#isolated.includes(from) !== this.#isolated.includes(to)) return;
    this.nodes[to - 1]?.replica.receive(from, message);
    this.nodes[to - 1]?.advance();
  }

  #deliverOne(): void {
    const index = this.random.chance(0.7) ? 0 : this.random.below(this.#inFlight.length + 1);
    const delivery = this.#inFlight[index];
    if (this.random.chance(0.93)) this.#inFlight.splice(index, 1);
    if (this.random.chance(0.95)) delivery?.();
  }

  #applyMetadata(node: ModelNode): void {
    node.applied = Math.min(node.applied + 1 + this.random.below(3), this.placements.length - 1);
    if (!node.placement.assigned.includes(node.node) && this.random.chance(0.1)) node.erase();
  }

  #isolate(nodes: NodeId[]): void {
    this.#isolated = nodes;
  }

  runWithFaults(): void {
    const varied = (weight: number): number => weight * this.#pick([0, 1, 1, 4]);
    const weighted: [number, (node: ModelNode) => void][] = [
      [160, () => this.#deliverOne()],
      [10 + varied(10), (node) => node.produce()],
      [50, (node) => node.tick()],
      [30 + varied(30), (node) => node.store.fsync(1 + this.random.below(3))],
      [20, (node) => node.report()],
      [30 + varied(20), (node) => this.#applyMetadata(node)],
      [5, () => this.#reconcile([])],
      [1 + varied(2), () => this.#appoint()],
      [varied(3), (node) => node.restart()],
      [varied(2), (node) => this.#loseDisk(node)],
      [varied(2), (node) => node.store.trim(node.replica.leader?.isServing ? node.store.highWatermark : 0)],
      [varied(1), () => this.#reconcile(this.#someNodes(0.4))],
      [varied(1), () => this.#reassign()],
      [varied(2), () => this.#isolate(this.#someNodes(0.25))],
    ];
    const actions = weighted.flatMap(([weight, action]) => new Array<typeof action>(weight).fill(action));
    for (let step = 0; step < STEPS; step++) {
      const node = this.#pick(this.nodes);
      this.#pick(actions)(node);
      node.advance();
    }
  }

  /** Without faults, every assigned replica must commit the log and a new record. */
  checkProgress(): void {
    this.#isolate([]);
    const goal = Math.max(...this.nodes.map(({ store }) => store.logEndOffset)) + 1;
    for (let round = 0; round < 500; round++) {
      this.#reconcile([]);
      for (const node of this.nodes) {
        node.applied = this.placements.length - 1;
        node.advance();
        node.produce();
        node.store.fsync();
        node.tick();
        node.report();
      }
      for (let count = 0; count < 5 * IN_FLIGHT_MAX; count++) this.#inFlight.shift()?.();
      if (this.#placement.assigned.every((node) => (this.nodes[node - 1]?.store.highWatermark ?? 0) >= goal)) return;
    }
    assert.fail(`no progress with ${JSON.stringify(this.#placement)}`);
  }
}
