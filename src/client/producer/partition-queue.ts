/**
 * The queued and in-flight batches of one partition. Decides which batch may be sent next and how to handle each
 * response, so that retries preserve order.
 *
 * A batch gets its sequence number when first sent, and keeps it. After a failure, sending pauses until all in-flight
 * batches return, then restarts from the head of the queue. A batch with an unknown outcome is never resent under a new
 * producer id, which could duplicate it.
 */

import type { Fault, FaultCode } from '../../model/faults.ts';
import type { PartitionIndex, ProducerEpoch, ProducerId, TopicId } from '../../model/ids.ts';
import { PRODUCER_BATCHES_KEPT } from '../../model/limits.ts';
import { SEQUENCE_MAX, stampProducer } from '../../records/batch.ts';
import { crc32c } from '../checksum.ts';
import { CallboardError } from '../errors.ts';
import type { Receipt } from './delivery.ts';

/** The id and epoch that the node assigned to an idempotent producer. */
export interface ProducerIdentity {
  readonly producerId: ProducerId;
  readonly epoch: ProducerEpoch;
}

/** In-flight limit per partition. Equals the node's deduplication window, so that every retry is recognised. */
export const PARTITION_IN_FLIGHT_MAX = PRODUCER_BATCHES_KEPT;

/** The records sent between two flushes. */
export interface FlushGroup {
  /** Number of records not yet acknowledged or failed. */
  left: number;
  /** True once a flush is waiting for these records, so they skip the linger delay. */
  flushed: boolean;
}

/** A closed batch, tracked until it is settled (acknowledged or failed). */
export interface Batch {
  readonly queue: PartitionQueue;
  bytes: Uint8Array;
  /** The size without compression. */
  plainBytes: number;
  /** The batches that were merged into this one. They have the receipts, and are charged for the memory. */
  readonly parts?: readonly Batch[];
  count: number;
  /** One for each record; null for a one-way send. */
  receipts: readonly (Receipt | null)[];
  /** The indexes of the records whose sender has chosen the partition. */
  readonly pinned?: ReadonlySet<number> | undefined;
  /** It has records that were first sent to a deleted topic of this name. */
  readonly isResent?: boolean;
  /** Records on which an interceptor failed were taken out. */
  isTrimmed?: true;
  /** Size charged against the producer's memory limit. */
  readonly memoryBytes: number;
  /** Monotonic time at which the batch fails with TIMED_OUT or DISK_FULL. */
  readonly deadlineMs: number;
  readonly round: FlushGroup;
  /** Base sequence, or -1 if not yet sent under the current producer id. */
  sequence: number;
  /** True if an attempt had an unknown outcome, so the node may have stored the batch. */
  uncertain: boolean;
  state: 'queued' | 'flying' | 'settled';
  attempts: number;
  /** How often a merged batch was rejected while an earlier attempt's outcome was unknown. */
  rejections?: number;
  lastError: CallboardError | null;
}

/** The action after a failed attempt. `renew` retries with a new producer id. */
export type Verdict = 'retry' | 'renew' | 'fail';

/** Faults that guarantee that the batch was not stored. */
const NOT_STORED: ReadonlySet<FaultCode> = new Set([
  'OVERLOADED',
  'TOO_MANY_REQUESTS',
  'DISK_FULL',
  'SHUTTING_DOWN',
  'NOT_ENOUGH_REPLICAS',
]);

/** How often a rejected merged batch is repeated, until the response to a successor shows that it may be split. */
const REJECTIONS_MAX = 5;

export class PartitionQueue {
  readonly topicName: string;
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly idempotent: boolean;
  /** The topic's limit. */
  batchBytesMax = 0;
  identity: ProducerIdentity | null = null;
  /** True while the queue needs a new producer id. */
  renewing = false;
  /** End of the retry backoff, on the monotonic clock. */
  pausedUntilMs = 0;
  /** No batches are merged before this time. */
  mergesFromMs = 0;
  /** How fast the latest batch was stored, apart from the link's round trip. */
  bytesPerMs = 0;
  failures = 0;
  /** The node's most recent rejection. Cleared by a success. */
  refusal: CallboardError | null = null;
  #queue: Batch[] = [];
  #inFlight = 0;
  #draining = false;
  /** While batches get trimmed, they go one at a time, because each would leave a gap before its successors. */
  #isTrimming = false;
  /** True once the partition has stored a batch under the current producer id. */
  #known = false;
  #sequence = 0;

  constructor(topicName: string, topic: TopicId, partition: PartitionIndex, idempotent: boolean) {
    this.topicName = topicName;
    this.topic = topic;
    this.partition = partition;
    this.idempotent = idempotent;
  }

  /** Unsettled batches in send order. */
  get batches(): readonly Batch[] {
    return this.#queue;
  }

  /** More batches are waiting than may be in flight. */
  get hasBacklog(): boolean {
    return this.#queue.length > PARTITION_IN_FLIGHT_MAX;
  }

  get inFlight(): number {
    return this.#inFlight;
  }

  get idle(): boolean {
    return this.#queue.length === 0 && this.#inFlight === 0;
  }

  /** True if queued batches need a producer id and none is in flight. */
  get awaitsIdentity(): boolean {
    return (
      this.idempotent && this.#queue.length > 0 && this.#inFlight === 0 && (this.identity === null || this.renewing)
    );
  }

  enqueue(batch: Batch): void {
    this.#queue.push(batch);
  }

  /** Puts `merged` in the place of adjacent batches that have never been sent. */
  replace(parts: readonly Batch[], merged: Batch): Batch {
    this.#queue.splice(this.#queue.indexOf(parts[0] as Batch), parts.length, merged);
    return merged;
  }

  /**
   * Puts the parts of a rejected batch back in its place, so that only those at fault fail. They divide its sequences, which
   * keeps later batches behind them. Returns false if an earlier attempt may be stored, because the node would not recognise
   * the parts as its duplicates.
   */
  split(batch: Batch): boolean {
    const { identity } = this;
    if (batch.parts === undefined || batch.uncertain || batch.sequence < 0 || identity === null) return false;
    let { sequence } = batch;
    for (const part of batch.parts) {
      part.attempts = batch.attempts;
      sequence = stamp(part, identity, sequence);
    }
    this.#queue.splice(this.#queue.indexOf(batch), 1, ...batch.parts);
    this.#draining = true;
    return true;
  }

  /** The batch keeps its first sequence, so later ones stay behind it, and the node cannot store both of its forms. */
  trimmed(batch: Batch, removed: number): void {
    batch.isTrimmed = true;
    this.#isTrimming = true;
    if (this.identity === null || batch.sequence < 0) return;
    const next = stamp(batch, this.identity, batch.sequence);
    if (!batch.uncertain && this.#sequence === next + removed) this.#sequence = next;
  }

  /** Returns the next batch to send, or null if none may be sent now. */
  next(nowMs: number): Batch | null {
    if (this.pausedUntilMs > nowMs || this.#inFlight >= PARTITION_IN_FLIGHT_MAX) return null;
    if ((this.#draining || this.#isTrimming) && this.#inFlight > 0) return null;
    if (this.idempotent && (this.identity === null || this.renewing)) return null;
    // The node accepts any sequence from an unknown producer, so a second in-flight batch could overtake the first.
    if (this.idempotent && !this.#known && this.#inFlight > 0) return null;
    return this.#queue.find((batch) => batch.state === 'queued') ?? null;
  }

  /** Marks the batch from {@link next} as in flight, and assigns its sequence on the first attempt. */
  sending(batch: Batch): void {
    this.#draining = false;
    this.#inFlight += 1;
    batch.state = 'flying';
    batch.attempts += 1;
    if (this.identity === null || batch.sequence >= 0) return;
    this.#sequence = stamp(batch, this.identity, this.#sequence);
  }

  /** Handles an acknowledgement. Returns false if the batch had already failed, for example by timing out. */
  stored(batch: Batch): boolean {
    this.failures = 0;
    this.refusal = null;
    this.#known = true;
    if (this.#inFlight === 1) this.#isTrimming = (batch.isTrimmed ?? this.#queue[1]?.isTrimmed) === true;
    return this.#endAttempt(batch) && this.settle(batch);
  }

  /** Handles a rejection. Returns null if the batch was already settled. */
  refused(batch: Batch, fault: Fault): Verdict | null {
    const isHead = this.#queue[0] === batch;
    if (!this.#endAttempt(batch)) return null;
    batch.lastError = CallboardError.from(fault);
    this.refusal = batch.lastError;
    if (fault.retryable && !NOT_STORED.has(fault.code)) batch.uncertain = true;
    if (this.idempotent && fault.code === 'OUT_OF_ORDER_SEQUENCE') return this.#outOfOrder(batch, isHead);
    if (this.idempotent && fault.code === 'UNKNOWN_PRODUCER') return batch.uncertain ? 'fail' : this.#renew();
    if (!fault.retryable && batch.parts !== undefined && batch.uncertain) {
      batch.rejections = (batch.rejections ?? 0) + 1;
      if (batch.rejections <= REJECTIONS_MAX) return this.#retry();
    }
    return fault.retryable && (this.idempotent || !batch.uncertain) ? this.#retry() : 'fail';
  }

  /** Handles a disconnect while the batch was in flight. */
  lost(batch: Batch, error: CallboardError, sent: boolean): Verdict | null {
    if (!this.#endAttempt(batch)) return null;
    batch.lastError = error;
    batch.uncertain ||= sent;
    return this.idempotent || !sent ? this.#retry() : 'fail';
  }

  /** Removes a batch from the queue. Returns false if it was already settled. */
  settle(batch: Batch): boolean {
    const at = this.#queue.indexOf(batch);
    if (at < 0) return false;
    this.#queue.splice(at, 1);
    batch.state = 'settled';
    return true;
  }

  /** Switches to a new producer id. Returns the batches with an unknown outcome, which the caller must fail. */
  adopt(identity: ProducerIdentity): readonly Batch[] {
    const unknown = this.#queue.filter((batch) => batch.uncertain);
    this.identity = identity;
    this.renewing = false;
    this.#known = false;
    this.#sequence = 0;
    for (const batch of this.#queue) batch.sequence = -1;
    return unknown;
  }

  /** Ends an attempt. Returns false if the batch was settled while in flight. */
  #endAttempt(batch: Batch): boolean {
    this.#inFlight -= 1;
    if (batch.state !== 'flying') return false;
    batch.state = 'queued';
    return true;
  }

  #retry(): Verdict {
    this.#draining = true;
    return 'retry';
  }

  /**
   * Retries if an earlier batch can still fill the sequence gap. At the head of the queue the gap is permanent and
   * needs a new producer id.
   */
  #outOfOrder(batch: Batch, isHead: boolean): Verdict {
    // Nodes give the start of the gap only in the message.
    const gapStart = Number(/, expected (\d+)/.exec(batch.lastError?.message ?? '')?.[1]);
    if (batch.isTrimmed && batch.uncertain && !(gapStart < batch.sequence)) {
      const hint = 'Sending the message again could duplicate it.';
      batch.lastError = new CallboardError('OUTCOME_UNKNOWN', 'an earlier attempt may have stored the batch', { hint });
      return 'fail';
    }
    // The node would have recognised a duplicate, so this batch is not stored. Neither are later ones, which follow the
    // same gap.
    for (const later of this.#queue.slice(this.#queue.indexOf(batch))) later.uncertain = false;
    // Nor are the rejected batches inside the gap.
    for (const other of this.#queue)
      if (other.rejections && other.sequence >= gapStart && other.sequence < batch.sequence) other.uncertain = false;
    return isHead ? this.#renew() : this.#retry();
  }

  #renew(): Verdict {
    this.#draining = true;
    this.renewing = true;
    return 'renew';
  }
}

/** Returns the sequence that follows the batch. */
function stamp(batch: Batch, { producerId, epoch }: ProducerIdentity, baseSequence: number): number {
  batch.sequence = baseSequence;
  stampProducer(batch.bytes, { producerId, producerEpoch: epoch, baseSequence }, crc32c);
  return (baseSequence + batch.count) % (SEQUENCE_MAX + 1);
}
