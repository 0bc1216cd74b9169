/** Implements the interface that the coordinator offers to an extension. */

import { Page } from '../../src/core/delivery/index/page.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { ok } from '../../src/model/faults.ts';
import { HeapCharge } from '../../src/model/heap-charge.ts';
import { DEFERRED } from '../state/proposals.ts';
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
    features: engine.features,
    keeper: engine.keeper,
    arrivals: engine.arrivals,
    selections: engine.selections,
    init,
    log,
    get full() {
      return engine.full;
    },
    get freeBytes() {
      return init.queueBudget.freeBytes;
    },
    get rerouting() {
      return engine.rerouting;
    },
    get stalled() {
      return router.paused;
    },
    charge: (bytes, user) => state.charge(bytes, user),
    openCharge: (marginBytes) =>
      new HeapCharge(
        { fits: (bytes) => init.queueBudget.fits(bytes), note: (bytes) => state.charge(bytes) },
        marginBytes,
      ),
    checkShare: (principal, budget) => engine.checkShare(principal, budget),
    refusal: (subject) => init.queueBudget.refusal('QUEUE_FULL', subject),
    checkAllowance: (allowance, bytes) => init.queueBudget.checkShare(allowance, 'queueMemory', 'QUEUE_FULL', bytes),
    attribute: (user, bytes) => state.attribute(user, bytes),
    propose: (record, flushIntervalMs) => engine.propose({ type: 'extension', name, record }, flushIntervalMs),
    defer: (record) => engine.propose({ type: 'extension', name, record }, DEFERRED),
    checkpoint: () => engine.checkpoint(),
    whenCommitted: (then) => engine.whenCommitted(then),
    whenLogged: (then) => engine.whenLogged(then),
    after: (ms, run) => client.after(ms, run),
    watch: (address) => context.watch(address),
    queue: (ref) => (typeof ref === 'number' ? state.queues.get(ref) : state.find(ref)),
    queues: () => [...state.visible()].filter(({ extension }) => extension === name),
    *tagsByQueue() {
      for (const queue of state.queues.values()) if (queue.extension === name) yield [queue, tagsOf(queue)];
    },
    declare: (ref, settings, options) => engine.declare(ref, settings, options),
    delete: (queue, deadLetters) => engine.delete(queue as Queue, deadLetters),
    keep(queue, undo, isDeletion) {
      const { length, shelves } = (queue as Queue).window;
      if (undo === undefined || (length === 0 && !(isDeletion && shelves?.kept.length))) return;
      engine.keeper.keepAll(queue as Queue, { undo, ...(isDeletion && { isWhole: true }) });
      engine.keeper.report(undo);
    },
    peek: (queue, from, messagesMax, then) =>
      peek(engine, queue as Queue, from, messagesMax, (messages) => then(ok(messages))),
    read: (location, then) => engine.reader.read(location, (message) => then(ok(message))),
    follow: (followed, then) => router.follow(name, followed, then),
    followFrom: (topic, offsets) => router.followFrom(name, topic, offsets),
    unfollow: (topic) => router.unfollow(name, topic),
    barrier: (then) => router.barrier(name, then),
    routedTo: (partition) => router.routedTo(name, partition),
    limit: (partition, offset) => router.limit(partition, offset),
    publish: (messages, then, denials) => publisher.publish(messages, then, denials),
    intercept: (messages, then, origin) => engine.client.intercept(messages, then, origin),
    denyBypass: (user, source, copy) => engine.guard.deny(user, source, copy),
    isMovingTo: (topic) => engine.mover.isMovingTo(topic),
    whenMoved: (then, topic) => engine.mover.whenMoved(then, topic),
    whenMovedOrRefused: (then, topic) => engine.mover.whenMovedOrRefused(then, topic),
    moveLater: (message) => engine.mover.move(message, undefined, 'derived'),
    moveNew: (message, appended) => engine.mover.move(message, appended, 'new'),
    move: (message, appended) => engine.mover.move(message, appended),
  };
}
