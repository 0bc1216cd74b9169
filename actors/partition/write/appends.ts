/**
 * What a partition does with batches to append: `append → commit → reply`. Gives each its place, hands it to the journal,
 * and answers once it is committed. A plain class inside the partition's actor; where offsets stand, src/log decides.
 */
import type { Address, Context } from '../../../runtime/actor.ts';
import type { DiskError } from '../../../runtime/ports.ts';
import { DIRECT_FLAG, ENTRY_BYTES, readEntryFlags } from '../../../src/log/format/entry.ts';
import type { Chunk } from '../../../src/log/partition/chunk.ts';
import { type PartitionLog, PREFIX_NEEDED } from '../../../src/log/partition/partition-log.ts';
import type { Producers } from '../../../src/log/producers/producers.ts';
import { readProducerEpoch, readProducerId } from '../../../src/model/batch.ts';
import { isControl, markerBatch } from '../../../src/model/control.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { type Continuation, resume } from '../../continuation.ts';
import { type JournalAnswer, type JournalRequest, journalAddress } from '../../journal/contract.ts';
import type { TransactionsAnswer } from '../../transactions/contract.ts';
import { isSilent, type Known, type PartitionAnswer, type PartitionRequest } from '../contract.ts';
import type { Held } from '../held-requests.ts';
import type { PendingAppendBudget } from '../starving-room.ts';
import { UnplacedAppends } from '../unplaced-appends.ts';
import { VERIFY_MS_MAX, Verifications } from './verifications.ts';
import { type Waiter, Waiters } from './waiters.ts';

export type Append = PartitionRequest & { readonly type: 'append' };
type Mark = PartitionRequest & { readonly type: 'mark' };

export interface AppendEvents {
  /** The block before the end is to be read, then `goOn`. */
  prefixNeeded(): void;
}

/** After the disk was full, appends are refused for so long before one tries again, ms. */
const FULL_MS = 500;
/** What readers have seen is stored again after a failure: after so long first, then twice as long each time, ms. */
const AGAIN_MS_MIN = 10;
const AGAIN_MS_MAX = 1_000;

export class PartitionAppends {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #producers: Producers;
  readonly #events: AppendEvents;
  readonly #journal: Address<JournalRequest>;
  readonly #known: Known | null;
  /** Batches whose transaction is not known to be theirs yet. */
  readonly #verifications: Verifications<Held<Append>>;
  #questions = 0;
  readonly #waiters: Waiters;
  readonly #unplaced: UnplacedAppends;
  /** The journal was given everything below. */
  #storedTo: Offset;
  #blocked = false;
  #againMs = AGAIN_MS_MIN;
  #refusal: { readonly fault: Fault; readonly until: number } | null = null;

  constructor(
    context: Context<Continuation>,
    log: PartitionLog,
    known: Known | null,
    producers: Producers,
    room: PendingAppendBudget,
    events: AppendEvents,
  ) {
    this.#context = context;
    this.#known = known;
    this.#verifications = new Verifications(context as unknown as Context<never>, () => ++this.#questions, {
      granted: (held) => this.#granted(held),
      refused: ({ message, from }, reason) => this.#refuse(message, from, reason),
    });
    this.#log = log;
    this.#producers = producers;
    this.#waiters = new Waiters(context, log);
    this.#events = events;
    this.#storedTo = Math.min(log.logEndOffset, log.journalDurable) as Offset;
    this.#journal = journalAddress(context.node, context.shard);
    this.#unplaced = new UnplacedAppends(context, room, () => this.goOn());
    if (log.writeEpoch > 1) this.#storeAgain();
  }

  /** Nobody waits, and everything appended is committed. */
  get idle(): boolean {
    return (
      this.#unplaced.length === 0 &&
      !this.#verifications.busy &&
      this.#log.highWatermark === this.#log.logEndOffset &&
      this.#waiters.idle
    );
  }

  append(message: Append, from: Address): void {
    if (this.#unplaced.length > 0) this.#wait(message, from);
    else this.#append(message, from);
  }

  #wait(message: Append, from: Address): void {
    if (!this.#unplaced.add({ message, from }))
      this.#refuse(message, from, fault('OVERLOADED', 'too many batches wait for this partition'));
  }

  /** The block that was asked for is there, or there may be memory. */
  goOn(): void {
    for (const { message, from } of this.#unplaced.take()) this.append(message, from);
  }

  ended(): void {
    this.#unplaced.take();
  }

  /** @param granted its transaction's coordinator knows that the partition is part of it. */
  #append(message: Append, from: Address, granted = false): void {
    const refusal = this.#refusalNow();
    if (refusal !== null) {
      this.#refuse(message, from, refusal);
      return;
    }
    if (this.#verifications.busy && !granted && this.#held(message, from)) return;
    // With protocol 2 a transaction has an epoch of its own.
    const anew = message.follows === true || (granted && message.transaction?.joins === true);
    const verdict = this.#producers.check(message.bytes, 0, anew);
    if (verdict.kind === 'fault') this.#refuse(message, from, verdict.fault);
    else if (verdict.kind === 'duplicate')
      this.#repeat(message, waiterOf(message, from, verdict.baseOffset, verdict.nextOffset));
    else if (verdict.kind === 'begin' && !granted) this.#verify(message, from);
    else this.#place(message, from);
  }

  // ---- transactions

  /** How a transaction ended, as a batch of its own. */
  mark({ request, producer, epoch, commit, coordinatorEpoch, anew }: Mark, from: Address): void {
    this.#verifications.ended(producer);
    const at = this.#context.now();
    const bytes = markerBatch({ producer, epoch, commit, coordinatorEpoch, at }, this.#log.tools.crc32c);
    this.append({ type: 'append', request, acks: 'all', bytes, ...(anew === true ? { follows: anew } : {}) }, from);
  }

  /** What follows a batch whose transaction is not known yet waits behind it; markers do not. */
  #held(message: Append, from: Address): boolean {
    const { bytes } = message;
    if (isControl(bytes)) return false;
    return this.#verifications.hold(readProducerId(bytes), readProducerEpoch(bytes), { message, from });
  }

  #verify(message: Append, from: Address): void {
    const { bytes, transaction } = message;
    if (transaction === undefined || this.#known === null) {
      this.#refuse(message, from, fault('INVALID_TRANSACTION_STATE', 'a transactional batch came without its id'));
      return;
    }
    const { id: name, joins } = transaction;
    const { partition } = this.#log;
    const { topic, index } = this.#known;
    const who = { producer: readProducerId(bytes), epoch: readProducerEpoch(bytes) };
    const places = [[partition, topic, index] as const];
    this.#verifications.ask({ transaction: name, ...who, places, groups: [], verify: !joins }, { message, from });
    this.#context.after(
      VERIFY_MS_MAX,
      resume(() => this.#verifications.tick()),
    );
  }

  verified(answer: TransactionsAnswer): void {
    this.#verifications.answered(answer);
  }

  /** The node stops: nobody answers any more. */
  refuseHeld(reason: Fault): void {
    this.#verifications.refuseAll(reason);
  }

  #granted(held: readonly Held<Append>[]): void {
    held.forEach(({ message, from }, index) => {
      if (this.#unplaced.length > 0) this.#wait(message, from);
      else this.#append(message, from, index === 0);
    });
  }

  #refusalNow(): Fault | null {
    if (this.#refusal === null) return null;
    if (this.#context.monotonic() < this.#refusal.until) return this.#refusal.fault;
    this.#refusal = null;
    return null;
  }

  #repeat(message: Append, waiter: Waiter): void {
    message.lease?.release();
    if (message.acks !== 'none') this.#waiters.repeated(waiter);
  }

  #place(message: Append, from: Address): void {
    const placed = this.#log.append(message.bytes, this.#context.now());
    if (placed === PREFIX_NEEDED) {
      this.#unplaced.keep({ message, from });
      this.#events.prefixNeeded();
      return;
    }
    if (!placed.ok) {
      // What is in memory for good frees none.
      const mayWait = placed.fault.code === 'OVERLOADED' && !this.#log.inMemory;
      if (!mayWait || !this.#unplaced.starve({ message, from })) this.#refuse(message, from, placed.fault);
      return;
    }
    this.#unplaced.placed();
    const { chunk, index, entry } = placed.value;
    this.#producers.append(chunk.batchAt(index));
    if (message.acks !== 'none') this.#waiters.placed(waiterOf(message, from, entry.base, entry.next));
    message.lease?.release();
    this.store();
  }

  #refuse(message: Append, from: Address, reason: Fault): void {
    message.lease?.release();
    if (isSilent(message)) return;
    this.#context.reply(from, { type: 'refused', request: message.request, fault: reason } satisfies PartitionAnswer);
  }

  // ---- to the journal

  /** Gives the journal what it does not have, as far as its mailbox has room. */
  store(): void {
    if (this.#log.inMemory) {
      this.committed();
      return;
    }
    if (this.#blocked) return;
    for (const chunk of this.#log.chunks) {
      if (chunk.next <= this.#storedTo) continue;
      for (let index = chunk.indexOf(this.#storedTo); index < chunk.count; index++)
        if (!this.#storeOne(chunk, index)) return;
    }
  }

  #storeOne(chunk: Chunk, index: number): boolean {
    const isDirect = (readEntryFlags(chunk.entries, index * ENTRY_BYTES) & DIRECT_FLAG) !== 0;
    const { durability, flushIntervalMs } = this.#log.settings;
    const body = isDirect ? null : chunk.batchAt(index);
    const isPromised = durability === 'fsync' || (body !== null && isControl(body));
    const { partition, writeEpoch: era } = this.#log;
    const within = isPromised ? 0 : flushIntervalMs;
    const entry = chunk.entryBytes(index);
    const lease = body === null ? null : chunk.memory.retain();
    // Written out: to spread one into the other would cost more than to send it.
    const message: JournalRequest =
      body === null || lease === null
        ? { type: 'store', partition, era, entry, flushIntervalMs: within }
        : { type: 'store', partition, era, entry, flushIntervalMs: within, bytes: body, lease };
    if (this.#context.send(this.#journal, message) === 'full') {
      lease?.release();
      this.#blocked = true;
      this.#context.whenWritable(
        this.#journal,
        resume(() => {
          this.#blocked = false;
          this.store();
        }),
      );
      return false;
    }
    this.#storedTo = chunk.nextAt(index);
    return true;
  }

  stored(answer: JournalAnswer & { type: 'stored' }): void {
    if (answer.era !== this.#log.writeEpoch) return;
    this.#log.journaled(answer.upTo, answer.durable);
    if (answer.durable) this.#againMs = AGAIN_MS_MIN;
    this.committed();
  }

  /** Nothing that is not durable is kept: who waits for it hears why. What readers may have seen is stored again. */
  storeFailed(answer: JournalAnswer & { type: 'storeFailed' }): void {
    if (answer.era !== this.#log.writeEpoch) return;
    this.#log.cutBack();
    this.#producers.truncate(this.#log.logEndOffset);
    this.#storedTo = this.#log.journalDurable;
    if (answer.fault.code === 'DISK_FULL')
      this.#refusal = { fault: answer.fault, until: this.#context.monotonic() + FULL_MS };
    this.#waiters.cutBack(answer.fault);
    this.#storeAgain();
  }

  /** What was acked and lost; memory lets go of it only when it is in the segments. Where its mailbox is full the journal waits for a while. */
  #storeAgain(): void {
    const { next } = this.#log.chunks.at(-1) ?? { next: 0 };
    const isOwing = this.#storedTo < next;
    this.#context.send(this.#journal, { type: 'owes', partition: this.#log.partition, upTo: isOwing ? next : 0 });
    if (isOwing && !this.#blocked) this.#storeLater();
  }

  /** A disk that has just failed would fail again at once. What is appended meanwhile waits behind it. */
  #storeLater(): void {
    this.#blocked = true;
    this.#context.after(
      this.#againMs,
      resume(() => {
        this.#blocked = false;
        if (this.#log.chunks.length === 0) this.#storeAgain();
        this.store();
      }),
    );
    this.#againMs = Math.min(2 * this.#againMs, AGAIN_MS_MAX);
  }

  /** The topic is gone: whoever waits hears it. */
  refuseAll(reason: Fault): void {
    this.#verifications.refuseAll(reason);
    this.#waiters.refuseAll(reason);
    for (const { message, from } of this.#unplaced.take()) this.#refuse(message, from, reason);
  }

  /** A segment cannot take what it was to take: the journal is asked to give it up, too. */
  abandon(error: DiskError): void {
    const code = error.code === 'ENOSPC' ? 'DISK_FULL' : 'STORAGE_FAILED';
    const reason = fault(code, `the segment could not be written: ${error.message}`);
    const { partition, writeEpoch: era } = this.#log;
    const message: JournalRequest = { type: 'abandon', partition, era, fault: reason };
    if (this.#context.send(this.#journal, message) === 'full')
      this.#context.whenWritable(
        this.#journal,
        resume(() => this.abandon(error)),
      );
  }

  /** Step `reply`: the committed offset may have moved. */
  committed(): void {
    this.#producers.commit(this.#log.highWatermark);
    this.#producers.transactions.trim(this.#log.logStartOffset);
    this.#waiters.committed();
  }
}

function waiterOf({ request, bytes }: Append, from: Address, base: Offset, next: Offset): Waiter {
  return { from, request, base, next, durably: isControl(bytes) };
}
