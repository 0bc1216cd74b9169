/** A queue's retry delays as text. */

import { parseQuantity, showTime, TIME_UNITS } from '../units.ts';
import type { Backoff } from './queue.ts';

/** `5s` is fixed, `1s..10min` exponential, and `1s,5s,1min` a list. A bare number means seconds. */
export function parseBackoff(text: string): Backoff | undefined {
  const isRange = text.includes('..');
  const delaysMs = text
    .split(isRange ? '..' : ',')
    .map((delay) => parseQuantity(/^\d+$/.test(delay) ? `${delay}s` : delay, TIME_UNITS) ?? -1);
  const [first = -1, second = -1] = delaysMs;
  if (delaysMs.some((ms) => ms < 0) || (isRange && delaysMs.length !== 2)) return undefined;
  if (isRange) return { type: 'exponential', initialMs: first, maxMs: second };
  return delaysMs.length > 1 ? { type: 'list', delaysMs } : { type: 'fixed', delayMs: first };
}

export function showBackoff(backoff: Backoff): string {
  if (backoff.type === 'exponential') return `${showTime(backoff.initialMs)}..${showTime(backoff.maxMs)}`;
  return backoff.type === 'fixed' ? showTime(backoff.delayMs) : backoff.delaysMs.map(showTime).join();
}
