/**
 * The clock of one seed, which can skip weeks while the seed's nodes are down. The clients and the CLI run in the test's
 * process, beside those of other seeds, so `Date.now` finds the seed's clock through the asynchronous context.
 */
import { AsyncLocalStorage } from 'node:async_hooks';

export const DAY_MS = 86_400_000;

const clocks = new AsyncLocalStorage<{ aheadMs: number }>();
const machineNow = Date.now;

/** Runs `work` with a clock that starts at the machine's time. */
export function withOwnClock<T>(work: () => T): T {
  Date.now = () => machineNow() + (clocks.getStore()?.aheadMs ?? 0);
  return clocks.run({ aheadMs: 0 }, work);
}

/** Returns the environment that gives a node, its threads and its child processes the same time. */
export function advanceClock(ms: number): NodeJS.ProcessEnv {
  const clock = clocks.getStore();
  if (clock === undefined) throw new Error('the clock can advance only inside withOwnClock');
  clock.aheadMs += ms;
  const source = `const { now } = Date; Date.now = () => now() + ${clock.aheadMs};`;
  const preload = `--import=data:text/javascript,${encodeURIComponent(source)}`;
  return { NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} ${preload}` };
}
