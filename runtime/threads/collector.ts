/** Forced garbage collections, for memory that V8 would keep for too long. */
import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { MIB } from '../../src/model/limits.ts';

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

const bufferBytes = (): number => getHeapStatistics().external_memory;
/** The least that this thread's buffers have taken since the last full collection by {@link freeBuffers}. */
let liveBufferBytes = 0;

/**
 * Frees this thread's unreachable buffers, except for less than `toleratedBytes`. Most die young, and collecting the young
 * generation is cheap. A full collection follows only if too many are left.
 */
export function freeBuffers(toleratedBytes: number): void {
  const collect = collector();
  // Buffers are freed in the background, which lags on a busy machine. Any later collection waits for that to finish.
  const awaitFreeing = (): void => collect({ type: 'minor' });
  collect({ type: 'minor' });
  awaitFreeing();
  liveBufferBytes = Math.min(liveBufferBytes, bufferBytes());
  if (bufferBytes() - liveBufferBytes < toleratedBytes) return;
  collect();
  awaitFreeing();
  liveBufferBytes = bufferBytes();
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

/** V8 starts a full collection when a thread's buffers have grown by 64 MiB, and some outlive one minor collection. */
const BUFFER_GROWTH_BYTES_MAX = 16 * MIB;

/**
 * Returns a function to call between two pieces of work. It starts a minor collection whenever the thread's buffers have
 * grown. Large messages fill buffers but hardly any heap, so V8 would leave those to full collections, whose cost
 * depends on everything else in the heap.
 * @param checkMs the least time between two checks, which take about 5 µs each.
 */
export function buffersCollector(checkMs = 1): () => void {
  let checkAt = 0;
  let leastBytes = Number.POSITIVE_INFINITY;
  return () => {
    const now = performance.now();
    if (now < checkAt) return;
    checkAt = now + checkMs;
    const bytes = bufferBytes();
    leastBytes = Math.min(leastBytes, bytes);
    if (bytes - leastBytes < BUFFER_GROWTH_BYTES_MAX) return;
    // The buffers are freed in the background, so a later call finds the new minimum.
    leastBytes = bytes;
    collector()({ type: 'minor' });
  };
}

/** A pipe between processes fills buffers more slowly than a shard does. */
const PIPE_CHECK_MS = 5;
let collectOwn: (() => void) | undefined;

/** Declares that this thread belongs to the broker, and not to an application that embeds it. */
export function ownThread(): void {
  collectOwn ??= buffersCollector(PIPE_CHECK_MS);
}

/** Call it after a message from another process. It runs a {@link buffersCollector} if the broker owns this thread. */
export const collectBuffers = (): void => collectOwn?.();
