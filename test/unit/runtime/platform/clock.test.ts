/** The real clock's timers when the thread is descheduled. */
import test from 'ava';
import { NodeClock } from '../../../../runtime/platform/clock.ts';

test.serial('an already overdue timer fires without a negative-delay warning', async (t) => {
  const warnings: Error[] = [];
  const warned = (warning: Error): void => void warnings.push(warning);
  process.on('warning', warned);
  const { now } = performance;
  let late = 0;
  // Simulate a 5 ms stall between clock reads.
  performance.now = () => now.call(performance) + 5 * late++;
  try {
    await new Promise<void>((resolve) => new NodeClock().after(0, resolve));
  } finally {
    performance.now = now;
  }
  await new Promise((resolve) => setImmediate(resolve));
  process.off('warning', warned);
  t.deepEqual(warnings, []);
});
