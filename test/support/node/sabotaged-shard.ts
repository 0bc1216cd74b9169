/**
 * The shard entry point of src/node/shard.ts with crash injection. On command the thread exits, throws or exhausts its heap,
 * or an actor throws.
 */
import { getEnvironmentData } from 'node:worker_threads';
import type { Actor, Context, Kind, Message } from '../../../runtime/actor.ts';
import type { Compose } from '../../../runtime/threads/shard-host.ts';
import { compose as composeShard } from '../../../src/node/shard.ts';
import { ORDERS, SABOTAGE } from '../crash-injector.ts';

const POLL_MS = 5;

export const compose: Compose = (init, where) => {
  const orders = new Int32Array(getEnvironmentData(SABOTAGE) as SharedArrayBuffer);
  setInterval(() => execute(Atomics.exchange(orders, where.shard, ORDERS.none)), POLL_MS).unref();
  const composed = composeShard(init, where);
  const { partition, coordinator } = composed.tree as { readonly partition: Kind; readonly coordinator: Kind };
  const fragile = (kind: Kind, order: number): Kind => ({ ...kind, make: crashing(kind, order, orders) });
  return {
    ...composed,
    tree: {
      ...composed.tree,
      partition: fragile(partition, ORDERS.crashPartition),
      coordinator: fragile(coordinator, ORDERS.crashCoordinator),
    },
  };
};

function execute(order: number): void {
  if (order === ORDERS.exit) process.exit(7);
  if (order === ORDERS.throwUncaught) throw new Error('injected uncaught exception');
  if (order === ORDERS.eatMemory) {
    const eaten: number[][] = [];
    for (;;) eaten.push(new Array(100_000).fill(eaten.length));
  }
}

/** Wraps an actor so that it throws once, after handling a request, when the actor command slot holds `order`. */
function crashing(kind: Kind, order: number, orders: Int32Array): Kind['make'] {
  const word = orders.length - 1;
  return (context: Context<never>, key: string, init: unknown): Actor<never> => {
    const actor: Actor<Message> = kind.make(context, key, init) as Actor<Message>;
    const receive = actor.receive.bind(actor);
    actor.receive = (message, from) => {
      receive(message, from);
      if (message.type !== 'append' && message.type !== 'ask') return;
      if (Atomics.compareExchange(orders, word, order, ORDERS.none) === order) throw new Error('injected actor crash');
    };
    return actor as Actor<never>;
  };
}
