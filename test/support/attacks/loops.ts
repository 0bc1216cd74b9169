/**
 * Preloaded into every thread of the node under test (see target.ts). Each serving thread appends its maximum event
 * loop delay to its own file, in the folder TEST_DELAY_FOLDER.
 */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { isMainThread, threadId, threadName } from 'node:worker_threads';

const POLL_MS = 100;

/** Pool threads are excluded: they block for the length of a pool call by design. */
const isServing = isMainThread || threadName?.startsWith('shard') === true;
const folder = process.env.TEST_DELAY_FOLDER ?? '';
if (isServing) {
  const delay = monitorEventLoopDelay({ resolution: 10 });
  delay.enable();
  setInterval(() => {
    appendFileSync(join(folder, String(threadId)), `${Math.round(delay.max / 1e6)}\n`);
    delay.reset();
  }, POLL_MS).unref();
}
