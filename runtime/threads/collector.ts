/** Forced garbage collections, for memory that V8 would keep for too long. */
import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

let exposed: NodeJS.GCFunction | undefined;

/** Restores the flag afterwards, because a thread that starts with different flags cannot use the compile cache. */
export function collector(): NodeJS.GCFunction {
  exposed ??= globalThis.gc;
  // Flags are process-wide, so another thread may restore this one before the context is created.
  while (exposed === undefined) {
    setFlagsFromString('--expose-gc');
    exposed = runInNewContext('globalThis.gc');
    setFlagsFromString('--no-expose-gc');
  }
  return exposed;
}

export const youngBytes = (): number =>
  getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space')?.space_size ?? 0;

/**
 * Shrinks this thread's young generation whenever it has grown beyond `bytesMax`. A worker has a limit of its own, but the
 * main thread can get one only on Node's command line, and Node 24 lets it grow to 128 MiB.
 */
export function limitYoungGeneration(bytesMax: number): void {
  let allowed = bytesMax;
  new PerformanceObserver(() => {
    if (youngBytes() <= allowed) return;
    collector()({ type: 'major', flavor: 'last-resort' });
    // Node 20 does not know this flavor, and stops at 32 MiB by itself.
    allowed = Math.max(bytesMax, youngBytes());
  }).observe({ type: 'gc' });
}
