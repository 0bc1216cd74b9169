/** In a simulated cluster under faults, scheduled messages arrive exactly once and never early. */

import test from 'ava';
import { partitionAddress } from '../../actors/partition/contract.ts';
import { schedulerOf } from '../../actors/scheduler/contract.ts';
import { crc32c } from '../../src/client/checksum.ts';
import { id, type Offset, SCHEDULER_PARTITIONS } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import { HELD, type ScheduleHandle } from '../../src/model/queues/schedule.ts';
import { BATCH_HEADER_BYTES, batchesIn, readNextOffset } from '../../src/records/batch.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import { Records } from '../../src/records/record.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import type { SimulatedClient } from '../../src/testing/simulation/client.ts';
import { SimulatedCluster, type Task } from '../../src/testing/simulation/cluster.ts';
import { injectFaults, SIMULATED_FAULTS } from '../../src/testing/simulation/faults.ts';
import { seededShards } from '../../src/testing/simulation/shards.ts';
import { sized } from '../support/long.ts';
import { seedsUpTo } from '../support/seeds.ts';

/** A cancellation whose response was lost allows both 0 and 1 deliveries. */
interface Expectation {
  readonly notBefore: number;
  readonly deliveries: readonly number[];
}

class Workload {
  readonly cluster: SimulatedCluster;
  readonly client: SimulatedClient;
  readonly expected = new Map<string, Expectation>();
  place: TopicIdPartition = { topic: id(0), partition: id(0) };

  constructor(seed: number, nodes: number) {
    this.cluster = new SimulatedCluster({ seed, nodes, shards: seededShards() });
    this.client = this.cluster.client('scheduling');
    this.cluster.runUntil(() => this.cluster.problems.length === 0, 60_000, 'the cluster');
    this.finish(this.#createTopic());
  }

  finish(task: Task<unknown>): void {
    this.cluster.runUntil(this.cluster.spawn(task), 180_000, 'the workload');
  }

  *schedule(time: number, value: Uint8Array | null = null): Task<{ key: string; handle: ScheduleHandle }> {
    const key = `message-${this.expected.size}`;
    this.expected.set(key, { notBefore: time, deliveries: [1] });
    const builder = new BatchBuilder(0);
    builder.add(0, key, value);
    const { handles } = yield* this.cluster.call(this.client, {
      call: 'schedule',
      ...this.place,
      batch: builder.finish(crc32c),
      times: [time],
      token: key,
    });
    return { key, handle: handles[0] as ScheduleHandle };
  }

  *cancel(key: string, handle: ScheduleHandle): Task {
    const [cancelled] = yield* this.cluster.pipeline(this.client, [{ call: 'cancelScheduled', ...handle }]);
    this.expected.set(key, { notBefore: handle.deliverAt, deliveries: cancelled ? [0] : [0, 1] });
  }

  *reschedule(key: string, handle: ScheduleHandle, to: number): Task {
    const [moved] = yield* this.cluster.pipeline(this.client, [{ call: 'reschedule', ...handle, to }]);
    this.expected.set(key, { notBefore: moved ? to : Math.min(to, handle.deliverAt), deliveries: [1] });
  }

  *runUntil(isDone: () => boolean): Task {
    const { clock, random } = this.cluster.world;
    while (!isDone()) {
      const { key, handle } = yield* this.schedule(clock.now() + random.below(3_000));
      yield* this.cluster.sleep(0, 80);
      if (random.chance(0.15)) yield* this.cancel(key, handle);
      else if (random.chance(0.2)) yield* this.reschedule(key, handle, clock.now() + random.below(3_000));
    }
  }

  /** Sends nothing to the scheduler, which has to resume by itself. A record's timestamp is the time of its move. */
  *verify(): Task {
    const { cluster } = this;
    const arrivals = new Map<string, number[]>();
    yield* cluster.sleep(15_000);
    for (let offset = id<Offset>(0), isAtEnd = false; !isAtEnd; ) {
      const previous = offset;
      const add = [{ ...this.place, offset, bytesMax: MIB }];
      const { parts } = yield* cluster.call(this.client, {
        call: 'fetch',
        session: 0,
        add,
        drop: [],
        bytesMin: 1,
        bytesMax: MIB,
        waitMs: 1_000,
      });
      for (const batch of parts.flatMap(({ bytes }) => [...batchesIn(bytes)])) {
        const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
        while (!records.control && records.next()) {
          const key = Buffer.from(records.key ?? []).toString();
          arrivals.set(key, [...(arrivals.get(key) ?? []), records.timestamp]);
        }
        offset = readNextOffset(batch);
      }
      // A read that finds damaged records fails until another replica has repaired them.
      const mustRetry = parts.some(({ fault }) => fault?.retryable);
      if (mustRetry) yield* cluster.sleep(100);
      isAtEnd = offset === previous && !mustRetry;
    }
    for (const [key, { notBefore, deliveries }] of this.expected) {
      const times = arrivals.get(key) ?? [];
      if (!deliveries.includes(times.length)) cluster.violate(`${key} arrived ${times.length} times`);
      if (times.some((time) => time < notBefore)) cluster.violate(`${key} arrived early`);
    }
  }

  *#createTopic(): Task {
    const { topic } = yield* this.cluster.call(this.client, {
      call: 'createTopic',
      name: 'due',
      partitions: 1,
      settings: {},
    });
    this.place = { ...this.place, topic: topic.id };
  }
}

for (const seed of seedsUpTo(sized(1, 40)))
  test(`scheduled messages arrive exactly once and never early under faults, seed ${seed}`, (t) => {
    const workload = new Workload(seed, 3);
    const { cluster } = workload;
    workload.finish(workload.runUntil(() => workload.expected.size >= 30));
    workload.finish(workload.runUntil(cluster.spawn(injectFaults(cluster, SIMULATED_FAULTS, 20_000))));
    for (const node of cluster.nodes) node.crash('power');
    for (const node of cluster.nodes) cluster.start(node);
    workload.finish(workload.verify());
    t.deepEqual(cluster.violations, []);
  });

test('a distant message does not pin the payload log, and keeps its handle when it is relocated', (t) => {
  const workload = new Workload(1, 1);
  const { cluster } = workload;
  const node = cluster.pick(cluster.nodes);
  const payloads = partitionAddress(node.id, id(schedulerOf(workload.place) + SCHEDULER_PARTITIONS));
  function* run(): Task {
    const held = yield* workload.schedule(HELD);
    for (let count = 0; count < 35; count++) {
      const { key, handle } = yield* workload.schedule(HELD, new Uint8Array(1_000_000));
      yield* workload.cancel(key, handle);
    }
    yield* cluster.sleep(35_000);
    node.ask(payloads, { type: 'describe', request: 0 }, (log) => t.true('begin' in log && Number(log.begin) > 35));
    yield* workload.reschedule(held.key, held.handle, 0);
    yield* workload.verify();
  }
  t.plan(2);
  workload.finish(run());
  t.deepEqual(cluster.violations, []);
});
