/** Judges time as clients have it outside of tests. */
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { systemClock } from '../../src/client/system.ts';

test('a wait that is longer than a timer of Node can be does not end at once', async (t) => {
  let ended = false;
  const cancel = systemClock.after(Number.MAX_SAFE_INTEGER, () => {
    ended = true;
  });
  await sleep(50);
  cancel();
  t.false(ended);
});
