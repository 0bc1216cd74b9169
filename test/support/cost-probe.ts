/** Preloaded into a node by cost.ts. On SIGUSR2, prints the bytes that its threads have allocated so far. */
import { isMainThread, type Worker } from 'node:worker_threads';

const CHECKPOINT_MS = 50;
const SLOWED_CHECKPOINT_MS = 500;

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
} else {
  // Checkpoints run by the clock, so a slow machine would charge more of them to each operation.
  const { ActorContext } = await import('../../runtime/kernel/context.ts');
  const { after } = ActorContext.prototype;
  ActorContext.prototype.after = function (ms, message) {
    const isPeriodic = ms >= CHECKPOINT_MS && this.self.name.startsWith('queue-coordinator/');
    return after.call(this, isPeriodic ? Math.max(ms, SLOWED_CHECKPOINT_MS) : ms, message);
  };
}
