/**
 * Persists an actor's state machine in an internal partition. At startup the log is replayed through `apply`. After
 * that, `propose` applies a record immediately, and `whenCommitted` delays any response that could reveal it until the
 * partition has committed it. Replication changes when a record commits, not this interface.
 *
 * Only one append is in flight, so the log has no gaps; records proposed meanwhile form the next batch. If an append
 * fails, the state is ahead of the log, so all waiters are failed and the state is reloaded.
 *
 * In a cluster the owner runs on every node, but holds state only on the log's leader, and reloads it at each epoch.
 * While a restore or a mirror's promotion writes the log, the owner holds no state anywhere.
 */

import type { Address, Context, Down, Message } from '../../runtime/actor.ts';
import type { Continuation, Unnumbered } from '../../runtime/ask.ts';
import { assert, unreachable } from '../../src/base/assert.ts';
import { type Fault, type FaultCode, fault } from '../../src/model/faults.ts';
import { type Epoch, id, type Offset, type PartitionId } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { LogOwner } from '../../src/model/metadata/state-kinds.ts';
import { adoptionTokenOf } from '../../src/model/mirror/state.ts';
import { isPinned, isRestoring, restoreRefusal } from '../../src/model/operations/backup.ts';
import { isRoundDue } from '../../src/model/topics/erasure.ts';
import { readRecordCount } from '../../src/records/batch.ts';
import { type MetadataChanged, type MetadataRequest, metadataCacheAddress } from '../metadata-cache/contract.ts';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../partition/contract.ts';
import { type Settled, StateProposals } from './proposals.ts';
import { Replay, type Replayed, type StateCodec } from './record.ts';

/** Implemented by the owning actor. Records must round-trip through msgpack, and only `apply` may change state. */
export interface StateMachine<Entry> extends Replayed<Entry> {
  /** Its name among the kinds of state, which say what backups and mirrors do with its log. */
  readonly owner: LogOwner;
  /** Records that rebuild the current state from empty. */
  snapshot(): Iterable<Entry>;
  /**
   * Called after a replay, a backoff or the loss of leadership. The actor may serve requests, or must reject them
   * while the log has a `failure`.
   */
  loaded(): void;
}

/**
 * Messages to self. `go`: a backoff has elapsed. `subscribe`: watch the metadata again. `erase`: take a snapshot.
 */
export type StateLogWake = {
  readonly type: 'stateLog';
  readonly wake: 'go' | 'subscribe' | 'erase';
  readonly turn: number;
};
export type StateLogMessage = Continuation | Down | MetadataChanged | StateLogWake;

type RecordsResponse = Extract<PartitionResponse, { readonly type: 'records' }>;

/** Size of each read during replay. */
const READ_BYTES_MAX = MIB;
/** A replay request without a response is retried after this time. */
const READ_WAIT_MS = 5_000;
/** Exponential backoff after a failed write. */
const BACKOFF_MS: readonly [first: number, most: number] = [100, 5_000];
const RESUBSCRIBE_MS = 200;
const QUORUM_RETRY_MS = 250;
const NEVER = Number.POSITIVE_INFINITY;

/** Replication faults, as the owner's clients see them. */
const OWNER_FAULTS: Partial<Record<FaultCode, FaultCode>> = {
  NOT_ENOUGH_REPLICAS: 'NO_QUORUM',
  NOT_ENOUGH_REPLICAS_AFTER_APPEND: 'NO_QUORUM',
  OFFSET_NOT_AVAILABLE: 'NO_QUORUM',
  FENCED_LEADER_EPOCH: 'NOT_LEADER',
  UNKNOWN_LEADER_EPOCH: 'NOT_LEADER',
};

function forOwner(reason: Fault): Fault {
  const code = OWNER_FAULTS[reason.code];
  return code === undefined ? reason : fault(code, reason.message);
}

/**
 * `loading`: replaying. `ready`: readable and writable. `backoff`: read-only for a while after a failed write.
 * `failed`: unreadable on this node. `standby`: this node is not the leader.
 * `isolated`: it leads, but cannot reach a write quorum.
 */
type Phase = 'loading' | 'ready' | 'backoff' | 'failed' | 'standby' | 'isolated';

export class StateLog<Entry> {
  /** When the last replayed record was written, in Unix ms. 0 for an empty log. */
  writtenAt = 0;
  readonly #context: Context<StateLogMessage>;
  readonly #machine: StateMachine<Entry>;
  readonly #codec: StateCodec;
  readonly #name: string;
  readonly #id: PartitionId;
  /** Null if the log is not replicated. */
  readonly #metadata: ShardMetadata | null;
  /** Also set on a standalone node, except for the catalog's own log. */
  readonly #watchedMetadata: ShardMetadata | undefined;
  /** The epoch in which this node leads the log; null if it does not, and undefined before the start. */
  #epoch: Epoch | null | undefined;
  /** Pinned to the incarnation that was replayed, so that a stale append cannot land after a later replay. */
  #partition: Address<PartitionRequest>;
  #watched = false;
  #phase: Phase = 'loading';
  #fault: Fault | null = null;
  #backoffMs: number = BACKOFF_MS[0];
  /** Incremented for each wait, so that stale wake-ups are ignored. */
  #turn = 0;
  /** The number of the latest request of the replay, or of the latest append. */
  #outstanding = 0;

  #replay: Replay<Entry> | null = null;
  #next: Offset = id(0);
  /** Replay ends at the log end offset, which includes appends left in flight by the actor's previous incarnation. */
  #end: Offset = id(0);

  readonly #proposals: StateProposals<Entry>;
  /** Pending leadership checks and deletions, by request number. */
  readonly #confirming = new Map<number, Settled>();
  #snapshotFrom: Offset = id(0);
  /** The log may have records other than its latest snapshot. */
  #hasHistory = true;
  #erasedAt = Number.NEGATIVE_INFINITY;

  constructor(
    context: Context<StateLogMessage>,
    partition: PartitionId,
    machine: StateMachine<Entry>,
    codec: StateCodec,
    metadata?: ShardMetadata,
  ) {
    this.#id = partition;
    this.#metadata = metadata?.clustered ? metadata : null;
    this.#watchedMetadata = metadata;
    this.#context = context;
    this.#machine = machine;
    this.#codec = codec;
    this.#proposals = new StateProposals(codec);
    this.#partition = partitionAddress(context.node, partition);
    this.#name = this.#partition.name;
  }

  /** Begins the replay. Call once, before the first message. */
  start(): void {
    if (this.#metadata === null) {
      this.#epoch = id<Epoch>(0);
      this.#load();
    }
    if (this.#watchedMetadata !== undefined) this.#subscribe();
  }

  /** The leader epoch in which the state was loaded; 0 on a standalone node. */
  get epoch(): Epoch {
    return this.#epoch ?? id(0);
  }

  /** The end of the records whose commit the owner has learned of. While the log is held, its high watermark is ahead of that. */
  get acknowledgedTo(): Offset {
    return this.#next;
  }

  /** The replay is complete and the state may be read. */
  get loaded(): boolean {
    return this.#phase === 'ready' || this.#phase === 'backoff';
  }

  /** The reason that proposals are currently rejected, or null if they are accepted. */
  get refusal(): Fault | null {
    if (this.#phase === 'ready') return null;
    return this.failure ?? this.#fault ?? fault('UNAVAILABLE', `${this.#name} is loading`);
  }

  /** Set while the log is unreadable, led elsewhere or without a quorum. Reject every request with this fault. */
  get failure(): Fault | null {
    if (this.#phase === 'standby')
      return restoreRefusal(this.#watchedMetadata?.documents) ?? this.#watchedMetadata?.notLeader(this.#id) ?? null;
    return this.#phase === 'failed' || this.#phase === 'isolated' ? this.#fault : null;
  }

  /** Too many responses are waiting for a commit; new requests should be rejected. */
  get overloaded(): boolean {
    return this.#proposals.overloaded;
  }

  /** The number of proposed records that wait for their commit. */
  get uncommitted(): number {
    return this.#proposals.uncommitted;
  }

  /** No write is queued or in flight. */
  get idle(): boolean {
    return this.#proposals.idle;
  }

  /** Applies a record immediately and queues it for the log. {@link refusal} must be null. */
  propose(record: Entry): void {
    this.defer(record);
    this.write(0);
  }

  /** Like {@link propose}, but the record waits until something else causes a write. */
  defer(record: Entry): void {
    assert(this.#phase === 'ready', `propose while ${this.#phase}`);
    this.#machine.apply(record);
    this.#proposals.add(record);
  }

  /**
   * Has the deferred records written. With a positive interval, a standalone node commits them before their fsync. A
   * replicated log always waits for that, because its elections rely on it.
   */
  write(flushIntervalMs: number): void {
    this.#proposals.write(this.#metadata === null ? flushIntervalMs : 0);
  }

  /** A power failure may undo committed records, until a further record has been proposed and committed. */
  get mayBeUnsynced(): boolean {
    return this.#proposals.mayBeUnsynced;
  }

  /** Calls back when all records proposed so far are committed; synchronously if they already are. */
  whenCommitted(settled: Settled, flushIntervalMs = 0): void {
    this.write(flushIntervalMs);
    this.#proposals.whenCommitted(settled);
  }

  /** Like {@link whenCommitted}, but also checks with a quorum that no newer leader can have changed the state. */
  whenConfirmed(settled: Settled): void {
    this.whenCommitted((refused) => {
      if (refused !== null || this.#metadata === null) settled(refused);
      else if (this.loaded) this.confirm(settled);
      else settled(this.refusal);
    });
  }

  /**
   * Replaces the committed records on disk with a snapshot, in the background. Call it from {@link whenCommitted}, on a
   * log that is not replicated. A crash or a failed write abandons it.
   */
  eraseHistory(): void {
    this.#ask({ type: 'trim', offset: id(0), rolls: true }, () => {});
    this.#proposals.requestSnapshot();
  }

  /**
   * Call every `ROUND_MS_MIN`. Takes a snapshot in each round in which the log was written, and so deletes the
   * earlier records. Each replica of the partition then erases them from its disk.
   */
  eraseWithin(ms: number): void {
    const documents = this.#watchedMetadata?.documents;
    const now = this.#context.monotonic();
    if (!this.#hasHistory || !isRoundDue(now - this.#erasedAt, ms)) return;
    // The partition would refuse the deletion.
    if (documents !== undefined && isPinned(documents, this.#context.now())) return;
    this.#erasedAt = now;
    this.#context.after(0, { type: 'stateLog', wake: 'erase', turn: 0 });
  }

  /** Takes a snapshot after the next write. */
  requestSnapshot(): void {
    this.#proposals.requestSnapshot();
  }

  /** Call after each message. The records that it proposed are written atomically, provided they fit one batch. */
  flush(): void {
    if (this.#phase !== 'ready' || this.#proposals.idle) return;
    this.#proposals.endStep();
    const next = this.#proposals.next(this.#context.now());
    if (next === null) return;
    const { bytes, flushIntervalMs } = next;
    const isBackground = !this.#proposals.isAwaited;
    this.#send({ type: 'append', acks: 'all', bytes, flushIntervalMs, isBackground });
  }

  /**
   * Returns true if the message was meant only for the state log. The owner is left with
   * `metadataChanged` and the metadata cache's `down`, which it may ignore.
   */
  receive(message: Message, from: Address): boolean {
    if (this.#watchedMetadata !== undefined) this.#followLeadership(this.#watchedMetadata);
    if (message.type === 'stateLog') {
      this.#woken(message as StateLogWake);
      return true;
    }
    if (message.type === 'down') return this.#down((message as Down).address);
    if (from.name !== this.#name) return false;
    if (message.type !== 'resume') return true;
    const continuation = message as Continuation;
    const { answer } = continuation;
    if (answer?.type === 'described' && answer.request === this.#outstanding) this.#partition = from;
    continuation.run();
    return true;
  }

  // ---- leadership

  get #metadataCache(): Address<MetadataRequest> {
    return metadataCacheAddress(this.#context.node, this.#context.shard);
  }

  #subscribe(): void {
    this.#context.watch(this.#metadataCache);
    if (this.#context.send(this.#metadataCache, { type: 'watchMetadata' }) === 'full') this.#subscribeLater();
  }

  #subscribeLater(): void {
    this.#context.after(RESUBSCRIBE_MS, { type: 'stateLog', wake: 'subscribe', turn: 0 });
  }

  /** Discards the state whenever the epoch changes, because another leader may have written in between. */
  #followLeadership(metadata: ShardMetadata): void {
    const epoch = this.#epochLed(metadata);
    if (epoch === this.#epoch) return;
    this.#epoch = epoch;
    this.#fault = null;
    this.#backoffMs = BACKOFF_MS[0];
    const waiting = this.#takeWaiters();
    if (epoch === null) this.#standBy();
    else this.#load();
    for (const settled of waiting) settled(this.refusal);
  }

  #epochLed(metadata: ShardMetadata): Epoch | null {
    if (!metadata.leads(this.#id) || isRestoring(metadata.documents)) return null;
    if (adoptionTokenOf(metadata.documents, this.#id) !== undefined) return null;
    return metadata.clustered ? (metadata.cluster.placementOf(this.#id)?.epoch ?? null) : id<Epoch>(0);
  }

  /** Checks with a quorum that this node still leads. The log must be replicated and loaded. */
  confirm(settled: Settled): void {
    this.#askUntilReload({ type: 'confirm' }, settled);
  }

  #askUntilReload(message: Unnumbered<PartitionRequest>, settled: Settled): void {
    const request = this.#ask(message, (response) => {
      if (this.#confirming.delete(request)) settled(response.type === 'refused' ? forOwner(response.fault) : null);
    });
    this.#confirming.set(request, settled);
  }

  #takeWaiters(): Settled[] {
    const waiting = [...this.#proposals.giveUp(), ...this.#confirming.values()];
    this.#confirming.clear();
    return waiting;
  }

  /** Lets the owner reject requests at once, instead of queueing them until the missing nodes return. */
  #awaitQuorum(reason: Fault): void {
    this.#fault = reason;
    this.#wakeAfter(QUORUM_RETRY_MS);
    if (this.#phase === 'isolated') return;
    this.#discardState('isolated');
    this.#machine.loaded();
  }

  #barrierPassed(): void {
    if (this.#phase === 'isolated') this.#fault = null;
    this.#phase = 'loading';
    this.#send({ type: 'describe' });
  }

  #standBy(): void {
    this.#discardState('standby');
    this.#cancel();
    this.#machine.loaded();
  }

  // ---- partition requests

  /** The partition refuses the request if the epoch changes before it arrives. */
  #ask(message: Unnumbered<PartitionRequest>, then: (response: PartitionResponse) => void, deadline = NEVER): number {
    const inEpoch = this.#metadata === null ? message : { ...message, leaderEpoch: this.epoch };
    return this.#context.ask(this.#partition, inEpoch, then, deadline);
  }

  /** Sends the next request of the replay, or an append, in place of any that is outstanding. */
  #send(message: Unnumbered<PartitionRequest>): void {
    if (!this.#watched) this.#context.watch(this.#partition);
    this.#watched = true;
    this.#cancel();
    const deadline = this.loaded ? NEVER : this.#context.monotonic() + READ_WAIT_MS;
    const answered = (response: PartitionResponse): void => {
      if (response.type === 'refused' && this.#context.monotonic() >= deadline) this.#describe();
      else this.#onResponse(response);
    };
    this.#outstanding = this.#ask(message, answered, deadline);
  }

  /** Gives up the outstanding request and the present wait. */
  #cancel(): void {
    this.#context.forget(this.#outstanding);
    this.#turn++;
  }

  #wakeAfter(ms: number): void {
    this.#cancel();
    this.#context.after(ms, { type: 'stateLog', wake: 'go', turn: this.#turn });
  }

  #woken(message: StateLogWake): void {
    if (message.wake === 'subscribe') this.#subscribe();
    else if (message.wake === 'erase') this.#snapshotSoon();
    else if (message.turn !== this.#turn) return;
    else if (this.#phase === 'loading' || this.#phase === 'isolated') this.#describe();
    else if (this.#phase === 'backoff') this.#ready();
    else if (this.#phase === 'failed') this.#retryReplay();
  }

  #onResponse(response: PartitionResponse): void {
    switch (response.type) {
      case 'described':
        this.#proposals.mayBeUnsynced = this.#metadata === null && response.durable < response.appended;
        this.#begin(response.begin, response.appended);
        break;
      case 'records':
        this.#read(response);
        break;
      case 'ready':
        this.#readNext();
        break;
      case 'appended':
        this.#appended(response.baseOffset);
        break;
      case 'refused':
        this.#refused(forOwner(response.fault));
        break;
      case 'found':
        this.#barrierPassed();
        break;
      case 'measured':
      case 'producers':
      case 'trimmed':
      case 'scrubbed':
        throw new Error(`unexpected response to a state log: ${response.type}`);
      default:
        unreachable(response);
    }
  }

  /** Returns true if the terminated actor is this log's partition. */
  #down(ended: Address): boolean {
    if (this.#watchedMetadata !== undefined && ended.name === this.#metadataCache.name) this.#subscribeLater();
    if (ended.name !== this.#name) return false;
    // Ignore the termination of an incarnation older than the one in use.
    if (ended.incarnation !== 0 && ended.incarnation < this.#partition.incarnation) return true;
    this.#watched = false;
    if (this.failure !== null) return true;
    this.#refused(fault('UNAVAILABLE', `${this.#name} is restarting`));
    return true;
  }

  /** The state may have diverged from the log: fails all waiters, reloads the state and backs off. */
  #refused(reason: Fault): void {
    if (this.#phase === 'isolated' || (this.#phase === 'loading' && reason.code === 'NO_QUORUM')) {
      this.#awaitQuorum(reason);
      return;
    }
    if (this.#phase === 'loading' && !reason.retryable) {
      this.#fail(reason);
      return;
    }
    this.#context.log.warn({ log: this.#name, fault: reason.code, waitMs: this.#backoffMs }, reason.message);
    this.#fault = reason.retryable ? reason : fault('UNAVAILABLE', reason.message);
    const wasLoaded = this.#phase !== 'loading';
    const waiting = this.#takeWaiters();
    if (wasLoaded) this.#load();
    else this.#backOff();
    for (const settled of waiting) settled(this.#fault);
  }

  /** Without a backoff, a full disk would cause a replay for every attempted write. */
  #backOff(): void {
    this.#wakeAfter(this.#backoffMs);
    this.#backoffMs = Math.min(this.#backoffMs * 2, BACKOFF_MS[1]);
  }

  /** A replica is repaired from its peers, so its replay is tried again. On a standalone node, an operator must intervene. */
  #fail(reason: Fault): void {
    this.#phase = 'failed';
    this.#fault = reason;
    this.#turn++;
    if (this.#metadata !== null) this.#backOff();
    this.#context.log.error({ log: this.#name, fault: reason.code }, reason.message);
    this.#machine.loaded();
  }

  // ---- replay

  #retryReplay(): void {
    this.#fault = null;
    this.#load();
  }

  #load(): void {
    this.#discardState('loading');
    this.#describe();
  }

  #discardState(phase: Phase): void {
    this.#phase = phase;
    // Reset proposals first: responses sent by the machine's reset must not wait for discarded records.
    this.#proposals.reset();
    this.#hasHistory = true;
    this.#machine.reset();
    this.#replay = null;
  }

  /** Addresses any incarnation of the partition, because it may have restarted. */
  #describe(): void {
    this.#partition = { ...this.#partition, incarnation: 0 };
    // The barrier commits the log in this epoch, so that no later leader can revive records that the replay missed.
    this.#send(this.#metadata === null ? { type: 'describe' } : { type: 'confirm', barrier: true });
  }

  #begin(begin: Offset, end: Offset): void {
    if (this.#replay === null || begin > this.#next) {
      this.#machine.reset();
      this.#replay = new Replay(this.#codec, this.#machine, begin > 0);
      this.#next = begin;
      this.#end = begin;
    }
    this.#context.count('state_records_found', Math.max(0, end - this.#end));
    this.#end = end;
    this.#readNext();
  }

  #readNext(): void {
    if (this.#next >= this.#end) this.#finishReplay();
    else this.#send({ type: 'read', offset: this.#next, bytesMax: READ_BYTES_MAX });
  }

  #read(response: RecordsResponse): void {
    const empty = response.next <= this.#next;
    const steps = this.#apply(response);
    if (!steps.next().done) this.#context.inSteps(this.#continueAfter(steps));
    else if (this.#phase === 'failed') return;
    // Wait for the commit of records that this actor's previous incarnation left in flight.
    else if (empty && this.#next < this.#end) this.#send({ type: 'watch', offset: this.#next });
    else this.#readNext();
  }

  *#apply({ bytes, arenaRef, next }: RecordsResponse): Generator<void> {
    const error = this.#replay && (yield* this.#replay.addInSteps(bytes, this.#next));
    arenaRef?.release();
    if (error !== null) return this.#fail(error);
    this.#proposals.noteRead(bytes.length);
    this.#context.count('state_records_replayed', Math.max(0, next - this.#next));
    this.#next = next;
  }

  /** The replay goes on with a response, because the owner expects it to end within a message. */
  *#continueAfter(steps: Iterable<void>): Generator<void> {
    yield* steps;
    if (this.#phase !== 'failed') this.#describe();
  }

  #finishReplay(): void {
    if (this.#replay?.complete !== true) {
      this.#fail(fault('DATA_DAMAGED', `${this.#name} does not start at offset 0 and has no complete snapshot`));
      return;
    }
    this.#context.log.debug({ log: this.#name, end: this.#next }, 'state log replayed');
    this.writtenAt = this.#replay.writtenAt;
    this.#replay = null;
    if (this.#fault === null) this.#phase = 'ready';
    else {
      this.#phase = 'backoff';
      this.#backOff();
    }
    this.#machine.loaded();
    this.flush();
  }

  #ready(): void {
    this.#phase = 'ready';
    this.#fault = null;
    this.#machine.loaded();
    this.flush();
  }

  // ---- proposals

  #appended(baseOffset: Offset): void {
    const { snapshot, bytes } = this.#proposals.appended();
    this.#next = id(baseOffset + readRecordCount(bytes));
    this.#backoffMs = BACKOFF_MS[0];
    this.#hasHistory = snapshot?.last !== true;
    if (snapshot?.first === true) this.#snapshotFrom = baseOffset;
    if (snapshot?.last === true) this.#trim();
    this.#proposals.settle();
    if (this.#proposals.isSnapshotDue) this.#context.inSteps(this.#snapshot());
    this.flush();
  }

  #snapshotSoon(): void {
    if (this.#phase !== 'ready') return;
    this.#proposals.requestSnapshot();
    this.write(0);
    if (this.#proposals.idle) this.#context.inSteps(this.#snapshot());
  }

  *#snapshot(): Generator<void> {
    yield* this.#proposals.addSnapshot(this.#machine.snapshot(), this.#context.now());
    this.flush();
  }

  /** Deletes the records before the latest snapshot. Best effort: the next snapshot tries again. */
  #trim(): void {
    this.#askUntilReload({ type: 'trim', offset: this.#snapshotFrom }, (refused) => {
      this.#hasHistory ||= refused !== null;
    });
  }
}
