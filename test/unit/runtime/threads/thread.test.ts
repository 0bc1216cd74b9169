/** The watchdog must distinguish a hung worker from one that was blocked together with the main thread. */
import { mock } from 'node:test';
import test from 'ava';
import type { ShardControl } from '../../../../runtime/threads/shard-host.ts';
import { startWatchdog } from '../../../../runtime/threads/thread.ts';

const CHECK_MS = 100;

test('a worker that resumes together with the main thread is not terminated', async (t) => {
  let [now, warnings, ends] = [0, 0, 0];
  mock.method(performance, 'now', () => now);
  mock.timers.enable({ apis: ['setInterval'] });
  t.teardown(() => mock.reset());
  const check = (times: number, pauseMs = CHECK_MS): void => {
    for (let count = 0; count < times; count++) {
      now += pauseMs;
      mock.timers.tick(CHECK_MS);
    }
  };
  const answer = Promise.withResolvers<void>();
  const answers = [answer.promise];
  const control = { ping: () => answers.pop() ?? new Promise(() => {}) } as ShardControl;
  startWatchdog({ control, ended: new Promise(() => {}), end: async () => void ends++ }, 6 * CHECK_MS, () => {
    warnings++;
    now += 5 * CHECK_MS;
  });
  check(6);
  t.is(warnings, 1);
  // The warning has blocked the main thread, so the next check is due at once.
  check(1, 0);
  answer.resolve();
  await answer.promise;
  check(6);
  t.is(ends, 0);
  check(1);
  t.is(ends, 1, 'it is terminated once it stops responding');
});
