/** What connections on other nodes see if a queue coordinator fails, or a planned move does. */
import type { IPublishPacket } from 'mqtt-packet';
import { queueCoordinatorAddress } from '../../../actors/queue-coordinator/contract.ts';
import { VHOST_TOPIC_MARK } from '../../../src/model/amqp/mapping.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { coordinatorOfScope } from '../../../src/model/queue.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { table } from '../../support/amqp-wire.ts';
import { needs } from '../../support/optional.ts';
import { Channel } from '../amqp/client.ts';
import { Run } from '../cluster/run.ts';
import { Link } from '../mqtt/client.ts';
import { rollingRestart } from './workload.ts';

const test = needs('ci').serial;
const PRIMARY = coordinatorOfScope('/');

/** Runs a script whose clients avoid the node that leads the log. Returns the violations. */
function simulate(log: PartitionId, script: (run: Run, leader: SimulatedNode) => Task): string[] {
  const { settings = {}, listeners = [] } = rollingRestart;
  const cluster = new SimulatedCluster({ seed: 1, settings, listeners });
  const run = new Run(cluster);
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the cluster to form');
  const leader = cluster.nodes.find(({ id }) => id === cluster.state.groupOf(log)?.leader) as SimulatedNode;
  run.home = cluster.nodes.find((node) => node !== leader) as SimulatedNode;
  // With one partition, the primary has all queues.
  const topic = run.createTopic('amqp', 1, { amqpExchange: VHOST_TOPIC_MARK, keepUnconsumed: true });
  cluster.runUntil(cluster.spawn(topic), 60_000, 'the topic');
  cluster.runUntil(cluster.spawn(script(run, leader)), 60_000, 'the script');
  return cluster.violations;
}

function crashCoordinator({ shards }: SimulatedNode, log: PartitionId): void {
  for (const { router } of shards)
    router.cells.get(`queue-coordinator/${log}`)?.crashed(new Error('injected crash'), 'injected');
}

/** A worker with a prefetch of 1 that holds the first of three jobs. */
function* busyWorker(run: Run, queue: string): Task<Channel> {
  const worker = yield* Channel.open(run, queue, 'confirm.select');
  yield* worker.call('queue.declare', { queue, durable: true, args: table({ 'x-queue-type': queue }) });
  yield* worker.call('basic.qos', { prefetchCount: 1 });
  yield* worker.call('basic.consume', { queue });
  for (const body of 'abc') worker.publish('', queue, body);
  yield* worker.confirms();
  yield* run.cluster.sleep(200);
  return worker;
}

/** Acks the latest delivery, and describes all that the worker then has had. */
function* finishJob(run: Run, worker: Channel): Task<string[]> {
  worker.send('basic.ack', { deliveryTag: worker.deliveries.length });
  yield* run.cluster.sleep(300);
  return worker.deliveries.map(({ body, redelivered }) => (redelivered ? `${body} again` : body));
}

test('after a crash, an AMQP worker stays within its prefetch, and its repeats are marked', (t) => {
  const violations = simulate(PRIMARY, function* (run, leader) {
    const workers = [yield* busyWorker(run, 'quorum'), yield* busyWorker(run, 'stream')];
    leader.crash('process');
    yield* run.cluster.sleep(4_000);
    for (const worker of workers) {
      t.is(worker.deliveries.length, 1);
      t.deepEqual(yield* finishJob(run, worker), ['a', 'a again']);
    }
  });
  t.deepEqual(violations, []);
});

test('a coordinator whose move is called off takes its own sessions over, but only once', (t) => {
  const violations = simulate(PRIMARY, function* (run, leader) {
    const worker = yield* busyWorker(run, 'quorum');
    const epoch = run.cluster.state.epochOf(PRIMARY) as number;
    const request = { type: 'handOver', request: 1, step: 'finish', epoch } as const;
    leader.ask(queueCoordinatorAddress(leader.id, PRIMARY), request, () => undefined);
    yield* run.cluster.sleep(4_500);
    worker.send('basic.ack', { deliveryTag: 1 });
    yield* worker.connection.expect(() => worker.deliveries.length === 2);
    // The ack is not logged yet.
    crashCoordinator(leader, PRIMARY);
    yield* run.cluster.sleep(1_000);
    yield* finishJob(run, worker);
    t.deepEqual(yield* finishJob(run, worker), ['a', 'b', 'a again', 'b again']);
  });
  t.deepEqual(violations, []);
});

test('a coordinator that is cut off stops delivering before its node times out', (t) => {
  const violations = simulate(PRIMARY, function* (run, leader) {
    const { cluster } = run;
    run.home = leader;
    const worker = yield* busyWorker(run, 'quorum');
    for (const { name } of cluster.nodes.filter((node) => node !== leader)) {
      cluster.network.cut(leader.name, name);
      cluster.network.cut(name, leader.name);
    }
    yield* cluster.sleep(750);
    t.true(worker.open);
    t.deepEqual(yield* finishJob(run, worker), ['a']);
  });
  t.deepEqual(violations, []);
});

for (const filter of ['jobs', '$share/workers/jobs'])
  test(`after a crash, a subscriber of ${filter} stays within its Receive Maximum, and its repeats are marked`, (t) => {
    const log = coordinatorOfScope('worker');
    const violations = simulate(log, function* (run, leader) {
      const received: IPublishPacket[] = [];
      const hello = { clientId: 'worker', properties: { receiveMaximum: 1 } };
      const link = new Link(run, hello, (packet) => packet.cmd === 'publish' && received.push(packet));
      if (yield* link.accepted()) yield* link.subscribe(filter, 1);
      link.send({ cmd: 'publish', topic: 'jobs', payload: 'a', qos: 1, retain: false, dup: false, messageId: 1 });
      yield* link.connection.expect(() => received.length === 1);
      // The packet id is not logged yet.
      crashCoordinator(leader, log);
      yield* run.cluster.sleep(1_500);
      t.is(received.length, 1);
      link.send({ cmd: 'puback', messageId: received[0]?.messageId as number });
      yield* run.cluster.sleep(300);
      t.deepEqual(
        received.map(({ dup }) => dup),
        [false, true],
      );
    });
    t.deepEqual(violations, []);
  });
