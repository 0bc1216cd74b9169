/** Disks so full that they also refuse the messages that queue coordinators move. */
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import { type Client, connect, type Transport } from '../../../src/client/index.ts';
import { MIB } from '../../../src/model/limits.ts';
import { coordinatorOfScope, type QueueRef } from '../../../src/model/queues/queue.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { fillDisks } from '../../../src/testing/simulation/faults.ts';
import { NATIVE_PORT, type SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { table } from '../../support/amqp-wire.ts';
import { Channel } from '../amqp/client.ts';
import { Run } from '../cluster/run.ts';
import { contentOf, createJobQueue, queue as jobQueue } from '../jobs/jobs.ts';
import { Link, persistent } from '../mqtt/client.ts';
import { Broker } from '../queues/broker.ts';
import { type Message, Client as RocketmqClient, STATUS } from '../rocketmq/client.ts';
import { fullDisks } from './workload.ts';

/** Less than the time after which a coordinator gives up waiting for its moves. */
const QUICK_MS = 3_000;

class Scene {
  readonly cluster: SimulatedCluster;
  readonly run: Run;
  readonly broker: Broker;

  constructor(standalone = true) {
    const { settings = {}, listeners = [] } = fullDisks;
    this.cluster = new SimulatedCluster({ seed: 1, standalone, shards: () => 1, settings, listeners });
    this.cluster.runUntil(() => this.cluster.problems.length === 0, 60_000, 'the cluster to form');
    this.run = new Run(this.cluster);
    this.broker = new Broker(this.run);
  }

  /** Runs a task to its end, and throws if that takes longer. */
  do<T>(task: Task<T>, timeoutMs = QUICK_MS): T {
    let result: T | undefined;
    function* keep(): Task {
      result = yield* task;
    }
    this.cluster.runUntil(this.cluster.spawn(keep()), timeoutMs, 'a step');
    if (this.cluster.violations.length > 0) throw new Error(this.cluster.violations.join('\n'));
    return result as T;
  }

  sleep(ms: number): void {
    this.do(this.cluster.sleep(ms), ms + 100);
  }

  /** Like {@link Scene.do}, for a call of the client library. */
  async call<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const settle = (): void => {
      isSettled = true;
    };
    promise.then(settle, settle);
    for (const end = this.run.now + QUICK_MS; !isSettled; await setImmediate()) {
      if (this.run.now > end) throw new Error('the call hangs');
      this.cluster.world.clock.advance(2);
    }
    return promise;
  }

  connect(): Promise<Client> {
    const { clock } = this.cluster.world;
    const transport: Transport = {
      open: ({ host, port }, { opened, data, closed }) => {
        let socket: Parameters<Parameters<Run['network']['connect']>[3]>[1];
        this.run.network.connect(host, port, { data, closed: () => closed() }, (error, connected) => {
          socket = connected;
          if (error === null) opened();
          else closed(new Error(error));
        });
        return {
          write(chunks) {
            socket?.write([Buffer.concat(chunks)], () => undefined);
            return true;
          },
          close: () => socket?.destroy(),
        };
      },
    };
    const after = (ms: number, run: () => void): (() => void) => {
      const timer = clock.after(ms, run);
      return () => timer.cancel();
    };
    const now = (): number => Math.floor(clock.now());
    const servers = `${this.run.pickNode().name}:${NATIVE_PORT}`;
    return this.call(
      connect(servers, { transport, clock: { now, monotonicMs: now, after, soon: (run) => clock.soon(run) } }),
    );
  }

  /** By default, leaves no more than the lowest floor. Returns the function that makes room again. */
  fill(freeBytes = 4 * MIB): () => void {
    this.sleep(15_000);
    const makeRoom = fillDisks(this.cluster, freeBytes);
    this.sleep(5_000);
    return makeRoom;
  }
}

function* finish(broker: Broker, count: number, action: 'ack' | 'reject', queue: QueueRef = jobQueue): Task {
  for (let done = 0; done < count; done++) {
    const { messages } = yield* broker.call({ call: 'acquire', queue, messagesMax: 1, bytesMax: MIB, waitMs: 500 });
    const settlements = messages.map(({ position, leaseId }) => ({ first: position, last: position, leaseId, action }));
    yield* broker.call({ call: 'settle', queue, settlements });
  }
}

for (const standalone of [true, false])
  test(`a finished job keeps its state while its record waits, ${standalone ? 'standalone' : 'in a cluster'}`, async (t) => {
    const scene = new Scene(standalone);
    const { broker } = scene;
    const client = await scene.connect();
    const jobs = client.jobs(jobQueue.name);
    const ids = ['0', '1', '2', '3', '4', '5', '6'];
    for (const id of ids) await scene.call(jobs.add('job', `data ${id}`, { id }));
    scene.do(finish(broker, 1, 'ack'));
    const makeRoom = scene.fill();
    scene.do(finish(broker, 2, 'ack'));
    scene.do(finish(broker, 1, 'reject'));
    const { jobs: waiting } = await scene.call(jobs.list({ state: 'waiting' }));
    t.true(await scene.call(jobs.cancel(waiting[0]?.id ?? '')));

    const counts = { waiting: 2, delayed: 0, running: 0, retrying: 0, completed: 3, failed: 1, cancelled: 1 };
    const describe = async () => {
      const found = [];
      for (const id of ids) found.push(await scene.call(jobs.get(id)));
      return found.map((job) => [job?.id, job?.state, job?.data, job?.attempts]);
    };
    t.deepEqual(await scene.call(jobs.counts()), counts);
    const before = await describe();
    t.is((await scene.call(jobs.list({ state: 'completed' }))).jobs.length, 1);
    t.is((await scene.call(jobs.list({ state: 'failed' }))).jobs.length, 0);

    makeRoom();
    while ((await scene.call(jobs.list({ state: 'completed' }))).jobs.length < 3)
      t.deepEqual(await scene.call(jobs.counts()), counts);
    scene.sleep(3_000);
    t.deepEqual(await scene.call(jobs.counts()), counts);
    t.deepEqual(before, await describe());
  });

test('results are counted when the mover has no room for them either', async (t) => {
  const scene = new Scene();
  const jobs = (await scene.connect()).jobs(jobQueue.name);
  const data = 'x'.repeat(60_000);
  for (let id = 0; id < 60; id++) await scene.call(jobs.add('job', data, { id: `${id}` }));
  const makeRoom = scene.fill();
  // The mover takes 2 MiB for one partition. The other results stay in the queue.
  scene.do(finish(scene.broker, 40, 'ack'), 20_000);
  t.like(await scene.call(jobs.counts()), { completed: 40, waiting: 20, failed: 0 });
  makeRoom();
  scene.sleep(10_000);
  t.like(await scene.call(jobs.counts()), { completed: 40, waiting: 20, failed: 0 });
});

test('queues and topics are purged and deleted while their moves wait', async (t) => {
  const scene = new Scene();
  const { broker, run } = scene;
  const { topic, results } = scene.do(createJobQueue(broker));
  const messages = ['0', '1', '2'].map((id) => contentOf({ id, token: id }));
  scene.do(broker.call({ call: 'addJobs', queue: jobQueue, topic: topic.id, messages, delaysMs: [0, 0, 0] }));
  const named = { name: 'named' };
  const source = scene.do(broker.createTopic('named'));
  scene.do(broker.createTopic('named.dlq'));
  scene.do(broker.call({ call: 'declareQueue', queue: named, settings: { deadLetterTopic: 'named.dlq' } }));
  scene.do(broker.call({ call: 'bind', queue: named, topic: source.id }));
  scene.do(broker.publish(source, 3));
  const channel = scene.do(Channel.open(run, 'operator', 'confirm.select'));
  const args = table({ 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'dead' });
  scene.do(channel.call('queue.declare', { queue: 'dead', durable: true }));
  scene.do(channel.call('queue.declare', { queue: 'backlog', durable: true, args }));
  for (let count = 0; count < 3; count++) channel.publish('', 'backlog', 'message');
  t.is(scene.do(channel.confirms()).length, 3);
  channel.close();
  scene.fill();

  scene.do(finish(broker, 1, 'ack'));
  scene.do(finish(broker, 1, 'reject', named));
  for (const one of [jobQueue, named]) {
    t.is(scene.do(broker.call({ call: 'purgeQueue', queue: one })).count, 2);
    scene.do(broker.call({ call: 'deleteQueue', queue: one }));
  }
  const operator = scene.do(Channel.open(run, 'operator'));
  const [message] = scene.do(operator.get('backlog'));
  operator.send('basic.reject', { deliveryTag: message?.deliveryTag ?? 0 });
  scene.sleep(200);
  t.like(scene.do(operator.call('queue.purge', { queue: 'backlog' })), { messageCount: 2 });
  for (const name of ['backlog', 'dead']) t.truthy(scene.do(operator.call('queue.delete', { queue: name })));
  const client = scene.cluster.client('operator');
  for (const { name } of [topic, results, source])
    scene.do(scene.cluster.call(client, { call: 'deleteTopic', name, final: true }));
});

test('an administrator deletes retained messages, and an empty publish is refused', (t) => {
  const scene = new Scene();
  const { run, cluster } = scene;
  const reasons: number[] = [];
  const publish = function* (topic: string, payload: string): Task {
    const count = reasons.length;
    const link = new Link(run, { clientId: 'sensor' }, (packet) => {
      if (packet.cmd === 'puback') reasons.push(packet.reasonCode ?? 0);
    });
    link.send({ cmd: 'publish', topic, payload, qos: 1, retain: true, dup: false, messageId: 1 });
    yield* link.connection.expect(() => reasons.length > count);
    link.connection.close();
  };
  const retained = function* (): Task<string[]> {
    const topics: string[] = [];
    const link = new Link(
      run,
      { clientId: 'reader' },
      (packet) => packet.cmd === 'publish' && topics.push(packet.topic),
    );
    yield* link.subscribe('lamps/#', 0);
    yield* cluster.sleep(500);
    link.connection.close();
    return topics;
  };
  for (const name of ['a', 'b', 'c']) scene.do(publish(`lamps/${name}`, 'on'));
  const makeRoom = scene.fill();
  scene.do(publish('lamps/c', ''));
  t.is(reasons.at(-1), REASON.quotaExceeded);
  const client = cluster.client('operator');
  // The second deletion finds the first one's tombstone waiting.
  for (const filter of ['lamps/a', 'lamps/b'])
    t.is(scene.do(cluster.call(client, { call: 'deleteMqttRetained', filter })).deleted, 1);
  t.deepEqual(scene.do(retained()), ['lamps/c']);
  makeRoom();
  scene.sleep(10_000);
  t.deepEqual(scene.do(retained()), ['lamps/c']);
});

for (const waiting of ['a dead letter', 'a will'])
  test(`an MQTT session consumes after a failover while ${waiting} waits`, (t) => {
    const scene = new Scene(false);
    const { run, cluster, broker } = scene;
    const clientId = 'device';
    const log = coordinatorOfScope(clientId);
    const sibling = Array.from({ length: 500 }, (_, at) => `other-${at}`).find(
      (name) => coordinatorOfScope(name) === log,
    ) as string;
    const source = scene.do(broker.createTopic('source'));
    const named = { name: sibling };
    scene.do(broker.createTopic('dead'));
    scene.do(broker.call({ call: 'declareQueue', queue: named, settings: { deadLetterTopic: 'dead' } }));
    scene.do(broker.call({ call: 'bind', queue: named, topic: source.id }));
    scene.do(broker.publish(source, 1));
    const first = new Link(run, persistent(clientId));
    t.true(scene.do(first.subscribe('readings', 1)));
    first.connection.close();
    const will = { topic: 'gone', payload: Buffer.from('gone'), qos: 1 } as const;
    const sensor = new Link(run, { clientId: sibling, keepalive: 0 });
    for (const messageId of [1, 2])
      sensor.send({
        cmd: 'publish',
        topic: 'readings',
        payload: `${messageId}`,
        qos: 1,
        retain: false,
        dup: false,
        messageId,
      });
    scene.fill();
    if (waiting === 'a will') {
      // The node whose disk fills first closes its connections, so this one is opened afterwards.
      const leaving = new Link(run, { clientId: sibling, will });
      t.true(scene.do(leaving.accepted()));
      leaving.connection.close();
    } else scene.do(finish(broker, 1, 'reject', named));

    const leader = cluster.nodes.find(({ id }) => id === cluster.state.groupOf(log)?.leader) as SimulatedNode;
    const survivor = cluster.nodes.find((node) => node !== leader) as SimulatedNode;
    const received = new Map<string, number>();
    const open = (): Link => {
      const pick = run.pickNode;
      run.pickNode = () => survivor;
      const hello = {
        ...persistent(clientId),
        keepalive: 0,
        properties: { sessionExpiryInterval: 3_600, receiveMaximum: 1 },
      };
      const link = new Link(
        run,
        hello,
        (packet) => packet.cmd === 'publish' && received.set(String(packet.payload), packet.messageId ?? 0),
      );
      run.pickNode = pick;
      return link;
    };
    let link = open();
    t.true(scene.do(link.connection.expect(() => received.has('1'))));
    leader.crash('process');
    scene.sleep(8_000);
    // Only a waiting MQTT message could be overtaken by the connection's next one.
    t.is(link.connection.open, waiting !== 'a will');
    if (!link.connection.open) link = open();
    scene.sleep(1_000);
    // The new coordinator may send the first message again.
    for (let acks = 0; acks < 2 && !received.has('2'); acks++) {
      link.send({ cmd: 'puback', messageId: received.get('1') ?? 0 });
      scene.sleep(500);
    }
    t.true(received.has('2'));
  });

for (const standalone of [true, false])
  test(`a RocketMQ send-back is refused at once and succeeds later, ${standalone ? 'standalone' : 'in a cluster'}`, (t) => {
    const scene = new Scene(standalone);
    const client = new RocketmqClient(scene.run, 'consumer');
    scene.do(scene.run.createTopic('rockets'));
    for (const body of ['first', 'second']) t.truthy(scene.do(client.send('rockets', body)));
    const pull = (topic: string, offset: number) => scene.do(client.pull(topic, offset))?.messages ?? [];
    const [{ physical: offset }] = pull('rockets', 0) as [Message];
    const sendBack = (delayLevel: number) =>
      scene.do(client.request('sendBack', { group: 'readers', offset, delayLevel, maxReconsumeTimes: 2 }));
    const makeRoom = scene.fill();
    // A negative level asks for the dead-letter topic.
    for (const level of [1, -1]) {
      const response = sendBack(level);
      t.not(response?.code, STATUS.ok);
      t.regex(response?.remark ?? '', /bytes are free|full disks/);
    }
    t.deepEqual(
      pull('rockets', 0).map(({ body }) => body),
      ['first', 'second'],
    );
    makeRoom();
    scene.sleep(5_000);
    t.is(sendBack(1)?.code, STATUS.ok);
    scene.sleep(3_000);
    t.deepEqual(
      pull('%RETRY%readers', 0).map(({ body }) => body),
      ['first'],
    );
  });

for (const mode of ['standalone', 'cluster'])
  test(`${mode}: one forgotten AMQP message does not keep the space of a purged queue`, (t) => {
    const scene = new Scene(mode === 'standalone');
    const { world, nodes } = scene.cluster;
    const used = (): number[] => nodes.map(({ name }) => world.disk(name).usedBytes);
    const channel = scene.do(Channel.open(scene.run, 'client', 'confirm.select'));
    for (const queue of ['old', 'big']) scene.do(channel.call('queue.declare', { queue, durable: true }));
    for (const [queue, body] of [['old', 'kept'], ...Array(80).fill(['big', 'x'.repeat(100_000)])]) {
      channel.publish('', queue, body);
      t.is(scene.do(channel.confirms()).length, 1);
    }
    scene.fill(32 * MIB);
    const before = used();
    const consumer = scene.do(Channel.open(scene.run, 'consumer'));
    scene.do(consumer.call('queue.purge', { queue: 'big' }));
    scene.sleep(15_000);
    for (const [index, bytes] of used().entries()) t.true((before[index] as number) - bytes > 4 * MIB);
    t.is(scene.do(scene.do(Channel.open(scene.run, 'reader')).get('old')).length, 1);
  });

test('a job that is added as the disk fills is confirmed only once a lookup finds it', (t) => {
  const scene = new Scene();
  const { broker, cluster, run } = scene;
  const { topic } = scene.do(createJobQueue(broker));
  const addition = (id: string) =>
    ({
      call: 'addJobs',
      queue: jobQueue,
      topic: topic.id,
      messages: [contentOf({ id, token: id })],
      delaysMs: [0],
    }) as const;
  const found = (ids: string[]) => scene.do(broker.call({ call: 'findJobs', queue: jobQueue, ids })).messages.length;
  const confirmed: string[] = [];
  const refused: string[] = [];
  function* addUntilRefused(caller: string): Task {
    let number = 0;
    while (yield* broker.attempt(addition(caller + number))) confirmed.push(caller + number++);
    refused.push(caller + number);
  }
  const makeRoom = fillDisks(cluster, 4 * MIB);
  scene.do(run.all(['a', 'b', 'c'].map(addUntilRefused)), 30_000);
  t.is(found(confirmed.slice(-10)), 10);
  makeRoom();
  scene.sleep(15_000);
  for (const id of refused) t.like(scene.do(broker.call(addition(id))), { added: [true] });
  t.is(found(refused), 3);
});
