/** Counts the messages that pass through queues and exchanges. */

import { RateSampler } from '../../../src/base/rate-sampler.ts';
import type { ExchangeStatistics, QueueStatistics, Traffic } from '../../../src/model/amqp/management.ts';
import type { Delivery } from '../../../src/model/queues/queue.ts';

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
  readonly hasWithheld?: boolean;
}

type TrafficSums = Record<keyof Traffic, number>;

export const noTraffic = (): TrafficSums => ({
  published: 0,
  acked: 0,
  gotEmpty: 0,
  delivered: 0,
  redelivered: 0,
  consumedNoAck: 0,
  got: 0,
  gotNoAck: 0,
});

export const NO_STATISTICS: QueueStatistics = {
  readyBytes: 0,
  unackedBytes: 0,
  memoryBytes: 0,
  utilisation: 0,
  totals: noTraffic(),
  rates: noTraffic(),
};

export function addTraffic(sums: TrafficSums, traffic: Traffic): void {
  for (const kind in traffic) sums[kind as keyof Traffic] += traffic[kind as keyof Traffic];
}

export class QueueTraffic {
  published = 0;
  acked = 0;
  gotEmpty = 0;
  #delivered = 0;
  #redelivered = 0;
  #consumedNoAck = 0;
  #got = 0;
  #gotNoAck = 0;
  /** How long messages have waited for busy consumers, apart from the current wait. */
  #waitedMs = 0;
  #waitingSince: number | null = null;
  readonly #sampler: RateSampler<keyof Traffic | 'waitedMs' | 'elapsedMs'>;
  readonly #startedAt: number;

  constructor(now: number) {
    this.#startedAt = now;
    this.#sampler = new RateSampler({ at: now });
  }

  delivered(deliveries: readonly Delivery[], by: 'consume' | 'get', noAck: boolean): void {
    this.#delivered += deliveries.length;
    for (const { redelivered } of deliveries) if (redelivered) this.#redelivered++;
    if (by === 'consume') this.#consumedNoAck += noAck ? deliveries.length : 0;
    else if (noAck) this.#gotNoAck++;
    else this.#got++;
  }

  /** Call after each round of deliveries. */
  setWaiting(isWaiting: boolean, clock: { monotonic(): number }): void {
    if (isWaiting) this.#waitingSince ??= clock.monotonic();
    else if (this.#waitingSince !== null) {
      this.#waitedMs += clock.monotonic() - this.#waitingSince;
      this.#waitingSince = null;
    }
  }

  report(now: number): Pick<QueueStatistics, 'totals' | 'rates' | 'utilisation'> {
    const totals = {
      published: this.published,
      acked: this.acked,
      gotEmpty: this.gotEmpty,
      delivered: this.#delivered,
      redelivered: this.#redelivered,
      consumedNoAck: this.#consumedNoAck,
      got: this.#got,
      gotNoAck: this.#gotNoAck,
    };
    const times = { waitedMs: this.#waitedMs + now - (this.#waitingSince ?? now), elapsedMs: now - this.#startedAt };
    const { waitedMs, elapsedMs, ...rates } = this.#sampler.rates({ ...totals, ...times }, now);
    return { totals, rates, utilisation: 1 - waitedMs / Math.max(1, elapsedMs) };
  }
}

export class ExchangeTraffic {
  readonly totals = { in: 0, out: 0 };
  readonly #sampler: RateSampler<'in' | 'out'>;

  constructor(now: number) {
    this.#sampler = new RateSampler({ at: now });
  }

  report(now: number): ExchangeStatistics {
    return { totals: { ...this.totals }, rates: this.#sampler.rates(this.totals, now) };
  }
}
