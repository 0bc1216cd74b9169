/** Runs one shard in a worker thread. An uncaught exception ends the thread, and the main thread replaces it. */
import { parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads';
import { assert } from '../../src/base/assert.ts';
import type { SharedMemory } from '../memory/arena-memory.ts';
import { buffersCollector } from './collector.ts';
import { exposeControl } from './control.ts';
import { watchLiveHeap } from './live-heap.ts';
import { ShardHost } from './shard-host.ts';
import type { WorkerData } from './thread.ts';

assert(parentPort !== null, 'this module must run in a worker thread');
const { treeUrl, memories } = workerData as WorkerData;
const failed = (error: Error): void => {
  // Throw from a fresh stack, so that nothing catches the error and the thread exits.
  setImmediate(() => {
    throw error;
  });
};
const borrow = (): readonly SharedMemory[] => {
  const lent = receiveMessageOnPort(memories)?.message as readonly SharedMemory[];
  memories.close();
  return lent;
};
const host = new ShardHost(failed, borrow, { watch: watchLiveHeap, collectBuffers: buffersCollector() });
exposeControl(host, parentPort);
await host.load(treeUrl);
