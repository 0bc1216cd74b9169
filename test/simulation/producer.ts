/**
 * Simulated producers. Idempotent ones pipeline and retry; plain ones send once, twice, or without acks. Both report
 * every send and acknowledgement to the checker.
 */

import type { Offset } from '../../src/model/ids.ts';
import { type BatchProducer, SEQUENCE_MAX } from '../../src/records/batch.ts';
import type { ProduceReply, ProduceRequest } from '../../src/requests/calls/produce.ts';
import type { Outcome } from '../../src/testing/simulation/client.ts';
import type { PartitionHistory } from './checker.ts';
import { batchOf, bytesIn, CALL_MS_MAX, failureOf, Workload, type WorkloadContext } from './workload.ts';

interface Batch {
  readonly records: readonly string[];
  readonly bytes: Uint8Array;
  asked: number;
  state: 'flying' | 'failed';
}

/** An idempotent producer's state for one partition. */
interface PartitionQueue {
  readonly place: PartitionHistory;
  producer: BatchProducer | null;
  asking: boolean;
  /** Unacknowledged batches, in sequence order. */
  batches: Batch[];
  flying: number;
  /** Resend the batches once none is in flight. */
  again: boolean;
}

const BATCHES_MAX = 3;

export interface ProducerOptions {
  readonly places: readonly PartitionHistory[];
  /** Pause between two batches, ms. */
  readonly pauseMs: readonly [least: number, most: number];
  /** Probability of a batch large enough to bypass the journal. */
  readonly large: number;
}

abstract class AnyProducer extends Workload {
  readonly options: ProducerOptions;
  #number = 0;

  constructor(name: string, context: WorkloadContext, options: ProducerOptions) {
    super(name, context);
    this.options = options;
  }

  begin(): void {
    this.later(...this.options.pauseMs, () => {
      if (this.ending) return;
      this.produce();
      this.begin();
    });
  }

  abstract produce(): void;

  /** Returns unique record names, each ending in its value size. */
  newRecords(place: PartitionHistory): string[] {
    const large = this.random.chance(this.options.large);
    const count = large ? 1 : 1 + this.random.below(4);
    return Array.from({ length: count }, () => {
      this.#number += 1;
      const bytes = large ? 60_000 + this.random.below(30_000) : this.random.below(400);
      return `${place.name} ${this.name}#${this.#number} ~${bytes}`;
    });
  }

  request(place: PartitionHistory, batch: Uint8Array, acks: ProduceRequest['acks']): ProduceRequest {
    const { topic, partition } = place;
    return { call: 'produce', acks, timeoutMs: CALL_MS_MAX, parts: [{ topic: topic.id, partition, batch }] };
  }

  tellSent(place: PartitionHistory, records: readonly string[], idempotent: boolean): void {
    const where = { topic: place.topic.id, partition: place.partition };
    for (const record of records) this.checker.sent(where, record, bytesIn(record), idempotent);
  }

  /** Returns the base offset or the error code. */
  verdict(outcome: Outcome): Offset | string {
    const rejection = failureOf(outcome, 'produce');
    if (rejection !== null) return rejection;
    const [part] = ((outcome as { reply: ProduceReply }).reply as ProduceReply).parts;
    if (part === undefined) return 'BAD_FRAME';
    if ('fault' in part) this.trace(`${this.name}: ${part.fault.message}`);
    return 'fault' in part ? part.fault.code : part.baseOffset;
  }
}

/** Errors that faults may cause. Any other is a bug, since all batches are valid. */
const TRANSIENT = new Set([
  ...['lost', 'unsent', 'UNAVAILABLE', 'OVERLOADED', 'TIMED_OUT', 'SHUTTING_DOWN', 'DISK_FULL', 'STORAGE_FAILED'],
  'TOO_MANY_REQUESTS',
]);
const GONE = new Set(['UNKNOWN_TOPIC', 'UNKNOWN_PARTITION']);

export class IdempotentProducer extends AnyProducer {
  readonly #queues: PartitionQueue[];

  constructor(name: string, context: WorkloadContext, options: ProducerOptions) {
    super(name, context, options);
    this.#queues = options.places.map((place) => ({
      place,
      producer: null,
      asking: false,
      batches: [],
      flying: 0,
      again: false,
    }));
  }

  get idle(): boolean {
    return this.#queues.every(({ batches, asking }) => batches.length === 0 && !asking);
  }

  produce(): void {
    const queue = this.#queues[this.random.below(this.#queues.length)] as PartitionQueue;
    if (queue.place.deleted) return;
    if (queue.producer === null) this.#askId(queue);
    else if (queue.batches.length < BATCHES_MAX && !queue.again) this.#add(queue, queue.producer);
  }

  #askId(queue: PartitionQueue): void {
    if (queue.asking) return;
    queue.asking = true;
    this.client.call({ call: 'producer' }, CALL_MS_MAX, (outcome) => {
      queue.asking = false;
      if (outcome.type !== 'reply' || outcome.reply.call !== 'producer') return;
      const { producerId, epoch } = outcome.reply;
      this.checker.producerId(producerId, this.name);
      queue.producer = { producerId, producerEpoch: epoch, baseSequence: 0 };
    });
  }

  #add(queue: PartitionQueue, producer: BatchProducer): void {
    const records = this.newRecords(queue.place);
    const bytes = batchOf(records, this.date(), producer);
    const next = (producer.baseSequence + records.length) % (SEQUENCE_MAX + 1);
    queue.producer = { ...producer, baseSequence: next };
    const batch: Batch = { records, bytes, asked: 0, state: 'failed' };
    queue.batches.push(batch);
    this.#send(queue, batch);
  }

  #send(queue: PartitionQueue, batch: Batch): void {
    const { producer } = queue;
    batch.state = 'flying';
    // A retry may be deduplicated, so the record could have been written as early as the first attempt.
    if (batch.asked === 0) batch.asked = this.now();
    queue.flying += 1;
    this.tellSent(queue.place, batch.records, true);
    this.client.call(this.request(queue.place, batch.bytes, 'all'), CALL_MS_MAX, (outcome) => {
      queue.flying -= 1;
      const verdict = this.verdict(outcome);
      if (typeof verdict === 'number') {
        this.checker.acknowledged(queue.place, verdict, batch.records, batch.asked);
        queue.batches = queue.batches.filter((one) => one !== batch);
      } else if (queue.batches.includes(batch)) this.#failed(queue, batch, verdict);
      if (queue.again && queue.flying === 0) this.#resend(queue, queue.producer === producer);
    });
  }

  #failed(queue: PartitionQueue, batch: Batch, why: string): void {
    this.trace(`${this.name}: ${why} to ${batch.records[0]}`);
    batch.state = 'failed';
    queue.again = true;
    if (GONE.has(why)) {
      if (!queue.place.deleted) this.checker.violate(`${queue.place.name}: ${why} for an existing topic`);
      queue.batches = [];
    } else if (why === 'OUT_OF_ORDER_SEQUENCE' || why === 'UNKNOWN_PRODUCER') this.#outOfOrder(queue, batch);
    else if (!TRANSIENT.has(why) && !(why === 'DATA_DAMAGED' && this.checker.allowsCorruption(queue.place)))
      this.checker.violate(`${queue.place.name}: ${why} to ${batch.records[0]}`);
  }

  /**
   * A sequence error is expected after a failed batch. On the first pending batch, it means that acknowledged ones were
   * lost.
   */
  #outOfOrder(queue: PartitionQueue, batch: Batch): void {
    if (queue.batches[0] !== batch) return;
    if (!this.checker.allowsLoss(queue.place))
      this.checker.violate(`${queue.place.name}: the sequence of ${batch.records[0]} is not what the node expects`);
    queue.batches = [];
    queue.producer = null;
  }

  #resend(queue: PartitionQueue, sameProducer: boolean): void {
    this.later(50, 1_500, () => {
      queue.again = false;
      if (sameProducer || queue.batches.length > 0) for (const batch of [...queue.batches]) this.#send(queue, batch);
    });
  }
}

export class PlainProducer extends AnyProducer {
  #inFlight = 0;

  get idle(): boolean {
    return this.#inFlight === 0;
  }

  produce(): void {
    const place = this.options.places[this.random.below(this.options.places.length)] as PartitionHistory;
    if (place.deleted) return;
    const records = this.newRecords(place);
    const bytes = batchOf(records, this.date());
    const acks = this.random.chance(0.1) ? 'none' : this.random.chance(0.5) ? 'leader' : 'all';
    if (acks === 'none') {
      if (this.client.tell(this.request(place, bytes, acks))) this.tellSent(place, records, false);
      return;
    }
    this.#send(place, records, bytes, acks);
    if (this.random.chance(0.05)) this.#send(place, records, bytes, acks);
  }

  #send(place: PartitionHistory, records: readonly string[], bytes: Uint8Array, acks: 'leader' | 'all'): void {
    this.tellSent(place, records, false);
    this.#inFlight += 1;
    const asked = this.now();
    this.client.call(this.request(place, bytes, acks), CALL_MS_MAX, (outcome) => {
      this.#inFlight -= 1;
      const verdict = this.verdict(outcome);
      if (typeof verdict === 'number') this.checker.acknowledged(place, verdict, records, asked);
      else if (
        !TRANSIENT.has(verdict) &&
        !(GONE.has(verdict) && place.deleted) &&
        !(verdict === 'DATA_DAMAGED' && this.checker.allowsCorruption(place))
      )
        this.checker.violate(`${place.name}: ${verdict} to ${records[0]}`);
    });
  }
}
