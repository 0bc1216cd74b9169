/** The CPU time of idle shards in real worker threads. */

import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { start } from '../../support/runtime/threads/system.ts';

test.serial('an idle system uses almost no CPU', async (t) => {
  const { system } = await start(t, 'none', {
    treeUrl: new URL('../../support/runtime/threads/idle-tree.ts', import.meta.url).href,
  });
  // Retry until the background work after startup has finished. A busy loop would never pass.
  let usedUs = Number.POSITIVE_INFINITY;
  for (let polls = 0; polls < 20 && usedUs >= 100_000; polls++) {
    const before = process.cpuUsage();
    await sleep(1_000);
    const { user, system: kernel } = process.cpuUsage(before);
    usedUs = user + kernel;
  }
  t.true(system.ready);
  t.true(usedUs < 100_000, `${usedUs / 1000} ms of CPU in a second`);
});
