/**
 * Steps of a job queue and its scheduler that arrive late or never. Random faults seldom get these orders. Jobs wait
 * in a scheduler only if an earlier release has stored them there.
 */
import test, { type ExecutionContext } from 'ava';
import { SchedulerCalls } from '../../../actors/scheduler/calls.ts';
import { Tenure } from '../../../actors/scheduler/tenure.ts';
import { shortCrc32c } from '../../../src/base/crc.ts';
import { id } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { JOB, RESULT_PARTITIONS } from '../../../src/model/queues/job.ts';
import type { Delivery } from '../../../src/model/queues/queue.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import type { SchedulingRequest } from '../../../src/requests/calls/scheduling.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Broker, textOf } from '../queues/broker.ts';
import { contentOf, createJobQueue, queue } from './jobs.ts';

const HOUR_MS = 3_600_000;

/** Holds back the scheduler's next request of a kind. The result lets it arrive before the following request. */
function holdBack(t: ExecutionContext, call: SchedulingRequest['call']): () => void {
  const { serve } = SchedulerCalls.prototype;
  let held: Parameters<typeof serve> | undefined;
  let isDue = false;
  t.teardown(() => Object.assign(SchedulerCalls.prototype, { serve }));
  SchedulerCalls.prototype.serve = function (...request) {
    if (isDue && held !== undefined) serve.apply(this, held);
    isDue = false;
    if (held === undefined && request[0].call === call) held = request;
    else serve.apply(this, request);
  };
  return () => {
    t.truthy(held);
    isDue = true;
  };
}

function* setUp(cluster: SimulatedCluster) {
  const broker = new Broker(new Run(cluster));
  const { topic, results } = yield* createJobQueue(broker);
  /** Each token starts with the letter that is its job's id. */
  const addition = (tokens: readonly string[], delayMs: number) => ({
    call: 'addJobs' as const,
    queue,
    topic: topic.id,
    messages: tokens.map((token) => contentOf({ id: token.charAt(0), token })),
    delaysMs: tokens.map(() => delayMs),
  });
  function* unfinished(...ids: string[]): Task<string[]> {
    return (yield* broker.call({ call: 'findJobs', queue, ids })).messages.map(textOf);
  }
  function* cancelled(): Task<string[]> {
    return (yield* broker.messagesOf(results, RESULT_PARTITIONS.cancelled)).map(textOf);
  }
  function crashCoordinators(): void {
    for (const cell of cluster.nodes.flatMap(({ shards }) =>
      shards.flatMap(({ router }) => [...router.cells.values()]),
    ))
      if (cell.context !== null && cell.name.startsWith('queue-coordinator/'))
        cell.crashed(new Error('injected crash'), 'injected');
  }
  /** Stores a delayed job as 0.3.0 did, and makes the queue load its state as after an upgrade. */
  function* storeInScheduler(token: string, delayMs: number): Task {
    const { key, value, headers } = contentOf({ id: token.charAt(0), token });
    const builder = new BatchBuilder();
    builder.add(0, key, value, headers);
    const batch = builder.finish((bytes, seed = 0) => shortCrc32c(bytes, 0, bytes.length, seed) >>> 0);
    yield* cluster.call(cluster.client('old'), {
      call: 'schedule',
      topic: topic.id,
      partition: id(0),
      batch,
      times: [delayMs],
      relative: true,
    });
    crashCoordinators();
    yield* cluster.sleep(1_000);
  }
  return { cluster, broker, topic, storeInScheduler, addition, unfinished, cancelled, crashCoordinators };
}

type Fixture = ReturnType<typeof setUp> extends Task<infer Value> ? Value : never;

function simulated(title: string, steps: (t: ExecutionContext, fixture: Fixture) => Task): void {
  test.serial(title, (t) => {
    const cluster = new SimulatedCluster({ seed: 1, standalone: true });
    function* run(): Task {
      yield* steps(t, yield* setUp(cluster));
    }
    cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node');
    cluster.runUntil(cluster.spawn(run()), 60_000, 'the steps');
    t.deepEqual(cluster.violations, []);
  });
}

const cancellation = { call: 'changeMessage', queue, action: 'cancel', id: 'a' } as const;

simulated('a repeated request does not bring back a job that was cancelled during its delay', function* (t, fixture) {
  const { broker, addition, unfinished } = fixture;
  yield* broker.call(addition(['a1', 'b1'], HOUR_MS));
  yield* broker.call(cancellation);
  t.like(yield* broker.call(addition(['a1', 'b1'], HOUR_MS)), { added: [true, true] });
  t.deepEqual(yield* unfinished('a', 'b'), ['b1']);
});

simulated(
  'a job in a scheduler keeps its id in use',
  function* (t, { broker, addition, unfinished, storeInScheduler }) {
    yield* storeInScheduler('a1', HOUR_MS);
    t.like(yield* broker.call(addition(['a2'], 0)), { added: [false] });
    t.deepEqual(yield* unfinished('a'), ['a1']);
  },
);

for (const step of ['reschedule', 'cancelScheduled'] as const)
  simulated(`a lookup finishes a cancellation that was interrupted at ${step}`, function* (t, fixture) {
    const { cluster, broker, unfinished, cancelled } = fixture;
    yield* fixture.storeInScheduler('a1', 20_000);
    const release = holdBack(t, step);
    t.is(yield* broker.attempt(cancellation), null);
    fixture.crashCoordinators();
    if (step === 'reschedule') release();
    while ((yield* unfinished('a')).length > 0) yield* cluster.sleep(1_000);
    t.deepEqual(yield* cancelled(), ['a1']);
  });

simulated('a finished job is not delayed again while its scheduler waits for the append', function* (t, fixture) {
  const { broker, topic, unfinished } = fixture;
  const { ask } = Tenure.prototype;
  t.teardown(() => Object.assign(Tenure.prototype, { ask }));
  Tenure.prototype.ask = function (log, make, then) {
    ask.call(this, log, make, topic.partitions.includes(log) ? () => {} : (then as never));
  };
  yield* fixture.storeInScheduler('a1', 2_000);
  const { messages } = yield* broker.call({ call: 'acquire', queue, messagesMax: 1, bytesMax: MIB, waitMs: 2_000 });
  const acks = messages.map(({ position, leaseId }) => ({
    first: position,
    last: position,
    leaseId,
    action: 'ack' as const,
  }));
  yield* broker.call({ call: 'settle', queue, settlements: acks });
  t.deepEqual([messages.map(textOf), yield* unfinished('a')], [['a1'], []]);
});

for (const action of ['ack', 'reject', 'cancel'] as const)
  simulated(`a request that is repeated after a dropped duplicate and ${action} adds no job`, function* (t, fixture) {
    const { cluster, broker, topic, addition, unfinished } = fixture;
    yield* broker.call(addition(['a1'], 0));
    const { messages } = yield* broker.call({ call: 'acquire', queue, messagesMax: 1, bytesMax: MIB, waitMs: 2_000 });
    const { position, leaseId, partition } = messages[0] as Delivery;
    const duplicate = contentOf({ id: 'a', token: 'a2' });
    const headers = duplicate.headers.filter(({ key }) => key !== JOB.token);
    yield* broker.send([{ ...duplicate, topic: topic.id, partition, headers }]);
    yield* cluster.sleep(500);
    if (action === 'cancel') yield* broker.call(cancellation);
    const settlement = { first: position, last: position, leaseId, action: action === 'cancel' ? 'ack' : action };
    yield* broker.call({ call: 'settle', queue, settlements: [settlement] });
    for (const pauseMs of [0, 1_000]) {
      yield* cluster.sleep(pauseMs);
      t.like(yield* broker.call(addition(['a1'], 0)), { added: [true] });
    }
    t.deepEqual(yield* unfinished('a'), []);
    yield* broker.call(addition(['a3'], 0));
    t.deepEqual(yield* unfinished('a'), ['a3']);
  });
