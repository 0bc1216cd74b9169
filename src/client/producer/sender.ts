/**
 * Sends closed batches: builds produce requests from the partition queues, handles responses, backs off after failures,
 * obtains producer ids and enforces delivery deadlines. Each batch succeeds or fails exactly once.
 */
import { type Fault, fault } from '../../model/faults.ts';
import { KIB, MIB, WAIT_MS_MAX } from '../../model/limits.ts';
import type { Acks, ProduceReply, Reply } from '../../protocols/request.ts';
import { CallboardError, toError } from '../errors.ts';
import { Backoff, pauseMs } from '../network/backoff.ts';
import type { ResponseHandler } from '../network/connection.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { Batch, Identity, PartitionQueue, Verdict } from './partition-queue.ts';

export interface SenderOptions {
  readonly acks: Acks;
  readonly idempotent: boolean;
  /** Time that the node may take for one produce request. */
  readonly requestTimeoutMs: number;
}

/** The final outcome of each batch. */
export interface SenderEvents {
  /** `baseOffset` is -1 without acks. */
  stored(batch: Batch, baseOffset: number): void;
  failed(batch: Batch, error: CallboardError): void;
}

/** Size limit for combining batches into one request. A single batch may exceed it. */
const REQUEST_BYTES = MIB;
/** Frame space reserved for the request header and fields. */
const FIELDS_BYTES = 64 * KIB;
/** Interval between delivery deadline checks. */
const SWEEP_MS = 100;

export class Sender {
  readonly #link: ReconnectingConnection;
  readonly #options: SenderOptions;
  readonly #events: SenderEvents;
  readonly #backoff: Backoff;
  /** Partition queues with queued or in-flight batches. */
  readonly #busy = new Set<PartitionQueue>();
  readonly #stopListening: () => void;
  #identity: Identity | null = null;
  #asking = false;
  #pumping = false;
  #cancelSweep: (() => void) | null = null;
  #cancelWake: (() => void) | null = null;
  #wakeAtMs = Number.POSITIVE_INFINITY;
  #closed = false;

  constructor(link: ReconnectingConnection, options: SenderOptions, events: SenderEvents) {
    this.#link = link;
    this.#options = options;
    this.#events = events;
    this.#backoff = new Backoff(link.options.world.random, link.options.backoff);
    this.#stopListening = link.onReady(() => this.pump());
  }

  /** True if no batch is queued or in flight. */
  get idle(): boolean {
    return this.#busy.size === 0;
  }

  /** Queues a closed batch for the next {@link pump}. */
  add(batch: Batch): void {
    batch.lane.enqueue(batch);
    this.#busy.add(batch.lane);
    this.#sweepLater();
  }

  /** Sends all batches that are ready. */
  pump(): void {
    if (this.#pumping || this.#busy.size === 0) return;
    this.#pumping = true;
    while (this.#link.greeting !== null) {
      if (this.#options.idempotent) this.#identify();
      const batches = this.#gather();
      if (batches.length === 0) break;
      this.#send(batches);
    }
    this.#pumping = false;
  }

  /** Fails all remaining batches with `error`. */
  close(error: CallboardError): void {
    this.#closed = true;
    this.#stopListening();
    this.#cancelSweep?.();
    this.#cancelWake?.();
    for (const lane of this.#busy) for (const batch of [...lane.queue]) this.#give(batch, error);
  }

  /** Collects the batches for one request, at most one per partition. */
  #gather(): Batch[] {
    const batches: Batch[] = [];
    const now = this.#nowMs();
    const frameBytesMax = (this.#link.greeting?.limits.frameBytes ?? 0) - FIELDS_BYTES;
    let bytes = 0;
    for (const lane of this.#busy) {
      const batch = lane.next(now);
      if (batch === null) continue;
      if (batch.bytes.length > frameBytesMax) {
        this.#give(batch, tooLarge(batch, frameBytesMax));
        continue;
      }
      if (batches.length > 0 && bytes + batch.bytes.length > Math.min(REQUEST_BYTES, frameBytesMax)) continue;
      lane.sending(batch);
      batches.push(batch);
      bytes += batch.bytes.length;
    }
    return batches;
  }

  #send(batches: readonly Batch[]): void {
    const parts = batches.map(({ lane, bytes }) => ({ topic: lane.topic, partition: lane.partition, batch: bytes }));
    const timeoutMs = Math.min(this.#options.requestTimeoutMs, WAIT_MS_MAX);
    const asker: ResponseHandler = {
      done: (reply) => this.#answered(batches, reply),
      lost: (error, sent) => this.#lost(batches, error, sent),
    };
    this.#link.submit({ call: 'produce', acks: this.#options.acks, timeoutMs, parts }, asker);
  }

  #answered(batches: readonly Batch[], reply: Reply): void {
    if (reply.call === 'produce' && this.#options.acks === 'none') {
      for (const batch of batches) this.#stored(batch, -1);
    } else if (reply.call === 'produce') {
      for (const batch of batches) this.#read(batch, partOf(reply, batch));
    } else {
      const refusal =
        reply.call === 'refused' ? reply.fault : fault('INTERNAL', `expected a produce response, got ${reply.call}`);
      for (const batch of batches) this.#refused(batch, refusal);
    }
    this.pump();
  }

  #read(batch: Batch, part: ProduceReply['parts'][number] | undefined): void {
    if (part === undefined) this.#refused(batch, fault('INTERNAL', 'the produce response is missing a partition'));
    else if ('fault' in part) this.#refused(batch, part.fault);
    else this.#stored(batch, part.baseOffset);
  }

  #stored(batch: Batch, baseOffset: number): void {
    if (batch.lane.stored(batch)) this.#events.stored(batch, baseOffset);
    this.#rest(batch.lane);
  }

  #refused(batch: Batch, refusal: Fault): void {
    this.#judge(batch, batch.lane.refused(batch, refusal), true);
  }

  #lost(batches: readonly Batch[], error: CallboardError, sent: boolean): void {
    // No backoff here, because the connection already backs off before reconnecting.
    for (const batch of batches) this.#judge(batch, batch.lane.lost(batch, error, sent), false);
    this.pump();
  }

  #judge(batch: Batch, verdict: Verdict | null, pause: boolean): void {
    const { lane } = batch;
    if (verdict === 'fail') this.#give(batch, batch.lastError ?? new CallboardError('INTERNAL', 'the batch failed'));
    else if (verdict !== null && pause) this.#pause(lane);
    this.#rest(lane);
  }

  /** Backs off a partition. The delay grows with each consecutive failure. */
  #pause(lane: PartitionQueue): void {
    const { backoff, world } = this.#link.options;
    lane.pausedUntilMs = this.#nowMs() + pauseMs(lane.failures++, world.random, backoff);
    this.#wakeLater(lane.pausedUntilMs);
  }

  #give(batch: Batch, error: CallboardError): void {
    if (batch.lane.settle(batch)) this.#events.failed(batch, error);
    this.#rest(batch.lane);
  }

  #rest(lane: PartitionQueue): void {
    if (lane.idle) this.#busy.delete(lane);
  }

  /** Assigns the producer id to queues that need one, and requests a new id if there is no usable one. */
  #identify(): void {
    for (const lane of this.#busy) {
      if (!lane.awaitsIdentity) continue;
      if (lane.renewing && lane.identity === this.#identity) this.#identity = null;
      if (this.#identity === null) break;
      for (const batch of lane.adopt(this.#identity)) this.#give(batch, unknownFate(batch));
    }
    if (this.#identity === null) this.#askIdentity();
  }

  #askIdentity(): void {
    if (this.#asking || this.#closed) return;
    this.#asking = true;
    this.#link.call({ call: 'producer' }).then(
      ({ producerId, epoch }) => {
        this.#asking = false;
        this.#backoff.reset();
        this.#identity = { producerId, epoch };
        this.pump();
      },
      (thrown: unknown) => this.#withoutIdentity(toError(thrown)),
    );
  }

  #withoutIdentity(error: CallboardError): void {
    this.#asking = false;
    if (this.#closed) return;
    for (const lane of this.#busy) {
      for (const batch of [...lane.queue]) {
        batch.lastError = error;
        if (!error.retryable) this.#give(batch, error);
      }
    }
    this.#wakeLater(this.#nowMs() + this.#backoff.nextMs());
  }

  /** Schedules `pump` for `atMs`, unless an earlier run is already scheduled. */
  #wakeLater(atMs: number): void {
    if (this.#closed || atMs >= this.#wakeAtMs) return;
    this.#cancelWake?.();
    this.#wakeAtMs = atMs;
    this.#cancelWake = this.#link.options.world.clock.after(Math.max(atMs - this.#nowMs(), 0), () => {
      this.#wakeAtMs = Number.POSITIVE_INFINITY;
      this.#cancelWake = null;
      this.pump();
      for (const lane of this.#busy) if (lane.pausedUntilMs > this.#nowMs()) this.#wakeLater(lane.pausedUntilMs);
    });
  }

  #sweepLater(): void {
    if (this.#cancelSweep !== null || this.#closed) return;
    this.#cancelSweep = this.#link.options.world.clock.after(SWEEP_MS, () => {
      this.#cancelSweep = null;
      this.#expire();
      if (this.#busy.size > 0) this.#sweepLater();
    });
  }

  #expire(): void {
    const now = this.#nowMs();
    for (const lane of this.#busy) {
      for (const batch of [...lane.queue]) if (batch.deadlineMs <= now) this.#give(batch, this.#overdue(batch));
    }
    this.pump();
  }

  #overdue(batch: Batch): CallboardError {
    const cause = batch.lastError ?? batch.lane.refusal ?? this.#link.failure;
    const where = `${batch.lane.topicName}/${batch.lane.partition}`;
    const why = cause === null ? 'no response yet' : cause.message;
    // DISK_FULL implies that nothing was stored, so a batch with an unknown outcome reports TIMED_OUT.
    const code = cause?.code === 'DISK_FULL' && !batch.uncertain ? 'DISK_FULL' : 'TIMED_OUT';
    return new CallboardError(code, `${where}: not stored within deliveryTimeoutMs: ${why}`, { cause });
  }

  #nowMs(): number {
    return this.#link.options.world.clock.monotonicMs();
  }
}

function partOf(reply: ProduceReply, { lane }: Batch): ProduceReply['parts'][number] | undefined {
  return reply.parts.find((part) => part.topic === lane.topic && part.partition === lane.partition);
}

function tooLarge(batch: Batch, bytesMax: number): CallboardError {
  return new CallboardError(
    'BATCH_TOO_LARGE',
    `batch of ${batch.bytes.length} bytes exceeds the node's request limit of ${bytesMax}`,
  );
}

function unknownFate(batch: Batch): CallboardError {
  const message = 'the producer id expired while the outcome of this batch was unknown; resending could duplicate it';
  return new CallboardError('UNKNOWN_PRODUCER', message, { cause: batch.lastError });
}
