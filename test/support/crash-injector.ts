/** Triggers crashes in a shard through shared memory: one command slot per shard, and a last one for actors. */
import { setEnvironmentData } from 'node:worker_threads';

export const SABOTAGE = 'callboard-sabotage';
export const ORDERS = {
  none: 0,
  exit: 1,
  throwUncaught: 2,
  eatMemory: 3,
  crashPartition: 4,
  crashCoordinator: 5,
} as const;

export class CrashInjector {
  readonly #orders: Int32Array;

  /** Must run before the node starts, so that its threads inherit the shared memory. */
  constructor(shards: number) {
    const memory = new SharedArrayBuffer((shards + 1) * 4);
    this.#orders = new Int32Array(memory);
    setEnvironmentData(SABOTAGE, memory);
  }

  shard(shard: number, order: 'exit' | 'throwUncaught' | 'eatMemory'): void {
    Atomics.store(this.#orders, shard, ORDERS[order]);
  }

  /** Makes the next partition or coordinator throw after it handles a request. */
  actor(order: 'crashPartition' | 'crashCoordinator'): void {
    Atomics.store(this.#orders, this.#orders.length - 1, ORDERS[order]);
  }

  get pending(): boolean {
    return this.#orders.some((order) => order !== ORDERS.none);
  }
}
