/**
 * The recent deliveries of a queue with `rateMax`. Those of one slice of the window count as if they had all happened
 * with the last, which bounds the state and can only delay a delivery.
 */
import type { QueueSettings } from '../../model/queues/queue.ts';

/** Part of the storage format. The times are Unix ms, and ascend. */
export type RateSlices = readonly (readonly [at: number, deliveries: number])[];
type Rate = Pick<QueueSettings, 'rateMax' | 'rateWindowMs'>;

const SLICES = 20;
export const RATE_BYTES = 100 * (SLICES + 1);
export const NO_SLICES: RateSlices = [];

export function withDelivery(slices: RateSlices, { rateWindowMs }: Rate, now: number): RateSlices {
  const sliceOf = (time: number): number => Math.floor((time * SLICES) / rateWindowMs);
  const recent = slices.filter(([at]) => at + rateWindowMs > now);
  const last = recent.at(-1);
  // The clock of an earlier leader may have been ahead.
  if (last === undefined || sliceOf(last[0]) < sliceOf(now)) recent.push([now, 1]);
  else recent[recent.length - 1] = [Math.max(last[0], now), last[1] + 1];
  return recent;
}

export function deliveriesLeft(slices: RateSlices, { rateMax, rateWindowMs }: Rate, now: number): number {
  if (rateMax < 0) return Number.POSITIVE_INFINITY;
  return slices.reduce((left, [at, deliveries]) => (at + rateWindowMs > now ? left - deliveries : left), rateMax);
}

/** The earliest time of the next delivery, in Unix ms. */
export function nextDeliveryAt(slices: RateSlices, { rateMax, rateWindowMs }: Rate): number {
  for (let index = slices.length - 1, left = rateMax; index >= 0 && left > 0; index--) {
    const [at, deliveries] = slices[index] as RateSlices[number];
    left -= deliveries;
    if (left <= 0) return at + rateWindowMs;
  }
  return 0;
}
