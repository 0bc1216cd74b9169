/**
 * Runs Raft for the metadata log and keeps its file. Kind `raft`, a child of the catalog: a disk error restarts both
 * from the file.
 * Lives on: shard 0. View: the metadata log as opaque entries.
 */
import type { Actor, Context, Drain, PeersChanged, Timer } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import type { DiskError, DiskFile } from '../../runtime/ports.ts';
import { nodeOfServer, serverIdOf } from '../../src/catalog/cluster/reconciler.ts';
import { assert, unreachable } from '../../src/model/assert.ts';
import { frameRecord, METADATA_LOG_PATH, readRecords } from '../../src/raft/file-format.ts';
import type { RaftWrite, ServerId } from '../../src/raft/messages.ts';
import { Raft } from '../../src/raft/raft.ts';
import { catalogAddress } from '../catalog/contract.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../messaging/continuation.ts';
import type { StateCodec } from '../state/record.ts';
import { type ClusterInit, type RaftRequest, RaftStatus, type RaftUpdate, raftAddress } from './contract.ts';

type Inbox = RaftRequest | Continuation | PeersChanged | Drain;
type RaftInit = ClusterInit & { readonly codec: StateCodec };

export const makeRaft = (context: Context<Inbox>, _key: string, init: unknown): Actor<Inbox> =>
  new RaftActor(context, init as RaftInit);

class RaftActor implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: RaftInit;
  #raft: Raft | null = null;
  #file: DiskFile | undefined;
  #position = 0;
  #writing = false;
  #wantedVoters: readonly ServerId[] = [];
  #delivered: Pick<RaftUpdate, 'index' | 'term' | 'leader'> = { index: 0, term: -1, leader: null };
  #timer: Timer | null = null;
  #timerDueAt = Number.POSITIVE_INFINITY;

  constructor(context: Context<Inbox>, init: RaftInit) {
    this.#context = context;
    this.#init = init;
    RaftStatus.of(init).hasController = () => this.#raft?.trustsLeader() ?? false;
    context.disk.readAll(METADATA_LOG_PATH, (error, bytes) =>
      unlessFailed(error?.code === 'ENOENT' ? null : error, () => this.#start(bytes)),
    );
  }

  receive(message: Inbox): void {
    const raft = this.#raft;
    switch (message.type) {
      case 'resume':
        message.run();
        break;
      case 'raft':
        raft?.step(message.message);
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
        raft?.compact(message.index, message.data);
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
    this.#wakeWithin(Math.min(raft.tick(), this.#init.cluster.failureTimeoutMs / 4));
    raft.reconfigure(this.#wantedVoters);
    const { write, messages } = raft.takeReady();
    const update = this.#takeUpdate(raft);
    const release = (): void => {
      const { node } = this.#context;
      this.#writing = false;
      for (const message of messages)
        this.#context.send(onNode(node, raftAddress(nodeOfServer(message.to))), { type: 'raft', message });
      if (update !== null) this.#context.reply(catalogAddress(node), update);
    };
    if (write === null) release();
    else this.#write(write, release);
  }

  stopped(): void {
    this.#raft = null;
  }

  inspect(): unknown {
    const { role, term, commit, leader, log } = this.#raft ?? {};
    return { role, term, commit, leader, voters: log?.voters };
  }

  #start(file: Uint8Array | undefined): void {
    const context = this.#context;
    const { codec, cluster } = this.#init;
    const records = file === undefined ? [] : readRecords(file, codec.crc32c);
    if (records === null)
      throw new Error(
        `${METADATA_LOG_PATH} is corrupt; start this node with an empty data folder to rebuild it from the others`,
      );
    const options = {
      id: serverIdOf(cluster.registration),
      timeoutMs: cluster.failureTimeoutMs,
      jitterMs: cluster.heartbeatMs,
      now: () => context.monotonic(),
      random: () => context.random.next(),
      isConnected: (server: ServerId) =>
        context.peers?.status().some(({ node, connected }) => connected && node === nodeOfServer(server)) ?? false,
    };
    this.#raft = new Raft(
      options,
      records.map((record) => codec.decode(record) as RaftWrite),
    );
  }

  #wakeWithin(ms: number): void {
    const dueAt = this.#context.monotonic() + ms;
    if (dueAt >= this.#timerDueAt) return;
    this.#timerDueAt = dueAt;
    this.#timer?.cancel();
    this.#timer = this.#context.after(
      Math.ceil(ms),
      resume(() => {
        this.#timerDueAt = Number.POSITIVE_INFINITY;
      }),
    );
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

  #write(write: RaftWrite, done: () => void): void {
    const { disk } = this.#context;
    const { codec } = this.#init;
    const position = write.snapshot === undefined ? this.#position : 0;
    const record = frameRecord(codec.encode(write), position, codec.crc32c);
    this.#position = position + record.length;
    this.#writing = true;
    if (position > 0) {
      assert(this.#file !== undefined, 'the first write creates the file');
      disk.write(this.#file, [record], position, (error) => unlessFailed(error, done));
      return;
    }
    if (this.#file !== undefined) disk.close(this.#file, IGNORE_RESULT);
    disk.replace(METADATA_LOG_PATH, record, (error) => unlessFailed(error, () => this.#open(done)));
  }

  #open(done: () => void): void {
    this.#context.disk.open(METADATA_LOG_PATH, { mode: 'write', durable: true }, (error, file) =>
      unlessFailed(error, () => {
        this.#file = file;
        done();
      }),
    );
  }
}

function unlessFailed(error: DiskError | null, next: () => void): Continuation {
  return resume(() => {
    if (error !== null) throw new Error(`cannot access ${METADATA_LOG_PATH}: ${error.message}`);
    next();
  });
}
