/** Judges how a thread that hangs is told from one that only waited, as main did, for a log that nobody read. */
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import type { ShardControl } from '../../../runtime/threads/shard-host.ts';
import { endWhenSilent } from '../../../runtime/threads/thread.ts';

const LOOK_MS = 100;

test('a thread that goes on when main does, after both have waited, is not ended', async (t) => {
  let goOn = (): void => {};
  let over = (_: Error): void => {};
  let ends = 0;
  const ping = (): Promise<void> =>
    new Promise((resolve) => {
      goOn = resolve;
    });
  const ended = new Promise<Error>((resolve) => {
    over = resolve;
  });
  const end = async (): Promise<void> => void ends++;
  const told = new Promise<void>((resolve) => {
    endWhenSilent({ control: { ping } as ShardControl, ended, end }, 6 * LOOK_MS, () => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5 * LOOK_MS);
      resolve();
    });
  });
  // Looks alone keep no process.
  const open = setInterval(() => {}, LOOK_MS);
  t.teardown(() => {
    clearInterval(open);
    over(new Error('ended'));
  });
  await told;
  await new Promise(setImmediate);
  await pause(LOOK_MS / 5);
  goOn();
  await pause(LOOK_MS / 5);
  t.is(ends, 0);
  await pause(20 * LOOK_MS);
  t.true(ends > 0, 'it answers no more');
});
