/**
 * Counts the unfinished messages that retention has deleted, because a size limit or `keepUnconsumed=false` has let them
 * go. The coordinators are asked after the deletion, so a limit holds even while they do not answer.
 */
import type { Context } from '../../../runtime/actor.ts';
import { RecentLosses } from '../../../src/model/queues/recent-losses.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import { runTask, type Task } from '../../messaging/task.ts';
import type { HolderQueries } from './holder-queries.ts';

export class RetentionLosses {
  readonly recent = new RecentLosses();
  readonly #context: Context<Continuation>;
  readonly #queries: HolderQueries;
  readonly #topic: () => string | undefined;
  /** The deleted offsets that have yet to be counted. */
  #pending: { readonly begin: number; readonly end: number } | null = null;
  #isCounting = false;

  constructor(context: Context<Continuation>, queries: HolderQueries, topic: () => string | undefined) {
    this.#context = context;
    this.#queries = queries;
    this.#topic = topic;
  }

  deleted(begin: number, end: number): void {
    this.#pending = { begin: Math.min(begin, this.#pending?.begin ?? begin), end };
    if (this.#isCounting) return;
    this.#isCounting = true;
    runTask(this.#count(), () => {
      this.#isCounting = false;
    });
  }

  /** Offsets that a coordinator has not answered for are counted with those of the next deletion. */
  *#count(): Task {
    for (let span = this.#pending; span !== null; span = this.#pending) {
      const lost = yield* this.#queries.lost(span.begin, span.end);
      if (lost === null) return;
      const { end } = this.#pending ?? span;
      this.#pending = end > span.end ? { begin: span.end, end } : null;
      if (lost === 0) continue;
      if (this.recent.at(this.#context.monotonic()) === 0)
        this.#context.log.warn({ topic: this.#topic(), messages: lost }, 'retention has deleted unfinished messages');
      this.recent.add(lost, this.#context.monotonic());
      this.#context.count('unfinished_messages_discarded', lost);
    }
  }
}
