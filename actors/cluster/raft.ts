/**
 * Runs Raft for the metadata log and keeps its file. Kind `raft`, a child of the catalog: a disk error restarts both
 * from the file.
 * Lives on: shard 0. View: the metadata log as opaque entries.
 */
import type { Actor, Context, Drain, PeersChanged, Timer } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import { FatalError, unreachable } from '../../src/base/assert.ts';
import { nodeOfServer, serverIdOf } from '../../src/core/catalog/cluster/voters.ts';
import { RaftLog } from '../../src/core/raft/log.ts';
import type { RaftMessage, RaftWrite, ServerId } from '../../src/core/raft/messages.ts';
import { Raft } from '../../src/core/raft/raft.ts';
import { wentBack } from '../../src/model/metadata/cluster.ts';
import { catalogAddress } from '../catalog/contract.ts';
import type { Continuation } from '../messaging/continuation.ts';
import type { StateCodec } from '../state/record.ts';
import { type ClusterInit, type RaftRequest, RaftStatus, type RaftUpdate, raftAddress } from './contract.ts';
import { RaftStorage, type StoredRaft } from './raft-storage.ts';

type Inbox = RaftRequest | Continuation | PeersChanged | Drain;
type RaftInit = ClusterInit & { readonly codec: StateCodec };

const ONLY_VOTER_ADVICE =
  'Run "callboard cluster recover --data DIR" on the node with the newest metadata, or restore this folder from a backup.';
const LOST_MARKS = 'the marks file is missing, corrupt or out of date';
const DIVERGED =
  'this node has committed metadata that the other nodes have continued without, because a disk went back in time or ' +
  'the quorum was recovered. Its data folder may hold the only copy of acknowledged records, so keep it. ' +
  'Recover them with "callboard cluster salvage --data DIR --compare"; see docs/guides/recovery.md#when-a-disk-goes-back-in-time.';

export const makeRaft = (context: Context<Inbox>, _key: string, init: RaftInit): Actor<Inbox> =>
  new RaftActor(context, init);

class RaftActor implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: RaftInit;
  readonly #storage: RaftStorage;
  readonly #status: RaftStatus;
  #raft: Raft | null = null;
  /** A loss that was found while running. */
  #loss: string | null = null;
  #writing = false;
  #compaction: { readonly index: number; readonly data: Uint8Array; readonly dueAt: number } | null = null;
  #wantedVoters: readonly ServerId[] = [];
  #delivered: Pick<RaftUpdate, 'index' | 'term' | 'leader'> = { index: 0, term: -1, leader: null };
  #timer: Timer | null = null;
  #timerDueAt = Number.POSITIVE_INFINITY;

  constructor(context: Context<Inbox>, init: RaftInit) {
    this.#context = context;
    this.#init = init;
    this.#status = RaftStatus.of(init);
    this.#status.hasController = () => this.#raft?.trustsLeader() ?? false;
    this.#storage = new RaftStorage(context as Context<Continuation>, init.codec);
    this.#storage.load((stored) => this.#loaded(stored));
  }

  receive(message: Inbox): void {
    const raft = this.#raft;
    switch (message.type) {
      case 'resume':
        message.run();
        break;
      case 'raft':
        if (raft !== null) this.#step(raft, message);
        break;
      case 'wentBack':
        this.#loss ??= message.evidence;
        break;
      case 'bootstrap':
        raft?.bootstrap(message.data);
        break;
      case 'propose':
        if (raft?.role === 'leader' && raft.term === message.term) raft.propose(message.data);
        break;
      case 'configure':
        raft?.setLearners(message.servers);
        this.#wantedVoters = message.voters;
        break;
      case 'compact':
        this.#compaction = { ...message, dueAt: this.#context.monotonic() + this.#init.cluster.failureTimeoutMs };
        break;
      case 'transferLeadership':
        raft?.transferLeadership();
        break;
      // After `drain` the actor keeps running, to hand over its leadership, until its parent stops.
      case 'drain':
      case 'peersChanged':
        break;
      default:
        unreachable(message);
    }
  }

  afterTurn(): void {
    const raft = this.#raft;
    if (raft === null || this.#writing) return;
    if (this.#loss !== null) {
      this.#changeIdentity(this.#loss, this.#status.directory as string, [raft.state]);
      this.#loss = null;
      return;
    }
    this.#wakeWithin(Math.min(raft.tick(), this.#init.cluster.failureTimeoutMs / 4));
    raft.reconfigure(this.#wantedVoters);
    this.#compactIfDue(raft);
    const { write, messages } = raft.takeReady();
    const update = this.#takeUpdate(raft);
    const release = (): void => {
      this.#writing = false;
      for (const message of messages) this.#send(message);
      if (update !== null) this.#context.reply(catalogAddress(this.#context.node), update);
    };
    this.#writing = true;
    if (write === null) release();
    else this.#storage.write(write, release);
  }

  checkInvariants(): void {
    this.#raft?.checkInvariants();
  }

  stopped(): void {
    this.#raft = null;
  }

  inspect(): unknown {
    const { role, term, commit, leader, log } = this.#raft ?? {};
    return { role, term, commit, leader, voters: log?.voters };
  }

  /** A follower that is only an entry behind would otherwise need the snapshot, and loading a large one blocks its shard. */
  #compactIfDue(raft: Raft): void {
    if (this.#compaction === null) return;
    const { index, data, dueAt } = this.#compaction;
    if (raft.isAwaited(index) && this.#context.monotonic() < dueAt) return;
    this.#compaction = null;
    raft.compact(index, data);
  }

  #loaded(stored: StoredRaft): void {
    const { directory = this.#init.cluster.registration.directory, writes, hasLostMarks } = stored;
    const loss = stored.loss ?? (hasLostMarks && !this.#isOnlyVoter(directory, writes) ? LOST_MARKS : null);
    if (loss === null) this.#start(directory, writes ?? []);
    // The shards have newer metadata than the file, and must never go back to an older version.
    else if (this.#init.metadata.loaded) throw new FatalError(`${loss}. Start the node again to repair it.`);
    else this.#changeIdentity(loss, directory, writes);
  }

  /**
   * A server that has lost votes or entries must not count in a majority. Under a new identity it is a learner, like a
   * node with a new disk, and its replicas are rebuilding. It keeps their files, so it copies only what they lack.
   */
  #changeIdentity(loss: string, before: string, writes: readonly RaftWrite[] | null): void {
    const context = this.#context;
    const { registration, seeds } = this.#init.cluster;
    // What is left of the log may be from the cluster's first moments, when this node was its only voter.
    if (seeds.length < 3 && this.#isOnlyVoter(before, writes))
      throw new FatalError(`${loss}, and no other node has a vote. ${ONLY_VOTER_ADVICE}`);
    context.count('replication_losses', 1);
    context.log.error({ loss }, 'this node has lost data; it neither votes nor leads until it has caught up');
    const directory = `${registration.directory}+${context.random.below(2 ** 47).toString(36)}`;
    this.#raft = this.#status.directory = null;
    this.#storage.changeIdentity(directory, writes === null, () => this.#start(directory, writes ?? []));
  }

  #isOnlyVoter(directory: string, writes: readonly RaftWrite[] | null): boolean {
    const { registration, seeds } = this.#init.cluster;
    const own = serverIdOf({ id: registration.id, directory });
    const { voters } = new RaftLog(writes ?? []);
    return voters.length === 0
      ? seeds.every((seed) => seed === registration.name)
      : voters.every((voter) => voter === own);
  }

  #start(directory: string, writes: readonly RaftWrite[]): void {
    const context = this.#context;
    const { cluster } = this.#init;
    this.#status.directory = directory;
    const options = {
      id: serverIdOf({ id: context.node, directory }),
      timeoutMs: cluster.failureTimeoutMs,
      jitterMs: cluster.heartbeatMs,
      now: () => context.monotonic(),
      random: () => context.random.next(),
      isConnected: (server: ServerId) =>
        context.peers?.status().some(({ node, connected }) => connected && node === nodeOfServer(server)) ?? false,
      isTransferring: (server: ServerId) => context.peers?.controlFlowTo(nodeOfServer(server))?.isTransferring === true,
    };
    this.#raft = new Raft(options, writes);
  }

  #step(raft: Raft, { message, start }: RaftRequest & { readonly type: 'raft' }): void {
    if (message.to === raft.id && wentBack(this.#init.cluster.starts, start))
      this.#loss ??= `the data folder is older than the last start of this node that node ${nodeOfServer(message.from)} knows`;
    if (this.#loss === null) raft.step(message);
    if (raft.hasDiverged) throw new FatalError(DIVERGED);
  }

  #send(message: RaftMessage): void {
    const { node } = this.#context;
    const peer = nodeOfServer(message.to);
    const known = this.#init.metadata.cluster.nodes.get(peer);
    const start = known && serverIdOf(known) === message.to ? known.start : undefined;
    this.#context.send(onNode(node, raftAddress(peer)), { type: 'raft', message, start });
  }

  #wakeWithin(ms: number): void {
    const dueAt = this.#context.monotonic() + ms;
    if (dueAt >= this.#timerDueAt) return;
    this.#timerDueAt = dueAt;
    this.#timer?.cancel();
    this.#timer = this.#context.after(Math.ceil(ms), () => {
      this.#timerDueAt = Number.POSITIVE_INFINITY;
    });
  }

  #takeUpdate({ log, commit: index, term, leader: server }: Raft): RaftUpdate | null {
    const leader = server !== null && log.termAt(index) === term ? nodeOfServer(server) : null;
    const before = this.#delivered;
    if (before.index === index && before.term === term && before.leader === leader) return null;
    this.#delivered = { index, term, leader };
    const entries: Uint8Array[] = [];
    for (let at = Math.max(before.index, log.snapshot.index) + 1; at <= index; at++) {
      const data = log.entry(at)?.data;
      if (data !== undefined) entries.push(data);
    }
    const snapshot = before.index < log.snapshot.index ? log.snapshot.data : null;
    return { type: 'committed', snapshot, entries, index, term, leader, voters: log.votersAt(index) };
  }
}
