/** A broken invariant crashes its actor and fails the simulation. The next incarnation loses and repeats nothing. */
import test, { type ExecutionContext } from 'ava';
import { PartitionCopy } from '../../actors/mirror/fetcher/partition-copy.ts';
import { Engine } from '../../actors/queue-coordinator/engine.ts';
import { DueIndex } from '../../src/core/delivery/schedule/due-index.ts';
import { DeliveryWindow } from '../../src/core/delivery/window.ts';
import { MIB } from '../../src/model/limits.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { SimulatedCluster, type Task } from '../../src/testing/simulation/cluster.ts';
import { Run } from './cluster/run.ts';
import { FROM, mirrorCommand, startSource } from './mirror/source.ts';
import { Broker, textOf } from './queues/broker.ts';

const queue = { name: 'work' };

/** Replaces a method until the result is called, or the test ends. */
function replace<T extends object>(t: ExecutionContext, prototype: T, methods: Partial<T> & ThisType<T>): () => void {
  const original = Object.fromEntries(Object.keys(methods).map((name) => [name, prototype[name as keyof T]]));
  const restore = (): void => void Object.assign(prototype, original);
  t.teardown(restore);
  Object.assign(prototype, methods);
  return restore;
}

/** The steps must cause exactly one violation, and then finish. */
function crashes(title: string, violation: RegExp, steps: (t: ExecutionContext, broker: Broker) => Task): void {
  test.serial(title, (t) => {
    const cluster = new SimulatedCluster({ seed: 1, standalone: true });
    cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node');
    const isDone = cluster.spawn(steps(t, new Broker(new Run(cluster))));
    cluster.runUntil(isDone, 60_000, 'the crash');
    t.regex(cluster.violations.splice(0).join(), violation);
    cluster.runUntil(isDone, 60_000, 'the recovery');
    t.deepEqual(cluster.violations, []);
  });
}

function* boundTopic(broker: Broker): Task<Topic> {
  const topic = yield* broker.createTopic('events');
  yield* broker.call({ call: 'declareQueue', queue });
  yield* broker.call({ call: 'bind', queue, topic: topic.id });
  return topic;
}

crashes(
  'a checkpoint during routing crashes the queue coordinator',
  /queue-coordinator\/\d+ crashed: AssertionError: after a checkpoint during routing/,
  function* (t, broker) {
    const topic = yield* boundTopic(broker);
    const { touch } = Engine.prototype;
    const restore = replace(t, Engine.prototype, {
      touch(touched) {
        touch.call(this, touched);
        if (!this.isRouting) return;
        restore();
        this.checkpoint();
      },
    });
    const published = yield* broker.publish(topic, 3);
    yield* broker.call({ call: 'describeQueue', queue });
    t.deepEqual((yield* broker.messagesOf(queue)).map(textOf), published);
  },
);

crashes(
  'a lease with a second holder crashes the queue coordinator',
  /queue-coordinator\/\d+ crashed: AssertionError: a lease must have one holder/,
  function* (t, broker) {
    const published = yield* broker.publish(yield* boundTopic(broker), 3);
    const restore = replace(t, DeliveryWindow.prototype, {
      transition(slot, ...change) {
        restore();
        this.transition(slot, ...change);
        slot.owner = 'another';
      },
    });
    const { messages } = yield* broker.call({ call: 'acquire', queue, messagesMax: 9, bytesMax: MIB, waitMs: 500 });
    t.deepEqual(messages.map(textOf), published);
    t.true(messages.every(({ deliveryCount }) => deliveryCount === 1));
  },
);

crashes(
  'an early delivery crashes the scheduler',
  /scheduler\/\d+ crashed: AssertionError: a message must not be delivered before it is due/,
  function* (t, broker) {
    const topic = yield* broker.createTopic('events');
    const restore = replace(t, DueIndex.prototype, {
      dueBy() {
        restore();
        return this.dueBy(Number.POSITIVE_INFINITY);
      },
    });
    const { now } = broker.run;
    const soon = yield* broker.publish(topic, 1, { deliverAt: now + 1_000 });
    const later = yield* broker.publish(topic, 1, { deliverAt: now + 20_000 });
    yield* broker.cluster.sleep(10_000);
    t.deepEqual((yield* broker.messagesOf(topic)).map(textOf), soon);
    yield* broker.cluster.sleep(15_000);
    t.deepEqual((yield* broker.messagesOf(topic)).map(textOf), [...soon, ...later]);
  },
);

crashes(
  'a gap in a copy crashes the fetcher of its mirror',
  /mirror-fetcher\/\d+ crashed: AssertionError: a copy skips only the offsets that the source has deleted/,
  function* (t, broker) {
    const source = new Broker(broker.run, startSource(broker.run));
    const published = yield* source.publish(yield* source.ensureTopic('events'), 3);
    const restore = replace(t, PartitionCopy.prototype, {
      take(from, fetched, schemas) {
        restore();
        Object.defineProperty(this, 'fetchOffset', { value: 2 });
        return this.take(from, { ...fetched, bytes: new Uint8Array(0) }, schemas);
      },
    });
    yield* mirrorCommand(broker.run, 'create', { from: FROM });
    yield* mirrorCommand(broker.run, 'promote', { idleMs: 0 });
    t.deepEqual((yield* broker.messagesOf(yield* broker.ensureTopic('events'))).map(textOf), published);
  },
);
