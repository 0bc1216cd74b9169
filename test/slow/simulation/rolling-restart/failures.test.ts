/** What connections on other nodes see if a queue coordinator fails, or a planned move is difficult. */
import anyTest from 'ava';
import type { IPublishPacket } from 'mqtt-packet';
import { catalogAddress } from '../../../../actors/catalog/contract.ts';
import { BrokerClient } from '../../../../actors/delivery/broker-client.ts';
import { resume } from '../../../../actors/messaging/continuation.ts';
import { queueCoordinatorAddress } from '../../../../actors/queue-coordinator/contract.ts';
import { VHOST_TOPIC_MARK } from '../../../../src/model/amqp/mapping.ts';
import type { PartitionId } from '../../../../src/model/ids.ts';
import { coordinatorOfScope } from '../../../../src/model/queues/queue.ts';
import type { Settings } from '../../../../src/settings/settings.ts';
import { SimulatedCluster, type Task } from '../../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../../src/testing/simulation/node.ts';
import { Channel } from '../../../simulation/amqp/client.ts';
import { Run } from '../../../simulation/cluster/run.ts';
import { Link } from '../../../simulation/mqtt/client.ts';
import { rollingRestart } from '../../../simulation/rolling-restart/workload.ts';
import { table } from '../../../support/amqp-wire.ts';

const test = anyTest.serial;
const PRIMARY = coordinatorOfScope('/');

/** Runs a script whose clients avoid the node that leads the log. Returns the violations. */
function simulate(
  log: PartitionId,
  script: (run: Run, leader: SimulatedNode) => Task,
  more: Partial<Settings> = {},
): string[] {
  const { settings = {}, listeners = [] } = rollingRestart;
  const cluster = new SimulatedCluster({ seed: 1, settings: { ...settings, ...more }, listeners });
  const run = new Run(cluster);
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the cluster to form');
  const leader = cluster.nodes.find(({ id }) => id === cluster.state.groupOf(log)?.leader) as SimulatedNode;
  run.home = cluster.nodes.find((node) => node !== leader) as SimulatedNode;
  const topic = run.createTopic('amqp', 1, { amqpExchange: VHOST_TOPIC_MARK, keepUnconsumed: true });
  cluster.runUntil(cluster.spawn(topic), 60_000, 'the topic');
  cluster.runUntil(cluster.spawn(script(run, leader)), 60_000, 'the script');
  return cluster.violations;
}

function crashCoordinator({ shards }: SimulatedNode, log: PartitionId): void {
  for (const { router } of shards)
    router.cells.get(`queue-coordinator/${log}`)?.crashed(new Error('injected crash'), 'injected');
}

/** The coordinator gets no turn until the returned function is called. */
function stallCoordinator({ shards }: SimulatedNode, log: PartitionId): () => void {
  const cells = shards.flatMap(({ router }) => router.cells.get(`queue-coordinator/${log}`) ?? []);
  for (const cell of cells) cell.queued = true;
  return () => {
    for (const cell of cells) {
      cell.queued = false;
      cell.enqueueReply(
        resume(() => {}),
        cell.address,
      );
    }
  };
}

function drain(node: SimulatedNode): void {
  const command = { kind: 'drain', node: node.id, cancel: false } as const;
  node.ask(catalogAddress(node.id), { type: 'cluster', request: 0, command }, () => {});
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

// The primary gets the first queue of its virtual host.
for (const type of ['quorum', 'stream'])
  test(`after a crash, the AMQP worker of a ${type} queue stays within its prefetch, and its repeats are marked`, (t) => {
    const violations = simulate(PRIMARY, function* (run, leader) {
      const worker = yield* busyWorker(run, type);
      leader.crash('process');
      yield* run.cluster.sleep(4_000);
      t.is(worker.deliveries.length, 1);
      t.deepEqual(yield* finishJob(run, worker), ['a', 'a again']);
    });
    t.deepEqual(violations, []);
  });

test('a transaction that acks a delivery from before a crash fails, and publishes nothing', (t) => {
  const violations = simulate(PRIMARY, function* (run, leader) {
    const other = yield* busyWorker(run, 'quorum');
    const worker = yield* Channel.open(run, 'transacting', 'tx.select');
    yield* worker.call('queue.declare', { queue: 'results', durable: true });
    t.like(yield* worker.get('quorum'), [{ body: 'b' }]);
    crashCoordinator(leader, PRIMARY);
    yield* run.cluster.sleep(1_000);
    worker.publish('', 'results', 'result');
    worker.send('basic.ack', { deliveryTag: 1 });
    yield* worker.call('tx.commit');
    t.is(worker.error, 406);
    t.like(yield* other.call('queue.declare', { queue: 'results', passive: true }), { messageCount: 0 });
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

for (const filter of ['jobs', '$share/workers/jobs'])
  test(`a subscriber of ${filter} that reconnects after a crash gets DUP on its repeats only`, (t) => {
    const log = coordinatorOfScope('worker');
    const violations = simulate(log, function* (run, leader) {
      const received: string[] = [];
      const hello = { clientId: 'worker', clean: false, properties: { sessionExpiryInterval: 600 } };
      const connect = () =>
        new Link(run, hello, (packet) => packet.cmd === 'publish' && received.push(`${packet.payload} ${packet.dup}`));
      const message = { cmd: 'publish', topic: 'jobs', qos: 1, retain: false, dup: false, messageId: 1 } as const;
      const first = connect();
      if (yield* first.accepted()) yield* first.subscribe(filter, 1);
      first.send({ ...message, payload: 'a' });
      yield* first.connection.expect(() => received.length === 1);
      // The packet id is not logged yet.
      crashCoordinator(leader, log);
      first.connection.close();
      yield* run.cluster.sleep(3_000);
      const second = connect();
      if (yield* second.accepted()) second.send({ ...message, payload: 'b' });
      yield* run.cluster.sleep(500);
      t.deepEqual(received, ['a false', 'a true', 'b false']);
    });
    t.deepEqual(violations, []);
  });

test('repeats keep DUP if the first connection after a crash ends before it has got them all', (t) => {
  const log = coordinatorOfScope('worker');
  const violations = simulate(log, function* (run, leader) {
    const received: string[] = [];
    const connect = (receiveMaximum: number) =>
      new Link(
        run,
        { clientId: 'worker', clean: false, properties: { sessionExpiryInterval: 600, receiveMaximum } },
        (packet) => packet.cmd === 'publish' && received.push(`${packet.payload} ${packet.dup}`),
      );
    const message = { cmd: 'publish', topic: 'jobs', qos: 1, retain: false, dup: false } as const;
    const first = connect(10);
    if (yield* first.accepted()) yield* first.subscribe('jobs', 1);
    for (const [index, payload] of ['a', 'b'].entries()) first.send({ ...message, payload, messageId: index + 1 });
    yield* first.connection.expect(() => received.length === 2);
    // The packet ids are not logged yet.
    crashCoordinator(leader, log);
    first.connection.close();
    yield* run.cluster.sleep(3_000);
    yield* connect(1).accepted();
    yield* run.cluster.sleep(500);
    const third = connect(10);
    if (yield* third.accepted()) third.send({ ...message, payload: 'c', messageId: 3 });
    yield* run.cluster.sleep(500);
    t.deepEqual(received, ['a false', 'b false', 'a true', 'a true', 'b true', 'c false']);
  });
  t.deepEqual(violations, []);
});

test('a sent message outlasts its expiry across a crash of its coordinator', (t) => {
  const log = coordinatorOfScope('valve');
  const violations = simulate(log, function* (run, leader) {
    const received: string[] = [];
    const hello = { clientId: 'valve', clean: false, properties: { sessionExpiryInterval: 600 } };
    const connect = () => new Link(run, hello, (packet) => packet.cmd === 'publish' && received.push(`${packet.dup}`));
    const first = connect();
    if (yield* first.accepted()) yield* first.subscribe('valve', 2);
    const message = { topic: 'valve', payload: 'close', properties: { messageExpiryInterval: 2 } };
    first.send({ cmd: 'publish', ...message, qos: 2, retain: false, dup: false, messageId: 1 });
    yield* first.connection.expect(() => received.length === 1);
    first.connection.close();
    yield* run.cluster.sleep(3_000);
    crashCoordinator(leader, log);
    yield* run.cluster.sleep(3_000);
    yield* connect().accepted();
    yield* run.cluster.sleep(500);
    t.deepEqual(received, ['false', 'true']);
  });
  t.deepEqual(violations, []);
});

test('a message that a crash takes from one member of a shared subscription is marked for the next', (t) => {
  const filter = '$share/workers/jobs';
  const log = coordinatorOfScope('first');
  t.false([filter, 'second'].map(coordinatorOfScope).includes(log));
  const violations = simulate(log, function* (run, leader) {
    const received: string[] = [];
    for (const clientId of ['first', 'second']) {
      const link = new Link(
        run,
        { clientId },
        (packet) => packet.cmd === 'publish' && received.push(`${clientId} ${packet.dup}`),
      );
      if (yield* link.accepted()) yield* link.subscribe(filter, 1);
      if (clientId === 'first')
        link.send({ cmd: 'publish', topic: 'jobs', payload: 'a', qos: 1, retain: false, dup: false, messageId: 1 });
      yield* run.cluster.sleep(200);
    }
    crashCoordinator(leader, log);
    yield* run.cluster.sleep(500);
    t.deepEqual(received, ['first false', 'second true']);
  });
  t.deepEqual(violations, []);
});

test('a move waits for a busy coordinator, and topics can be created meanwhile', (t) => {
  const violations = simulate(PRIMARY, function* (run, leader) {
    const { cluster } = run;
    const worker = yield* busyWorker(run, 'quorum');
    const proceed = stallCoordinator(leader, PRIMARY);
    drain(leader);
    yield* cluster.sleep(500);
    const { partitions } = yield* run.createTopic('meanwhile', 3);
    yield* cluster.sleep(7_000);
    t.is(cluster.state.groupOf(PRIMARY)?.leader, leader.id);
    proceed();
    yield* cluster.sleep(500);
    for (const log of [PRIMARY, ...partitions]) t.not(cluster.state.groupOf(log)?.leader ?? leader.id, leader.id);
    t.deepEqual(yield* finishJob(run, worker), ['a', 'b']);
  });
  t.deepEqual(violations, []);
});

test('a move stops waiting for a busy coordinator when another node fails', (t) => {
  const violations = simulate(PRIMARY, function* (run, leader) {
    const { cluster } = run;
    yield* busyWorker(run, 'quorum');
    stallCoordinator(leader, PRIMARY);
    drain(leader);
    yield* cluster.sleep(500);
    const other = cluster.nodes.find(
      ({ id }) => id !== leader.id && id !== cluster.state.info.controller,
    ) as SimulatedNode;
    other.crash('process');
    yield* cluster.sleep(4_500);
    t.like(cluster.state.nodes.get(other.id), { alive: false, stopping: undefined });
  });
  t.deepEqual(violations, []);
});

test('a coordinator that a late request has started again still reports a move when its node stops', (t) => {
  const filter = '$share/readers/news';
  const log = coordinatorOfScope(filter);
  const violations = simulate(log, function* (run, leader) {
    const link = new Link(run, { clientId: 'reader' });
    if (yield* link.accepted()) yield* link.subscribe(filter, 1);
    const reasons: string[] = [];
    for (const { router } of leader.shards) {
      const notify = router.notifyWatchers.bind(router);
      router.notifyWatchers = (cell, ended, reason) => {
        if (ended.name === `queue-coordinator/${log}` && cell.watchers !== null) reasons.push(reason);
        notify(cell, ended, reason);
      };
    }
    yield* run.cluster.sleep(300);
    leader.stop(t.true);
    yield* run.cluster.sleep(1_000);
    t.deepEqual(reasons, ['moved', 'moved']);
  });
  t.deepEqual(violations, []);
});

for (const [qos0, filter] of [
  ['log', 'news'],
  ['log', '$share/readers/news'],
  ['memory', 'news'],
  ['memory', '$share/readers/news'],
] as const)
  test(`QoS 0 messages through the ${qos0} that wait for a slow subscriber of ${filter} survive a stop`, (t) => {
    const isShared = filter !== 'news';
    const log = coordinatorOfScope(isShared ? filter : 'reader');
    function* script(run: Run, leader: SimulatedNode): Task {
      const received: IPublishPacket[] = [];
      const hello = { clientId: 'reader', properties: { receiveMaximum: 1 } };
      const link = new Link(run, hello, (packet) => packet.cmd === 'publish' && received.push(packet));
      if (yield* link.accepted()) yield* link.subscribe(filter, 1);
      // The second message waits for the acknowledgement of the first, and the others wait behind it.
      const sent = Array.from({ length: 60 }, (_, index) => index);
      for (const index of sent) {
        const qos = index === 0 || (!isShared && index % 20 === 1) ? 1 : 0;
        const payload = String(index).padEnd(6_000);
        link.send({ cmd: 'publish', topic: 'news', payload, qos, retain: false, dup: false, messageId: index + 1 });
        if (qos0 === 'memory') yield* run.cluster.sleep(qos * 100 + 5);
      }
      yield* run.cluster.sleep(300);
      leader.stop(t.true);
      yield* run.cluster.sleep(1_000);
      t.like(run.cluster.state.nodes.get(leader.id), { alive: false, stopping: true });
      t.is(received.length, 1);
      for (const { qos, messageId } of received) {
        if (qos === 0) continue;
        link.send({ cmd: 'puback', messageId: messageId as number });
        yield* run.cluster.sleep(200);
      }
      t.deepEqual(
        received.map(({ payload }) => Number(String(payload))),
        sent,
      );
    }
    t.deepEqual(simulate(log, script, { 'mqtt.qos0': qos0 }), []);
  });

for (const qos0 of ['log', 'memory'] as const)
  for (const filter of ['news', '$share/readers/news'])
    for (const stallMs of [0, 5_000])
      test(`a stream of QoS 0 through the ${qos0} reaches ${filter} whole if its move waits ${stallMs} ms`, (t) => {
        const log = coordinatorOfScope('reader');
        function* script(run: Run, leader: SimulatedNode): Task {
          const { cluster } = run;
          const received: number[] = [];
          const link = new Link(run, { clientId: 'reader' }, (packet) => {
            if (packet.cmd === 'publish') received.push(Number(String(packet.payload)));
          });
          if (yield* link.accepted()) yield* link.subscribe(filter, 0);
          const writer = new Link(run, { clientId: 'writer' }, () => {});
          yield* writer.accepted();
          yield* cluster.sleep(500);
          const sent: number[] = [];
          function* publish(count: number, everyMs: number): Task {
            for (let left = count; left > 0; left--) {
              const payload = String(sent.push(sent.length) - 1);
              writer.send({ cmd: 'publish', topic: 'news', payload, qos: 0, retain: false, dup: false });
              yield* cluster.sleep(everyMs);
            }
          }
          yield* publish(50, 1);
          const proceed = stallCoordinator(leader, log);
          const command = { kind: 'transfer', partition: log, to: (run.home as SimulatedNode).id } as const;
          leader.ask(catalogAddress(leader.id), { type: 'cluster', request: 0, command }, () => {});
          yield* publish(stallMs / 100, 100);
          proceed();
          yield* publish(300, 1);
          yield* cluster.sleep(1_000);
          t.is(cluster.state.groupOf(log)?.leader, command.to);
          t.deepEqual(received, sent);
        }
        t.deepEqual(simulate(log, script, { 'mqtt.qos0': qos0 }), []);
      });

test('records that lie far apart are delivered, although reading them outlasts the lease', (t) => {
  const violations = simulate(PRIMARY, function* (run, leader) {
    const { cluster } = run;
    const worker = yield* Channel.open(run, 'worker', 'confirm.select');
    yield* worker.call('queue.declare', { queue: 'sparse', durable: true });
    yield* worker.call('queue.declare', { queue: 'dense', durable: true });
    for (let round = 0; round < 20; round++) {
      for (let at = 0; at < 120; at++) worker.publish('', at === 0 ? 'sparse' : 'dense', `${round}/${at}`);
      yield* worker.confirms();
    }
    yield* cluster.sleep(1_000);
    // The successor has no record in its cache.
    leader.crash('process');
    yield* cluster.sleep(8_000);
    // Only the answers of partitions are slow, so no node counts as impaired.
    const { partition } = BrokerClient.prototype;
    t.teardown(() => void Object.assign(BrokerClient.prototype, { partition }));
    BrokerClient.prototype.partition = function (this: BrokerClient, ...args: Parameters<typeof partition>) {
      this.after(200, () => partition.apply(this, args));
    } as typeof partition;
    yield* worker.call('basic.consume', { queue: 'sparse' });
    yield* cluster.sleep(20_000);
    t.is(worker.deliveries.length, 20);
  });
  t.deepEqual(violations, []);
});
