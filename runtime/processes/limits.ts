/** The child's side of a worker process: it ends when it fails, exceeds its memory limit or loses its parent. */
import { writeSync } from 'node:fs';
import { Worker } from 'node:worker_threads';

/** A pipe to the parent that works from any thread, even while the event loop is blocked. */
export const REASON_FD = 4;
const REASON_CHARS_MAX = 2_000;

export function exitWithReason(error: unknown): void {
  const reason = error instanceof Error ? (error.stack ?? error.message) : String(error);
  try {
    writeSync(REASON_FD, reason.slice(0, REASON_CHARS_MAX));
  } finally {
    process.kill(process.pid, 'SIGKILL');
  }
}

export function enforceLimits(): void {
  process.on('uncaughtException', exitWithReason);
  process.on('disconnect', () => process.exit());
  // A terminal or service manager signals the whole process group, but the parent stops its workers in order.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => undefined);
  const workerData = { memoryBytes: Number(process.argv[2]), parent: process.ppid, reasonFd: REASON_FD };
  new Worker(new URL(`./watchdog${import.meta.url.slice(-3)}`, import.meta.url), { workerData }).unref();
}
