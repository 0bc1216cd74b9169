/** Scripted steps and skews of the clocks, with the real time that the broker waits before it follows a step. */
import test, { type ExecutionContext } from 'ava';
import { crc32c } from '../../../src/client/checksum.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { JOB } from '../../../src/model/queues/job.ts';
import type { Delivery, QueueRef } from '../../../src/model/queues/queue.ts';
import { REPEAT_HEADER } from '../../../src/model/queues/repeat.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { headerNumber, PROPERTY, textHeader } from '../../../src/records/properties.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Channel } from '../amqp/client.ts';
import { amqp } from '../amqp/workload.ts';
import { Run } from '../cluster/run.ts';
import { SlowDevice } from '../disks/device.ts';
import { Link, persistent } from '../mqtt/client.ts';
import { mqtt } from '../mqtt/workload.ts';
import { Broker, textOf } from '../queues/broker.ts';
import { Client as RocketmqClient } from '../rocketmq/client.ts';
import { rocketmq } from '../rocketmq/workload.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const FOLLOWED_MS = 2 * MINUTE + 3_000;

function batchOf(timestamp = 0): Uint8Array {
  const builder = new BatchBuilder(0);
  builder.add(timestamp, null, 'x');
  return builder.finish(crc32c);
}

class Scene {
  readonly cluster: SimulatedCluster;
  readonly broker: Broker;
  readonly #t: ExecutionContext;

  /** @param errors of each node's clock at its first start. */
  constructor(t: ExecutionContext, ...errors: number[]) {
    this.#t = t;
    const nodes = errors.length;
    this.cluster = new SimulatedCluster({ seed: 1, standalone: nodes === 1, nodes, shards: () => this.shards });
    this.broker = new Broker(new Run(this.cluster));
    for (const [index, node] of this.cluster.nodes.entries()) {
      node.wipe();
      node.clockErrorMs = errors[index] as number;
    }
    this.start();
  }

  protected get shards(): number {
    return 1;
  }

  get node(): SimulatedNode {
    return this.cluster.nodes[0] as SimulatedNode;
  }

  /** What the first node's machine shows, and so do the clients on it. */
  get wall(): number {
    return Math.floor(this.cluster.world.clock.now() + this.node.clockErrorMs);
  }

  /** How far each running node's time is from the true time, in whole seconds. */
  get errors(): number[] {
    const now = this.cluster.world.clock.now();
    return this.cluster.nodes.filter(({ up }) => up).map(({ time }) => Math.round((time.now() - now) / 1_000) + 0);
  }

  start(): void {
    for (const node of this.cluster.nodes) this.cluster.start(node);
    this.cluster.runUntil(() => this.cluster.problems.length === 0, MINUTE, 'the start');
  }

  do<T>(task: Task<T>): T {
    let result: T | undefined;
    function* keep(): Task {
      result = yield* task;
    }
    this.cluster.runUntil(this.cluster.spawn(keep()), MINUTE, 'a request');
    this.#t.deepEqual(this.cluster.violations, []);
    return result as T;
  }

  wait(ms: number): void {
    this.cluster.world.clock.advance(ms);
  }

  step(ms: number): void {
    for (const node of this.cluster.nodes) node.clockErrorMs += ms;
  }

  /** Moves the first node's clock and time at once, and restarts it before any of its actors has noticed. */
  restartAfterStep(ms: number): void {
    this.step(ms);
    this.node.time.step(ms);
    this.node.crash('process');
    this.start();
  }

  count(topic: Topic): number {
    return this.do(this.broker.messagesOf(topic)).length;
  }

  schedule(topic: Topic, time: number, relative = true) {
    const place = { topic: topic.id, partition: id<PartitionIndex>(0) };
    const request = { call: 'schedule', ...place, batch: batchOf(), times: [time], relative } as const;
    return this.do(this.cluster.call(this.cluster.client('test'), request)).handles[0] ?? this.#t.fail('no handle');
  }

  /**
   * Returns the function that tells how often a message has been delivered, after it was leased once.
   * @param then runs while the message is leased.
   */
  lease(leaseMs: number, then?: (queue: QueueRef, message: Delivery) => Task<unknown>): () => number {
    const topic = this.do(this.broker.createTopic('jobs'));
    const queue = { name: 'jobs', topic: topic.id, partition: id<PartitionIndex>(0) };
    this.do(this.broker.call({ call: 'declareQueue', queue, settings: { leaseMs } }));
    this.do(this.broker.publish(topic, 1));
    const deliveries: Delivery[] = [];
    const acquire = (waitMs: number): number => {
      const { messages } = this.do(this.broker.call({ call: 'acquire', queue, messagesMax: 1, bytesMax: MIB, waitMs }));
      return deliveries.push(...messages);
    };
    this.#t.is(acquire(1_000), 1);
    if (then !== undefined) this.do(then(queue, deliveries[0] as Delivery));
    return () => acquire(200);
  }
}

/** Three shards on each node, and disks that take 20 ms. */
class SlowScene extends Scene {
  protected override get shards(): number {
    return 3;
  }

  override start(): void {
    for (const { name } of this.cluster.nodes)
      this.cluster.world.disk(name).device = Object.assign(new SlowDevice(), { delayMs: 20 });
    super.start();
  }
}

for (const [direction, stepMs] of [
  ['forward', DAY],
  ['back', -DAY],
] as const) {
  test(`a step ${direction} is followed after two minutes, and timers keep their remaining time`, (t) => {
    const scene = new Scene(t, 0);
    const [delayed, ticks] = [
      scene.do(scene.broker.createTopic('delayed')),
      scene.do(scene.broker.createTopic('ticks')),
    ];
    const client = scene.cluster.client('test');
    const deliveries = scene.lease(3 * MINUTE);
    const [cancelled] = [scene.schedule(delayed, 3 * MINUTE), scene.schedule(delayed, 3 * MINUTE)];
    for (const timing of [{ everyMs: 10_000 }, { cron: '*/10 * * * * *' }]) {
      const name = Object.keys(timing).join();
      scene.do(
        scene.cluster.call(client, {
          call: 'repeat',
          topic: ticks.id,
          name,
          ...timing,
          catchUpMs: HOUR,
          batch: batchOf(),
        }),
      );
    }
    scene.step(stepMs);
    scene.wait(MINUTE);
    t.deepEqual([scene.errors, scene.node.gauge('clock_skew_seconds')], [[0], stepMs / 1_000]);
    scene.wait(110_000);
    t.deepEqual([scene.errors, scene.node.gauge('clock_skew_seconds')], [[stepMs / 1_000], 0]);
    t.deepEqual([deliveries(), scene.count(delayed)], [1, 0]);
    scene.node.crash('process');
    scene.start();
    scene.do(scene.cluster.call(client, { call: 'cancelScheduled', ...cancelled }));
    scene.wait(15_000);
    t.is(scene.count(delayed), 1);
    const count = scene.count(ticks);
    t.true(count >= 2 * 18 && count <= 2 * 19 + 1, `${count} ticks`);
    scene.wait(MINUTE);
    t.is(deliveries(), 2);
  });

  test(`a scheduler that was not running during a step ${direction} catches up with it`, (t) => {
    const scene = new Scene(t, 0);
    const topic = scene.do(scene.broker.createTopic('delayed'));
    scene.schedule(topic, 10_000);
    scene.restartAfterStep(stepMs);
    scene.wait(5_000);
    t.is(scene.count(topic), 0);
    scene.wait(10_000);
    t.is(scene.count(topic), 1);
  });

  test(`a retry delay keeps its remaining time if its coordinator was not running during a step ${direction}`, (t) => {
    const scene = new Scene(t, 0);
    const deliveries = scene.lease(MINUTE, (queue, { position, leaseId }) => {
      const nack = { first: position, last: position, leaseId, action: 'nack', delayMs: 10_000 } as const;
      return scene.broker.call({ call: 'settle', queue, settlements: [nack] });
    });
    scene.restartAfterStep(stepMs);
    scene.wait(5_000);
    t.is(deliveries(), 1);
    scene.wait(10_000);
    t.is(deliveries(), 2);
  });

  test(`a lease that had ended before a step ${direction} has still ended when its coordinator is loaded`, (t) => {
    const scene = new Scene(t, 0);
    const deliveries = scene.lease(10_000, (queue) => {
      // Timers are not told of an adjustment, so the log gets a later record while it still holds the lease.
      scene.step(MINUTE);
      scene.node.time.adjust(MINUTE);
      return scene.broker.call({ call: 'declareQueue', queue: { ...queue, name: 'other' } });
    });
    scene.restartAfterStep(stepMs);
    t.is(deliveries(), 2);
  });
}

test('records of a node that booted without a date stay for their retention time after the correction', (t) => {
  const scene = new Scene(t, -50 * 365 * DAY);
  const topic = scene.do(scene.broker.createTopic('orders', { retentionMs: 5 * MINUTE, keepUnconsumed: false }));
  scene.do(scene.broker.publish(topic, 3));
  const countAfterStart = (): number => {
    scene.node.crash('process');
    scene.start();
    scene.wait(2_000);
    return scene.count(topic);
  };
  scene.node.clockErrorMs = 0;
  scene.wait(FOLLOWED_MS);
  t.deepEqual([scene.errors, countAfterStart()], [[0], 3]);
  scene.wait(3 * MINUTE);
  t.is(countAfterStart(), 0);
});

test('a node that has lost its date keeps the time of its last run', (t) => {
  const scene = new Scene(t, 0);
  scene.node.crash('power');
  scene.step(-50 * 365 * DAY);
  scene.start();
  scene.wait(FOLLOWED_MS);
  t.deepEqual(scene.errors, [0]);
});

test('downtime does not end a lease, but counts for a delay', (t) => {
  const scene = new Scene(t, 0);
  const topic = scene.do(scene.broker.createTopic('delayed'));
  scene.schedule(topic, MINUTE);
  const deliveries = scene.lease(30_000);
  scene.node.crash('power');
  scene.wait(HOUR);
  scene.start();
  scene.wait(20_000);
  t.deepEqual([deliveries(), scene.count(topic)], [1, 1]);
  scene.wait(15_000);
  t.is(deliveries(), 2);
});

for (const errors of [
  [DAY, 0, 0],
  [-DAY, 0, 0],
  [DAY, 0, -DAY],
])
  test(`a cluster starts with the middle clock if they are off by ${errors.map((ms) => ms / DAY)} days`, (t) => {
    const scene = new Scene(t, ...errors);
    t.deepEqual(scene.errors, [0, 0, 0]);
    for (const node of scene.cluster.nodes) node.crash('power');
    scene.wait(HOUR);
    scene.start();
    scene.wait(2_000);
    t.deepEqual(scene.errors, [0, 0, 0]);
    t.deepEqual(
      scene.cluster.nodes.map((node) => 1_000 * node.gauge('clock_skew_seconds')),
      errors,
    );
  });

test('two nodes that disagree start with the earlier clock, and serve', (t) => {
  const scene = new Scene(t, 0, 0, 0);
  for (const node of scene.cluster.nodes) node.crash('power');
  scene.wait(HOUR);
  scene.node.clockErrorMs = DAY;
  for (const node of scene.cluster.nodes.slice(0, 2)) scene.cluster.start(node);
  scene.wait(15_000);
  t.deepEqual(scene.errors, [0, 0]);
  t.deepEqual(
    scene.cluster.nodes.map((node) => node.gauge('cluster_ready')),
    [1, 1, 0],
  );
});

for (const errors of [
  [DAY, 0],
  [0, DAY],
])
  test(`two nodes without a saved time take the earlier clock if they are off by ${errors.map((ms) => ms / DAY)} days`, (t) => {
    t.deepEqual(new Scene(t, ...errors).errors, [0, 0]);
  });

test('a cluster follows a lasting step of the majority, also on a node that was down', (t) => {
  const scene = new Scene(t, 0, 0, 0);
  const deliveries = scene.lease(HOUR);
  scene.node.crash('power');
  for (const node of scene.cluster.nodes.slice(1)) node.clockErrorMs = DAY;
  scene.wait(FOLLOWED_MS + 5_000);
  scene.start();
  t.deepEqual(scene.errors, [86_400, 86_400, 86_400]);
  t.deepEqual(
    scene.cluster.nodes.map(({ time }) => time.steps.length),
    [1, 1, 1],
  );
  t.is(deliveries(), 1);
});

test('a scheduler does not repeat a step on a node that has followed that step late', (t) => {
  const scene = new Scene(t, 0, 0, 0);
  const { nodes, network } = scene.cluster;
  const late = nodes.find((node) => node.gauge('cluster_controller') === 0) as SimulatedNode;
  const others = nodes.filter((node) => node !== late);
  const topic = scene.do(scene.broker.createTopic('delayed'));
  scene.step(DAY);
  scene.wait(100_000);
  for (const { name } of others) {
    network.cut(late.name, name);
    network.cut(name, late.name);
  }
  scene.wait(30_000);
  scene.schedule(topic, MINUTE);
  network.heal();
  scene.wait(10_000);
  // Each restart moves the scheduler, until the late node has led it.
  for (const node of [...others, ...others]) {
    node.crash('process');
    scene.wait(5_000);
    scene.start();
  }
  scene.wait(MINUTE);
  t.deepEqual([scene.errors, scene.count(topic)], [[86_400, 86_400, 86_400], 1]);
});

for (const stepMs of [DAY, 59 * MINUTE])
  test(`an MQTT message keeps its remaining lifetime after a forward step of ${stepMs / MINUTE} minutes`, (t) => {
    const { settings = {}, listeners = [] } = mqtt;
    const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 1, settings, listeners });
    const run = new Run(cluster);
    const intervals: unknown[] = [];
    function* script(): Task {
      yield* cluster.sleep(1_000);
      const sender = new Link(run, persistent('sender'));
      yield* sender.accepted();
      const properties = { messageExpiryInterval: 3_600 };
      sender.send({
        cmd: 'publish',
        topic: 'a',
        payload: 'x',
        qos: 1,
        messageId: 1,
        retain: true,
        dup: false,
        properties,
      });
      yield* cluster.sleep(1_000);
      for (const node of cluster.nodes) node.clockErrorMs = stepMs;
      yield* cluster.sleep(FOLLOWED_MS);
      const reader = new Link(run, persistent('reader'), (packet) => {
        if (packet.cmd === 'publish') intervals.push(Math.floor((packet.properties?.messageExpiryInterval ?? 0) / 60));
      });
      yield* reader.accepted();
      yield* reader.subscribe('a', 1);
      yield* cluster.sleep(1_000);
    }
    cluster.runUntil(cluster.spawn(script()), HOUR, 'the script');
    t.deepEqual([cluster.violations, intervals], [[], [57]]);
  });

test("a forward step does not shorten a message's own expiry, nor lengthen that of a later message", (t) => {
  const scene = new Scene(t, 0);
  const { broker } = scene;
  const topic = scene.do(broker.createTopic('expiring'));
  const queue = { name: 'expiring' };
  scene.do(broker.call({ call: 'declareQueue', queue }));
  scene.do(broker.call({ call: 'bind', queue, topic: topic.id }));
  const publish = (lifetimeMs: number): void => {
    const headers = [textHeader(PROPERTY.expiresAt, scene.node.time.now() + lifetimeMs)];
    scene.do(broker.send([{ topic: topic.id, key: null, value: Buffer.from('x'), headers }]));
  };
  const readyAfter = (ms: number): number => {
    scene.wait(ms);
    return scene.do(broker.call({ call: 'describeQueue', queue })).report.ready;
  };
  publish(5 * MINUTE);
  scene.step(2 * MINUTE);
  t.deepEqual([readyAfter(290_000), readyAfter(20_000)], [1, 0]);
  publish(10_000);
  t.deepEqual([readyAfter(5_000), readyAfter(10_000)], [1, 0]);
});

for (const [stepMs, ...errors] of [
  [8 * HOUR, 0],
  [-8 * HOUR, 0],
  [8 * HOUR, 0, 0, 0],
  [-8 * HOUR, 0, 0, 0],
] as const)
  test(`dates from before, during and after a step of ${stepMs / HOUR} hours stay on ${errors.length} nodes`, (t) => {
    const scene = new Scene(t, ...errors);
    const topic = scene.do(scene.broker.createTopic('dated'));
    const client = scene.cluster.client('test');
    const soon = scene.wall + stepMs + 150_000;
    const later = scene.wall + DAY;
    const before = scene.schedule(topic, later, false);
    const toDate = { call: 'reschedule', ...scene.schedule(topic, HOUR), to: later } as const;
    const toDelay = {
      call: 'reschedule',
      ...scene.schedule(topic, later, false),
      to: 2 * DAY,
      relative: true,
    } as const;
    const date = scene.do(scene.cluster.call(client, toDate)).handle;
    const delay = scene.do(scene.cluster.call(client, toDelay)).handle;
    scene.step(stepMs);
    if (errors.length > 1) scene.wait(4_000);
    const during = scene.schedule(topic, soon, false);
    scene.wait(FOLLOWED_MS);
    const after = scene.schedule(topic, soon, false);
    for (const node of scene.cluster.nodes) node.crash('process');
    scene.start();
    const list = { call: 'listScheduled', topic: topic.id, partition: before.partition, countMax: 9 } as const;
    const { handles } = scene.do(scene.cluster.call(client, list));
    t.deepEqual(handles.slice(0, 4), [during, after, before, date]);
    t.is(Math.round(((handles[4]?.deliverAt ?? 0) - delay.deliverAt) / 1_000), stepMs / 1_000);
    scene.wait(soon - scene.wall - 1_000);
    t.is(scene.count(topic), 0);
    scene.wait(2_000);
    t.is(scene.count(topic), 2);
  });

/** Adds jobs as the outbox does, and tells which ones have become ready. */
function jobsOf(scene: Scene) {
  const topic = scene.do(scene.broker.createTopic('jobs', { keyIndex: true }));
  const queue = { name: 'jobs' };
  scene.do(scene.broker.createTopic('jobs.results', { keyIndex: true }, 3));
  scene.do(scene.broker.createTopic('jobs.dlq', { keyIndex: true }));
  const settings = { jobs: true, deadLetterTopic: 'jobs.dlq', leaseMs: HOUR };
  scene.do(scene.broker.call({ call: 'declareQueue', queue, settings }));
  scene.do(scene.broker.call({ call: 'bind', queue, topic: topic.id }));
  return {
    add(name: string, delayMs: number, isDate = true): void {
      const date = isDate ? [textHeader(JOB.dueAt, scene.wall + delayMs)] : [];
      const messages = [
        { key: null, value: Buffer.from(name), headers: [textHeader(PROPERTY.messageId, name), ...date] },
      ];
      scene.do(scene.broker.call({ call: 'addJobs', queue, topic: topic.id, messages, delaysMs: [delayMs] }));
    },
    dueAt: (name: string) => scene.do(scene.broker.call({ call: 'findJobs', queue, ids: [name] })).messages[0]?.until,
    take: () =>
      scene
        .do(scene.broker.call({ call: 'acquire', queue, messagesMax: 9, bytesMax: MIB, waitMs: 100 }))
        .messages.map(textOf),
  };
}

for (const [stepMs, ...errors] of [
  [8 * HOUR, 0],
  [-8 * HOUR, 0],
  [8 * HOUR, 0, 0, 0],
] as const)
  test(`a step of ${stepMs / HOUR} hours moves the delays of jobs, and not their dates, on ${errors.length} nodes`, (t) => {
    const scene = new SlowScene(t, ...errors);
    const jobs = jobsOf(scene);
    const tomorrow = scene.wall + DAY;
    jobs.add('before', DAY);
    jobs.add('delay', DAY, false);
    scene.step(stepMs);
    const soon = scene.wall + 150_000;
    jobs.add('during', 150_000);
    scene.wait(FOLLOWED_MS + 4_000);
    for (const node of scene.cluster.nodes) node.crash('process');
    scene.start();
    t.is(jobs.dueAt('before'), tomorrow);
    t.is(Math.round(((jobs.dueAt('delay') ?? 0) - tomorrow) / MINUTE), stepMs / MINUTE);
    scene.wait(soon - scene.wall - 1_000);
    t.deepEqual(jobs.take(), []);
    scene.wait(1_000);
    t.deepEqual(jobs.take(), ['during']);
  });

test("a job's date passes as soon as a clock that had stepped back returns", (t) => {
  const scene = new Scene(t, 0);
  const jobs = jobsOf(scene);
  jobs.add('dated', 10_000);
  scene.step(-DAY);
  scene.wait(20_000);
  t.deepEqual(jobs.take(), []);
  scene.step(DAY);
  scene.wait(1_000);
  t.deepEqual(jobs.take(), ['dated']);
});

test('a date that a step passes is due only once the step is taken, however long the step is', (t) => {
  const scene = new Scene(t, 0);
  const topic = scene.do(scene.broker.createTopic('dated'));
  scene.schedule(topic, scene.wall + HOUR, false);
  scene.step(DAY);
  scene.wait(MINUTE);
  scene.step(-DAY);
  scene.wait(FOLLOWED_MS);
  t.is(scene.count(topic), 0);
  scene.step(3_000 * DAY);
  scene.schedule(topic, scene.wall + 15_000, false);
  scene.wait(FOLLOWED_MS);
  t.is(scene.count(topic), 2);
});

test('a clock that has lost its date holds back no message', (t) => {
  const scene = new Scene(t, 0);
  const topic = scene.do(scene.broker.createTopic('dated'));
  scene.schedule(topic, scene.wall + 5_000, false);
  scene.step(-50 * 365 * DAY);
  scene.wait(6_000);
  t.is(scene.count(topic), 1);
});

test('cron ticks keep their dates, and those that a step skips become one', (t) => {
  const scene = new Scene(t, 0);
  const topic = scene.do(scene.broker.createTopic('ticks'));
  const repeat = { call: 'repeat', topic: topic.id, name: 'tick', cron: '* * * * *', catchUpMs: DAY } as const;
  scene.do(scene.cluster.call(scene.cluster.client('test'), { ...repeat, batch: batchOf() }));
  scene.step(8 * HOUR + 7_000);
  scene.wait(3 * MINUTE);
  const ticks = scene
    .do(scene.broker.messagesOf(topic))
    .map(({ headers }) => headerNumber(headers, REPEAT_HEADER.tick));
  t.deepEqual(
    ticks.map((tick = 1) => tick % MINUTE),
    [0, 0, 0, 0],
  );
});

for (const stepMs of [8 * HOUR, -8 * HOUR])
  test(`a step of ${stepMs / HOUR} hours moves RocketMQ's delays, and not its delivery times`, (t) => {
    const { settings = {}, listeners = [] } = rocketmq;
    const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 1, settings, listeners });
    const broker = new Broker(new Run(cluster));
    const arrived: string[][] = [];
    function* script(): Task {
      const topic = yield* broker.createTopic('timed');
      const client = new RocketmqClient(broker.run, 'sender');
      for (const node of cluster.nodes) node.clockErrorMs = stepMs;
      yield* client.send(topic.name, 'date', {
        TIMER_DELIVER_MS: String(Math.floor(broker.run.now) + stepMs + 130_000),
      });
      yield* client.send(topic.name, 'delay', { TIMER_DELAY_SEC: '140' });
      for (const ms of [125_000, 10_000, 10_000]) {
        yield* cluster.sleep(ms);
        arrived.push((yield* broker.messagesOf(topic)).map(textOf).sort());
      }
    }
    cluster.runUntil(cluster.spawn(script()), HOUR, 'the script');
    t.deepEqual([cluster.violations, arrived], [[], [[], ['date'], ['date', 'delay']]]);
  });

function expiringQueue(scene: Scene, messageTtlMs = -1, timestamps: 'create' | 'append' = 'create') {
  const { broker } = scene;
  const topic = scene.do(broker.createTopic('expiring', { timestamps }));
  const queue = { name: 'expiring' };
  scene.do(broker.call({ call: 'declareQueue', queue, settings: { messageTtlMs, leaseMs: HOUR } }));
  scene.do(broker.call({ call: 'bind', queue, topic: topic.id }));
  return {
    /** @param timestamp what the producer's clock shows. */
    publish(value: string, inMs: number | null, timestamp = scene.wall): void {
      const headers = inMs === null ? [] : [textHeader(PROPERTY.expiresAt, timestamp + inMs)];
      scene.do(broker.send([{ topic: topic.id, key: null, value: Buffer.from(value), headers, timestamp }]));
    },
    ready: (): number => scene.do(broker.call({ call: 'describeQueue', queue })).report.ready,
    receive: (): string[] =>
      scene
        .do(broker.call({ call: 'acquire', queue, messagesMax: 9, bytesMax: MIB, waitMs: 500 }))
        .messages.map(textOf),
  };
}

for (const ttlMs of [-1, DAY]) {
  test(`expiry dates by a clock that has stepped stay in a queue with messageTtlMs ${ttlMs}`, (t) => {
    const scene = new Scene(t, 0);
    const { publish, ready, receive } = expiringQueue(scene, ttlMs);
    scene.step(8 * HOUR);
    publish('during', 15_000);
    scene.wait(FOLLOWED_MS);
    t.is(ready(), 0);
    publish('after', 2_000);
    publish('valid', MINUTE);
    scene.wait(5_000);
    t.deepEqual(receive(), ['valid']);
  });

  test(`a lasting false step expires nothing early in a queue with messageTtlMs ${ttlMs}`, (t) => {
    const scene = new Scene(t, 0);
    const { publish, receive } = expiringQueue(scene, ttlMs);
    publish('passed', 10 * MINUTE);
    publish('expired', MINUTE);
    publish('nearly passed', 61 * MINUTE);
    scene.step(HOUR);
    scene.wait(FOLLOWED_MS);
    publish('correct clock', MINUTE, scene.wall - HOUR);
    t.deepEqual(receive(), ['passed', 'nearly passed', 'correct clock']);
    publish('expired after the correction', MINUTE, scene.wall - HOUR);
    scene.step(-HOUR);
    scene.wait(FOLLOWED_MS);
    t.deepEqual(receive(), []);
  });
}

test("a false step that outlasts a queue's time to live does not shorten it for a producer with a correct clock", (t) => {
  const scene = new Scene(t, 0);
  const { publish, ready } = expiringQueue(scene, 10_000);
  scene.step(DAY);
  scene.wait(FOLLOWED_MS + 20_000);
  publish('x', null, scene.wall - DAY);
  scene.wait(5_000);
  t.is(ready(), 1);
  scene.wait(10_000);
  t.is(ready(), 0);
});

for (const [nodes, ttlMs, lifetimeMs, timestamps] of [
  [1, -1, 20_000, 'create'],
  [1, -1, 40_000, 'append'],
  [1, DAY, 100_000, 'append'],
  [1, 20_000, null, 'create'],
  [1, DAY, 100_000, 'create'],
  [3, -1, 55_000, 'create'],
] as const)
  test(`a false step that has outlasted its size shortens no lifetime: ${nodes} nodes, TTL ${ttlMs}, ${timestamps}`, (t) => {
    const scene = new SlowScene(t, ...Array(nodes).fill(0));
    const { publish, ready, receive } = expiringQueue(scene, ttlMs, timestamps);
    scene.step(MINUTE);
    scene.wait(FOLLOWED_MS + 70_000);
    const endsAt = scene.wall + (lifetimeMs ?? ttlMs);
    for (let count = 0; count < 5; count++) publish('correct clock', lifetimeMs, scene.wall - MINUTE);
    scene.wait(3_000);
    for (const node of scene.cluster.nodes) node.crash('process');
    scene.start();
    t.deepEqual(
      scene.cluster.nodes.map(({ time }) => Math.round(time.oldTime[1] / 1_000)),
      Array(nodes).fill(60),
    );
    scene.wait(endsAt - scene.wall - 2_000);
    t.is(ready(), 5);
    publish('stepped clock', 1_000);
    scene.wait(4_000);
    t.deepEqual(receive(), []);
  });

test('after a step that all producers have taken, a lifetime that is longer than the step ends on time', (t) => {
  const scene = new Scene(t, 0);
  const { publish, ready } = expiringQueue(scene);
  scene.step(MINUTE);
  scene.wait(FOLLOWED_MS);
  publish('x', 70_000);
  scene.wait(69_000);
  t.is(ready(), 1);
  scene.wait(2_000);
  t.is(ready(), 0);
});

for (const [stepMs, lastsMs, before] of [
  [DAY, 0, 'before 58'],
  [2 * MINUTE, 3 * MINUTE, 'before 55'],
] as const)
  test(`MQTT and AMQP consumers get messages with their whole lifetimes after a false step of ${stepMs / MINUTE} minutes`, (t) => {
    const settings = { ...mqtt.settings, ...amqp.settings };
    const listeners = [mqtt, amqp].flatMap((workload) => workload.listeners ?? []);
    const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 1, settings, listeners });
    const run = new Run(cluster);
    const broker = new Broker(run);
    const byMqtt: string[] = [];
    const byAmqp: string[] = [];
    function* script(): Task {
      const topic = yield* broker.createTopic('dated', { mqttPrefix: 'dated', amqpExchange: 'amq.topic' });
      const publish = (value: string, inMs: number) => {
        const headers = [textHeader(PROPERTY.expiresAt, Math.floor(run.now) + inMs)];
        const own = lastsMs > 0 && { timestamp: Math.floor(run.now) };
        return broker.send([{ topic: topic.id, key: Buffer.from('a'), value: Buffer.from(value), headers, ...own }]);
      };
      const channel = yield* Channel.open(run, 'reader');
      yield* channel.call('queue.declare', { queue: 'dated', durable: true });
      yield* channel.call('queue.bind', { queue: 'dated', exchange: 'amq.topic', routingKey: '#' });
      const away = new Link(run, persistent('reader'));
      yield* away.accepted();
      yield* away.subscribe('dated/a', 1);
      away.send({ cmd: 'disconnect' });
      yield* cluster.sleep(1_000);
      yield* publish('before', HOUR);
      yield* publish('expired', MINUTE);
      for (const node of cluster.nodes) node.clockErrorMs = stepMs;
      yield* cluster.sleep(FOLLOWED_MS + lastsMs);
      yield* publish('after', HOUR);
      yield* channel.call('basic.consume', { queue: 'dated' });
      yield* new Link(run, persistent('reader'), (packet) => {
        if (packet.cmd === 'publish')
          byMqtt.push(`${packet.payload} ${Math.round((packet.properties?.messageExpiryInterval ?? 0) / 60)}`);
      }).accepted();
      yield* cluster.sleep(1_000);
      byAmqp.push(...channel.deliveries.map(({ body }) => body));
    }
    cluster.runUntil(cluster.spawn(script()), HOUR, 'the script');
    t.deepEqual([cluster.violations, byMqtt, byAmqp], [[], [before, 'after 60'], ['before', 'after']]);
  });

test('a false step and its correction send each passed date once, no delay, and one extra cron tick', (t) => {
  const scene = new Scene(t, 0);
  const [dated, ticks] = [scene.do(scene.broker.createTopic('dated')), scene.do(scene.broker.createTopic('ticks'))];
  const repeat = { call: 'repeat', topic: ticks.id, name: 'tick', cron: '* * * * *', catchUpMs: DAY } as const;
  scene.do(scene.cluster.call(scene.cluster.client('test'), { ...repeat, batch: batchOf() }));
  for (const ms of [5 * MINUTE, HOUR, 2 * DAY]) scene.schedule(dated, scene.wall + ms, false);
  scene.schedule(dated, HOUR);
  for (const stepMs of [DAY, -DAY]) {
    scene.step(stepMs);
    scene.wait(190_000);
  }
  t.deepEqual([scene.count(dated), scene.count(ticks)], [2, 6 + 1]);
});

test('a waiting message outlasts a false step over its expiry date, as does one that is sent during the correction', (t) => {
  const scene = new Scene(t, 0);
  const { publish, receive } = expiringQueue(scene);
  publish('before', HOUR);
  scene.step(DAY);
  scene.wait(FOLLOWED_MS);
  scene.step(-DAY);
  publish('during', HOUR);
  scene.wait(5_000);
  t.deepEqual(receive(), ['before', 'during']);
});

test('during a pending step back, an expiry date goes by the earlier clock', (t) => {
  const scene = new Scene(t, 0);
  const { publish, receive } = expiringQueue(scene);
  scene.step(-DAY);
  publish('expired', 2_000);
  publish('valid', MINUTE);
  scene.wait(5_000);
  t.deepEqual(receive(), ['valid']);
});
