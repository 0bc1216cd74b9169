/** Preloaded into a node, so that even short queues spill. */
import { isMainThread } from 'node:worker_threads';

if (!isMainThread) {
  const { Engine } = await import('../../actors/queue-coordinator/engine.ts');
  const { beginTurn } = Engine.prototype;
  Engine.prototype.beginTurn = function () {
    Object.assign(this.init.indexBudget, { bytesMax: 512 });
    beginTurn.call(this);
  };
}
