/** A partition's leader during one epoch: recovers the log from a quorum (R2, R3), then replicates and commits it (R4). */
import { assert } from '../../base/assert.ts';
import type { Epoch, NodeId } from '../../model/ids.ts';
import type { PartitionPlacement } from '../../model/metadata/cluster.ts';
import { commonPrefix, lastEpoch } from '../../model/topics/epoch-history.ts';
import { Progress, RETRY_TICKS, silenceOf } from './progress.ts';
import {
  type LogPosition,
  positionOf,
  type ReplicaMessage,
  type ReplicaNetwork,
  type ReplicaStore,
  type Replicate,
  type Reset,
} from './protocol.ts';
import { hasRecoveryQuorum, hasSpaceOnQuorum, isIntact, reachedByQuorum } from './quorum.ts';
import { Receiver } from './receiver.ts';

/** The copy of a better log during recovery. */
interface Fetch {
  readonly source: NodeId;
  readonly position: LogPosition;
  readonly receiver: Receiver;
  isDue: boolean;
  silentTicks: number;
}

/** R3. */
function isBetter(a: LogPosition, b: LogPosition): boolean {
  return (lastEpoch(a.epochs) - lastEpoch(b.epochs) || a.logEndOffset - b.logEndOffset) > 0;
}

export class Leader {
  readonly store: ReplicaStore;
  readonly epoch: Epoch;
  readonly followers = new Map<NodeId, Progress>();
  /** Raised to confirm the epoch; see {@link confirmedRound}. */
  round = 0;
  readonly #network: ReplicaNetwork;
  #placement: PartitionPlacement;
  #fetch: Fetch | null = null;
  /** Where this epoch's batches start; null until the log is recovered. */
  #recoveredEnd: number | null = null;
  #recoveredLogStart = 0;
  #needsMarker = false;

  constructor(store: ReplicaStore, network: ReplicaNetwork, placement: PartitionPlacement) {
    this.store = store;
    this.epoch = placement.epoch;
    this.#network = network;
    this.#placement = placement;
    this.place(placement);
  }

  get placement(): PartitionPlacement {
    return this.#placement;
  }

  /** Applies a placement of the same epoch, which can only add replicas. */
  place(placement: PartitionPlacement): void {
    assert(placement.epoch === this.epoch && placement.group.leader === this.#network.node, 'an epoch has one leader');
    this.#placement = placement;
    for (const node of placement.assigned)
      if (node !== this.#network.node && !this.followers.has(node))
        this.followers.set(node, new Progress(node, this, this.#network));
  }

  get isRecovered(): boolean {
    return this.#recoveredEnd !== null;
  }

  /** R10: the previous leader may have reported the whole recovered log as committed. */
  get isServing(): boolean {
    const { highWatermark, logStartOffset } = this.store.log;
    return (
      this.#recoveredEnd !== null && highWatermark >= this.#recoveredEnd && logStartOffset >= this.#recoveredLogStart
    );
  }

  /** The latest round in which a write quorum still accepted this epoch. */
  get confirmedRound(): number {
    return reachedByQuorum(this.#placement, (node) => (this.followers.get(node) ?? this).round);
  }

  /** Full disks keep new batches from reaching a write quorum. */
  get lacksSpace(): boolean {
    for (const node of this.followers.keys())
      if (this.#network.isFull?.(node)) return !hasSpaceOnQuorum(this.#placement, this.#network);
    return false;
  }

  get durableOnQuorum(): number {
    return reachedByQuorum(this.#placement, (node) => (this.followers.get(node) ?? this.store.log).durable);
  }

  get logStartOnQuorum(): number {
    return reachedByQuorum(
      this.#placement,
      (node) => this.followers.get(node)?.logStartOffset ?? this.store.storedLogStart,
    );
  }

  /** How much of this leader's log a replica has stored; -1 if that is unknown. */
  readonly storedBy = (node: NodeId): number => {
    const replica = node === this.#network.node ? this.store.log : this.followers.get(node);
    if (replica === undefined || !this.isRecovered) return -1;
    return this.store.needsFsync ? replica.durable : replica.stored;
  };

  /** Whether {@link tick} has anything to time. */
  get isWaiting(): boolean {
    for (const [node, follower] of this.followers)
      if ((this.isRecovered ? follower.isBehind : follower.position === null) && this.#network.isReachable(node))
        return true;
    return this.#fetch !== null;
  }

  /** Returns the offset at which the log so far is committed in this epoch, and schedules a marker if that needs one. */
  barrier(): number {
    const { logEndOffset } = this.store.log;
    if (logEndOffset === 0 || logEndOffset !== this.#recoveredEnd || this.store.isCopy) return logEndOffset;
    this.#needsMarker = true;
    return logEndOffset + 1;
  }

  /** Returns false if the message must be offered again. */
  receive(from: NodeId, message: ReplicaMessage): boolean {
    assert(message.epoch === this.epoch, 'R1: a leader receives only messages of its epoch');
    const follower = this.followers.get(from);
    if (follower === undefined) return true;
    if (message.type === 'replicated') follower.acknowledge(message);
    else if (message.type === 'mismatch' && follower.position !== null) follower.probe();
    else if (message.type === 'fenced') {
      follower.position ??= message.position;
      if (this.isRecovered) this.#supersedeTail(message.position);
    } else if (message.type === 'replicate' || message.type === 'reset') return this.#fetched(from, message);
    return true;
  }

  /** Messages to or from the replica may have been lost. */
  lost(node: NodeId): void {
    const follower = this.followers.get(node);
    if (follower?.isBehind || this.store.log.logEndOffset > 0) follower?.probe();
    if (this.#fetch?.source === node) this.#fetch = null;
  }

  /** What one tick adds to a request's wait for a quorum. It is less while every reachable follower is behind a transfer. */
  get silence(): number {
    const reachable = [...this.followers.keys()].filter((node) => this.#network.isReachable(node));
    return reachable.length === 0 ? 1 : Math.max(...reachable.map((node) => silenceOf(this.#network, node)));
  }

  tick(): void {
    for (const follower of this.followers.values()) if (this.isRecovered || follower.position === null) follower.tick();
    if (this.#fetch === null) return;
    this.#fetch.silentTicks += silenceOf(this.#network, this.#fetch.source);
    if (this.#fetch.silentTicks > 2 * RETRY_TICKS) this.lost(this.#fetch.source);
  }

  advance(): void {
    for (const follower of this.followers.values()) follower.fence();
    if (this.#recoveredEnd === null) this.#recover();
    if (this.#recoveredEnd === null) return;
    const { store } = this;
    const { isCopy } = store;
    if (isCopy) this.#needsMarker = store.log.highWatermark < this.#recoveredEnd;
    else if (this.#needsMarker && store.log.logEndOffset === this.#recoveredEnd) store.appendEpochMarker(this.epoch);
    if (store.log.highWatermark < store.log.stored) {
      const end = Math.min(store.log.stored, reachedByQuorum(this.#placement, this.storedBy));
      // R4: batches of earlier epochs commit only together with one of this epoch.
      if (end > this.#recoveredEnd) store.commit(end);
      // R11: no replica of a copy has a later epoch, so none can replace what a quorum has stored.
      else if (isCopy) store.commit(end);
    }
    store.trim(this.#recoveredLogStart);
    for (const follower of this.followers.values()) follower.replicate();
  }

  #recover(): void {
    if (this.#fetch === null) this.#chooseLog();
    const fetch = this.#fetch;
    if (fetch === null) return;
    const { log } = this.store;
    fetch.receiver.advance();
    if (commonPrefix(log, fetch.position) >= fetch.position.logEndOffset) this.#finishRecovery();
    else if (fetch.isDue && this.#network.maySend(fetch.source)) {
      fetch.isDue = false;
      this.store.copyFrom(fetch.source, this.epoch);
      this.#network.send(fetch.source, { type: 'fetch', epoch: this.epoch, position: positionOf(log) });
    }
  }

  #chooseLog(): void {
    const placement = this.#placement;
    if (!hasRecoveryQuorum(placement, (node) => this.followers.get(node)?.position !== null)) return;
    for (const [source, { position }] of this.followers) {
      if (position === null || !placement.group.members.includes(source) || !isIntact(placement, source)) continue;
      if (isBetter(position, this.#fetch?.position ?? this.store.log))
        this.#fetch = { source, position, receiver: new Receiver(this.store), isDue: true, silentTicks: 0 };
    }
    if (this.#fetch === null) this.#finishRecovery();
  }

  #fetched(from: NodeId, message: Replicate | Reset): boolean {
    const fetch = this.#fetch;
    if (fetch?.source !== from) return true;
    const before = fetch.receiver.matched;
    fetch.silentTicks = 0;
    if (fetch.receiver.accept(message) === 'blocked') return false;
    // Without progress, the timeout starts the recovery again: the source may have lost the end of its log.
    fetch.isDue ||= fetch.receiver.matched > before;
    return true;
  }

  #finishRecovery(): void {
    const { log } = this.store;
    let committed: number = log.highWatermark;
    for (const { position } of this.followers.values()) {
      if (position === null) continue;
      const shared = commonPrefix(log, position);
      committed = Math.max(committed, Math.min(position.highWatermark, shared));
      this.#recoveredLogStart = Math.max(this.#recoveredLogStart, Math.min(position.logStartOffset, shared));
      this.#supersedeTail(position);
    }
    assert(committed <= log.logEndOffset, 'R3: the recovered log holds every committed batch');
    this.store.commit(committed);
    this.#needsMarker ||= committed < log.logEndOffset;
    this.#recoveredEnd = log.logEndOffset;
    this.#fetch = null;
  }

  /** A follower truncates only at a conflict, so a marker removes its extra batches even if no client writes. */
  #supersedeTail(position: LogPosition): void {
    this.#needsMarker ||= position.logEndOffset > this.store.log.logEndOffset;
  }
}
