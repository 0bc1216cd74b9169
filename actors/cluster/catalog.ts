/**
 * The catalog of a cluster node. It applies the committed metadata log, publishes it to the node's shards and answers
 * queries, even without a quorum. On the Raft leader it is the controller; elsewhere it forwards changes there.
 *
 * The controller has one entry in flight and decides only on committed state, so a lost term leaves nothing to undo.
 * Lives on: shard 0. View: the cluster.
 */
import type { Actor, Address, Context, Down, Drain, PeersChanged } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import { Catalog } from '../../src/core/catalog/catalog.ts';
import { AutoRebalance } from '../../src/core/catalog/cluster/auto-rebalance.ts';
import { applyCommand } from '../../src/core/catalog/cluster/commands.ts';
import { Draft } from '../../src/core/catalog/cluster/draft.ts';
import { planRebalance, wouldRebalanceHelp } from '../../src/core/catalog/cluster/placement.ts';
import { Reconciler } from '../../src/core/catalog/cluster/reconciler.ts';
import type { Steps } from '../../src/core/catalog/cluster/steps.ts';
import { Absences, nodeOfServer, serverIdOf, wantedVoters } from '../../src/core/catalog/cluster/voters.ts';
import { type CatalogRecord, decodeCatalogRecord, erasesHistory } from '../../src/core/catalog/record.ts';
import { PARTITIONS_FOLDER, parsePartitionName } from '../../src/core/log/format/paths.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import type { NodeId } from '../../src/model/ids.ts';
import { BLOCK_BYTES, MIB } from '../../src/model/limits.ts';
import type { ClusterInfo, ClusterRecord } from '../../src/model/metadata/cluster.ts';
import type { NodeCommand, RequestedMove } from '../../src/model/metadata/cluster-commands.ts';
import { isDisabling } from '../../src/model/metadata/health.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { CatalogInit } from '../catalog/catalog.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress, type QuorumStatus } from '../catalog/contract.ts';
import { Publisher } from '../catalog/publisher.ts';
import {
  answerQuery,
  type ClientRequest,
  type Decision,
  isQuery,
  isValidateOnly,
  logGivenUp,
  type Mutation,
  stageRecord,
} from '../catalog/requests.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import { Bootstrap, type BootstrapInit, eraseStandaloneLog, isStandaloneLog } from './bootstrap.ts';
import { type NodeReport, type RaftRequest, RaftStatus, type RaftUpdate, raftAddress } from './contract.ts';
import { decideInCluster } from './decisions.ts';
import { FailureDetector } from './failure-detector.ts';
import { PlannedMoves } from './planned-moves.ts';

/** Between the catalogs of different nodes. `published`: all of the sender's shards have applied the log up to `index`. */
type PeerMessage =
  | { readonly type: 'forwardedResponse'; readonly response: CatalogResponse }
  | { readonly type: 'published'; readonly index: number };

type Inbox = CatalogRequest | PeerMessage | RaftUpdate | NodeReport | PeersChanged | Down | Drain | Continuation;

interface Pending {
  readonly message: Mutation;
  readonly from: Address;
  deadline: number;
}

interface Entry {
  readonly records: readonly CatalogRecord[];
  readonly settle: (failure: Fault | null) => void;
  /** The index of the log on whose state it was decided. */
  readonly index: number;
  /** Replaces the entry if another has passed it. */
  readonly decideAgain: () => void;
  isReady: boolean;
}

type Change = Exclude<Mutation, { readonly type: 'describeQuorum' }>;

const TICK_MS = 250;
const PENDING_MAX = 10_000;
/** How long a change waits for a controller. */
const CONTROLLER_WAIT_MS = 5_000;
/** How long the response to a committed change waits for the other nodes to apply it. */
const PROPAGATION_WAIT_MS = 1_000;
const HANDOVER_WAIT_MS = 100;
const SNAPSHOT_AFTER_BYTES = 4 * MIB;

/** These end no epoch, and a coordinator may need them to finish its requests. */
const passesHeldEntry = (message: Mutation): boolean =>
  message.type === 'create' ||
  (message.type === 'alter' && Object.keys(message.settings).join() === 'batchBytesMax') ||
  message.type === 'producer' ||
  message.type === 'writeDocuments';

const moveProgressOf = ({ message }: Pending): (NodeCommand & { readonly kind: 'moveProgress' }) | null =>
  message.type === 'cluster' && message.command.kind === 'moveProgress' ? message.command : null;

export const makeClusterCatalog = (
  context: Context<Inbox>,
  _key: string,
  init: CatalogInit & BootstrapInit,
): Actor<Inbox> => new ClusterCatalog(context, init);

class ClusterCatalog implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: CatalogInit & BootstrapInit;
  readonly #publisher: Publisher;
  readonly #detector: FailureDetector;
  readonly #moves: PlannedMoves;
  readonly #absences = new Absences();
  #absent: NodeId[] = [];
  #reconciler = new Reconciler();
  #autoRebalance = new AutoRebalance();
  #balance: { readonly of: ClusterInfo; readonly isUneven: boolean } | undefined;
  #catalog = new Catalog();
  #bootstrap: Bootstrap | null = null;
  #raft: Pick<RaftUpdate, 'index' | 'term' | 'leader' | 'voters'> = { index: 0, term: 0, leader: null, voters: [] };
  /** The highest partition id with a folder at the start, until the first update has been compared with it. */
  #lastOnDisk = 0;
  #bytesSinceSnapshot = 0;
  /** Log index by which the last change of a node's state was committed. */
  #nodesChangedAt = 0;
  #mustReconcile = false;
  #isPlanning = false;
  /** A write would hold up the handover of an impaired controller, so it proposes nothing before this time. */
  #handoverUntil = 0;
  #queued: Pending[] = [];
  readonly #forwarded = new Map<number, Pending>();
  #requests = 0;
  /** Completes the entry in flight. */
  #settleProposal: ((failure: Fault | null) => void) | null = null;
  /** A change of the cluster's state that waits for queue coordinators to hand over. */
  #held: Entry | null = null;
  readonly #published = new Map<NodeId, number>();
  readonly #propagating: { readonly index: number; readonly deadline: number; respond(): void }[] = [];

  constructor(context: Context<Inbox>, init: CatalogInit & BootstrapInit) {
    this.#context = context;
    this.#init = init;
    this.#publisher = new Publisher(context, (shard) => resume(() => this.#publisher.push(shard)));
    this.#detector = new FailureDetector(context, init.cluster.failureTimeoutMs);
    this.#moves = new PlannedMoves(context as Context);
    context.disk.list(PARTITIONS_FOLDER, (_missing, entries = []) =>
      resume(() => {
        this.#lastOnDisk = entries.reduce((last, { name }) => Math.max(last, parsePartitionName(name) ?? 0), 0);
        context.spawn('raft', '', init);
      }),
    );
    this.#tick();
  }

  receive(message: Inbox, from: Address): void {
    if (this.#bootstrap?.receive(message, from)) return;
    switch (message.type) {
      case 'resume':
        message.run();
        break;
      case 'committed':
        this.#applyUpdate(message);
        break;
      case 'subscribe':
        this.#publisher.subscribe(message.shard, from);
        break;
      case 'applied':
        this.#publisher.applied(from, message.version);
        break;
      case 'published':
        if ((this.#published.get(from.node) ?? 0) < this.#nodesChangedAt) this.#mustReconcile = true;
        this.#published.set(from.node, message.index);
        break;
      case 'report':
        if (this.#detector.record(from.node, message)) this.#reported(from.node, message);
        break;
      case 'peersChanged':
        // A link reset may have lost the last report.
        this.#reportPublished();
        this.#configureRaft();
        this.#mustReconcile = true;
        break;
      case 'forwardedResponse': {
        const pending = this.#forwarded.get(message.response.request);
        this.#forwarded.delete(message.response.request);
        if (pending) this.#respond(pending.from, { ...message.response, request: pending.message.request });
        break;
      }
      case 'down':
        if (from.name.startsWith('queue-coordinator/')) break;
        if (message.address.node === this.#context.node) this.#publisher.down(message.address);
        else if (message.address.node === this.#raft.leader) this.#abandonRequests();
        break;
      case 'drain':
        this.#tellRaft({ type: 'transferLeadership' });
        this.#context.after(this.#isController ? HANDOVER_WAIT_MS : 0, () => this.#context.stop());
        break;
      default:
        if (!isStandaloneLog(from)) this.#admit(message, from);
    }
  }

  afterTurn(): void {
    const initial = this.#raft.index === 0 && this.#bootstrap?.takeSnapshot();
    if (initial) this.#tellRaft({ type: 'bootstrap', data: this.#init.codec.encode(initial) });
    if (this.#isController) this.#control();
    else this.#forward();
    this.#releaseResponses();
  }

  inspect(): unknown {
    return {
      topics: this.#catalog.topicCount,
      partitions: this.#catalog.partitionCount,
      controller: this.#raft.leader,
    };
  }

  get #isController(): boolean {
    return this.#raft.leader === this.#context.node;
  }

  #tick(): void {
    const now = this.#context.monotonic();
    this.#mustReconcile = true;
    this.#bootstrap?.tick(TICK_MS);
    const before = this.#absent.join();
    this.#absent = this.#absences.update(this.#catalog.shared.cluster, now);
    if (this.#absent.join() !== before) this.#configureRaft();
    this.#moves.tick(() => this.#detector.seesFailure(this.#catalog.shared.cluster.members));
    if (this.#held !== null) for (const pending of this.#queued) pending.deadline = now + CONTROLLER_WAIT_MS;
    for (const pending of this.#queued) if (pending.deadline <= now) this.#refuse(pending, this.#whyWaiting());
    this.#queued = this.#queued.filter(({ deadline }) => deadline > now);
    this.#context.after(TICK_MS, () => this.#tick());
  }

  // ---- the committed log

  #applyUpdate({ snapshot, entries, index, term, leader, voters }: RaftUpdate): void {
    const isSameLeader = term === this.#raft.term && leader === this.#raft.leader;
    this.#raft = { index, term, leader, voters };
    this.#mustReconcile = true;
    if (!isSameLeader) {
      this.#abandonRequests();
      this.#reconciler = new Reconciler();
      this.#autoRebalance = new AutoRebalance();
      // Another controller may reserve later blocks of producer ids, so the rest of this one is given up.
      this.#catalog.openProducers(0);
      if (leader !== null) this.#context.log.info({ controller: leader, term }, 'controller elected');
    }
    if (index === 0) {
      const { migrated, registration, seeds } = this.#init.cluster;
      // A node that has lost its metadata log belongs to a cluster already.
      const isNew = RaftStatus.of(this.#init).directory === registration.directory;
      if (isNew) this.#bootstrap ??= new Bootstrap(this.#context as Context, this.#init);
      if (!isNew || !migrated) this.#context.peers?.connect('', seeds);
      this.#lastOnDisk = 0;
      return;
    }
    this.#applyEntries(snapshot, entries);
    // A partition gets its folder only after its topic is committed here. Its id must not be given out again.
    if (this.#lastOnDisk >= this.#catalog.nextPartition)
      this.#tellRaft({ type: 'wentBack', evidence: `the metadata log is older than partition ${this.#lastOnDisk}` });
    this.#lastOnDisk = 0;
    this.#configureRaft();
    if (entries.length > 0) this.#finishProposal(null);
    this.#reportPublished();
  }

  /** A removed node receives the log while it is connected, or it might never learn that it must stop serving. */
  #configureRaft(): void {
    if (this.#raft.index === 0) return;
    const { cluster } = this.#catalog.shared;
    const removed = [...cluster.nodes.values()].filter(
      ({ id, state }) => state === 'removed' && this.#context.peers?.isReachable(id),
    );
    this.#tellRaft({
      type: 'configure',
      servers: [...cluster.members, ...removed].map(serverIdOf),
      voters: wantedVoters(cluster, this.#raft.voters, this.#absent),
    });
  }

  #reportPublished(): void {
    const { index, leader } = this.#raft;
    this.#publisher.whenApplied(() => {
      if (leader !== null)
        this.#context.reply(this.#catalogOn(leader), { type: 'published', index } satisfies PeerMessage);
    });
  }

  #applyEntries(snapshot: Uint8Array | null, entries: readonly Uint8Array[]): void {
    if (snapshot !== null) this.#catalog = new Catalog();
    const catalog = this.#catalog;
    const records = (snapshot === null ? entries : [snapshot, ...entries]).flatMap((data) => this.#decode(data));
    for (const record of records) {
      if (record.type === 'cluster' && record.nodes.length > 0) this.#nodesChangedAt = this.#raft.index;
      if (snapshot === null) stageRecord(catalog, record, () => catalog.apply(record))(this.#publisher);
      else catalog.apply(record);
    }
    if (snapshot !== null) {
      this.#publisher.borrow(catalog.shared);
      this.#publisher.begin(catalog.storedTopics(), catalog.nextPartition);
      this.#bytesSinceSnapshot = -snapshot.length;
    }
    // An entry and its commit index each take at least one block of the file.
    for (const entry of entries) this.#bytesSinceSnapshot += entry.length + 2 * BLOCK_BYTES;
    const erases = records.some(erasesHistory);
    if (erases && this.#init.cluster.migrated) eraseStandaloneLog(this.#context as Context);
    if (this.#bytesSinceSnapshot < SNAPSHOT_AFTER_BYTES && !erases) return;
    const data = this.#init.codec.encode([...catalog.snapshot()]);
    this.#bytesSinceSnapshot = -data.length;
    this.#tellRaft({ type: 'compact', index: this.#raft.index, data });
  }

  #decode(data: Uint8Array): CatalogRecord[] {
    return (this.#init.codec.decode(data) as unknown[]).map((value) => {
      const record = decodeCatalogRecord(value);
      if (record === null) throw new Error('the metadata log has a record of a newer release; upgrade this node');
      return record;
    });
  }

  // ---- requests

  #admit(message: ClientRequest, from: Address): void {
    const now = this.#context.monotonic();
    if (isQuery(message)) {
      this.#respond(from, answerQuery(this.#catalog, message, now));
      return;
    }
    const pending = { message, from, deadline: now + CONTROLLER_WAIT_MS };
    if (this.#queued.length + this.#forwarded.size >= PENDING_MAX)
      this.#refuse(pending, fault('OVERLOADED', 'too many catalog requests are pending'));
    else this.#queued.push(pending);
  }

  /** A request is forwarded only once, which keeps each node's requests in order. */
  #forward(): void {
    const { leader } = this.#raft;
    if (leader === null || this.#queued.length === 0) return;
    const controller = this.#catalogOn(leader);
    this.#context.watch(controller);
    for (const pending of this.#queued.splice(0)) {
      const request = ++this.#requests;
      if (pending.from.node !== this.#context.node)
        this.#refuse(pending, fault('UNAVAILABLE', `the controller has moved to node ${leader}`));
      else if (this.#context.send(controller, { ...pending.message, request }) === 'full') this.#queued.push(pending);
      else this.#forwarded.set(request, pending);
    }
  }

  #abandonRequests(): void {
    const unknownOutcome = fault('UNAVAILABLE', 'lost the controller; the change may or may not have been applied');
    for (const pending of this.#forwarded.values()) this.#refuse(pending, unknownOutcome);
    this.#forwarded.clear();
    this.#finishProposal(unknownOutcome);
    this.#held?.settle(unknownOutcome);
    this.#held = null;
    this.#moves.cancel();
  }

  #whyWaiting(): Fault {
    const { cluster } = this.#catalog.shared;
    if (this.#isController && cluster.info.formed)
      return fault('OVERLOADED', 'the controller has too many changes queued');
    const { seeds, registration } = this.#init.cluster;
    const peers = this.#context.peers?.status().filter(({ connected }) => connected) ?? [];
    const expected = cluster.info.formed ? cluster.members.map(({ name }) => name) : seeds;
    const missing = expected.filter((name) => name !== registration.name && !peers.some((peer) => peer.name === name));
    return fault('NO_QUORUM', `the cluster has no controller; unreachable nodes: ${missing.join(', ') || 'none'}`);
  }

  // ---- the controller

  #reported(node: NodeId, { impaired }: NodeReport): void {
    this.#mustReconcile = true;
    if (node !== this.#context.node || !this.#isController) return;
    if (!isDisabling(impaired) && impaired !== 'disk-slow') return;
    const { members } = this.#catalog.shared.cluster;
    if (members.every((other) => !other.alive || this.#detector.impairmentOf(other))) return;
    this.#tellRaft({ type: 'transferLeadership' });
    this.#handoverUntil = this.#context.monotonic() + HANDOVER_WAIT_MS;
  }

  get #isIdle(): boolean {
    return this.#settleProposal === null && this.#held === null && !this.#isPlanning;
  }

  #control(): void {
    if (this.#context.monotonic() < this.#handoverUntil) return;
    if (this.#settleProposal === null && this.#held?.isReady) this.#release(this.#held);
    if (this.#isIdle && this.#mustReconcile) this.#reconcile();
    if (this.#isIdle && this.#init.autoRebalance) this.#rebalanceIfDue();
    const { formed } = this.#catalog.shared.cluster.info;
    while (this.#settleProposal === null && !this.#isPlanning) {
      const next = this.#queued.findIndex(({ message }) =>
        this.#held === null ? formed || message.type === 'cluster' : passesHeldEntry(message),
      );
      if (next < 0) return;
      if (moveProgressOf(this.#queued[next] as Pending) !== null) this.#advanceMoves();
      else this.#begin(this.#queued.splice(next, 1)[0] as Pending);
    }
  }

  /** Small partitions move by the hundred, so all the waiting reports share one entry. */
  #advanceMoves(): void {
    const commands: NodeCommand[] = [];
    this.#queued = this.#queued.filter((pending) => {
      const command = moveProgressOf(pending);
      if (command === null) return true;
      commands.push(command);
      // The leader repeats its report until the metadata shows the effect, so the response need not wait for that.
      this.#respond(pending.from, { type: 'clusterChanged', request: pending.message.request, moves: [] });
      return false;
    });
    const decide = (): void => {
      const draft = new Draft(this.#catalog.shared.cluster);
      for (const command of commands) applyCommand(draft, command);
      this.#propose(draft.finish(), decide);
    };
    decide();
  }

  #reconcile(): void {
    this.#mustReconcile = false;
    const { cluster } = this.#catalog.shared;
    const { seeds, migrated, failureTimeoutMs } = this.#init.cluster;
    const { voters } = this.#raft;
    const { isAlive, isStopping, impairmentOf, setAsideBy, reaches } = this.#detector;
    const live = cluster.members.filter(({ alive }) => alive);
    const mayForm =
      !cluster.info.formed &&
      seeds.slice(0, migrated ? 1 : undefined).every((seed) => live.some(({ name }) => name === seed)) &&
      live.every((from) => live.every((to) => from === to || reaches(from.id, to.id))) &&
      wantedVoters(cluster, voters, this.#absent).every((server) => voters.includes(server));
    const draft = new Draft(cluster);
    this.#reconciler.reconcile(draft, {
      controller: this.#context.node,
      now: this.#context.monotonic(),
      wallTime: Math.floor(this.#context.now()),
      failureTimeoutMs,
      mayForm,
      isAlive,
      isStopping,
      impairmentOf,
      setAsideBy,
      defaultPartitions: () =>
        [...this.#catalog.storedTopics()].flatMap(({ settings, partitions }) => (settings.replicas ? [] : partitions)),
      isConfirmed: (node) => (this.#published.get(node) ?? 0) >= this.#nodesChangedAt,
      reaches,
    });
    this.#propose(draft.finish(), () => this.#reconcile());
  }

  #rebalanceIfDue(): void {
    if (this.#autoRebalance.shouldStart(this.#catalog.shared.cluster, this.#context.monotonic()))
      this.#plan(planRebalance, (moves) => this.#rebalance(moves));
  }

  /** This actor gets no message until the pass over all partitions has ended, so the metadata stays as it is. */
  #plan<Plan>(pass: (draft: Draft, topics: Iterable<Topic>) => Steps<Plan>, then: (plan: Plan) => void): void {
    const steps = pass(new Draft(this.#catalog.shared.cluster), this.#catalog.storedTopics());
    this.#isPlanning = true;
    this.#context.inSteps(this.#finishPlan(steps, then));
  }

  *#finishPlan<Plan>(steps: Steps<Plan>, then: (plan: Plan) => void): Steps {
    const plan = yield* steps;
    this.#isPlanning = false;
    then(plan);
  }

  #rebalance(moves: readonly RequestedMove[]): void {
    const { log } = this.#context;
    const command = { kind: 'rebalance', dryRun: false } as const;
    const plan = this.#decisionOn({ type: 'cluster', request: 0, command }, moves);
    if (plan.ok) {
      log.info({}, 'rebalancing, because a node has joined');
      this.#propose(plan.value.records, () => this.#rebalance(moves));
    } else log.warn({ fault: plan.fault.code }, `failed to rebalance: ${plan.fault.message}; retrying`);
  }

  #decisionOn(message: Change, moves: readonly RequestedMove[]): Result<Decision> {
    const memory = { heap: this.#init.heap, roomOf: this.#detector.roomOf };
    return decideInCluster(this.#catalog, message, this.#init.defaults, this.#context.now(), memory, moves);
  }

  #begin(pending: Pending): void {
    const { message } = pending;
    if (message.type === 'describeQuorum') this.#describeQuorum(pending);
    else if (message.type === 'cluster' && message.command.kind === 'rebalance')
      this.#plan(planRebalance, (moves) => this.#decide(pending, moves));
    else this.#decide(pending, []);
  }

  #decide(pending: Pending, moves: readonly RequestedMove[]): void {
    const { message, from } = pending;
    const decision = this.#decisionOn(message as Change, moves);
    if (!decision.ok) {
      this.#refuse(pending, decision.fault);
      return;
    }
    const decideAgain = (): void => this.#decide(pending, moves);
    this.#propose(isValidateOnly(message) ? [] : decision.value.records, decideAgain, (failure) => {
      if (failure !== null) {
        this.#refuse(pending, failure);
        return;
      }
      logGivenUp(this.#context, decision.value);
      const response = decision.value.response();
      const deadline = this.#context.monotonic() + PROPAGATION_WAIT_MS;
      this.#propagating.push({ index: this.#raft.index, deadline, respond: () => this.#respond(from, response) });
    });
  }

  /** Every node asks several times a minute, so the result of the pass over all partitions is kept. */
  #describeQuorum(pending: Pending): void {
    const { cluster } = this.#catalog.shared;
    if (this.#balance?.of !== cluster.info) {
      this.#plan(wouldRebalanceHelp, (isUneven) => {
        this.#balance = { of: cluster.info, isUneven };
        this.#describeQuorum(pending);
      });
      return;
    }
    const { term, index, voters } = this.#raft;
    const nodes = cluster.members.map(({ id }) => ({
      node: id,
      voter: voters.some((server) => nodeOfServer(server) === id),
      applied: this.#published.get(id) ?? 0,
    }));
    const unbalanced = this.#balance.isUneven;
    const quorum: QuorumStatus = {
      controller: this.#context.node,
      term,
      committed: index,
      nodes,
      ...(unbalanced && { unbalanced }),
    };
    this.#respond(pending.from, { type: 'quorum', request: pending.message.request, quorum });
  }

  #propose(records: readonly CatalogRecord[], decideAgain: () => void, settle: Entry['settle'] = () => {}): void {
    if (records.length === 0) {
      settle(null);
      return;
    }
    const entry: Entry = { records, settle, index: this.#raft.index, decideAgain, isReady: false };
    const change = records.find((record) => record.type === 'cluster');
    const handedOver = (): void => {
      entry.isReady = true;
    };
    if (change !== undefined) this.#moves.prepare(this.#catalog.shared, change, handedOver);
    if (change === undefined || entry.isReady) this.#send(entry);
    else this.#held = entry;
  }

  #release(entry: Entry): void {
    this.#held = null;
    if (entry.index < this.#raft.index) this.#moves.repeat(entry.decideAgain);
    else this.#send(entry);
  }

  #send(entry: Entry): void {
    for (const record of entry.records) if (record.type === 'cluster') this.#logChanges(record);
    this.#settleProposal = entry.settle;
    this.#tellRaft({ type: 'propose', term: this.#raft.term, data: this.#init.codec.encode(entry.records) });
  }

  #finishProposal(failure: Fault | null): void {
    const settle = this.#settleProposal;
    this.#settleProposal = null;
    settle?.(failure);
  }

  #logChanges({ nodes, groups }: ClusterRecord): void {
    for (const { id, impaired, alive } of nodes)
      if (impaired) this.#context.log.warn({ peer: id, cause: impaired, fenced: !alive }, 'a node is impaired');
    for (const { id, leader, epoch, members, unclean } of groups) {
      const before = this.#catalog.shared.cluster.groups.get(id);
      const fields = { group: id, leader, epoch, members };
      if (unclean && !before?.unclean)
        this.#context.log.warn(fields, 'starting unclean recovery; acknowledged records may be lost');
      else if (before !== undefined && before.leader !== leader)
        this.#context.log.info(fields, 'appointing a new leader');
    }
  }

  /** Responds to changes that every reachable node has applied, so that a client can use them on any node. */
  #releaseResponses(): void {
    if (this.#propagating.length === 0) return;
    const reachable = this.#catalog.shared.cluster.members.filter(({ id }) => this.#context.peers?.isReachable(id));
    const applied = Math.min(...reachable.map(({ id }) => this.#published.get(id) ?? 0));
    const now = this.#context.monotonic();
    const count = this.#propagating.findLastIndex(({ index, deadline }) => index <= applied || deadline <= now) + 1;
    for (const { respond } of this.#propagating.splice(0, count)) respond();
  }

  #catalogOn(node: NodeId): Address<CatalogRequest> {
    return onNode(this.#context.node, catalogAddress(node));
  }

  /** Uses the reply lane, which is never full. These messages are bounded by Raft's updates. */
  #tellRaft(request: RaftRequest): void {
    this.#context.reply(raftAddress(this.#context.node), request);
  }

  #refuse({ message, from }: Pending, reason: Fault): void {
    this.#respond(from, { type: 'refused', request: message.request, fault: reason });
  }

  /** Some responses have the same `type` as their requests, so those to another catalog are wrapped. */
  #respond(to: Address, response: CatalogResponse): void {
    const isCatalog = to.name === this.#catalogOn(to.node).name;
    this.#context.reply(to, isCatalog ? ({ type: 'forwardedResponse', response } satisfies PeerMessage) : response);
  }
}
