/** Counts the bytes that a thread allocates on its heap, including those that have been collected. */
import { GCProfiler, getHeapStatistics } from 'node:v8';

/** Starts counting. The result stops it, and returns the bytes. */
export function countAllocation(): () => number {
  const profiler = new GCProfiler();
  profiler.start();
  const usedBefore = getHeapStatistics().used_heap_size;
  return () => {
    let bytes = getHeapStatistics().used_heap_size - usedBefore;
    for (const { beforeGC, afterGC } of profiler.stop().statistics)
      bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    return bytes;
  };
}
