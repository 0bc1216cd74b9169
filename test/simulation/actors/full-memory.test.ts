/** While a budget is overdrawn, only new state is refused, and nothing that was acknowledged is lost. */
import test, { type ExecutionContext } from 'ava';
import type { Packet } from 'mqtt-packet';
import { crc32c } from '../../../src/client/checksum.ts';
import { HeapAccount, HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id } from '../../../src/model/ids.ts';
import { GIB, MIB } from '../../../src/model/limits.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { planMemory } from '../../../src/settings/memory.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Link, persistent } from '../mqtt/client.ts';
import { mqtt } from '../mqtt/workload.ts';

function simulate(t: ExecutionContext, script: (run: Run, budget: HeapBudget) => Task): void {
  const budget = new HeapBudget(GIB);
  const cluster = new SimulatedCluster({
    seed: 1,
    standalone: true,
    settings: mqtt.settings ?? {},
    listeners: mqtt.listeners ?? [],
    adjustInit: (init) => ({ ...init, queueBudget: budget, schedulerBudget: budget }),
  });
  cluster.runUntil(cluster.spawn(script(new Run(cluster), budget)), 300_000, 'the script');
  t.deepEqual(cluster.violations, []);
}

function* connect(run: Run, clientId: string) {
  const received: string[] = [];
  const reasons: number[] = [];
  const link = yield* run.retry(function* () {
    const attempt: Link = new Link(run, { ...persistent(clientId), keepalive: 0 }, (packet: Packet) => {
      if (packet.cmd === 'puback') reasons.push(packet.reasonCode ?? 0);
      if (packet.cmd !== 'publish') return;
      received.push(packet.topic);
      if (packet.qos === 1) attempt.send({ cmd: 'puback', messageId: packet.messageId ?? 0 });
    });
    return (yield* attempt.accepted()) ? attempt : null;
  });
  /** Returns the reason codes. */
  function* publish(topics: readonly string[], more = {}): Task<number[]> {
    for (const [index, topic] of topics.entries())
      link.send({
        cmd: 'publish',
        topic,
        payload: 'x',
        qos: 1,
        messageId: index + 1,
        retain: false,
        dup: false,
        ...more,
      });
    yield* link.connection.expect(() => reasons.length === topics.length);
    return reasons.splice(0);
  }
  return { link, received, publish };
}

const names = (round: number): string[] => Array.from({ length: 100 }, (_, index) => `state/${round}/${index}`);

test('an offline session gets its first backlog from memory that it has reserved', (t) =>
  simulate(t, function* (run, budget) {
    const publisher = yield* connect(run, 'publisher');
    const { link } = yield* connect(run, 'device');
    yield* link.subscribe('news', 1);
    link.connection.close();
    yield* run.cluster.sleep(1_000);
    budget.note(2 * GIB);
    const before = budget.bytes;
    t.deepEqual(yield* publisher.publish(['news']), [0]);
    yield* run.cluster.sleep(1_000);
    t.true(budget.bytes <= before);
    t.false(yield* new Link(run, persistent('newcomer')).accepted());
    t.true(budget.refusals > 0);
    const device = yield* connect(run, 'device');
    yield* device.link.subscribe('news', 1);
    yield* run.cluster.sleep(1_000);
    t.deepEqual(device.received, ['news']);
  }));

test('sessions free all their memory when they end', (t) =>
  simulate(t, function* (run, budget) {
    const publisher = yield* connect(run, 'publisher');
    const after: number[] = [];
    for (let round = 0; round < 2; round++) {
      const will = { topic: 'gone', payload: Buffer.from('x') };
      const link = new Link(run, { ...persistent('device'), will, properties: { sessionExpiryInterval: 1 } });
      yield* link.accepted();
      for (const filter of ['news', '$share/group/news']) yield* link.subscribe(filter, 1);
      yield* publisher.publish(['news']);
      yield* run.cluster.sleep(500);
      link.connection.close();
      yield* run.cluster.sleep(3_000);
      after.push(budget.bytes);
    }
    t.is(after[1], after[0]);
  }));

test('a retained message is either refused or retained', (t) =>
  simulate(t, function* (run, budget) {
    const publisher = yield* connect(run, 'publisher');
    const device = yield* connect(run, 'device');
    yield* device.link.subscribe('state/#', 0);
    const reasons = yield* publisher.publish(names(0), { retain: true });
    budget.note(2 * GIB);
    for (let round = 1; round < 23; round++)
      reasons.push(...(yield* publisher.publish(names(round), { retain: true })));
    t.deepEqual(yield* publisher.publish(['state/new', 'state/0/0'], { retain: true }), [REASON.quotaExceeded, 0]);
    yield* run.cluster.sleep(2_000);
    device.received.length = 0;
    yield* device.link.subscribe('state/#', 0);
    yield* run.cluster.sleep(5_000);
    t.is(device.received.length, reasons.filter((reason) => reason === 0).length);
    budget.release(2 * GIB);
    t.deepEqual(yield* publisher.publish(['state/new'], { retain: true }), [0]);
  }));

test('one sweep frees all expired retained messages, in several steps', (t) =>
  simulate(t, function* (run, budget) {
    const publisher = yield* connect(run, 'publisher');
    const before = budget.bytes;
    for (let round = 0; round < 25; round++)
      yield* publisher.publish(names(round), { retain: true, properties: { messageExpiryInterval: 1 } });
    yield* run.cluster.sleep(65_000);
    t.is(budget.bytes, before);
  }));

test('the scheduler refuses new messages, delivers the waiting ones and frees their memory', (t) =>
  simulate(t, function* ({ cluster }, budget) {
    const client = cluster.client('sender');
    const { topic } = yield* cluster.call(client, { call: 'createTopic', name: 'due', partitions: 1, settings: {} });
    const times = Array.from({ length: 1_000 }, () => 5_000);
    const builder = new BatchBuilder(0);
    for (const _ of times) builder.add(0, null, null);
    const ask = {
      call: 'schedule',
      topic: topic.id,
      partition: id<never>(0),
      batch: builder.finish(crc32c),
      times,
      relative: true,
    } as const;
    yield* cluster.call(client, ask);
    t.true(budget.bytes > 22_000);
    budget.note(2 * GIB);
    t.falsy((yield* cluster.pipeline(client, [ask]))[0]);
    t.is(budget.refusals, 1);
    yield* cluster.sleep(6_000);
    t.like(yield* cluster.call(client, { call: 'countScheduled' }), { parts: { length: 0 } });
    yield* cluster.call(client, { call: 'deleteTopic', name: 'due' });
    const { entries } = yield* cluster.call(client, { call: 'undo', action: 'list' });
    for (const { id } of entries) yield* cluster.call(client, { call: 'undo', action: 'forget', id });
    yield* cluster.sleep(31_000);
    t.is(budget.bytes, 2 * GIB);
  }));

test('queue memory has room for the documented numbers of sessions, and for their backlogs on the smallest node', (t) =>
  simulate(t, function* (run, budget) {
    const bytes: number[] = [];
    // Each coordinator stores the levels that its sessions share once.
    const clients = Array.from({ length: 200 }, (_, index) => `device-${90_000 + index}`);
    for (const client of clients.filter((name) => coordinatorOfScope(name) === coordinatorOfScope('')).slice(0, 2)) {
      const { link } = yield* connect(run, client);
      for (let channel = 0; channel < 10; channel++) yield* link.subscribe(`fleet/${client}/channel${channel}`, 1);
      link.connection.close();
      yield* run.cluster.sleep(1_000);
      bytes.push(budget.bytes);
    }
    const [one = 0, two = 0] = bytes;
    const sessionsIn = (memory: number): number =>
      new HeapAccount(planMemory(memory, 1).heap).budgets.queues.bytesMax / (two - one);
    t.true(sessionsIn(GIB) >= 100_000, `${sessionsIn(GIB)} sessions`);
    t.true(sessionsIn(512 * MIB) >= 20_000);
    // A broadcast to more would leave this heap no margin.
    t.true(sessionsIn(256 * MIB) < 10_000);
  }));
