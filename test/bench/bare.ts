/** Start-up baseline: a bare Node process that starts the given number of worker threads. */
import { isMainThread, parentPort, Worker } from 'node:worker_threads';

if (isMainThread) {
  let left = Number(process.argv[2]);
  for (let index = left; index > 0; index--) {
    new Worker(new URL(import.meta.url)).on('message', () => {
      left--;
      if (left === 0) console.log('ready');
    });
  }
  setInterval(() => {}, 60_000);
} else parentPort?.postMessage('ready');
