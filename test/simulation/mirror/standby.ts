/**
 * The standby workload. The source has spilled and relocated backlogs and delayed messages, and the cluster promotes their
 * topics one by one among the faults, while it serves a queue and delayed messages of its own. No unfinished message may
 * be missing, and after a planned promotion no finished one may come again.
 */
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import type { Topic, TopicSettings } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { Broker, textOf } from '../queues/broker.ts';
import { delayWorkload } from '../queues/delays.ts';
import { leaseWorkload } from '../queues/leases.ts';
import { FROM, mirrorCommand, startSource } from './source.ts';

const SHORT_RETENTION = { keepUnconsumed: true, retentionMs: 1_000, segmentMs: 1_000 } as const;

export const standby: ClusterWorkload = {
  name: 'standby',
  actors: /^(mirrors|queue-coordinator\/|scheduler\/|partition\/[345]\d$)/,
  // Only snapshots have these, so they interrupt a promotion after some of its logs are complete.
  crashPoints: { 'amqp.sources': 0.2, payloadEnd: 0.15 },
  marks: ['standby: unfinished message', 'standby: finished message', 'standby: delayed message'],
  *start(run) {
    const source = new Broker(
      run,
      startSource(run, (init) => ({ ...init, indexBudget: new HeapBudget(512) })),
    );
    const own = new Broker(run);
    // These give the copies other ids than their sources.
    const [work, dead] = [yield* own.createTopic('own'), yield* own.createTopic('own.dlq')];
    const later = yield* own.createTopic('own-delayed');
    function* moving(name: string, settings: Partial<TopicSettings> = SHORT_RETENTION): Task<Moving> {
      return { source, own, topic: yield* source.ensureTopic(name, settings) };
    }
    const clients = {
      'own queue': leaseWorkload(own, work, dead, run.random.chance(0.5)),
      'own delayed messages': delayWorkload(own, later),
      'indexed queue': movedQueue(yield* moving('indexed'), true),
      'partition queue': movedQueue(yield* moving('partition'), false),
      'forced queue': forcedQueue(yield* moving('forced', {})),
      'delayed messages': movedDelays(yield* moving('delayed', {})),
    };
    yield* mirrorCommand(run, 'create', { from: FROM });
    return clients;
  },
};

interface Moving {
  readonly source: Broker;
  readonly own: Broker;
  readonly topic: Topic;
}

const refOf = ({ name, id: topic }: Topic, indexed: boolean): QueueRef =>
  indexed ? { name } : { name, topic, partition: id(0) };

function* declare(broker: Broker, topic: Topic, indexed: boolean): Task<QueueRef> {
  const queue = refOf(topic, indexed);
  yield* broker.call({ call: 'declareQueue', queue, settings: { deliveriesMax: -1, leaseMs: 600_000 } });
  if (indexed) yield* broker.call({ call: 'bind', queue, topic: topic.id });
  return queue;
}

/** Leaves a few messages leased, whose records an indexed queue then relocates. Returns the finished ones. */
function* work(broker: Broker, queue: QueueRef, messagesMax: number): Task<string[]> {
  const { messages } = yield* broker.call({ call: 'acquire', queue, messagesMax, bytesMax: MIB, waitMs: 200 });
  const finished = messages.filter(() => broker.run.random.chance(0.95));
  const settlements = finished.map(
    ({ position, leaseId }) => ({ first: position, last: position, leaseId, action: 'ack' }) as const,
  );
  if (finished.length > 0) yield* broker.call({ call: 'settle', queue, settlements });
  return finished.map(textOf);
}

function* promote({ own, topic }: Moving, options: { force: true } | { idleMs: number }): Task<Topic> {
  const { run } = own;
  /** The short retention can overtake a standby that is down. It deletes only records that the queue no longer needs. */
  function* skipDeleted(): Task {
    if (!run.stopping || topic.settings.retentionMs !== SHORT_RETENTION.retentionMs) return;
    const { problems } = yield* mirrorCommand(run, 'status', {});
    if (problems.some(({ cause }) => cause === 'overtaken')) yield* mirrorCommand(run, 'resume', { skipMissing: true });
  }
  yield* mirrorCommand(run, 'promote', { topics: [topic.name], ...options }, skipDeleted);
  return yield* own.ensureTopic(topic.name);
}

function* movedQueue(moving: Moving, indexed: boolean): Task {
  const { source, own, topic } = moving;
  const { run, cluster } = own;
  const queue = yield* declare(source, topic, indexed);
  if (run.random.chance(0.5)) yield* declare(own, yield* own.ensureTopic(topic.name), indexed);
  const unfinished = new Set<string>();
  for (const until = run.now + 3_000 + run.random.below(15_000); run.now < until; yield* cluster.sleep(0, 1_000)) {
    for (const value of yield* source.publish(topic, 1 + run.random.below(60))) unfinished.add(value);
    for (const value of yield* work(source, queue, 25))
      if (unfinished.delete(value)) run.mark('standby: finished message');
  }
  // Retention runs only now and then.
  if (run.random.chance(0.3)) yield* cluster.sleep(40_000);
  const local = yield* promote(moving, { idleMs: 0 });
  while (!run.stopping) yield* cluster.sleep(500);
  const found = yield* own.contentsOf(refOf(local, indexed));
  run.check(
    [...found.keys()].join() === [...unfinished].join(),
    `${topic.name} has ${[...found.keys()]} instead of ${[...unfinished]}`,
  );
  run.check(
    [...found.values()].every((message) => message.topic === local.id),
    `${topic.name} names a topic of the source`,
  );
  run.mark('standby: unfinished message', found.size);
}

/** Every record that the promoted topic has, including later ones, is in the queue unless the source has finished it. */
function* forcedQueue(moving: Moving): Task {
  const { source, own, topic } = moving;
  const { run, cluster } = own;
  const indexed = run.random.chance(0.5);
  const queue = yield* declare(source, topic, indexed);
  const finished = new Set<string>();
  const declaredAt = run.now;
  let local = topic;
  function* keepWorking(): Task {
    for (; local === topic; yield* cluster.sleep(0, 300)) {
      yield* source.publish(topic, 3);
      for (const value of yield* work(source, queue, 3)) finished.add(value);
    }
  }
  function* takeOver(): Task {
    do yield* cluster.sleep(2_000, 10_000);
    while (((yield* mirrorCommand(run, 'status', {})).stateAt ?? 0) <= declaredAt);
    local = yield* promote(moving, { force: true });
  }
  yield* run.all([keepWorking(), takeOver()]);
  while (!run.stopping) yield* cluster.sleep(500);
  yield* own.send([{ topic: local.id, key: null, value: Buffer.from('later'), headers: [] }]);
  const stored = yield* own.contentsOf(local);
  yield* own.call({ call: 'describeQueue', queue: refOf(local, indexed) });
  const found = yield* own.contentsOf(refOf(local, indexed));
  for (const value of stored.keys())
    run.check(found.has(value) || finished.has(value), `${value} is missing in the forced queue`);
}

/** Messages fall due before, during and after the promotion. A lost one makes the simulation time out. */
function* movedDelays(moving: Moving): Task {
  const { source, own, topic } = moving;
  const { run, cluster } = own;
  const confirmed: string[] = [];
  for (let count = 0; count < 60; count++)
    confirmed.push(...(yield* source.publish(topic, 1, { deliverAt: run.now + run.random.below(30_000) })));
  yield* cluster.sleep(3_000, 15_000);
  const local = yield* promote(moving, { idleMs: 1_000 });
  for (;;) {
    yield* cluster.sleep(2_000);
    const arrived = yield* own.contentsOf(local);
    if (run.stopping && confirmed.every((value) => arrived.has(value)))
      return run.mark('standby: delayed message', confirmed.length);
  }
}
