/** Node's clock where the thread was kept from its core: what its timers are given. */
import test from 'ava';
import { NodeClock } from '../../../runtime/platform/clock.ts';

test.serial(
  'a timer that is late before it is set is due at once, and nobody is warned of a negative time',
  async (t) => {
    const warnings: Error[] = [];
    const warned = (warning: Error): void => void warnings.push(warning);
    process.on('warning', warned);
    const { now } = performance;
    let late = 0;
    // Between one look at the clock and the next the thread waits 5 ms.
    performance.now = () => now.call(performance) + 5 * late++;
    try {
      await new Promise<void>((resolve) => new NodeClock().after(0, resolve));
    } finally {
      performance.now = now;
    }
    await new Promise((resolve) => setImmediate(resolve));
    process.off('warning', warned);
    t.deepEqual(warnings, []);
  },
);
