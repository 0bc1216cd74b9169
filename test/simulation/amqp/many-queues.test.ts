/** Operations that take several turns, because they concern many queues or a long one. */
import test from 'ava';
import { ITEMS_PER_STEP } from '../../../actors/amqp/coordinator/in-steps.ts';
import type { NodeInit } from '../../../actors/node.ts';
import { Cell } from '../../../runtime/kernel/cell.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Channel, lengthOf } from './client.ts';
import { amqp } from './workload.ts';

const NAMES = Array.from({ length: ITEMS_PER_STEP + 20 }, (_, index) => `queue-${index}`);
const LAST = NAMES.at(-1) as string;

function setUp(shards: number, adjustInit: (init: NodeInit) => NodeInit) {
  const { settings = {}, listeners = [] } = amqp;
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, settings, listeners, adjustInit });
  const node = cluster.pick(cluster.nodes);
  node.crash('process');
  node.start(shards);
  const run = new Run(cluster);
  const manage = (action: 'change' | 'clear', value: object) =>
    cluster.call(cluster.client('operator'), { call: 'amqp', action, name: '/', json: JSON.stringify(value) });
  return {
    cluster,
    manage,
    open: () => Channel.open(run, 'client', 'confirm.select'),
    setPolicy: (pattern: string, definition: object) =>
      manage('change', {
        changes: [
          { change: 'policy', name: pattern, operator: false, pattern, applyTo: 'queues', priority: 0, definition },
        ],
      }),
  };
}

test('a policy reaches all queues despite a crash between its steps, and clearing removes them all', (t) => {
  let untilCrash = -1;
  const { cluster, manage, open, setPolicy } = setUp(1, (init) => {
    const encode = (value: unknown): Uint8Array => {
      if ((value as { type?: string }[])[2]?.type === 'declared' && untilCrash-- === 0)
        throw new Error('injected crash');
      return init.codec.encode(value);
    };
    return { ...init, codec: { ...init.codec, encode } };
  });
  const finish = (task: Task<unknown>): void => cluster.runUntil(cluster.spawn(task), 60_000, 'the task');
  function* declare(): Task {
    for (let at = 0; at < NAMES.length; at += 200) {
      const changes = NAMES.slice(at, at + 200).map((name) => ({
        change: 'queue',
        name,
        durable: true,
        autoDelete: false,
        arguments: {},
      }));
      yield* manage('change', { changes });
    }
  }
  function* expectLength(length: number | null): Task {
    const channel = yield* open();
    for (const body of 'abc') channel.publish('', LAST, body);
    yield* channel.confirms();
    t.is(yield* lengthOf(channel, LAST), length);
  }
  finish(open());
  finish(declare());
  finish(setPolicy('^queue', { 'max-length': 2 }));
  finish(expectLength(2));

  untilCrash = ITEMS_PER_STEP;
  finish(setPolicy('^queue', { 'max-length': 1 }));
  t.true(untilCrash < 0);
  finish(cluster.sleep(2_000));
  finish(expectLength(1));

  finish(manage('clear', {}));
  finish(expectLength(null));
  t.deepEqual(cluster.violations, []);
});

test('a purge waits for the trim of a spilled queue, at the primary and at a secondary', (t) => {
  const { cluster, open, setPolicy } = setUp(2, (init) => ({ ...init, indexBudget: new HeapBudget(512) }));
  function* trimAndPurge(): Task {
    const channel = yield* open();
    yield* cluster.sleep(1_000);
    for (const queue of ['one', 'two', 'dead']) yield* channel.call('queue.declare', { queue, durable: true });
    for (const queue of ['one', 'two']) {
      for (let sent = 0; sent < 600; sent++) {
        channel.publish('', queue, 'job');
        if (sent % 10 === 9) yield* channel.confirms();
      }
      yield* setPolicy(queue, { 'max-length': 300, 'dead-letter-exchange': '', 'dead-letter-routing-key': 'dead' });
      t.like(yield* channel.call('queue.purge', { queue }), { messageCount: 300 });
    }
    yield* cluster.sleep(5_000);
    t.is(yield* lengthOf(channel, 'dead'), 600);
  }
  cluster.runUntil(cluster.spawn(trimAndPurge()), 60_000, 'the purges');
  t.deepEqual(cluster.violations, []);
});

test('no turn writes or installs the whole of a large snapshot, and its queues keep their messages', (t) => {
  const names = Array.from({ length: 1_200 }, (_, index) => `queue-${index}`);
  const parts = { inTurn: 0, most: 0, written: 0, read: 0 };
  const note = <T>(value: T, direction: 'written' | 'read'): T => {
    const isSnapshotPart = (value as unknown[])[1] === 2;
    if (isSnapshotPart && (value as { type: string }[])[2]?.type === 'declared') {
      parts[direction]++;
      parts.most = Math.max(parts.most, ++parts.inTurn);
    }
    return value;
  };
  const { run } = Cell.prototype;
  Cell.prototype.run = function (messagesMax) {
    parts.inTurn = 0;
    return run.call(this, messagesMax);
  };
  t.teardown(() => void Object.assign(Cell.prototype, { run }));
  const { cluster, manage, open } = setUp(1, (init) => {
    // The padding makes few queues as large as many.
    const encode = (value: unknown) => init.codec.encode([...note(value as unknown[], 'written'), 'x'.repeat(2_000)]);
    const decode = (bytes: Uint8Array) => note(init.codec.decode(bytes), 'read');
    return { ...init, codec: { ...init.codec, encode, decode } };
  });
  const node = cluster.pick(cluster.nodes);
  function* fillAndCrash(): Task {
    const channel = yield* open();
    for (let at = 0; at < names.length; at += 100) {
      const changes = names
        .slice(at, at + 100)
        .map((name) => ({ change: 'queue', name, durable: true, autoDelete: false, arguments: {} }));
      yield* manage('change', { changes });
    }
    for (const queue of names) yield* channel.call('queue.bind', { queue, exchange: 'amq.fanout' });
    // Without its trim, the log keeps the records before a snapshot.
    const { router } = node.shards[0] as (typeof node.shards)[0];
    const [send, call] = [router.send.bind(router), router.call.bind(router)];
    router.call = (to, message, ...rest) => message.type === 'trim' || call(to, message, ...rest);
    router.send = (to, message, from) => (message.type === 'trim' ? 'sent' : send(to, message, from));
    let sent = 0;
    for (parts.written = 0; parts.written < names.length; sent++) {
      channel.publish('amq.fanout', '', 'job');
      yield* channel.confirms();
      yield* cluster.sleep(500);
    }
    node.crash('process');
    node.start(1);
    const again = yield* open();
    for (const name of ['queue-0', 'queue-1199']) t.is(yield* lengthOf(again, name), sent);
  }
  cluster.runUntil(cluster.spawn(fillAndCrash()), 120_000, 'the restart');
  t.deepEqual(cluster.violations, []);
  t.true(parts.read >= 2 * names.length, 'the snapshot was held, and then installed');
  t.true(parts.most < names.length / 2, `${parts.most} queues in one turn`);
});

test('a full node takes messages for its queues, and a policy that trims them', (t) => {
  const queueBudget = new HeapBudget(1_000_000);
  const { cluster, open, setPolicy } = setUp(1, (init) => ({ ...init, queueBudget }));
  function* trimWhenFull(): Task {
    const channel = yield* open();
    yield* channel.call('queue.declare', { queue: 'jobs', durable: true });
    queueBudget.note(queueBudget.bytesMax);
    for (const body of 'abc') channel.publish('', 'jobs', body);
    yield* channel.confirms();
    yield* setPolicy('jobs', { 'max-length': 2 });
    t.is(yield* lengthOf(channel, 'jobs'), 2);
  }
  cluster.runUntil(cluster.spawn(trimWhenFull()), 60_000, 'the trim');
  t.deepEqual(cluster.violations, []);
});
