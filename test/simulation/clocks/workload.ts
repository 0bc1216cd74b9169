/** The clock workload: whatever the wall clocks do, nothing expires or is due early, and no timer stalls. */
import { crc32c } from '../../../src/client/checksum.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { Delivery, QueueRef } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { CLOCK_FAULTS } from '../../../src/testing/simulation/clock-faults.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { Link, persistent } from '../mqtt/client.ts';
import { mqtt } from '../mqtt/workload.ts';
import { Broker, textOf } from '../queues/broker.ts';

/** Much longer than a run, and shorter than most steps. */
const LIFETIME_MS = 3_600_000;
/** Nodes may differ by this much, because the broker follows small steps at once. */
const SLACK_MS = 2_000;
/** Covers the last return of the clocks, and the step that follows it. */
const SETTLED_MS = 5_000;

export const clocks: ClusterWorkload = {
  name: 'clocks',
  settings: mqtt.settings ?? {},
  listeners: mqtt.listeners ?? [],
  actors: /^(clock-keeper|queue-coordinator\/|scheduler\/)/,
  crashPoints: {},
  stepWaitMs: 1_000,
  marks: [
    'clocks: followed step',
    'clocks: kept message',
    'clocks: kept lease',
    'clocks: delayed message',
    'clocks: resumed session',
  ],
  *start(run) {
    const broker = new Broker(run);
    return {
      steps: countSteps(run),
      'a lasting step': lastingStep(run),
      'expiring messages': expiry(
        broker,
        yield* broker.createTopic('expiring', { retentionMs: LIFETIME_MS, segmentMs: 1_000 }),
      ),
      'long leases': longLeases(broker, yield* broker.createTopic('held')),
      'short leases': shortLeases(broker, yield* broker.createTopic('abandoned')),
      'delayed messages': delays(broker, yield* broker.createTopic('delayed')),
      'repeating messages': repeats(broker, yield* broker.createTopic('repeating')),
      'offline sessions': sessions(run),
    };
  },
};

function batchOf(value: string): Uint8Array {
  const builder = new BatchBuilder(0);
  builder.add(0, null, value);
  return builder.finish(crc32c);
}

/** Runs `step` until the faults have ended and the clocks have settled. */
function* repeatedly(run: Run, pauseMsMax: number, step: () => Task<unknown>): Task {
  for (let end = Infinity; run.now < end; yield* run.cluster.sleep(0, pauseMsMax)) {
    yield* step();
    if (run.stopping) end = Math.min(end, run.now + SETTLED_MS);
  }
}

/** The drawn faults are often too short for a cluster to follow their step. */
function* lastingStep(run: Run): Task {
  const { cluster } = run;
  yield* cluster.sleep(500, 3_000);
  const undo = CLOCK_FAULTS['clock-step'](cluster);
  while (!run.stopping && cluster.nodes.every((node) => node.total('clock_steps') === 0)) yield* cluster.sleep(500);
  undo();
}

function* countSteps(run: Run): Task {
  let steps = 0;
  yield* repeatedly(run, 500, function* () {
    steps = Math.max(steps, ...run.cluster.nodes.map((node) => node.total('clock_steps')));
    yield* run.cluster.sleep(1);
  });
  run.mark('clocks: followed step', steps);
  yield* run.expectAll('these nodes have a wrong time', () =>
    run.cluster.nodes.filter(({ time }) => Math.abs(time.now() - run.now) > SLACK_MS).map(({ name }) => name),
  );
}

function* declare(broker: Broker, topic: Topic, settings: object): Task<QueueRef> {
  const queue = { name: topic.name };
  yield* broker.call({ call: 'declareQueue', queue, settings });
  yield* broker.call({ call: 'bind', queue, topic: topic.id });
  return queue;
}

function* expiry(broker: Broker, topic: Topic): Task {
  const { run } = broker;
  const queue = yield* declare(broker, topic, { messageTtlMs: LIFETIME_MS });
  const confirmed: string[] = [];
  yield* repeatedly(run, 1_000, function* () {
    confirmed.push(...(yield* broker.publish(topic, 1)));
  });
  for (const [source, cause] of [
    [topic, 'retention'],
    [queue, 'the time to live'],
  ] as const) {
    const kept = yield* broker.contentsOf(source);
    const lost = confirmed.filter((value) => !kept.has(value));
    run.check(lost.length === 0, `${cause} has removed ${lost.slice(0, 10).join(', ')} early`);
  }
  run.mark('clocks: kept message', confirmed.length);
}

const acquire = (broker: Broker, queue: QueueRef) =>
  broker.attempt({ call: 'acquire', queue, messagesMax: 10, bytesMax: MIB, waitMs: 500 });

/** A worker holds its messages to the end, so none may come twice. */
function* longLeases(broker: Broker, topic: Topic): Task {
  const { run } = broker;
  const queue = yield* declare(broker, topic, { leaseMs: LIFETIME_MS });
  yield* repeatedly(run, 1_500, function* () {
    yield* broker.publish(topic, 1);
    for (const message of (yield* acquire(broker, queue))?.messages ?? []) {
      run.check(message.deliveryCount === 1, `the lease on ${textOf(message)} has ended early`);
      run.mark('clocks: kept lease');
    }
  });
}

/** A worker abandons each message once, and must get it again. A stall makes the simulation time out. */
function* shortLeases(broker: Broker, topic: Topic): Task {
  const queue = yield* declare(broker, topic, { leaseMs: 2_000, deliveriesMax: -1 });
  const ack = ({ position, leaseId }: Delivery) => ({
    first: position,
    last: position,
    leaseId,
    action: 'ack' as const,
  });
  function* work(): Task {
    const repeated = (yield* acquire(broker, queue))?.messages.filter(({ deliveryCount }) => deliveryCount > 1) ?? [];
    if (repeated.length > 0) yield* broker.attempt({ call: 'settle', queue, settlements: repeated.map(ack) });
  }
  yield* repeatedly(broker.run, 1_000, function* () {
    yield* broker.publish(topic, 1);
    yield* work();
  });
  for (; ; yield* work()) {
    const { ready, leased } = (yield* broker.call({ call: 'describeQueue', queue })).report;
    if (ready + leased === 0) return;
  }
}

/** Each value is the time before which it must not arrive. A stall makes the simulation time out. */
function* delays(broker: Broker, topic: Topic): Task {
  const { run, cluster } = broker;
  const client = cluster.client('delays');
  const place = { topic: topic.id, partition: id<PartitionIndex>(0) };
  let sent = 0;
  function* countArrived(): Task<number> {
    const arrived = [...(yield* broker.contentsOf(topic)).keys()];
    for (const value of arrived)
      run.check(
        Number.parseInt(value, 10) <= run.now + SLACK_MS,
        `the delayed message ${value} has arrived by ${run.now}`,
      );
    return arrived.length;
  }
  yield* repeatedly(run, 1_500, function* () {
    const delayMs = run.random.below(12_000);
    const token = `${run.now + delayMs}-${sent++}`;
    yield* cluster.call(client, {
      call: 'schedule',
      ...place,
      batch: batchOf(token),
      times: [delayMs],
      relative: true,
      token,
    });
    yield* countArrived();
  });
  while ((yield* countArrived()) < sent) yield* cluster.sleep(1_000);
  run.mark('clocks: delayed message', sent);
}

/** A stall makes the simulation time out. */
function* repeats(broker: Broker, topic: Topic): Task {
  const { run, cluster } = broker;
  const client = cluster.client('repeats');
  const timing = run.random.chance(0.5) ? { everyMs: 1_000 } : { cron: '* * * * * *' };
  const startedAt = run.now;
  const repeat = { topic: topic.id, name: 'tick' };
  yield* cluster.call(client, { call: 'repeat', ...repeat, ...timing, catchUpMs: LIFETIME_MS, batch: batchOf('tick') });
  yield* repeatedly(run, 1_000, () => cluster.sleep(1));
  const before = (yield* broker.messagesOf(topic)).length;
  const seconds = (run.now - startedAt) / 1_000;
  run.check(before <= 1.5 * seconds, `${before} ticks have come in ${seconds} s`);
  while ((yield* broker.messagesOf(topic)).length < before + 2) yield* cluster.sleep(1_000);
  yield* cluster.pipeline(client, [{ call: 'removeRepeat', ...repeat }]);
}

function* sessions(run: Run): Task {
  let exists = false;
  yield* repeatedly(run, 5_000, function* () {
    const link = new Link(run, persistent('device'));
    if (yield* link.accepted()) {
      run.check(link.sessionPresent === true || !exists, 'the session has expired early');
      if (exists) run.mark('clocks: resumed session');
      exists = true;
    }
    link.connection.close();
  });
}
