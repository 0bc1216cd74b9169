/** V8 settings for processes and threads that the broker owns. They are not applied to an embedding application. */
import * as module from 'node:module';
import { setFlagsFromString } from 'node:v8';
import { limitYoungGeneration, ownThread } from './collector.ts';

const FLAGS = [
  // By default, compiler memory is freed by a low-priority background task, which leaves 10 to 20 MiB allocated after a
  // burst of activity.
  '--no-maglev-destroy-on-background',
  // A single-threaded scavenge takes about 0.5 ms. A parallel one waits for its helper threads to be scheduled, which
  // takes over 10 ms at p99 on a busy machine.
  '--no-parallel-scavenge',
  // With hundreds of requests waiting for the disk, V8 takes request objects for long-lived and allocates them in the
  // old generation, where only a full collection frees them.
  '--no-allocation-site-pretenuring',
  // By default, a small heap under load gets full collections back to back, which keep the helper threads busy. This lets
  // it grow further between them, still within its limit.
  '--heap-growing-percent=300',
] as const;

/** The main thread's young generation may take this fraction of the node's memory. */
const YOUNG_SHARE = 1 / 15;

/**
 * Call on the main thread, after startup. Changing flags invalidates cached code, including Node's own, which would cost 20 ms.
 * @param memory the node's setting, in bytes.
 */
export function tuneEngine(memory: number): void {
  ownThread();
  limitYoungGeneration(YOUNG_SHARE * memory);
  // V8 prints an error for an unknown flag, and Node 20 has no Maglev compiler.
  const hasMaglev = Number.parseInt(process.versions.node, 10) >= 22;
  for (const flag of FLAGS) if (hasMaglev || !flag.includes('maglev')) setFlagsFromString(flag);
}

/** Delay before the compile cache is flushed. All startup code has been compiled by then. */
const KEEP_AFTER_MS = 2_000;

/**
 * Flushes this thread's compile cache, which Node otherwise only does on a clean exit. It takes about 90 ms per shard,
 * once after each code change.
 */
export function keepCompiled(): void {
  // Node 20 has no compile cache.
  setTimeout(() => module.flushCompileCache?.(), KEEP_AFTER_MS).unref();
}
