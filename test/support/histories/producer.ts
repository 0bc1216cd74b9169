/**
 * An idempotent, optionally transactional producer for one partition. Retries until acknowledged, and adds records to
 * the model once they are acknowledged or committed.
 */
import { crc32c } from '@node-rs/crc32';
import type { SeededRandom } from '../../../runtime/simulated/random.ts';
import { writeInt16 } from '../../../src/base/bytes.ts';
import { id } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import { stampProducer, TRANSACTIONAL_FLAG } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import type { StorageWorld } from '../storage-world.ts';
import type { ExpectedLog, KeyedRecord } from './expected-log.ts';

/** Limit on in-flight batches. A transactional producer sends one at a time. */
const IN_FLIGHT_MAX = 4;
const BATCHES_OF_TRANSACTION_MAX = 3;
const RECORDS_MAX = 3;
const KEYS = 12;
/** After this many attempts the producer counts as stuck. */
const TRIES_MAX = 60;

/** A batch or a transaction marker. */
interface Sent {
  readonly message: Parameters<StorageWorld['send']>[1];
  readonly records: readonly KeyedRecord[];
  /** Set only for markers: true to commit, false to abort. */
  readonly commits?: boolean;
  /** Request id; null if the request was rejected or its response lost. */
  request: number | null;
  offset: number | null;
  tries: number;
  refusal: string;
}

export interface ProducerOptions {
  readonly world: StorageWorld;
  readonly random: SeededRandom;
  readonly expected: ExpectedLog;
  readonly producerId: number;
  readonly transactional: boolean;
  /** Scales the chance of a large batch. */
  readonly largeness: number;
}

export class Producer {
  readonly #options: ProducerOptions;
  #sequence = 0;
  /** The first unacknowledged batch and all later ones, in sequence order. */
  #open: Sent[] = [];
  /** Acknowledged batches of the open transaction. */
  #written: Sent[] = [];
  /** Batches left to send in the open transaction. */
  #left = 0;

  constructor(options: ProducerOptions) {
    this.#options = options;
  }

  get isTransactional(): boolean {
    return this.#options.transactional;
  }

  /** True if no batch or transaction is pending. */
  get isDone(): boolean {
    return this.#open.length === 0 && this.#written.length === 0;
  }

  /** Describes the pending request, for failure messages. */
  get state(): string {
    const [first] = this.#open;
    const what = first?.commits === undefined ? 'a batch' : 'the end of a transaction';
    const { producerId } = this.#options;
    return `producer ${producerId} has sent ${what} ${first?.tries} times, last refused with ${first?.refusal}`;
  }

  /** Processes responses. With `ended`, pending requests count as lost. */
  collect(ended: boolean): void {
    for (const sent of this.#open) this.#readResponse(sent, ended);
    this.#repeatOvertaken();
    while (this.#open[0] !== undefined && this.#open[0].offset !== null) this.#complete(this.#open.shift() as Sent);
  }

  /** Retries failed requests, or else sends the next batch or marker. */
  step(): void {
    if (this.#resend() || this.#open.some(({ request }) => request === null)) return;
    if (this.#open.length >= (this.#options.transactional ? 1 : IN_FLIGHT_MAX)) return;
    if (this.#left === 0 && this.#written.length > 0) this.#endTransaction();
    else this.#sendBatch();
  }

  /** Retries failed requests and ends the open transaction, without new batches. */
  finish(): void {
    if (!this.#resend() && this.#open.length === 0 && this.#written.length > 0) this.#endTransaction();
  }

  #readResponse(sent: Sent, ended: boolean): void {
    if (sent.request === null || sent.offset !== null) return;
    const outcome = this.#options.world.outcome(sent.request);
    if (typeof outcome === 'number') sent.offset = outcome;
    else if (outcome !== 'nothing yet' || ended) {
      sent.refusal = outcome;
      sent.request = null;
    }
  }

  /**
   * A restarted partition can forget a producer whose batches were all deleted. It then stores a retry as a new batch, and
   * expects the sequence after that one. A real client would start a new epoch; this one sends the later batches again.
   */
  #repeatOvertaken(): void {
    const { expected, producerId } = this.#options;
    let highest = -1;
    for (const sent of this.#open) {
      if (sent.offset === null) continue;
      highest = Math.max(highest, sent.offset);
      if (sent.offset === highest) continue;
      if (!expected.mayBeDeleted(sent.offset))
        throw new Error(`producer ${producerId} has an earlier batch at ${highest}, after the one at ${sent.offset}`);
      sent.offset = null;
      sent.request = null;
    }
  }

  /** Called once this request and all earlier ones are acknowledged. */
  #complete(sent: Sent): void {
    const { expected, transactional } = this.#options;
    if (sent.commits === undefined) this.#written.push(sent);
    if (sent.commits === undefined && transactional) return;
    if (sent.commits !== false)
      for (const { offset, records } of this.#written) expected.keep(offset as number, records);
    this.#written = [];
  }

  /** Once nothing is in flight, resends unacknowledged requests in order. Returns whether it sent any. */
  #resend(): boolean {
    const waits = this.#open.some(({ request, offset }) => request !== null && offset === null);
    if (this.#open.length === 0 || waits) return false;
    if ((this.#open[0]?.tries ?? 0) > TRIES_MAX) throw new Error(`${this.state}: it is stuck`);
    for (const sent of this.#open) if (sent.offset === null) this.#send(sent);
    return true;
  }

  #send(sent: Sent): void {
    sent.tries++;
    sent.request = this.#options.world.send(this.#options.expected.partition, sent.message);
  }

  #begin(message: Sent['message'], records: readonly KeyedRecord[], commits?: boolean): void {
    const ends = commits === undefined ? {} : { commits };
    const sent: Sent = { message, records, ...ends, request: null, offset: null, tries: 0, refusal: 'nothing' };
    this.#open.push(sent);
    this.#send(sent);
  }

  #endTransaction(): void {
    const { producerId, random } = this.#options;
    const commit = random.chance(0.5);
    this.#left = 0;
    this.#begin({ type: 'mark', producer: producerId, epoch: 0, commit, coordinatorEpoch: 0 }, [], commit);
  }

  #sendBatch(): void {
    const { transactional, random } = this.#options;
    if (transactional && this.#left === 0) this.#left = 1 + random.below(BATCHES_OF_TRANSACTION_MAX);
    if (transactional) this.#left--;
    const records = this.#newRecords();
    const transaction = transactional ? { transaction: { id: 't', joins: false } } : {};
    this.#begin({ type: 'append', acks: 'all', bytes: this.#batchOf(records), ...transaction }, records);
  }

  /** Each value is made unique by the producer id and sequence number. */
  #newRecords(): KeyedRecord[] {
    const { random, producerId, largeness } = this.#options;
    const bytes = random.chance(0.08 * largeness)
      ? 70 * KIB
      : random.chance(0.03 * largeness)
        ? 300 * KIB
        : random.below(3_000);
    return Array.from({ length: 1 + random.below(RECORDS_MAX) }, (_, index) => {
      const value = `${producerId}#${this.#sequence + index} ${'x'.repeat(bytes)}`;
      return [`k${random.below(KEYS)}`, random.chance(0.15) ? null : value];
    });
  }

  #batchOf(records: readonly KeyedRecord[]): Uint8Array {
    const { world, producerId, transactional } = this.#options;
    const builder = new BatchBuilder();
    for (const [key, value] of records) builder.add(world.world.clock.now(), key, value);
    const bytes = builder.finish(crc32c);
    if (transactional) writeInt16(bytes, 21, TRANSACTIONAL_FLAG);
    const producer = { producerId: id<never>(producerId), producerEpoch: id<never>(0), baseSequence: this.#sequence };
    stampProducer(bytes, producer, crc32c);
    this.#sequence += records.length;
    return bytes;
  }
}
