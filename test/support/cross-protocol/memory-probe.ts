/** Preloaded into every thread of a node. Periodically collects garbage and logs the memory that remains in use. */
import { writeSync } from 'node:fs';
import { getHeapCodeStatistics, setFlagsFromString } from 'node:v8';
import { isMainThread, threadId } from 'node:worker_threads';
import { Arena } from '../../../runtime/memory/arena.ts';

/** In bytes. `resident` is that of the whole process. */
export interface Probe {
  readonly probedThread: number;
  readonly time: number;
  readonly heap: number;
  /** The part of `heap` that is bytecode and compiled code, with their metadata. */
  readonly code: number;
  readonly buffers: number;
  readonly arena: number;
  readonly resident: number;
}

const INTERVAL_MS = 10_000;

// A shard does not expose its arena, so the first arena reference is intercepted to find it.
let arena: Arena | undefined;
const { allocate } = Arena.prototype;
Arena.prototype.allocate = function (length) {
  arena = this;
  Arena.prototype.allocate = allocate;
  return this.allocate(length);
};

// V8 optimizes a function once it has run often enough, so each shard gains code for hours as rarer functions qualify.
// That would look like a leak, so the optimizing compilers stop after the warm-up. The flags apply to every thread.
const warmUpMs = Number(new URL(import.meta.url).searchParams.get('warmUpMs'));
if (isMainThread && warmUpMs > 0)
  setTimeout(() => {
    for (const compiler of ['turbofan', 'maglev']) setFlagsFromString(`--no-${compiler}`);
  }, warmUpMs).unref();

setInterval(() => {
  // Buffers are freed in the background, and the second collection waits for that.
  for (let pass = 0; pass < 2; pass++) (gc as NodeJS.GCFunction)();
  const { heapUsed, arrayBuffers, rss } = process.memoryUsage();
  const code = getHeapCodeStatistics();
  const probe: Probe = {
    probedThread: threadId,
    time: Date.now(),
    heap: heapUsed,
    code: code.code_and_metadata_size + code.bytecode_and_metadata_size,
    buffers: arrayBuffers,
    arena: arena?.bytesAllocated ?? 0,
    resident: rss,
  };
  writeSync(2, `${JSON.stringify(probe)}\n`);
}, INTERVAL_MS).unref();
