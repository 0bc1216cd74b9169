/**
 * Sends closed batches: builds produce requests from the partition queues, handles responses, backs off after failures,
 * obtains producer ids and enforces delivery deadlines. Each batch succeeds or fails exactly once.
 */

import { writeInt16 } from '../../base/bytes.ts';
import { type Fault, fault } from '../../model/faults.ts';
import { KIB, MIB, WAIT_MS_MAX } from '../../model/limits.ts';
import { JOBS_PER_REQUEST_MAX } from '../../model/queues/job.ts';
import { readAttributes, readRecordCount, TRANSACTIONAL_FLAG } from '../../records/batch.ts';
import type { BatchOptions } from '../../records/batch-builder.ts';
import type { Acks, ProduceReply, ProduceRequest } from '../../requests/calls/produce.ts';
import type { Reply } from '../../requests/request.ts';
import { CallboardError, toError } from '../errors.ts';
import { Backoff, pauseMs } from '../network/backoff.ts';
import type { ResponseHandler } from '../network/connection.ts';
import { LeaderConnections } from '../network/leader-connections.ts';
import type { Link } from '../network/link.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { mergeFrom } from './merge.ts';
import type { Batch, PartitionQueue, ProducerIdentity, Verdict } from './partition-queue.ts';
import { trim } from './trim.ts';

/** A transactional producer supplies the identity, and replaces it only while no batch is in flight. */
export interface TransactionBinding {
  readonly id: string;
  /** Null stops sending. */
  identity: ProducerIdentity | null;
}

/**
 * The job queues that are adding jobs with ids. For each offset of partition 0 that a response has confirmed, a queue gets
 * null, or the token of the job that has the id.
 */
export type JobHolders = Map<string, Map<number, string | null>>;

export interface SenderOptions {
  readonly jobHolders?: JobHolders | undefined;
  readonly transaction?: TransactionBinding | undefined;
  readonly acks: Acks;
  readonly idempotent: boolean;
  /** Time that the node may take for one produce request. */
  readonly requestTimeoutMs: number;
  readonly encoding: BatchOptions;
  readonly merges: boolean;
}

/** The final outcome of each batch. */
export interface SenderEvents {
  /** `baseOffset` is -1 without acks. */
  stored(batch: Batch, baseOffset: number): void;
  failed(batch: Batch, error: CallboardError): void;
  /** These records have failed and were taken out of the batch, which goes on. */
  trimmed(batch: Batch, receipts: Batch['receipts'], error: CallboardError): void;
  /** The last batch has its outcome. */
  idle(): void;
}

/** Size limit for combining batches into one request. A single batch may exceed it. */
const REQUEST_BYTES = MIB;
/** Frame space reserved for the request header and fields. */
const FIELDS_BYTES = 64 * KIB;
const ATTRIBUTES_AT = 21;
/** Interval between delivery deadline checks. */
const SWEEP_MS = 100;
/** A failover is brief, so the backoff for its faults stops doubling early. */
const FAILOVER_FAULTS: ReadonlySet<unknown> = new Set([
  'NOT_LEADER',
  'UNAVAILABLE',
  'NOT_ENOUGH_REPLICAS',
  'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
]);
const FAILOVER_DOUBLINGS_MAX = 2;
/** A rejected merged batch is sent twice, so its partition stops merging for this long. */
const UNMERGED_MS = 60_000;

export class Sender {
  readonly #connection: ReconnectingConnection;
  readonly #options: SenderOptions;
  readonly #events: SenderEvents;
  readonly #backoff: Backoff;
  /** Partition queues with queued or in-flight batches. */
  readonly #busy = new Set<PartitionQueue>();
  readonly #leaders: LeaderConnections;
  /** The connection that carried each partition's latest batch. */
  readonly #sentOn = new WeakMap<PartitionQueue, ReconnectingConnection>();
  /** The partitions whose latest batch asks about jobs. Its response can be late, so no other batch may overtake it. */
  readonly #confirming = new WeakSet<PartitionQueue>();
  #identity: ProducerIdentity | null = null;
  #requesting = false;
  #pumping = false;
  #cancelSweep: (() => void) | null = null;
  #cancelWake: (() => void) | null = null;
  #wakeAtMs = Number.POSITIVE_INFINITY;
  #closed = false;

  constructor(connection: ReconnectingConnection, options: SenderOptions, events: SenderEvents) {
    this.#connection = connection;
    this.#options = options;
    this.#events = events;
    this.#backoff = new Backoff(connection.options.world.random, connection.options.backoff);
    this.#leaders = new LeaderConnections(connection, () => this.pump());
  }

  /** True if no batch is queued or in flight. */
  get idle(): boolean {
    return this.#busy.size === 0;
  }

  get connected(): boolean {
    return this.#leaders.greeting !== null;
  }

  /** The request size that suits the partition's link. */
  sendBytes(queue: PartitionQueue): number {
    return (this.#sentOn.get(queue) ?? this.#connection).link.sendBytes;
  }

  /** Queues a closed batch for the next {@link pump}. */
  add(batch: Batch): void {
    const { transaction } = this.#options;
    if (transaction?.identity) {
      markTransactional(batch);
      if (batch.queue.identity !== transaction.identity) batch.queue.adopt(transaction.identity);
    }
    batch.queue.enqueue(batch);
    this.#busy.add(batch.queue);
    this.#sweepLater();
  }

  /** Sends all batches that are ready. */
  pump(): void {
    if (this.#pumping || this.#busy.size === 0 || this.#options.transaction?.identity === null) return;
    this.#pumping = true;
    while (this.#leaders.greeting !== null) {
      if (this.#options.idempotent && this.#options.transaction === undefined) this.#identify();
      const { connection, batches } = this.#gather();
      if (connection === null) break;
      this.#send(connection, batches);
    }
    this.#pumping = false;
  }

  /** Fails all batches with `error`, and gives up the producer id. */
  reset(error: CallboardError): void {
    this.#identity = null;
    for (const queue of this.#busy) for (const batch of [...queue.batches]) this.#fail(batch, error);
  }

  /** Fails all remaining batches with `error`. */
  close(error: CallboardError): void {
    this.#closed = true;

    this.#cancelSweep?.();
    this.#cancelWake?.();
    this.reset(error);
    this.#leaders.close();
  }

  /**
   * Batches on different connections could overtake each other, so a partition changes its connection only when none is
   * in flight; null means that it must wait. Without acks that moment is unknown, and the main connection is used.
   */
  #connectionFor(queue: PartitionQueue, now: number): ReconnectingConnection | null {
    const connection = this.#options.acks === 'none' ? this.#connection : this.#leaders.connectionFor(queue);
    if (!connection.isReady || (this.#options.acks !== 'none' && connection.link.isFull(now))) return null;
    const mayFollow = this.#sentOn.get(queue) === connection && !this.#confirming.has(queue);
    return queue.inFlight === 0 || mayFollow ? connection : null;
  }

  /** Collects the batches for one request, at most one per partition. */
  #gather(): { connection: ReconnectingConnection | null; batches: Batch[] } {
    let connection: ReconnectingConnection | null = null;
    const batches: Batch[] = [];
    const now = this.#nowMs();
    const frameBytesMax = (this.#leaders.greeting?.limits.frameBytes ?? 0) - FIELDS_BYTES;
    let room = Math.min(REQUEST_BYTES, frameBytesMax);
    for (const queue of this.#busy) {
      const batch = queue.next(now);
      if (batch === null) continue;
      if (batch.bytes.length > frameBytesMax) {
        this.#fail(batch, tooLarge(batch, frameBytesMax));
        continue;
      }
      if (batches.length > 0 && batch.bytes.length > room) continue;
      const wanted = this.#connectionFor(queue, now);
      // Otherwise an overloaded link would carry only batches that expire on the way.
      const hasRivals = this.#busy.size > 1 || queue.batches.length > queue.inFlight + 1;
      if (wanted !== null && hasRivals && isHopeless(batch, wanted.link, now)) {
        this.#fail(batch, this.#overdue(batch, 'the link is too slow for the backlog'));
        continue;
      }
      connection ??= wanted;
      if (wanted === null || wanted !== connection) continue;
      this.#sentOn.set(queue, wanted);
      if (this.#options.acks !== 'none') room = Math.min(room, wanted.link.sendBytes);
      const sent = wanted.link.delayMs > 0 ? this.#merge(batch, room) : batch;
      queue.sending(sent);
      batches.push(sent);
      room -= sent.bytes.length;
    }
    // On a full link, the partitions take turns.
    if (this.#busy.size > batches.length)
      for (const { queue } of batches) if (this.#busy.delete(queue)) this.#busy.add(queue);
    return { connection, batches };
  }

  #merge(batch: Batch, bytesMax: number): Batch {
    const { merges, encoding, transaction } = this.#options;
    const { idempotent, hasBacklog, mergesFromMs } = batch.queue;
    // Without sequences, later batches would overtake the parts of a rejected one.
    if (!merges || !idempotent || !hasBacklog || this.#nowMs() < mergesFromMs) return batch;
    const merged = mergeFrom(batch, bytesMax, encoding);
    if (merged !== batch && transaction !== undefined) markTransactional(merged);
    return merged;
  }

  #send(connection: ReconnectingConnection, batches: readonly Batch[]): void {
    const parts = batches.map(({ queue, bytes }) => ({
      topic: queue.topic,
      partition: queue.partition,
      batch: bytes,
    }));
    const timeoutMs = Math.min(this.#options.requestTimeoutMs, WAIT_MS_MAX);
    const sentAtMs = this.#nowMs();
    const handler: ResponseHandler = {
      done: (reply) => this.#onResponse(batches, reply, this.#nowMs() - sentAtMs - connection.link.delayMs),
      lost: (error, sent) => this.#lost(batches, error, sent),
    };
    const { acks, transaction } = this.#options;
    const request = { call: 'produce', acks, timeoutMs, parts } as const;
    const jobs = this.#options.jobHolders && this.#jobsOf(batches);
    if (transaction) connection.submit({ ...request, transaction: { id: transaction.id, joins: true } }, handler);
    else connection.submit(jobs ? { ...request, jobs } : request, handler);
  }

  /** Only a batch that travels alone asks about its jobs, so that it delays no other. */
  #jobsOf(batches: readonly Batch[]): ProduceRequest['jobs'] {
    for (const { queue } of batches) this.#confirming.delete(queue);
    const { queue, bytes } = batches[0] as Batch;
    const count = readRecordCount(bytes);
    const isAlone = batches.length === 1 && queue.inFlight === 1 && count <= JOBS_PER_REQUEST_MAX;
    const isWanted = queue.partition === 0 && this.#options.jobHolders?.has(queue.topicName);
    if (!isAlone || !isWanted) return undefined;
    this.#confirming.add(queue);
    return { queue: queue.topicName, count };
  }

  #noteJobs({ queue }: Batch, { jobs, parts: [part] }: ProduceReply): void {
    const holders = this.#options.jobHolders?.get(queue.topicName);
    if (jobs === undefined || part === undefined || 'fault' in part) return;
    for (const [index, isAdded] of jobs.added.entries())
      holders?.set(part.baseOffset + index, isAdded ? null : (jobs.tokens?.[index] ?? ''));
  }

  #onResponse(batches: readonly Batch[], reply: Reply, storeMs: number): void {
    if (reply.call === 'produce' && this.#options.acks === 'none') {
      for (const batch of batches) this.#stored(batch, -1);
    } else if (reply.call === 'produce') {
      if (reply.jobs !== undefined) this.#noteJobs(batches[0] as Batch, reply);
      for (const batch of batches) this.#read(batch, partOf(reply, batch), storeMs);
    } else {
      const refusal =
        reply.call === 'refused' ? reply.fault : fault('INTERNAL', `expected a produce response, got ${reply.call}`);
      for (const batch of batches) this.#refused(batch, refusal);
    }
    this.pump();
  }

  #read(batch: Batch, part: ProduceReply['parts'][number] | undefined, storeMs: number): void {
    if (part === undefined) this.#refused(batch, fault('INTERNAL', 'the produce response is missing a partition'));
    else if ('fault' in part) this.#refused(batch, part.fault);
    else {
      batch.queue.bytesPerMs = batch.plainBytes / Math.max(storeMs, 1);
      this.#stored(batch, part.baseOffset);
    }
  }

  #stored(batch: Batch, baseOffset: number): void {
    let offset = baseOffset;
    if (batch.queue.stored(batch))
      for (const part of batch.parts ?? [batch]) {
        this.#events.stored(part, offset);
        if (offset >= 0) offset += part.count;
      }
    this.#removeIfIdle(batch.queue);
  }

  #refused(batch: Batch, refusal: Fault): void {
    const { queue } = batch;
    const verdict = queue.refused(batch, refusal);
    if (verdict === 'fail' && queue.split(batch)) queue.mergesFromMs = this.#nowMs() + UNMERGED_MS;
    else if (verdict !== 'fail' || !this.#trim(batch, refusal)) this.#applyVerdict(batch, verdict, true);
  }

  /** Fails only the records on which an interceptor has failed. Returns false if the batch must fail as a whole. */
  #trim(batch: Batch, refusal: Fault): boolean {
    const { transaction, encoding } = this.#options;
    if (refusal.failedRecords === undefined || transaction !== undefined || batch.parts !== undefined) return false;
    const removed = trim(batch, refusal.failedRecords, encoding);
    const message = refusal.message.replace(/^record \d+: /, '');
    if (removed !== null) this.#events.trimmed(batch, removed, CallboardError.from({ ...refusal, message }));
    return removed !== null;
  }

  #lost(batches: readonly Batch[], error: CallboardError, sent: boolean): void {
    // No backoff here, because the connection already backs off before reconnecting.
    for (const batch of batches) this.#applyVerdict(batch, batch.queue.lost(batch, error, sent), false);
    this.pump();
  }

  #applyVerdict(batch: Batch, verdict: Verdict | null, pause: boolean): void {
    const { queue } = batch;
    // A transaction cannot continue under another producer id.
    if (verdict === 'fail' || (verdict === 'renew' && this.#options.transaction !== undefined))
      this.#fail(batch, batch.lastError ?? new CallboardError('INTERNAL', 'the batch failed'));
    else if (verdict !== null && pause) this.#pause(queue);
    this.#removeIfIdle(queue);
  }

  /** Backs off a partition. The delay grows with each consecutive failure. */
  #pause(queue: PartitionQueue): void {
    // Batches that were in flight together fail together, and count as one failure.
    if (queue.pausedUntilMs > this.#nowMs()) return;
    if (FAILOVER_FAULTS.has(queue.refusal?.code)) queue.failures = Math.min(queue.failures, FAILOVER_DOUBLINGS_MAX);
    const { backoff, world } = this.#connection.options;
    queue.pausedUntilMs = this.#nowMs() + pauseMs(queue.failures++, world.random, backoff);
    this.#wakeLater(queue.pausedUntilMs);
  }

  #fail(batch: Batch, error: CallboardError): void {
    if (batch.queue.settle(batch))
      for (const part of batch.parts ?? [batch]) {
        part.uncertain = batch.uncertain;
        this.#events.failed(part, error);
      }
    this.#removeIfIdle(batch.queue);
  }

  #removeIfIdle(queue: PartitionQueue): void {
    if (queue.idle && this.#busy.delete(queue) && this.idle) this.#events.idle();
  }

  /** Assigns the producer id to queues that need one, and requests a new id if there is no usable one. */
  #identify(): void {
    for (const queue of this.#busy) {
      if (!queue.awaitsIdentity) continue;
      if (queue.renewing && queue.identity === this.#identity) this.#identity = null;
      if (this.#identity === null) break;
      for (const batch of queue.adopt(this.#identity)) this.#fail(batch, unknownOutcome(batch));
    }
    if (this.#identity === null) this.#requestProducerId();
  }

  #requestProducerId(): void {
    if (this.#requesting || this.#closed) return;
    this.#requesting = true;
    this.#connection.call({ call: 'producer' }).then(
      ({ producerId, epoch }) => {
        this.#requesting = false;
        this.#backoff.reset();
        this.#identity = { producerId, epoch };
        this.pump();
      },
      (thrown: unknown) => this.#onProducerIdError(toError(thrown)),
    );
  }

  #onProducerIdError(error: CallboardError): void {
    this.#requesting = false;
    if (this.#closed) return;
    for (const queue of this.#busy) {
      for (const batch of [...queue.batches]) {
        batch.lastError = error;
        if (!error.retryable) this.#fail(batch, error);
      }
    }
    this.#wakeLater(this.#nowMs() + this.#backoff.nextMs());
  }

  /** Schedules `pump` for `atMs`, unless an earlier run is already scheduled. */
  #wakeLater(atMs: number): void {
    if (this.#closed || atMs >= this.#wakeAtMs) return;
    this.#cancelWake?.();
    this.#wakeAtMs = atMs;
    this.#cancelWake = this.#connection.options.world.clock.after(Math.max(atMs - this.#nowMs(), 0), () => {
      this.#wakeAtMs = Number.POSITIVE_INFINITY;
      this.#cancelWake = null;
      this.pump();
      for (const queue of this.#busy) if (queue.pausedUntilMs > this.#nowMs()) this.#wakeLater(queue.pausedUntilMs);
    });
  }

  #sweepLater(): void {
    if (this.#cancelSweep !== null || this.#closed) return;
    this.#cancelSweep = this.#connection.options.world.clock.after(SWEEP_MS, () => {
      this.#cancelSweep = null;
      this.#expire();
      if (this.#busy.size > 0) this.#sweepLater();
    });
  }

  #expire(): void {
    const now = this.#nowMs();
    for (const queue of this.#busy) {
      for (const batch of [...queue.batches]) if (batch.deadlineMs <= now) this.#fail(batch, this.#overdue(batch));
    }
    this.pump();
  }

  #overdue(batch: Batch, otherwise = 'no response yet'): CallboardError {
    const cause = batch.lastError ?? batch.queue.refusal ?? this.#connection.failure;
    const where = `${batch.queue.topicName}/${batch.queue.partition}`;
    const why = cause === null ? otherwise : cause.message;
    // DISK_FULL implies that nothing was stored, so a batch with an unknown outcome reports TIMED_OUT.
    const code = cause?.code === 'DISK_FULL' && !batch.uncertain ? 'DISK_FULL' : 'TIMED_OUT';
    return new CallboardError(code, `${where}: not acknowledged within deliveryTimeoutMs: ${why}`, { cause });
  }

  #nowMs(): number {
    return this.#connection.options.world.clock.monotonicMs();
  }
}

/** The checksum is computed again when the batch gets its sequence. */
function markTransactional({ bytes }: Batch): void {
  writeInt16(bytes, ATTRIBUTES_AT, readAttributes(bytes) | TRANSACTIONAL_FLAG);
}

function isHopeless({ attempts, bytes, deadlineMs }: Batch, link: Link, nowMs: number): boolean {
  return attempts === 0 && deadlineMs > nowMs && deadlineMs < link.answerAtMs(bytes.length, nowMs);
}

function partOf(reply: ProduceReply, { queue }: Batch): ProduceReply['parts'][number] | undefined {
  return reply.parts.find((part) => part.topic === queue.topic && part.partition === queue.partition);
}

function tooLarge(batch: Batch, bytesMax: number): CallboardError {
  return new CallboardError(
    'BATCH_TOO_LARGE',
    `batch of ${batch.bytes.length} bytes exceeds the node's request limit of ${bytesMax}`,
  );
}

function unknownOutcome(batch: Batch): CallboardError {
  const message = 'the producer id expired while the outcome of this batch was unknown; resending could duplicate it';
  return new CallboardError('UNKNOWN_PRODUCER', message, { cause: batch.lastError });
}
