/**
 * Passes the offsets of logged commits on to their groups. That happens after the commit's batches are written, so a group's
 * offset is never ahead of the output. It happens a little later still, so that the next commits share the write and do not
 * wait for it. A new owner of the transactional id does wait for it.
 */
import type { Context } from '../../runtime/actor.ts';
import type { Transaction } from '../../src/core/transaction/transaction.ts';
import type { GroupOffsets, PackedOffset } from '../../src/model/groups/group.ts';
import type { Continuation } from '../messaging/continuation.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import { type MarkerSource, offsetsTo, TransactionMarkers } from './markers.ts';

const DELAY_MS = 50;

/** Logs the offsets that the transactional id still owes. Returns false if the log is not writable now. */
type OnStored = (transaction: Transaction, rest: GroupOffsets) => boolean;

export class OwedOffsets {
  readonly #sender: TransactionMarkers;
  readonly #timer: FirstDeadline;
  readonly #onStored: OnStored;
  /** The latest offsets whose commits have ended, until they are stored. */
  readonly #due = new Map<Transaction, GroupOffsets>();
  readonly #sent = new Map<Transaction, GroupOffsets>();
  readonly #stored = new WeakMap<Transaction, GroupOffsets>();

  constructor(context: Context<never>, source: MarkerSource, onStored: OnStored) {
    this.#sender = new TransactionMarkers(context, source, (one) => this.#acknowledged(one));
    this.#timer = new FirstDeadline(context as unknown as Context<Continuation>, () => this.send());
    this.#onStored = onStored;
  }

  get isBusy(): boolean {
    return this.#due.size > 0;
  }

  get debtors(): Iterable<Transaction> {
    return this.#due.keys();
  }

  /** Call when the batches of all the id's commits are written. */
  due(transaction: Transaction): void {
    if (transaction.owed === undefined) return;
    this.#due.set(transaction, transaction.owed);
    this.#timer.within(DELAY_MS);
  }

  /** Each id has one request in flight, so that an older offset cannot overtake a newer one. */
  send(): void {
    for (const [transaction, offsets] of this.#due) {
      if (this.#sent.has(transaction)) continue;
      this.#sent.set(transaction, offsets);
      this.#sender.begin(transaction, (sender) => offsetsTo(offsets, sender));
    }
  }

  /** Returns a test for whether the group has all the offsets that the id owes now, or later ones. */
  awaiting(transaction: Transaction): () => boolean {
    const isIn = (all: GroupOffsets | undefined, [topic, index]: PackedOffset, least: number): boolean =>
      all?.offsets.some((one) => one[0] === topic && one[1] === index && one[2] >= least) ?? false;
    const { offsets = [] } = transaction.owed ?? {};
    return () =>
      offsets.every((one) => !isIn(transaction.owed, one, 0) || isIn(this.#stored.get(transaction), one, one[2]));
  }

  tick(): void {
    this.#sender.tick();
  }

  reset(): void {
    this.#sender.reset();
    this.#due.clear();
    this.#sent.clear();
  }

  #acknowledged(transaction: Transaction): void {
    const sent = this.#sent.get(transaction) as GroupOffsets;
    this.#sent.delete(transaction);
    this.#stored.set(transaction, sent);
    const offsets = transaction.owed?.offsets.filter((one) => !sent.offsets.includes(one)) ?? [];
    const due = this.#due.get(transaction) ?? sent;
    // Logging resumes the waiting requests, which may call `send`. A repeat could overwrite the offset of a new owner.
    if (offsets.length === 0 || due === sent) this.#due.delete(transaction);
    if (!this.#onStored(transaction, { ...sent, offsets })) this.#due.set(transaction, due);
    if (this.#due.has(transaction)) this.#timer.within(DELAY_MS);
  }
}
