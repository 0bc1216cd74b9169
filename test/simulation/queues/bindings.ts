/**
 * Binds and unbinds queues around publishes. Checks that a confirmed message reaches every queue bound during its whole
 * publish, and no queue bound after its confirm. The queues are read only at the end, long after their records have
 * passed retention, so the messages also have to survive relocation.
 */
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Broker } from './broker.ts';

export function* bindingWorkload(broker: Broker, topic: Topic): Task {
  const { cluster } = broker;
  const scope = topic.name;
  // Keeps the topic routed between bindings, without holding on to its records.
  const sink = { name: 'sink', scope };
  yield* broker.call({ call: 'declareQueue', queue: sink, settings: { lengthMax: 0 } });
  yield* broker.call({ call: 'bind', queue: sink, topic: topic.id });
  const rounds: { queue: QueueRef; before: string[]; during: string[] }[] = [];
  while (!broker.run.stopping) {
    const queue = { name: `${scope}-${rounds.length}`, scope };
    yield* broker.call({ call: 'declareQueue', queue });
    const before = yield* broker.publish(topic, 40);
    yield* broker.call({ call: 'bind', queue, topic: topic.id });
    const during = yield* broker.publish(topic, 2);
    yield* broker.call({ call: 'unbind', queue, topic: topic.id });
    rounds.push({ queue, before, during });
    yield* cluster.sleep(0, 1_000);
  }
  for (const { queue, before, during } of rounds) {
    const contents = yield* broker.contentsOf(queue);
    if (before.some((value) => contents.has(value)))
      cluster.violate(`${queue.name} has a message that was confirmed before the bind`);
    if (during.some((value) => !contents.has(value)))
      cluster.violate(`${queue.name} lacks a message that was published while it was bound`);
  }
  broker.run.mark('queues: message routed by a binding', rounds.flatMap(({ during }) => during).length);
}

/** Recreates a bound topic. Its queues share a coordinator, and each must get the new topic's messages once. */
export function* recreationWorkload(broker: Broker, first: Topic): Task {
  const { cluster, run } = broker;
  const { name } = first;
  const queues = ['a', 'b'].map((suffix) => ({ name: `${name}-${suffix}`, scope: name }));
  for (const queue of queues) {
    yield* broker.call({ call: 'declareQueue', queue });
    yield* broker.call({ call: 'bind', queue, topic: first.id });
  }
  yield* cluster.sleep(0, 20_000);
  // The deletion has one attempt, and a standalone node is down for much of the run.
  while (!cluster.nodes.every(({ up }) => up)) yield* cluster.sleep(200);
  const topic = yield* broker.recreateTopic(name);
  if (topic === null) return;
  const confirmed = yield* run.retry(function* () {
    const values = yield* broker.publish(topic, 2);
    return values.length > 0 ? values : null;
  });
  while (!run.stopping) yield* cluster.sleep(1_000);
  for (const queue of queues) {
    // Waits until the coordinator knows the topic. A new binding would start after the messages.
    yield* broker.call({ call: 'bind', queue, topic: topic.id });
    const contents = yield* broker.contentsOf(queue);
    if (confirmed.some((value) => !contents.has(value)))
      cluster.violate(`${queue.name} lacks a message of its recreated topic`);
  }
  run.mark('queues: recreated topic');
}
