/** The default clock, random source and warning channel. Pending timers keep the process alive until they fire or are cancelled. */
import { randomUUID } from 'node:crypto';
import type { Clock, Random } from './ports.ts';

/** Node treats longer delays as 1 ms, so those are split into several timers. */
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

export const emitWarning = (text: string, code: string): void =>
  process.emitWarning(text, { type: 'CallboardWarning', code });
