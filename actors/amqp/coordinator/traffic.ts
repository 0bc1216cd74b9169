/** Counts the messages that pass through a queue. */
import type { QueueStatistics, Traffic } from '../../../src/model/amqp/management.ts';

export interface QueueCounts {
  readonly ready: number;
  readonly unacked: number;
  readonly consumers: number;
  /** How many messages they can take now. */
  readonly credit: number;
  /** The queue has expired or lost its last consumer, and waits for the primary to delete it. */
  readonly abandoned: boolean;
  /** Only for the action `count`. */
  readonly statistics?: QueueStatistics;
}

/** Rates are averages over at least this time, once the queue is that old. */
const WINDOW_MS = 5_000;
const NONE: Traffic = { published: 0, delivered: 0, acked: 0 };

export const NO_STATISTICS: QueueStatistics = { readyBytes: 0, totals: NONE, rates: NONE };

export class QueueTraffic implements Traffic {
  published = 0;
  delivered = 0;
  acked = 0;
  /** The last two samples that were a window apart. No timer takes them, so a queue that nobody watches costs nothing. */
  #older: Traffic & { readonly at: number };
  #newer: Traffic & { readonly at: number };

  constructor(now: number) {
    this.#older = { ...NONE, at: now };
    this.#newer = this.#older;
  }

  report(now: number): Omit<QueueStatistics, 'readyBytes'> {
    const totals = { published: this.published, delivered: this.delivered, acked: this.acked };
    if (now - this.#newer.at >= WINDOW_MS) [this.#older, this.#newer] = [this.#newer, { ...totals, at: now }];
    const seconds = Math.max(1, (now - this.#older.at) / 1_000);
    const rate = (name: keyof Traffic): number => Math.round((10 * (totals[name] - this.#older[name])) / seconds) / 10;
    return { totals, rates: { published: rate('published'), delivered: rate('delivered'), acked: rate('acked') } };
  }
}
