/**
 * Batches that have no place in their partition yet: the block at the end of its segment is still to be read, or there is no
 * memory. Decides how many may wait and for how long; places none.
 */
import type { Address, Context, Timer } from '../../runtime/actor.ts';
import { type Continuation, resume } from '../continuation.ts';
import { type JournalRequest, journalAddress } from '../journal/contract.ts';
import { type Held, HeldRequests } from './held-requests.ts';
import type { PendingAppendBudget } from './starving-room.ts';
import type { Append } from './write/appends.ts';

const HELD_MAX = 1_000;
/** What finds no memory is refused after this, ms: until then the disk may only be slow. */
const STARVED_MS_MAX = 1_000;

export class UnplacedAppends {
  readonly #context: Context<Continuation>;
  readonly #room: PendingAppendBudget;
  readonly #journal: Address<JournalRequest>;
  readonly #goOn: () => void;
  readonly #held: HeldRequests<Append>;
  /** The first of them waits for memory. */
  #isStarving = false;
  /** Since when none was placed for want of memory. */
  #starvedAt: number | null = null;
  /** Ends it. One at a time, as the next: each try that finds no memory would ask for one more. */
  #patience: Timer | null = null;
  /** There will be word of memory. */
  #isToldOfMemory = false;

  /** @param goOn called when there may be memory: takes all and places what it can. */
  constructor(context: Context<Continuation>, room: PendingAppendBudget, goOn: () => void) {
    this.#context = context;
    this.#room = room;
    this.#held = new HeldRequests(room);
    this.#journal = journalAddress(context.node, context.shard);
    this.#goOn = goOn;
  }

  get length(): number {
    return this.#held.length;
  }

  /** Behind others that wait. @returns false when there are too many. */
  add(held: Held<Append>): boolean {
    if (this.#held.length >= HELD_MAX || (this.#isStarving && this.#room.isFull)) return false;
    this.keep(held);
    return true;
  }

  keep(held: Held<Append>): void {
    this.#held.add(held);
  }

  take(): readonly Held<Append>[] {
    this.#isStarving = false;
    return this.#held.take();
  }

  placed(): void {
    this.#starvedAt = null;
  }

  /** Memory is short: what the journal pins is to get to the segments, and the batch waits for that. @returns false when it is to wait no longer. */
  starve(held: Held<Append>): boolean {
    const now = this.#context.monotonic();
    if (this.#room.isFull || now - (this.#starvedAt ?? now) >= STARVED_MS_MAX) return false;
    this.#context.send(this.#journal, { type: 'hurry' });
    this.keep(held);
    this.#isStarving = true;
    if (this.#starvedAt === null) {
      this.#starvedAt = now;
      this.#patience?.cancel();
      const over = resume(() => this.#tryAgain());
      this.#patience = this.#context.after(STARVED_MS_MAX, over);
    }
    if (!this.#isToldOfMemory) this.#awaitMemory();
    return true;
  }

  #awaitMemory(): void {
    this.#isToldOfMemory = true;
    const told = resume(() => {
      this.#isToldOfMemory = false;
      this.#tryAgain();
    });
    this.#context.whenLeasable(told);
  }

  /** What waits may wait for a block by now, which is told when it is there. */
  #tryAgain(): void {
    if (this.#isStarving) this.#goOn();
  }
}
