/**
 * Who waits to hear that a batch is committed, or what has become of it instead. A part of the partition's actor; what is
 * committed, the log says.
 */
import type { Address, Context } from '../../../runtime/actor.ts';
import type { PartitionLog } from '../../../src/log/partition/partition-log.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { Offset } from '../../../src/model/ids.ts';
import type { Continuation } from '../../continuation.ts';
import type { PartitionAnswer } from '../contract.ts';

export interface Waiter {
  readonly from: Address;
  readonly request: number;
  readonly base: Offset;
  readonly next: Offset;
  /** Of a marker: whoever hears that it is there never tells of it again, so that no power cut may take it. */
  readonly durably: boolean;
}

/** Those who were answered stay in the list until there are so many, or nobody else is in it. */
const ANSWERED_MAX = 1_024;

export class Waiters {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  /** In the order of their offsets; the first `#answered` are done. */
  #inOrder: Waiter[] = [];
  #answered = 0;
  /** Retries of batches that are not committed yet, and markers that are not durable yet. */
  #beside: Waiter[] = [];

  constructor(context: Context<Continuation>, log: PartitionLog) {
    this.#context = context;
    this.#log = log;
  }

  /** Nobody waits but those who wait beside others. */
  get idle(): boolean {
    return this.#inOrder.length === this.#answered;
  }

  /** Its batch was appended just now. */
  placed(waiter: Waiter): void {
    (waiter.durably ? this.#beside : this.#inOrder).push(waiter);
  }

  /** Its batch was there already. */
  repeated(waiter: Waiter): void {
    if (this.#holds(waiter)) this.#answer(waiter);
    else this.#beside.push(waiter);
  }

  /** The committed offset may have moved. */
  committed(): void {
    const { highWatermark: committed } = this.#log;
    let waiter = this.#inOrder[this.#answered];
    while (waiter !== undefined && waiter.next <= committed) {
      this.#answer(waiter);
      this.#answered++;
      waiter = this.#inOrder[this.#answered];
    }
    if (this.#answered > 0 && (this.idle || this.#answered > ANSWERED_MAX)) {
      this.#inOrder = this.#inOrder.slice(this.#answered);
      this.#answered = 0;
    }
    if (this.#beside.length === 0) return;
    for (const waiter of this.#beside) if (this.#holds(waiter)) this.#answer(waiter);
    this.#beside = this.#beside.filter((waiter) => !this.#holds(waiter));
  }

  /** The log ends earlier than it did: whoever waits for what is gone hears why. */
  cutBack(reason: Fault): void {
    const isKept = (waiter: Waiter): boolean => {
      if (waiter.next <= this.#log.logEndOffset) return true;
      this.#refuse(waiter, reason);
      return false;
    };
    this.#inOrder = this.#inOrder.slice(this.#answered).filter(isKept);
    this.#answered = 0;
    this.#beside = this.#beside.filter(isKept);
  }

  refuseAll(reason: Fault): void {
    for (const waiter of this.#inOrder.slice(this.#answered)) this.#refuse(waiter, reason);
    for (const waiter of this.#beside) this.#refuse(waiter, reason);
    this.#inOrder = [];
    this.#answered = 0;
    this.#beside = [];
  }

  #holds({ next, durably }: Waiter): boolean {
    return next <= (durably ? this.#log.durable : this.#log.highWatermark);
  }

  #answer({ from, request, base }: Waiter): void {
    const answer: PartitionAnswer = { type: 'appended', request, baseOffset: base, begin: this.#log.logStartOffset };
    this.#context.reply(from, answer);
  }

  #refuse({ from, request }: Waiter, reason: Fault): void {
    this.#context.reply(from, { type: 'refused', request, fault: reason } satisfies PartitionAnswer);
  }
}
