/** The child's side of a worker process: it ends when it fails, exceeds its memory limit or loses its parent. */
import { writeSync } from 'node:fs';
import * as module from 'node:module';
import { Worker } from 'node:worker_threads';
import { repairJsonParse } from '../json-parse.ts';

// Every worker process loads this module.
repairJsonParse();

/** A pipe to the parent that works from any thread, even while the event loop is blocked. */
export const REASON_FD = 4;
const REASON_CHARS_MAX = 2_000;

const shares = new Int32Array(new SharedArrayBuffer(4)).fill(1);

/** Multiplies the memory limit, in a process that was started with `sharesMax`. */
export const setMemoryShares = (count: number): void => void Atomics.store(shares, 0, count);

export const reasonOf = (error: unknown): string =>
  (error instanceof Error ? (error.stack ?? error.message) : String(error)).slice(0, REASON_CHARS_MAX);

export function exitWithReason(error: unknown): void {
  try {
    writeSync(REASON_FD, reasonOf(error));
  } finally {
    process.kill(process.pid, 'SIGKILL');
  }
}

/** Writes the modules that were loaded since the last call to the compile cache, which Node does not do in a killed process. */
export const saveCompiled = (): void => module.flushCompileCache?.();

export function enforceLimits(onUncaught: (error: unknown) => void = exitWithReason): void {
  process.on('uncaughtException', onUncaught);
  process.on('disconnect', () => process.exit());
  // A terminal or service manager signals the whole process group, but the parent stops its workers in order.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => undefined);
  const workerData = { shareBytes: Number(process.argv[2]), shares, parent: process.ppid, reasonFd: REASON_FD };
  new Worker(new URL(`./watchdog${import.meta.url.slice(-3)}`, import.meta.url), { workerData }).unref();
}
