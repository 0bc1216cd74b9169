/** A cluster keeps exactly the latest finished jobs while its nodes crash, without any lookup by a client. */
import test from 'ava';
import { id, type PartitionId, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { resultsTopicOf } from '../../../src/model/queues/job.ts';
import { deadLetterTopicOf } from '../../../src/model/queues/named-queue.ts';
import type { QueueSettings } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Broker, textOf } from '../queues/broker.ts';

const queue = { name: 'jobs' };
const [COMPLETED_MAX, FAILED_MAX] = [25, 4];
const AGE_MS = 600_000;

for (const seed of [1, 2, 3])
  test.serial(`the limits on finished jobs hold across crashes, with seed ${seed}`, (t) => {
    const cluster = new SimulatedCluster({ seed });
    const broker = new Broker(new Run(cluster));
    const settle = (): Task => waitFor(() => cluster.problems.length === 0);
    function* waitFor(condition: () => boolean): Task {
      while (!condition()) yield* cluster.sleep(200);
    }
    function* define(topic: Topic, settings: Partial<QueueSettings>): Task {
      const client = cluster.client('admin');
      yield* cluster.call(client, { call: 'defineQueue', ...queue, create: 'native', topics: [topic.id], settings });
      client.leave(false);
    }
    /** Crashes the topic's leader, or any node. */
    function* crash(topic?: Topic): Task {
      const leader = topic && cluster.state.groupOf(topic.partitions[0] as PartitionId)?.leader;
      const node = cluster.nodes.find((one) => one.id === leader) ?? cluster.pick(cluster.nodes);
      node.crash('power');
      yield* cluster.sleep(500, 6_000);
      cluster.start(node);
      yield* settle();
    }
    function* work(): Task<number> {
      const { messages } = yield* broker.call({ call: 'acquire', queue, messagesMax: 20, bytesMax: MIB, waitMs: 500 });
      const settlements = messages.map(({ position, leaseId }) => ({
        ...{ first: position, last: position, leaseId },
        action: position % 3 === 0 ? ('reject' as const) : ('ack' as const),
      }));
      yield* broker.attempt({ call: 'settle', queue, settlements });
      return messages.length;
    }
    /** Peeking does not trim. */
    function* kept({ name, id: topic }: Topic): Task<string[]> {
      const outcomes = { name, topic, partition: id<PartitionIndex>(0) };
      return (yield* broker.call({ call: 'peekQueue', queue: outcomes, from: 0, messagesMax: 1_000 })).messages.map(
        textOf,
      );
    }
    function* steps(): Task {
      yield* settle();
      const topic = yield* broker.createTopic(queue.name, { keyIndex: true });
      const results = yield* broker.createTopic(resultsTopicOf(queue.name), { keyIndex: true }, 3);
      const deadLetters = yield* broker.createTopic(deadLetterTopicOf(queue.name), { keyIndex: true });
      const limits = { keepCompletedMax: COMPLETED_MAX, keepFailedMax: FAILED_MAX, keepFailedMs: AGE_MS };
      yield* define(topic, { jobs: true, leaseMs: 1_500, deliveriesMax: -1, ...limits });
      for (let round = 0; round < 6; round++) {
        while ((yield* broker.publish(topic, 12)).length === 0) yield* cluster.sleep(100);
        yield* work();
        yield* cluster.sleep(0, 1_500);
        yield* crash(round % 2 === 0 ? results : undefined);
      }
      while ((yield* broker.messagesOf(queue)).length > 0) yield* work();
      yield* crash();
      yield* cluster.sleep(15_000);
      const completed = yield* broker.messagesOf(results);
      t.true(completed.length > COMPLETED_MAX);
      const latest = completed.slice(-COMPLETED_MAX);
      t.deepEqual(yield* kept(results), latest.map(textOf));
      t.deepEqual(yield* kept(deadLetters), (yield* broker.messagesOf(deadLetters)).slice(-FAILED_MAX).map(textOf));

      yield* define(topic, { keepFailedMs: 1 });
      yield* crash();
      yield* cluster.sleep(15_000);
      t.deepEqual([yield* kept(deadLetters), (yield* kept(results)).length], [[], COMPLETED_MAX]);
    }
    cluster.runUntil(cluster.spawn(steps()), AGE_MS, 'the steps');
    t.deepEqual(cluster.violations, []);
  });

test.serial('the record of kept results does not hold back the retention of their topic', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, standalone: true });
  function* steps(): Task {
    while (cluster.problems.length > 0) yield* cluster.sleep(200);
    const broker = new Broker(new Run(cluster));
    const settings = { keepUnconsumed: true, retentionMs: 60_000, segmentMs: 60_000 };
    const results = yield* broker.createTopic(resultsTopicOf(queue.name), settings);
    const place = { topic: results.id, partition: id<PartitionIndex>(0) };
    yield* broker.call({ call: 'declareQueue', queue: { name: results.name, ...place } });
    t.is((yield* broker.publish(results, 5)).length, 5);
    yield* cluster.sleep(900_000);
    const { parts } = yield* cluster.call(cluster.client('admin'), {
      call: 'offsets',
      parts: [{ ...place, at: 'begin' }],
    });
    t.like(parts, [{ offset: 5 }]);
  }
  cluster.runUntil(cluster.spawn(steps()), 1_000_000, 'the steps');
});
