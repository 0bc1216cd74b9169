/** Time and chance for production. Timers started here hold the process open only as long as someone waits for them. */
import { randomUUID } from 'node:crypto';
import type { Clock, Random } from './ports.ts';

/** Node takes a longer wait for one of 1 ms. */
const TIMER_MS_MAX = 2 ** 31 - 1;

function after(ms: number, run: () => void): () => void {
  let timer: NodeJS.Timeout;
  const wait = (left: number): void => {
    timer = left > TIMER_MS_MAX ? setTimeout(() => wait(left - TIMER_MS_MAX), TIMER_MS_MAX) : setTimeout(run, left);
  };
  wait(ms);
  return () => clearTimeout(timer);
}

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonicMs: () => performance.now(),
  after,
  soon: (run) => void setImmediate(run),
};

export const systemRandom: Random = { next: () => Math.random(), uuid: () => randomUUID() };
