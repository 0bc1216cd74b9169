/** The watchdog must distinguish a hung worker from one that was blocked together with the main thread. */
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import type { ShardControl } from '../../../../runtime/threads/shard-host.ts';
import { startWatchdog } from '../../../../runtime/threads/thread.ts';

const CHECK_MS = 100;

test('a worker that resumes together with the main thread is not terminated', async (t) => {
  let respond = (): void => {};
  let over = (_: Error): void => {};
  let ends = 0;
  const ping = (): Promise<void> =>
    new Promise((resolve) => {
      respond = resolve;
    });
  const ended = new Promise<Error>((resolve) => {
    over = resolve;
  });
  const end = async (): Promise<void> => void ends++;
  const warned = new Promise<void>((resolve) => {
    startWatchdog({ control: { ping } as ShardControl, ended, end }, 6 * CHECK_MS, () => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5 * CHECK_MS);
      resolve();
    });
  });
  // The watchdog's timer does not keep the process alive.
  const open = setInterval(() => {}, CHECK_MS);
  t.teardown(() => {
    clearInterval(open);
    over(new Error('ended'));
  });
  await warned;
  await new Promise(setImmediate);
  await pause(CHECK_MS / 5);
  respond();
  await pause(CHECK_MS / 5);
  t.is(ends, 0);
  await pause(20 * CHECK_MS);
  t.true(ends > 0, 'it is terminated once it stops responding');
});
