/** Tests the client's default clock. */
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { systemClock } from '../../../src/client/system.ts';

test("a delay beyond the limit of Node's timers does not fire immediately", async (t) => {
  let ended = false;
  const cancel = systemClock.after(Number.MAX_SAFE_INTEGER, () => {
    ended = true;
  });
  await sleep(50);
  cancel();
  t.false(ended);
});
