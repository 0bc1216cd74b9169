/** Preloaded into a node by cost.ts. On SIGUSR2, prints the bytes that its shard has allocated so far. */
import { writeSync } from 'node:fs';
import { BroadcastChannel, isMainThread, threadName } from 'node:worker_threads';
import { countAllocation } from './allocation.ts';

const CHECKPOINT_MS = 50;
const SLOWED_CHECKPOINT_MS = 500;
const channel = new BroadcastChannel('cost-probe');
channel.unref();

if (isMainThread) process.on('SIGUSR2', () => channel.postMessage('report'));
else if (threadName?.includes('shard')) {
  let [bytes, stop] = [0, countAllocation()];
  channel.onmessage = () => {
    bytes += stop();
    writeSync(1, `allocated ${bytes}\n`);
    stop = countAllocation();
  };
  // Checkpoints run by the clock, so a slow machine would charge more of them to each operation.
  const { ActorContext } = await import('../../runtime/kernel/context.ts');
  const { after } = ActorContext.prototype;
  ActorContext.prototype.after = function (ms, message) {
    const isPeriodic = ms >= CHECKPOINT_MS && this.self.name.startsWith('queue-coordinator/');
    return after.call(this, isPeriodic ? Math.max(ms, SLOWED_CHECKPOINT_MS) : ms, message);
  };
}
