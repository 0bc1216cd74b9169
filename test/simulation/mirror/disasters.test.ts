/** A source that is lost, or returns empty or from an earlier time, in simulated time. The copy must skip no work. */
import test, { type ExecutionContext } from 'ava';
import type { NodeInit } from '../../../actors/node.ts';
import { partitionAddress } from '../../../actors/partition/contract.ts';
import { promotionText } from '../../../src/cli/mirror-text.ts';
import { id, type Offset, type PartitionId, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { Documents } from '../../../src/model/metadata/documents.ts';
import { mirrorKeys, mirrorsOf, readMirrorDocument } from '../../../src/model/mirror/documents.ts';
import type { SavedCut } from '../../../src/model/mirror/state.ts';
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { SimulatedClient } from '../../../src/testing/simulation/client.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { NATIVE_PORT, type SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Run } from '../cluster/run.ts';
import { Broker, textOf } from '../queues/broker.ts';
import { batchOf } from '../workload.ts';
import { FROM, mirrorCommand, SOURCE, startSource } from './source.ts';
import { transactional } from './workload.ts';

const partition = id<PartitionIndex>(0);
const GROUP = 'billing';
const SEEDS = Number(process.env.MIRROR_SEEDS ?? 2);

class Sites {
  readonly cluster: SimulatedCluster;
  readonly run: Run;
  readonly primary: SimulatedNode;
  readonly standby: SimulatedNode;
  readonly source: Broker;
  readonly own: Broker;
  /** Takes effect with the primary's next start. */
  clusterId = SOURCE;
  #transactions = 0;

  constructor(seed: number) {
    this.cluster = new SimulatedCluster({ seed, standalone: true, shards: () => 1 });
    this.run = new Run(this.cluster);
    const named = (init: NodeInit): NodeInit => {
      Object.defineProperty(init.requests.facts, 'cluster', { value: this.clusterId });
      return init;
    };
    this.primary = startSource(this.run, named);
    this.standby = this.cluster.nodes[0] as SimulatedNode;
    this.source = new Broker(this.run, this.primary);
    this.own = new Broker(this.run);
  }

  status = () => mirrorCommand(this.run, 'status', {});

  *atSource<R extends Parameters<SimulatedCluster['call']>[1]>(request: R) {
    const { world, violate } = this.cluster;
    const client = new SimulatedClient({
      ...{ name: SOURCE, clock: world.clock, heard: () => undefined, broken: violate },
      address: () => ({ host: SOURCE, port: NATIVE_PORT }),
      network: () => world.internet.host('source-clients'),
    });
    const reply = yield* this.cluster.call(client, request);
    client.leave(false);
    return reply;
  }

  *mirror(): Task {
    yield* mirrorCommand(this.run, 'create', { from: FROM });
    yield* this.cluster.sleep(5_000);
  }

  /** Returns the task that commits it. */
  *openTransaction({ id: topic }: Topic): Task<() => Task<unknown>> {
    const name = `open-${this.#transactions++}`;
    const before = { producer: -1, epoch: -1 };
    const opened = yield* this.atSource({ call: 'openProducer', transaction: name, timeoutMs: 900_000, before });
    const { producer, epoch } = opened;
    const parts = [{ topic, partition, batch: transactional(batchOf([name], this.run.now), producer, epoch) }];
    const transaction = { id: name, joins: true };
    yield* this.atSource({ call: 'produce', acks: 'all', timeoutMs: 2_500, transaction, parts });
    return () =>
      this.atSource({ call: 'endTransaction', transaction: name, producer, epoch, commit: true, protocol: 2 });
  }

  commit({ id: topic }: Topic, offset: number, group = GROUP) {
    const offsets = [{ topic, partition, offset: id<Offset>(offset) }];
    return this.atSource({ call: 'commit', group, member: '', epoch: -1, offsets });
  }

  *trim({ partitions: [log] }: Topic, offset: number): Task {
    const leader = partitionAddress(this.primary.id, log as PartitionId);
    yield (resume) =>
      this.primary.ask(leader, { type: 'trim', request: 0, offset: id<Offset>(offset) }, () => resume());
  }

  schedule(topic: Topic, count: number, inMs = 86_400_000) {
    return this.source.publish(topic, count, { deliverAt: this.run.now + inMs });
  }

  *declare(topic: Topic, settings = {}): Task<QueueRef> {
    const queue = { name: topic.name };
    yield* this.source.call({ call: 'declareQueue', queue, settings });
    yield* this.source.call({ call: 'bind', queue, topic: topic.id });
    return queue;
  }

  *settle(queue: QueueRef, messagesMax: number, action: 'ack' | 'reject' = 'ack'): Task<string[]> {
    const { messages } = yield* this.source.call({ call: 'acquire', queue, messagesMax, bytesMax: MIB, waitMs: 200 });
    const settlements = messages.map(({ position, leaseId }) => ({ first: position, last: position, leaseId, action }));
    if (messages.length > 0) yield* this.source.call({ call: 'settle', queue, settlements });
    return messages.map(textOf);
  }

  /** The group's offset on the standby. */
  *committed(name: string, group = GROUP): Task<number> {
    const places = [{ topic: (yield* this.own.ensureTopic(name)).id, partition }];
    const { parts } = yield* this.cluster.call(this.cluster.client('reader'), { call: 'committed', group, places });
    return parts[0]?.offset ?? -1;
  }

  *records(name: string): Task<string[]> {
    return (yield* this.own.messagesOf(yield* this.own.ensureTopic(name))).map(textOf);
  }

  *waiting(queue: QueueRef): Task<string[]> {
    yield* this.cluster.sleep(1_000);
    return (yield* this.own.messagesOf(queue)).map(textOf);
  }

  *promote() {
    this.primary.crash('power');
    return yield* mirrorCommand(this.run, 'promote', { force: true });
  }
}

function simulate(t: ExecutionContext, steps: (sites: Sites) => Task, seed = 1): void {
  const sites = new Sites(seed);
  const { cluster } = sites;
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node');
  cluster.runUntil(cluster.spawn(steps(sites)), 1_800_000, 'the steps');
  t.deepEqual(cluster.violations, []);
}

const RETURNS: Record<string, (sites: Sites, restore: () => void) => Task> = {
  *empty(sites) {
    sites.primary.wipe();
    sites.clusterId = 'another';
    sites.cluster.start(sites.primary);
    yield* sites.schedule(yield* sites.source.ensureTopic('orders'), 1);
  },
  *'from a snapshot'({ primary, cluster }, restore) {
    primary.crash('power');
    restore();
    cluster.start(primary);
    yield* cluster.sleep(1);
  },
  *'from a snapshot, and passes the old ends while the standby is down'(sites, restore) {
    const { primary, standby, cluster, source } = sites;
    standby.crash('process');
    primary.crash('power');
    restore();
    cluster.start(primary);
    const [orders, quiet] = [yield* source.ensureTopic('orders'), yield* source.ensureTopic('quiet')];
    for (let count = 0; count < 10; count++)
      for (const write of [source.publish(orders, 5), source.publish(quiet, 1), sites.schedule(orders, 1)])
        yield* write;
    yield* sites.commit(orders, 50);
    yield* sites.atSource({ call: 'alterTopic', name: 'quiet', partitions: 2, settings: { retentionMs: 1_000 } });
    cluster.start(standby);
  },
};

for (const [how, comeBack] of Object.entries(RETURNS))
  test(`nothing of the copy changes when the source returns ${how}`, (t) =>
    simulate(t, function* (sites) {
      const { source, primary, cluster } = sites;
      const [orders, quiet] = [yield* source.ensureTopic('orders'), yield* source.ensureTopic('quiet')];
      const queue = yield* sites.declare(orders);
      const [first, kept] = [yield* source.publish(orders, 5), yield* source.publish(quiet, 1)];
      yield* sites.commit(orders, 1);
      yield* cluster.sleep(2_000);
      const restore = primary.backUp();
      const all = [...first, ...(yield* source.publish(orders, 5))];
      yield* sites.schedule(orders, 3);
      yield* sites.settle(queue, 4);
      yield* sites.commit(orders, 7);
      yield* sites.mirror();
      yield* comeBack(sites, restore);
      yield* cluster.sleep(30_000);
      const { problems, state } = yield* sites.status();
      t.like({ state, problems }, { state: 'failing', problems: [{ cause: 'diverged', topic: undefined }] });
      t.regex(problems[0]?.message ?? '', /promote old --force.*resume old --rewind/);
      const { copied } = yield* mirrorCommand(sites.run, 'promote', { force: true });
      t.deepEqual(copied, ['queue orders (6 waiting messages)', 'topic orders (3 delayed messages)']);
      t.deepEqual([yield* sites.records('orders'), yield* sites.records('quiet')], [all, kept]);
      t.like(yield* sites.own.ensureTopic('quiet'), {
        partitions: { length: 1 },
        settings: { retentionMs: quiet.settings.retentionMs },
      });
      t.is(yield* sites.committed('orders'), 7);
    }));

for (const afterMs of [0, 150, 10_000])
  test(`no work is skipped if the source is lost ${afterMs} ms into a rewind`, (t) =>
    simulate(t, function* (sites) {
      const { source, primary, cluster, run } = sites;
      const orders = yield* source.ensureTopic('orders');
      const queue = yield* sites.declare(orders);
      const shared = yield* source.publish(orders, 5);
      yield* cluster.sleep(2_000);
      const restore = primary.backUp();
      const lost = yield* source.publish(orders, 5);
      const finished = yield* sites.settle(queue, 10);
      yield* sites.commit(orders, 10);
      yield* sites.schedule(orders, 2);
      yield* sites.mirror();
      yield* RETURNS['from a snapshot']?.(sites, restore) ?? [];
      const written = yield* source.publish(orders, 8);
      yield* sites.commit(orders, 1);
      yield* cluster.sleep(5_000);
      const options = JSON.stringify({ rewind: true });
      cluster.client('operator').call({ call: 'mirror', action: 'resume', name: 'old', options }, 30_000, () => {});
      yield* cluster.sleep(afterMs);
      if (afterMs > 5_000) t.like(yield* mirrorCommand(run, 'status', {}), { state: 'copying', problemCount: 0 });
      const { copied } = yield* sites.promote();
      const records = yield* sites.records('orders');
      const isRewound = !records.includes(lost[0] as string);
      t.deepEqual(records, [...shared, ...(isRewound ? written : lost)]);
      t.true(isRewound || afterMs < 5_000);
      t.is(String(copied).includes('2 delayed messages'), !isRewound);
      const waiting = yield* sites.waiting(queue);
      t.deepEqual(
        records.filter((value) => !waiting.includes(value) && (isRewound || !finished.includes(value))),
        [],
      );
      t.true((yield* sites.committed('orders')) <= (isRewound ? 5 : 10));
    }));

const LOST_CHANGES: Record<string, (sites: Sites, topic: Topic) => Task<unknown>> = {
  'a delayed message': (sites, topic) => sites.schedule(topic, 1),
  'a setting': (sites) => sites.atSource({ call: 'alterTopic', name: 'orders', settings: { retentionMs: -1 } }),
};

for (const [what, change] of Object.entries(LOST_CHANGES))
  test(`a source that has lost only ${what} holds the mirror`, (t) =>
    simulate(t, function* (sites) {
      const orders = yield* sites.source.ensureTopic('orders');
      yield* sites.schedule(orders, 1);
      yield* sites.mirror();
      const restore = sites.primary.backUp();
      yield* change(sites, orders);
      yield* sites.cluster.sleep(5_000);
      yield* RETURNS['from a snapshot']?.(sites, restore) ?? [];
      yield* sites.cluster.sleep(10_000);
      t.regex((yield* sites.status()).problems[0]?.message ?? '', /has gone back in time/);
    }));

test('a forced promotion does not count what a source that went back in time has taken as complete', (t) =>
  simulate(t, function* (sites) {
    const orders = yield* sites.source.ensureTopic('orders');
    yield* sites.mirror();
    const restore = sites.primary.backUp();
    yield* sites.source.publish(orders, 3);
    yield* sites.cluster.sleep(5_000);
    yield* RETURNS['from a snapshot']?.(sites, restore) ?? [];
    yield* sites.cluster.sleep(10_000);
    yield* sites.source.publish(orders, 5);
    const promotion = yield* mirrorCommand(sites.run, 'promote', { force: true });
    t.like(promotion, { complete: false, diverged: true, topics: [{ missing: 2 }] });
    t.regex(promotionText(promotion), /offsets 3 to 4\nThe source has gone back in time.*not listed/);
    t.regex(promotion.impact?.notes.join() ?? '', /More may be dropped than is counted/);
    t.like((yield* sites.status()).lastPromotion, { complete: false, diverged: true });
  }));

test('the mirror continues after restarts of the source, a hung link, and a stranger at its address', (t) =>
  simulate(t, function* (sites) {
    const { source, primary, cluster, run } = sites;
    const { internet } = cluster.world;
    const orders = yield* source.ensureTopic('orders');
    yield* sites.mirror();
    const restart = (kind: 'power' | 'process', clusterId = SOURCE) => {
      primary.crash(kind);
      sites.clusterId = clusterId;
      cluster.start(primary);
    };
    const faults = [
      [() => restart('power'), () => {}],
      [() => restart('process'), () => {}],
      [() => internet.cut(SOURCE, 'n1'), () => internet.heal(SOURCE, 'n1')],
      [() => restart('process', 'another'), () => restart('process')],
    ] as const;
    for (const [index, [begin, end]] of faults.entries()) {
      yield* source.publish(orders, 1);
      yield* sites.schedule(orders, 1);
      begin();
      yield* cluster.sleep(9_000);
      end();
      const endedAt = run.now;
      yield* sites.commit(orders, index + 1);
      yield* cluster.sleep(6_000);
      const { problems, stateAt, offsetsAt } = yield* sites.status();
      t.deepEqual(problems, []);
      t.true(Math.min(stateAt ?? 0, offsetsAt ?? 0) > endedAt, `fault ${index}`);
      t.is(yield* sites.committed('orders'), index + 1);
    }
  }));

test('an open transaction holds back nothing until records wait behind it, and then only what rests on them', (t) =>
  simulate(t, function* (sites) {
    const { source, cluster } = sites;
    const [orders, invoices] = [yield* source.ensureTopic('orders'), yield* source.ensureTopic('invoices')];
    const [mails, failing] = [yield* source.ensureTopic('mails'), yield* source.ensureTopic('failing')];
    const sent = yield* sites.declare(mails);
    const rejected = yield* sites.declare(failing, { deadLetterTopic: 'invoices' });
    const [all, letters] = [yield* source.publish(orders, 10), yield* source.publish(failing, 2)];
    yield* source.publish(mails, 5);
    yield* sites.mirror();
    yield* sites.openTransaction(invoices);
    yield* sites.commit(orders, 2);
    yield* cluster.sleep(8_000);
    t.like(yield* sites.status(), { offsetsHeldBy: [], stateHeldBy: [] });
    t.is(yield* sites.committed('orders'), 2);

    yield* source.publish(invoices, 8);
    yield* sites.commit(orders, 10);
    yield* sites.commit(orders, 10, 'new');
    yield* sites.trim(orders, 10);
    yield* sites.settle(rejected, 2, 'reject');
    yield* sites.settle(sent, 3);
    yield* sites.schedule(mails, 4, 100_000);
    yield* cluster.sleep(45_000);
    const status = yield* sites.status();
    t.deepEqual([status.offsetsHeldBy, status.stateHeldBy], [['invoices'], ['invoices']]);
    t.true(Math.min(status.offsetsAgeSeconds ?? 0, status.stateAgeSeconds ?? 0) > 44);
    const { equal, behind } = yield* mirrorCommand(sites.run, 'verify', {});
    t.true(equal);
    t.regex(String(behind), /"billing" is at 2 in orders\/0, and at 10 .*state of topic invoices waits/);

    const { copied, notes } = yield* sites.promote();
    t.deepEqual(copied, [
      'queue failing (2 waiting messages)',
      'queue mails (5 waiting messages)',
      'topic mails (4 delayed messages)',
    ]);
    t.regex(String(notes), /of (invoices, failing|failing, invoices) are \d+ s old.*continue at earlier offsets/);
    t.deepEqual([yield* sites.committed('orders'), yield* sites.committed('orders', 'new')], [2, 0]);
    t.deepEqual([yield* sites.records('orders'), yield* sites.waiting(rejected)], [all, letters]);
    // Its workers may have written the invoices that are missing.
    t.is((yield* sites.waiting(sent)).length, 5);
    yield* cluster.sleep(70_000);
    t.is((yield* sites.records('mails')).length, 9, 'each delayed message arrives once');
  }));

test('a queue waits for a topic that is only slow, because its workers may write there', (t) =>
  simulate(t, function* (sites) {
    const { source, cluster, run } = sites;
    const [tasks, results] = [yield* source.ensureTopic('tasks'), yield* source.ensureTopic('results')];
    const reminders = yield* source.ensureTopic('reminders');
    const queue = yield* sites.declare(tasks);
    const all = yield* source.publish(tasks, 60);
    yield* sites.mirror();
    yield* mirrorCommand(run, 'alter', { bytesPerSecond: 8_192 });
    for (const _ of all) {
      const key = Buffer.alloc(4_000);
      for (const task of yield* sites.settle(queue, 1))
        yield* source.send([{ topic: results.id, key, value: Buffer.from(task), headers: [] }]);
      yield* cluster.sleep(100);
    }
    yield* sites.schedule(reminders, 2);
    yield* cluster.sleep(12_000);
    t.regex(String((yield* sites.promote()).copied), /reminders \(2 delayed messages/);
    const [done, waiting] = [yield* sites.records('results'), yield* sites.waiting(queue)];
    t.true(done.length < all.length && waiting.length < all.length);
    t.deepEqual(
      all.filter((task) => !done.includes(task) && !waiting.includes(task)),
      [],
    );
  }));

test('the stopped copy of a topic in memory holds back neither offsets nor queues', (t) =>
  simulate(t, function* (sites) {
    const { source, cluster, primary } = sites;
    const [tasks, cache] = [
      yield* source.ensureTopic('tasks'),
      yield* source.ensureTopic('cache', { engine: 'memory' }),
    ];
    const queue = yield* sites.declare(tasks);
    yield* source.publish(tasks, 5);
    yield* sites.mirror();
    yield* source.publish(cache, 5);
    yield* cluster.sleep(3_000);
    yield* source.publish(cache, 5);
    primary.crash('process');
    cluster.start(primary);
    yield* cluster.sleep(10_000);
    yield* source.publish(cache, 20);
    yield* sites.settle(queue, 3);
    yield* sites.commit(tasks, 4);
    yield* cluster.sleep(15_000);
    t.like(yield* sites.status(), { problems: [{ topic: 'cache' }], offsetsHeldBy: [], stateHeldBy: [] });
    yield* sites.promote();
    t.deepEqual([yield* sites.committed('tasks'), (yield* sites.waiting(queue)).length], [4, 2]);
  }));

test('a deleted topic keeps its last state, and keeps no other from being copied or trimmed', (t) =>
  simulate(t, function* (sites) {
    const { source, cluster } = sites;
    const [orders, busy] = [yield* source.ensureTopic('orders'), yield* source.ensureTopic('busy')];
    const bulky = yield* source.ensureTopic('bulky');
    const [queue, other] = [yield* sites.declare(orders), yield* sites.declare(busy)];
    const all = yield* source.publish(orders, 10);
    yield* sites.settle(queue, 6);
    yield* sites.schedule(orders, 2);
    yield* sites.mirror();
    yield* sites.atSource({ call: 'deleteTopic', name: 'orders' });
    for (let count = 0; count < 8; count++) {
      yield* source.publish(busy, 2);
      yield* sites.settle(other, 1);
      const value = Buffer.alloc(MIB - 1_000);
      for (let sent = 0; sent < 2; sent++)
        yield* source.send([{ topic: bulky.id, key: null, value, headers: [], deliverAt: sites.run.now + 500 }]);
      yield* cluster.sleep(45_000);
    }
    const documents = sites.standby.metadata?.documents as Documents;
    const cut = readMirrorDocument<SavedCut>(documents, mirrorKeys.cut(mirrorsOf(documents)[0]?.id ?? ''));
    t.is(new Set([cut, ...(cut?.earlier ?? [])].map((one) => one?.topic)).size, 2);
    t.true(Number((yield* sites.status()).stateAgeSeconds) < 4);
    const { copied } = yield* sites.promote();
    t.deepEqual(copied, [
      'queue busy (8 waiting messages)',
      'queue orders (4 waiting messages)',
      'topic orders (2 delayed messages)',
    ]);
    t.deepEqual(yield* sites.waiting(queue), all.slice(6));
  }));

for (let seed = 1; seed <= SEEDS; seed++)
  test(`a forced promotion at any moment skips no work, with seed ${seed}`, (t) =>
    simulate(
      t,
      function* (sites) {
        const { source, cluster, run, standby } = sites;
        const { random } = run;
        const names = ['orders', 'invoices', 'tasks', 'dead', 'reminders'];
        const topics: Topic[] = [];
        for (const name of names) topics.push(yield* source.ensureTopic(name));
        const [orders, invoices, tasks, , reminders] = topics as [Topic, Topic, Topic, Topic, Topic];
        const queue = yield* sites.declare(tasks, { deadLetterTopic: 'dead' });
        const delayed: string[] = [];
        for (let count = 0; count < 10; count++)
          delayed.push(...(yield* sites.schedule(reminders, 1, 8_000 + 4_000 * count)));
        yield* sites.mirror();
        const open: (() => Task<unknown>)[] = [];
        const acked = new Set<string>();
        for (let steps = random.below(50); steps > 0; steps--) {
          const [order = ''] = yield* source.publish(orders, 1);
          yield* source.send([{ topic: invoices.id, key: null, value: Buffer.from(order), headers: [] }]);
          const { parts } = yield* sites.atSource({
            call: 'offsets',
            parts: [{ topic: orders.id, partition, at: 'end' }],
          });
          yield* sites.commit(orders, (parts[0] as { offset: number }).offset);
          yield* source.publish(tasks, 2);
          for (const value of yield* sites.settle(queue, 1)) acked.add(value);
          yield* sites.settle(queue, 1, 'reject');
          if (random.chance(0.15)) open.push(yield* sites.openTransaction(cluster.pick(topics.slice(1))));
          if (random.chance(0.15)) yield* open.shift()?.() ?? [];
          if (random.chance(0.04)) standby.crash('power');
          if (random.chance(0.5)) cluster.start(standby);
          yield* cluster.sleep(0, 1_500);
        }
        cluster.start(standby);
        const crashAt = cluster.world.clock.after(random.below(400), () => {
          standby.crash('process');
          cluster.start(standby);
        });
        yield* sites.promote();
        crashAt.cancel();
        yield* cluster.sleep(50_000);
        const handled = (yield* sites.records('orders')).slice(0, Math.max(0, yield* sites.committed('orders')));
        const invoiced = new Set(yield* sites.records('invoices'));
        t.deepEqual(
          handled.filter((order) => !invoiced.has(order)),
          [],
        );
        const kept = new Set([...acked, ...(yield* sites.waiting(queue)), ...(yield* sites.records('dead'))]);
        t.deepEqual(
          (yield* sites.records('tasks')).filter((task) => !kept.has(task)),
          [],
        );
        const arrived = new Set(yield* sites.records('reminders'));
        t.deepEqual(
          delayed.filter((value) => !arrived.has(value)),
          [],
        );
      },
      seed,
    ));
