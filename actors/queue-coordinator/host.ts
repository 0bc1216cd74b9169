/** Implements the interface that the coordinator offers to an extension. */

import { Page } from '../../src/core/delivery/index/page.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { HeapCharge } from '../../src/model/budgets/heap-charge.ts';
import { peek } from './browsing.ts';
import type { Engine } from './engine.ts';
import type { ExtensionHost } from './extension.ts';
import type { RoutedPublisher } from './routed-publisher.ts';
import type { Router } from './router.ts';

function* tagsOf({ window }: Queue): Generator<number | null> {
  for (const { entry } of window.slots) yield entry.tag;
  for (const index of window.storedIndexes)
    for (const entry of index.from(0)) yield entry instanceof Page ? null : entry.tag;
}

export function extensionHost(name: string, engine: Engine, router: Router, publisher: RoutedPublisher): ExtensionHost {
  const { client, state, init, log } = engine;
  const { context, topics } = client;
  return {
    context,
    topics,
    keeper: engine.keeper,
    arrivals: engine.arrivals,
    selections: engine.selections,
    mover: engine.mover,
    guard: engine.guard,
    reader: engine.reader,
    budget: init.queueBudget,
    router,
    init,
    log,
    get rerouting() {
      return engine.rerouting;
    },
    charge: (bytes, user) => state.charge(bytes, user),
    openCharge: (marginBytes) =>
      new HeapCharge(
        { fits: (bytes) => init.queueBudget.fits(bytes), note: (bytes) => state.charge(bytes) },
        marginBytes,
      ),
    checkShare: (principal, budget) => engine.checkShare(principal, budget),
    refusal: (subject) => init.queueBudget.refusal('QUEUE_FULL', subject),
    attribute: (user, bytes) => state.attribute(user, bytes),
    propose: (record, flushIntervalMs) => engine.propose({ type: 'extension', name, record }, flushIntervalMs),
    checkpoint: () => engine.checkpoint(),
    loseFromMqtt: (store, messages) => engine.loseFromMqtt(store, messages),
    whenCommitted: (then) => engine.whenCommitted(then),
    whenLogged: (then) => engine.whenLogged(then),
    after: (ms, run) => client.after(ms, run),
    queue: (ref) => (typeof ref === 'number' ? state.queues.get(ref) : state.find(ref)),
    queues: () => [...state.visible()].filter(({ extension }) => extension === name),
    *tagsByQueue() {
      for (const queue of state.queues.values()) if (queue.extension === name) yield [queue, tagsOf(queue)];
    },
    declare: (ref, settings, options) => engine.declare(ref, settings, options),
    delete: (queue, deadLetters) => engine.delete(queue as Queue, deadLetters),
    keep(queue, undo, isDeletion) {
      if (undo === undefined || ((queue as Queue).window.length === 0 && !(isDeletion && queue.awaitsUndo))) return;
      engine.keeper.keepAll(queue as Queue, { undo, ...(isDeletion && { isWhole: true }) });
      engine.keeper.report(undo);
    },
    peek: (queue, from, messagesMax, then) => peek(engine, queue as Queue, from, messagesMax, then),
    follow: (followed, then) => router.follow(name, followed, then),
    followFrom: (topic, offsets) => router.followFrom(name, topic, offsets),
    unfollow: (topic) => router.unfollow(name, topic),
    barrier: (then) => router.barrier(name, then),
    routedTo: (partition) => router.routedTo(name, partition),
    publish: (messages, then, denials) => publisher.publish(messages, then, denials),
    intercept: (messages, then, origin) => engine.client.intercept(messages, then, origin),
  };
}
