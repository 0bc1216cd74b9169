/** Preloaded into a node by cost.ts. On SIGUSR2, prints the bytes that its threads have allocated so far. */
import { isMainThread, type Worker } from 'node:worker_threads';

if (isMainThread) {
  const workers = new Set<Worker>();
  process.on('worker', (worker: Worker) => {
    workers.add(worker);
    worker.on('exit', () => workers.delete(worker));
  });
  process.on('SIGUSR2', async () => {
    const heaps = await Promise.all([...workers].map((worker) => worker.getHeapStatistics()));
    const bytes = heaps.reduce((sum, heap) => sum + Reflect.get(heap, 'total_allocated_bytes'), 0);
    console.log(`allocated ${bytes}`);
  });
}
