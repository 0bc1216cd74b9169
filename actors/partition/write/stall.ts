/** Keeps the messages of a partition that has no memory yet to take back the end of its log, and times the retries. */
import type { Address, Context, Timer } from '../../../runtime/actor.ts';
import { journalAddress } from '../../journal/contract.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';

/** Thousands of partitions may stall at once, so they back off. */
const RETRY_MS_MIN = 10;
const RETRY_MS_MAX = 640;

export class Stall<Kept> {
  readonly kept: (readonly [message: Kept, from: Address])[] = [];
  /** A flush, a merge or the shutdown waits. */
  isUrgent = false;
  /** Sent to the partition for another attempt. */
  readonly retry = resume(() => {});
  readonly #context: Context<Continuation>;
  #timer: Timer | null = null;
  #retryMs = RETRY_MS_MIN;

  constructor(context: Context<Continuation>) {
    this.#context = context;
    this.retryLater();
  }

  /** Also asks the journal to free memory. */
  retryLater(): void {
    const context = this.#context;
    context.send(journalAddress(context.node, context.shard), { type: 'hurry' });
    this.#timer = context.after(this.#retryMs, this.retry);
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS_MAX);
  }

  end(): void {
    this.#timer?.cancel();
  }
}
