/** The leader's view of one other replica: what it has stored, what is in flight to it, and when to retry. */
import type { NodeId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import type { PartitionPlacement } from '../../model/metadata/cluster.ts';
import type { Acknowledgement, LogPosition, ReplicaNetwork, Replicate, Reset } from './protocol.ts';
import { hasSpaceOnQuorum, isLearner } from './quorum.ts';
import { type Cursor, cursorOf, mustStartOver, nextTransfer, replicateMessage, type Sender } from './transfer.ts';

export const TICK_MS = 250;
/** An unanswered request is repeated after this many ticks. Most losses are reported sooner, by the replicator. */
export const RETRY_TICKS = 1_000 / TICK_MS;
/** A replica that is this far behind is no longer in sync. */
const LAGGING_TICKS = 10_000 / TICK_MS;
/** Limits on the ranges that were sent and are not yet stored. */
const WINDOW_BYTES = 4 * MIB;
export const WINDOW_RANGES = 256;
/** Beyond this size, a learner's copy waits for one of its shard's few turns. */
const LARGE_COPY_BYTES = 16 * MIB;

/** Silence counts this many times less behind a transfer. It still counts, because a replica may drop a message. */
const TRANSFER_PATIENCE = 30;

/** What one tick without a response from the node adds towards a retry. */
export const silenceOf = (network: ReplicaNetwork, node: NodeId): number =>
  network.isTransferring?.(node) ? 1 / TRANSFER_PATIENCE : 1;

interface ProgressOwner extends Sender {
  readonly placement: PartitionPlacement;
}

export class Progress implements Acknowledgement {
  stored = -1;
  durable = -1;
  logStartOffset = -1;
  round = 0;
  /** The response to the latest `fence`; null while it is awaited. */
  position: LogPosition | null = null;
  readonly #node: NodeId;
  readonly #leader: ProgressOwner;
  readonly #network: ReplicaNetwork;
  #isFenceDue = true;
  #cursor: Cursor | null = null;
  #isReading = false;
  /** The cursor has been at the end of the log since the last probe. */
  #hasReachedEnd = false;
  #copiedBytes = 0;
  /** The last attempt to send was held back by the pacer, so the replica's silence means nothing. */
  #isPaced = false;
  #inFlight: { readonly end: number; readonly bytes: number }[] = [];
  #inFlightBytes = 0;
  #sentRound = -1;
  #sentLogStart = -1;
  #sentHighWatermark = -1;
  #silentTicks = 0;
  /** The leader's log end `#behindTicks` ago. */
  #goal = 0;
  #behindTicks = 0;

  constructor(node: NodeId, leader: ProgressOwner, network: ReplicaNetwork) {
    this.#node = node;
    this.#leader = leader;
    this.#network = network;
  }

  get isLagging(): boolean {
    return this.#behindTicks > LAGGING_TICKS;
  }

  /** Whether the replica still has to acknowledge something. */
  get isBehind(): boolean {
    const { log } = this.#leader.store;
    return (
      this.position === null ||
      this.stored < log.logEndOffset ||
      this.round < this.#leader.round ||
      this.logStartOffset < log.logStartOffset
    );
  }

  /** Whether the replica is a learner with a backlog that has yet to be sent. Only such a backlog is throttled. */
  get isCopying(): boolean {
    return !this.#hasReachedEnd && isLearner(this.#leader.placement, this.#node);
  }

  get lacksHighWatermark(): boolean {
    return (
      this.#cursor !== null && this.#sentRound >= 0 && this.#sentHighWatermark < this.#leader.store.log.highWatermark
    );
  }

  /** Makes the next {@link replicate} send a message even if there are no batches. */
  announce(): void {
    this.#sentRound = -1;
  }

  /** Forgets what is in flight, and asks the replica where its log ends. */
  probe(): void {
    this.position = null;
    this.#isFenceDue = true;
    this.#cursor = null;
    this.#hasReachedEnd = false;
    this.#isPaced = false;
    this.#inFlight = [];
    this.#inFlightBytes = 0;
    this.#silentTicks = 0;
    this.announce();
  }

  acknowledge({ stored, durable, logStartOffset, round }: Acknowledgement): void {
    if (stored > this.stored) this.#silentTicks = 0;
    this.stored = Math.max(this.stored, stored);
    this.durable = Math.max(this.durable, durable);
    this.logStartOffset = Math.max(this.logStartOffset, logStartOffset);
    this.round = Math.max(this.round, round);
    if (!this.isBehind) this.#silentTicks = 0;
    if (stored >= this.#goal) this.#behindTicks = 0;
    while (this.#inFlight[0] !== undefined && this.#inFlight[0].end <= stored)
      this.#inFlightBytes -= this.#inFlight.shift()?.bytes ?? 0;
  }

  tick(): void {
    if (!this.isBehind) return;
    if (this.#behindTicks++ === 0) this.#goal = this.#leader.store.log.logEndOffset;
    const awaitsResponse = !this.#isReading && !(this.#isPaced && this.#inFlight.length === 0);
    if (awaitsResponse) this.#silentTicks += silenceOf(this.#network, this.#node);
    if (this.#silentTicks > RETRY_TICKS) this.probe();
  }

  fence(): void {
    if (!this.#isFenceDue || this.position !== null || !this.#network.maySend(this.#node)) return;
    this.#isFenceDue = false;
    const { epoch, store } = this.#leader;
    this.#network.send(this.#node, { type: 'fence', epoch, hasRecords: store.log.logEndOffset > 0 });
  }

  /** Sends as much as the window allows. */
  replicate(): void {
    if (this.position === null) return;
    const { store, epoch, round } = this.#leader;
    const { log } = store;
    this.#cursor ??= cursorOf(this.position, log, epoch);
    const cursor = this.#cursor;
    while (this.#cursor === cursor && !this.#isReading) {
      const hasBatches =
        (cursor.next < log.logEndOffset && this.#hasRoom && !this.#isSpared) || mustStartOver(cursor, log);
      this.#hasReachedEnd ||= !hasBatches && cursor.next >= log.logEndOffset;
      const hasNews = this.#sentRound < round || this.#sentLogStart < log.logStartOffset;
      if (!(hasBatches || hasNews) || !this.#network.maySend(this.#node)) return;
      const isCopy = hasBatches && this.isCopying;
      this.#isPaced = isCopy && !this.#network.mayCopy(this.#node, this.#copiedBytes > LARGE_COPY_BYTES);
      if (this.#isPaced) return;
      this.#isReading = true;
      const bytesMax = this.#network.rangeBytes?.(this.#node);
      if (isCopy) nextTransfer(this.#leader, cursor, (message) => this.#sendCopy(cursor, message), bytesMax);
      else if (hasBatches) nextTransfer(this.#leader, cursor, (message) => this.#send(cursor, message), bytesMax);
      else this.#send(cursor, replicateMessage(this.#leader, cursor.next, cursor.next));
    }
  }

  /** One range may always be in flight, so that the partitions of a thin link take turns. */
  get #hasRoom(): boolean {
    const ranges = this.#inFlight.length;
    if (ranges >= WINDOW_RANGES || this.#inFlightBytes >= WINDOW_BYTES) return false;
    return ranges === 0 || !this.#network.isCongested?.(this.#node);
  }

  /** A replica with a full disk gets batches only if they cannot commit without it. It still learns of deletions. */
  get #isSpared(): boolean {
    return this.#network.isFull?.(this.#node) === true && hasSpaceOnQuorum(this.#leader.placement, this.#network);
  }

  #sendCopy(cursor: Cursor, message: Replicate | Reset | null): void {
    const { bytes, end = -1 } = message?.type === 'replicate' ? message : {};
    const isLast = end >= this.#leader.store.log.logEndOffset;
    this.#copiedBytes = isLast ? 0 : this.#copiedBytes + (bytes?.length ?? 0);
    this.#network.copied(this.#node, bytes?.length ?? 0, isLast);
    this.#send(cursor, message);
  }

  #send(cursor: Cursor, message: Replicate | Reset | null): void {
    this.#isReading = false;
    if (this.#cursor !== cursor) {
      if (message?.type === 'replicate') message.arenaRef?.release();
      return;
    }
    if (message?.type === 'replicate') {
      const { end, bytes } = message;
      if (bytes !== undefined) this.#inFlight.push({ end, bytes: bytes.length });
      this.#inFlightBytes += bytes?.length ?? 0;
      this.#sentRound = message.round;
      this.#sentLogStart = message.logStartOffset;
      this.#sentHighWatermark = message.highWatermark;
      cursor.next = end;
    } else {
      // Wait for the replica's restart, or for the timeout after a failed read.
      this.probe();
      this.#isFenceDue = false;
    }
    if (message !== null) this.#network.send(this.#node, message);
  }
}
