/** A thread of a worker process that keeps checking its limits while the main thread is stuck in a loop. */
import { writeSync } from 'node:fs';
import * as module from 'node:module';
import { workerData } from 'node:worker_threads';

const CHECK_MS = 100;
const { shareBytes, shares, parent, reasonFd } = workerData as {
  shareBytes: number;
  shares: Int32Array;
  parent: number;
  reasonFd: number;
};

// This thread never exits, and would otherwise be compiled again in every process.
module.flushCompileCache?.();

setInterval(() => {
  if (process.ppid !== parent) process.kill(process.pid, 'SIGKILL');
  const memoryBytes = shareBytes * Atomics.load(shares, 0);
  if (process.memoryUsage.rss() <= memoryBytes) return;
  writeSync(reasonFd, `it exceeded its memory limit of ${Math.round(memoryBytes / 2 ** 20)} MiB`);
  process.kill(process.pid, 'SIGKILL');
}, CHECK_MS);
