/** The hazards of selections that random workloads rarely meet. See docs/contributing/routing.md. */
import test from 'ava';
import type { NodeInit } from '../../actors/node.ts';
import type { Audited } from '../../actors/queue-coordinator/engine.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { coordinatorOfScope, QUEUE_PARTITIONS } from '../../src/model/queues/queue.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { SimulatedCluster, type Task } from '../../src/testing/simulation/cluster.ts';
import { Channel } from './amqp/client.ts';
import { amqp } from './amqp/workload.ts';
import { Run } from './cluster/run.ts';
import { Link } from './mqtt/client.ts';
import { mqtt } from './mqtt/workload.ts';
import { Broker } from './queues/broker.ts';

/** Well below the second after which a coordinator advances anyway. All times are simulated. */
const PROMPT_MS = 400;

/** How far each coordinator has skipped records. */
type Skips = Map<PartitionId, number>;

const script = test.macro((t, steps: (run: Run, skips: Skips) => Task, standalone: boolean = true) => {
  const skips: Skips = new Map();
  const auditSkipped = ({ log }: Audited, _log: PartitionId, _first: number, next: number): void =>
    void skips.set(log, next);
  const cluster = new SimulatedCluster({
    seed: 1,
    standalone,
    shards: () => (standalone ? 4 : 1),
    settings: { 'mqtt.enabled': true, 'amqp.enabled': true },
    listeners: [...(mqtt.listeners ?? []), ...(amqp.listeners ?? [])],
    adjustInit: (init): NodeInit => ({ ...init, auditSkipped }),
  });
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the start');
  cluster.runUntil(cluster.spawn(steps(new Run(cluster), skips)), 300_000, 'the script');
  t.deepEqual(cluster.violations, []);
});

class Device {
  readonly link: Link;
  readonly received: string[] = [];
  #acknowledged = 0;

  constructor(run: Run, clientId: string) {
    this.link = new Link(run, { clientId, keepalive: 0 }, (packet) => {
      if (packet.cmd === 'publish') this.received.push(String(packet.payload));
      if (packet.cmd === 'puback') this.#acknowledged++;
    });
  }

  *publish(topic: string, payload: string, retain = false): Task {
    const before = this.#acknowledged;
    this.link.send({ cmd: 'publish', topic, payload, qos: 1, retain, dup: false, messageId: 1 });
    yield* this.link.connection.expect(() => this.#acknowledged > before);
  }
}

/** Connects one device to each coordinator. All subscribe to `wanted`. */
function* devices(run: Run): Task<[Device, ...Device[]]> {
  const all = new Map<PartitionId, Device>();
  for (let index = 0; all.size < QUEUE_PARTITIONS; index++) {
    const clientId = `device-${index}`;
    if (all.has(coordinatorOfScope(clientId))) continue;
    const device = new Device(run, clientId);
    all.set(coordinatorOfScope(clientId), device);
    run.check((yield* device.link.accepted()) && (yield* device.link.subscribe('wanted', 0)), `${clientId} failed`);
  }
  return [...all.values()] as [Device, ...Device[]];
}

/** Binds native queues at several coordinators to a topic, and checks that each gets all that is published. */
function* checkNativeQueues(run: Run, topicName: string, publish: (body: string) => Task): Task {
  const broker = new Broker(run);
  const topic = yield* broker.ensureTopic(topicName);
  const queues = Array.from({ length: 24 }, (_, index) => ({ name: `native-${index}` }));
  for (const queue of queues) {
    yield* broker.call({ call: 'declareQueue', queue });
    yield* broker.call({ call: 'bind', queue, topic: topic.id });
  }
  for (const body of 'abc') yield* publish(body);
  for (const queue of queues) {
    const bodies = [...(yield* broker.contentsOf(queue)).keys()].join('');
    run.check(bodies === 'abc', `${queue.name} has '${bodies}'`);
  }
}

test('a native queue gets the MQTT messages that no session of its coordinator wants', script, function* (run) {
  const [publisher] = yield* devices(run);
  yield* checkNativeQueues(run, 'mqtt', (body) => publisher.publish('other', body));
});

test('a native queue gets the AMQP messages that no queue of its coordinator wants', script, function* (run) {
  const channel = yield* Channel.open(run, 'publisher', 'confirm.select');
  for (const queue of 'qrst') yield* channel.call('queue.declare', { queue, durable: true });
  yield* checkNativeQueues(run, 'amqp', function* (body) {
    channel.publish('', 'q', body);
    yield* channel.confirms();
  });
});

test('MQTT coordinators that want no record still advance, so that retention can', script, function* (run, skips) {
  const [publisher] = yield* devices(run);
  // The coordinators have just added their filters, and check them behind a barrier after 5 s.
  yield* run.cluster.sleep(6_000);
  for (const body of 'abc') yield* publisher.publish('other', body);
  yield* run.cluster.sleep(1_500);
  const advanced = [...skips.values()].filter((offset) => offset === 3).length;
  run.check(advanced === QUEUE_PARTITIONS, `only ${advanced} coordinators have advanced`);
});

test('AMQP coordinators that want no record still advance', script, function* (run, skips) {
  const channel = yield* Channel.open(run, 'publisher', 'confirm.select');
  yield* channel.call('queue.declare', { queue: 'q', durable: true, exclusive: true });
  yield* run.cluster.sleep(2_000);
  for (const body of 'abc') {
    channel.publish('', 'q', body);
    yield* channel.confirms();
  }
  yield* run.cluster.sleep(1_500);
  // Of the four, the primary routes everything, and one secondary may have the queue.
  const advanced = [...skips.values()].filter((offset) => offset === 3).length;
  run.check(advanced >= 2, `only ${advanced} coordinators have advanced`);
});

test('a barrier does not wait for the periodic progress of an idle coordinator', script, function* (run) {
  const [publisher, ...others] = yield* devices(run);
  for (const { link } of others) {
    yield* publisher.publish('other', 'skipped');
    const startedAt = run.now;
    yield* link.unsubscribe('nothing');
    run.check(run.now - startedAt < PROMPT_MS, `an UNSUBSCRIBE took ${run.now - startedAt} ms`);
  }
});

test('a message that reaches the distributor before the new filter is not skipped', script, function* (run) {
  const [publisher, ...others] = yield* devices(run);
  let delayed: (() => unknown)[] | null = null;
  for (const { router } of run.pickNode().shards) {
    const send = router.send.bind(router);
    router.send = (to, message, from) => {
      if (delayed === null || message.type !== 'select' || !('update' in message)) return send(to, message, from);
      delayed.push(() => send(to, message, from));
      return 'sent';
    };
  }
  for (const [index, { link, received }] of others.slice(0, 3).entries()) {
    yield* run.cluster.sleep(1_500);
    delayed = [];
    yield* link.subscribe(`new/${index}`, 0);
    yield* publisher.publish(`new/${index}`, 'first');
    yield* run.cluster.sleep(100);
    run.check(delayed.length > 0, 'no filter was delayed');
    for (const send of delayed.splice(0)) send();
    delayed = null;
    yield* run.cluster.sleep(PROMPT_MS);
    run.check(received.join() === 'first', `the subscriber got '${received}'`);
  }
});

// In a cluster, the steps of a SUBSCRIBE take long enough for a change to fall between them.
test(
  'a subscriber gets every retained value that is set during its SUBSCRIBE',
  script,
  function* (run) {
    const [publisher, ...others] = yield* devices(run);
    for (let round = 0; round < 8 * others.length; round++) {
      if (round === 2 * others.length) run.cluster.network.latencyMsMax = 20;
      const { link, received } = others[round % others.length] as Device;
      const name = `state/${round}`;
      function* change(): Task {
        for (const value of 'bcdefg') yield* publisher.publish(name, value, true);
      }
      function* subscribe(): Task {
        yield* run.cluster.sleep(0, 30);
        yield* link.subscribe(name, 0);
      }
      yield* publisher.publish(name, 'a', true);
      yield* run.all([change(), subscribe()]);
      yield* link.unsubscribe(name);
      const values = received.splice(0).join('');
      run.check('abcdefg'.endsWith(values) && values !== '', `the subscriber of ${name} got '${values}'`);
    }
  },
  false,
);

test(
  'records that reuse the offsets of lost ones are not skipped',
  script,
  function* (run) {
    const { cluster } = run;
    const topic: Topic = yield* run.createTopic('mqtt', 1, { engine: 'memory', replicas: 1 });
    const leaderId = cluster.state.groupOf(topic.partitions[0] as PartitionId)?.leader;
    const leader = cluster.nodes.find(({ id }) => id === leaderId) as (typeof cluster.nodes)[number];
    run.home = cluster.nodes.find((node) => node !== leader) ?? null;
    const all = yield* devices(run);
    const [publisher] = all;
    for (const round of [1, 2]) {
      for (const body of 'abc') yield* publisher.publish('other', `${body}${round}`);
      yield* cluster.sleep(1_500);
    }
    leader.crash('process');
    cluster.start(leader);
    do yield* cluster.sleep(5_000);
    while (cluster.problems.length > 0);
    for (const body of 'stuvwxyz') yield* publisher.publish('wanted', body);
    yield* cluster.sleep(3_000);
    for (const { received } of all) run.check(received.join('') === 'stuvwxyz', `a device got '${received.join('')}'`);
  },
  false,
);
