/**
 * Applies the client guarantees of one leader epoch: when requests are served, acknowledged or refused.
 *
 * A queue coordinator's lookup of the end offset carries the epoch that the replica on the coordinator's own node has just
 * reported. If that is the leader's epoch, and these two replicas are a majority, the leader needs no further
 * confirmation.
 *
 * When a batch of an idempotent producer fails with a retriable error, the batches that the producer has already sent
 * behind it are out of sequence. The broker gives them the same error, and not a sequence error. librdkafka would react
 * to a sequence error by sending its unacknowledged batches again under a new producer epoch, which could store them
 * twice.
 */
import type { Address, Context } from '../../../runtime/actor.ts';
import { REPLICAS_FULL, servesConsumers } from '../../../src/core/log/free-space.ts';
import { uncommittedBytes } from '../../../src/core/log/partition/reading.ts';
import type { Leader } from '../../../src/core/replication/leader.ts';
import { TICK_MS } from '../../../src/core/replication/progress.ts';
import { isIntact, reachedBy, reachedByQuorum } from '../../../src/core/replication/quorum.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { NodeId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { StorageInit } from '../../journal/contract.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import type { Acks, PartitionRequest } from '../contract.ts';
import { type Held, HeldRequests } from '../held-requests.ts';
import type { Parts, RequestHandler } from '../parts.ts';
import type { AppendQuorum } from '../write/waiters.ts';
import { ShardReplicas } from './contract.ts';

/** Limits on the requests that wait for the recovery or for a quorum's confirmation. */
const HELD_MAX = 10_000;
const HELD_TICKS_MAX = 5_000 / TICK_MS;
/** Appends fail when followers are reachable but nothing is acknowledged for this long. */
const STALLED_TICKS_MAX = 15_000 / TICK_MS;
/** Uncommitted batches cannot leave memory, so appends wait beyond this size. */
const UNCOMMITTED_BYTES_MAX = 8 * MIB;

interface Confirmable extends Held {
  /** Set if the request stands for a write that is to be rejected. */
  readonly refusal?: Fault;
}

interface Deferred extends Confirmable {
  readonly isReady: () => boolean;
  ticks: number;
}

export class LeaderRequests implements AppendQuorum {
  readonly leader: Leader;
  readonly #context: Context<Continuation>;
  readonly #parts: Parts;
  readonly #handler: RequestHandler;
  readonly #init: StorageInit;
  readonly #shard: ShardReplicas;
  /** Requests that arrived during recovery. */
  readonly #held: HeldRequests;
  #heldTicks = 0;
  #deferred: Deferred[] = [];
  #stalled = { at: -1, ticks: 0 };
  #notedBytes = 0;

  constructor(
    context: Context<Continuation>,
    leader: Leader,
    parts: Parts,
    handler: RequestHandler,
    init: StorageInit,
  ) {
    this.leader = leader;
    this.#context = context;
    this.#parts = parts;
    this.#handler = handler;
    this.#init = init;
    this.#shard = ShardReplicas.of(init);
    this.#held = new HeldRequests(init.pendingAppends);
  }

  get isWaiting(): boolean {
    return this.#held.length > 0 || this.#deferred.length > 0 || this.#parts.appends.hasWaiting;
  }

  // ---- appends

  get acknowledgedTo(): number {
    const { highWatermark } = this.#parts.log;
    const count = this.#minInsync;
    return count === 1
      ? highWatermark
      : Math.min(highWatermark, reachedBy(this.leader.placement.assigned, count, this.leader.storedBy));
  }

  get durableTo(): number {
    return Math.min(this.acknowledgedTo, this.leader.durableOnQuorum);
  }

  /** A partition may always have one uncommitted batch, so that those without a quorum cannot starve the others. */
  get isPaused(): boolean {
    const bytes = uncommittedBytes(this.#parts.log);
    const isShardFull = this.#shard.uncommittedBytes.total >= 2 * this.#init.journalFileBytes;
    return this.leader.store.busy || bytes >= UNCOMMITTED_BYTES_MAX || (bytes > 0 && isShardFull);
  }

  refuseOnceConfirmed(request: number, from: Address, refusal: Fault): void {
    const round = ++this.leader.round;
    this.#defer({ message: { type: 'confirm', request }, from, refusal }, () => this.leader.confirmedRound >= round);
  }

  /** As in Kafka, the setting is capped by the replication factor. */
  get #minInsync(): number {
    return Math.min(this.#parts.log.settings.minInsyncReplicas ?? 1, this.leader.placement.group.replicas.length);
  }

  readonly #isAvailable = (node: NodeId): boolean =>
    this.#context.peers?.isReachable(node) === true && isIntact(this.leader.placement, node);

  /** Says which nodes are missing if too few are available for `acks`. */
  #shortage(acks: Acks): string | null {
    const { placement } = this.leader;
    const { assigned } = placement;
    if (assigned.every(this.#isAvailable)) return null;
    const missing = assigned.filter((node) => !this.#isAvailable(node));
    const hasQuorum = reachedByQuorum(placement, (node) => (missing.includes(node) ? -1 : 0)) === 0;
    if (hasQuorum && (acks !== 'all' || assigned.length - missing.length >= this.#minInsync)) return null;
    const states = missing.map((node) => `node ${node} is ${isIntact(placement, node) ? 'unreachable' : 'rebuilding'}`);
    const needed = hasQuorum ? `${this.#minInsync} replicas (minInsyncReplicas)` : 'a majority of its replicas';
    return `the partition needs ${needed}: ${states.join(', ')}`;
  }

  #slowNodes(): string {
    const nodes = [...this.leader.followers].filter(([, { isBehind }]) => isBehind).map(([node]) => node);
    return `the partition is waiting for node ${nodes.join(', ') || this.#context.node}`;
  }

  // ---- requests

  admit(message: PartitionRequest, from: Address): void {
    // The next copied batch takes the place of the epoch marker, so it cannot wait until the recovered log is committed.
    if (message.type === 'appendAt') {
      if (this.leader.isRecovered && !this.leader.store.busy) this.#serve(message, from);
      else this.#giveUp({ message, from }, 'the leader is recovering its log');
      return;
    }
    if (this.leader.isServing && this.#held.length === 0) {
      this.#serve(message, from);
      return;
    }
    const isFull = this.#held.length >= HELD_MAX || (message.type === 'append' && this.#init.pendingAppends.isFull);
    const reason = isFull ? 'too many requests are waiting for the new leader' : this.#shortage('leader');
    if (reason === null) this.#held.add({ message, from });
    else this.#giveUp({ message, from }, reason);
  }

  #serve(message: PartitionRequest, from: Address): void {
    const { log, maintenance } = this.#parts;
    const { leader } = this;
    if (message.type === 'append' || message.type === 'appendAt' || message.type === 'mark') {
      const shortage = this.#shortage(message.type === 'append' ? message.acks : 'all');
      if (shortage !== null) this.#giveUp({ message, from }, shortage);
      else if (
        leader.lacksSpace &&
        message.type !== 'mark' &&
        !(message.type === 'append' && (message.isDecided || servesConsumers(message.bytes)))
      )
        this.#handler.refuse(message, from, this.#shard.space.refusal ?? REPLICAS_FULL);
      else this.#handler.serve(message, from);
    } else if (message.type === 'trim' && message.offset <= log.highWatermark) {
      // The log start moves before the handler sees the request.
      const refusal = this.#parts.appends.mirror.refusal(message);
      if (refusal !== null) this.#handler.refuse(message, from, refusal);
      else if (this.#defer({ message, from }, () => leader.logStartOnQuorum >= message.offset))
        maintenance.advanceLogStart(message.offset);
    } else if (this.#dependsOnLogEnd(message) && !this.#isConfirmedBySender(message, from)) {
      const round = ++leader.round;
      const end = message.type === 'confirm' && message.barrier ? leader.barrier() : 0;
      this.#defer({ message, from }, () => leader.confirmedRound >= round && log.highWatermark >= end);
    } else if (message.type === 'describe') this.#describe(message, from);
    else this.#handler.serve(message, from);
  }

  /** A deposed leader would answer these from a log that is too short (KIP-207). */
  #dependsOnLogEnd(message: PartitionRequest): boolean {
    if (message.type === 'read') return message.offset > this.#parts.log.logEndOffset;
    if (message.type === 'find') return message.at !== 'begin';
    return message.type === 'confirm' || message.type === 'release' || message.type === 'trim';
  }

  /** With three replicas, this one and the sender's are a write quorum, which saves the round to the followers. */
  #isConfirmedBySender(message: PartitionRequest, from: Address): boolean {
    const { epoch, placement } = this.leader;
    if (message.type !== 'find' || message.replicaEpoch !== epoch) return false;
    return reachedByQuorum(placement, (node) => (node === from.node || node === this.#context.node ? 0 : -1)) === 0;
  }

  #describe(request: PartitionRequest & { readonly type: 'describe' }, from: Address): void {
    const { placement, followers, storedBy } = this.leader;
    const replicas = placement.assigned.map((node) => ({
      node,
      stored: storedBy(node),
      inSync: placement.group.inSync.includes(node) && this.#isAvailable(node) && !followers.get(node)?.isLagging,
    }));
    this.#parts.reads.describe(request, from, replicas);
  }

  #defer(held: Confirmable, isReady: () => boolean): boolean {
    const reason =
      this.#deferred.length >= HELD_MAX ? 'too many requests are waiting for a quorum' : this.#shortage('leader');
    if (reason === null) this.#deferred.push({ ...held, isReady, ticks: 0 });
    else this.#giveUp(held, reason);
    return reason === null;
  }

  #giveUp({ message, from, refusal }: Confirmable, reason: string): void {
    const isWrite =
      refusal !== undefined || message.type === 'append' || message.type === 'mark' || message.type === 'trim';
    if (message.type === 'describe') this.#describe(message, from);
    else if (message.type === 'unwatch') this.#handler.serve(message, from);
    else this.#handler.refuse(message, from, fault(isWrite ? 'NOT_ENOUGH_REPLICAS' : 'OFFSET_NOT_AVAILABLE', reason));
  }

  /** Continues the requests that no longer have to wait. Returns true if the leader may have more to send. */
  advance(): boolean {
    if (!this.leader.isServing) return false;
    const { log, appends } = this.#parts;
    const hadHeld = this.#held.length > 0;
    if (hadHeld) for (const { message, from } of this.#held.take()) this.#serve(message, from);
    this.#noteUncommitted(uncommittedBytes(log));
    const hasResumed = appends.resume();
    if (this.#deferred.length === 0) return hadHeld || hasResumed;
    let hasServed = false;
    for (const request of this.#deferred.splice(0)) {
      const { message, from } = request;
      if (!request.isReady()) this.#deferred.push(request);
      else if (request.refusal !== undefined) this.#handler.refuse(message, from, request.refusal);
      else if (message.type === 'trim' && message.offset > log.logStartOffset && message.offset <= log.highWatermark) {
        this.#serve(message, from);
        hasServed = true;
      } else this.#handler.serve(message, from);
    }
    return hadHeld || hasResumed || hasServed;
  }

  #noteUncommitted(bytes: number): void {
    if (bytes !== this.#notedBytes) this.#shard.uncommittedBytes.note(this, bytes);
    this.#notedBytes = bytes;
  }

  /** Fails the requests that have lost their quorum or waited too long. */
  tick(): void {
    const shortage = this.#shortage('leader');
    const { silence } = this.leader;
    if (this.#held.length > 0) this.#heldTicks += silence;
    for (const request of this.#deferred) request.ticks += silence;
    if (this.#held.length > 0 && (shortage !== null || this.#heldTicks > HELD_TICKS_MAX)) {
      this.#heldTicks = 0;
      for (const held of this.#held.take()) this.#giveUp(held, shortage ?? this.#slowNodes());
    }
    for (const request of this.#deferred.splice(0))
      if (shortage === null && request.ticks <= HELD_TICKS_MAX) this.#deferred.push(request);
      else this.#giveUp(request, shortage ?? this.#slowNodes());
    const { appends } = this.#parts;
    const at = this.acknowledgedTo;
    this.#stalled = { at, ticks: appends.hasWaiting && at === this.#stalled.at ? this.#stalled.ticks + silence : 0 };
    const isStalled = this.#stalled.ticks > STALLED_TICKS_MAX;
    const reason = this.#shortage('all') ?? (isStalled ? this.#slowNodes() : null);
    if (reason === null) return;
    const failure = fault('NOT_ENOUGH_REPLICAS_AFTER_APPEND', reason);
    if (shortage !== null || isStalled) appends.refuseAll(failure);
    else appends.refuseUnreplicated(failure);
  }

  /** Ends the epoch. Returns the requests that have not been served, which a later epoch may take over. */
  end(reason: Fault): Held[] {
    this.#parts.appends.refuseAll(reason);
    for (const { message, from, refusal } of this.#deferred)
      if (refusal !== undefined) this.#handler.refuse(message, from, reason);
    const unserved = [...this.#deferred.filter(({ refusal }) => refusal === undefined), ...this.#held.take()];
    this.releaseBudgets();
    return unserved;
  }

  releaseBudgets(): void {
    this.#noteUncommitted(0);
    this.#held.take();
  }
}
