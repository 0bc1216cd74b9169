/** A bounded queue of appends that are waiting for memory, for the partial tail block or for other replicas. */
import type { Address, Context, Timer } from '../../../runtime/actor.ts';
import { type JournalRequest, journalAddress } from '../../journal/contract.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import type { PartitionRequest } from '../contract.ts';
import { type Held, HeldRequests, type PendingAppendBudget } from '../held-requests.ts';

export type Append = PartitionRequest & { readonly type: 'append' };

const PENDING_MAX = 1_000;
/** How long an append waits for memory before it is rejected. A shorter shortage may just be a slow disk. */
const MEMORY_WAIT_MS_MAX = 1_000;

export class PendingAppends {
  readonly #context: Context<Continuation>;
  readonly #budget: PendingAppendBudget;
  readonly #journal: Address<JournalRequest>;
  readonly #retry: () => void;
  readonly #held: HeldRequests<Append>;
  /** Whether the first queued append is waiting for memory. */
  #needsMemory = false;
  /** When the current memory shortage began. */
  #shortageSince: number | null = null;
  /** Ends the wait for memory. Only one is kept, so that failed attempts do not accumulate timers. */
  #timeout: Timer | null = null;
  /** Whether a `whenAllocatable` notification is pending. */
  #notificationPending = false;

  /** @param retry called when memory may be available, to retry all queued appends. */
  constructor(context: Context<Continuation>, budget: PendingAppendBudget, retry: () => void) {
    this.#context = context;
    this.#budget = budget;
    this.#held = new HeldRequests(budget);
    this.#journal = journalAddress(context.node, context.shard);
    this.#retry = retry;
  }

  get length(): number {
    return this.#held.length;
  }

  /** Queues an append behind the others. Returns false if the queue or the budget is full. */
  add(held: Held<Append>): boolean {
    if (this.#held.length >= PENDING_MAX || (this.#needsMemory && this.#budget.isFull)) return false;
    this.keep(held);
    return true;
  }

  keep(held: Held<Append>): void {
    this.#held.add(held);
  }

  take(): readonly Held<Append>[] {
    this.#needsMemory = false;
    return this.#held.take();
  }

  placed(): void {
    this.#shortageSince = null;
  }

  /**
   * Queues an append that found no memory and forces a flush to free some. Returns false if the wait has timed out or
   * the budget is full.
   */
  waitForMemory(held: Held<Append>): boolean {
    const now = this.#context.monotonic();
    if (this.#budget.isFull || now - (this.#shortageSince ?? now) >= MEMORY_WAIT_MS_MAX) return false;
    this.#context.send(this.#journal, { type: 'hurry' });
    this.keep(held);
    this.#needsMemory = true;
    if (this.#shortageSince === null) {
      this.#shortageSince = now;
      this.#timeout?.cancel();
      const over = resume(() => this.#tryAgain());
      this.#timeout = this.#context.after(MEMORY_WAIT_MS_MAX, over);
    }
    if (!this.#notificationPending) this.#awaitMemory();
    return true;
  }

  #awaitMemory(): void {
    this.#notificationPending = true;
    const onMemory = resume(() => {
      this.#notificationPending = false;
      this.#tryAgain();
    });
    this.#context.whenAllocatable(onMemory);
  }

  /** The queue may now be waiting for the tail block instead, which triggers its own retry. */
  #tryAgain(): void {
    if (this.#needsMemory) this.#retry();
  }
}
