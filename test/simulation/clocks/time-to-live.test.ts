/** A queue's `messageTtlMs` counts from the append if a record's timestamp is earlier. */
import test, { type ExecutionContext } from 'ava';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Broker, textOf } from '../queues/broker.ts';

const TTL_MS = 60_000;
const LATE_MS = 10 * TTL_MS;

function setUp(t: ExecutionContext, kind: 'partition' | 'indexed', nodes = 1) {
  const cluster = new SimulatedCluster({ seed: 1, standalone: nodes === 1, nodes, shards: () => 1 });
  const broker = new Broker(new Run(cluster));
  function run<T>(task: Task<T>): T {
    let result: T | undefined;
    function* keep(): Task {
      result = yield* task;
    }
    cluster.runUntil(cluster.spawn(keep()), TTL_MS, 'a request');
    t.deepEqual(cluster.violations, []);
    return result as T;
  }
  function start(): void {
    for (const node of cluster.nodes) if (!node.up) cluster.start(node);
    cluster.runUntil(() => cluster.problems.length === 0, TTL_MS, 'the start');
  }
  for (const node of cluster.nodes) node.wipe();
  start();
  const topic = run(broker.createTopic('work')).id;
  const queue = kind === 'indexed' ? { name: 'work' } : { name: 'work', topic, partition: id<PartitionIndex>(0) };
  run(broker.call({ call: 'declareQueue', queue, settings: { messageTtlMs: TTL_MS, leaseMs: LATE_MS } }));
  if (kind === 'indexed') run(broker.call({ call: 'bind', queue, topic }));
  const { clock } = cluster.world;
  return {
    cluster,
    start,
    wait: (ms: number) => clock.advance(ms),
    /** Sends one batch, with a record for each name whose timestamp is that many ms in the past. */
    send(lateMs: Record<string, number>): void {
      const messages = Object.entries(lateMs).map(([name, ms]) => {
        return { topic, key: null, value: Buffer.from(name), headers: [], timestamp: Math.floor(clock.now()) - ms };
      });
      run(broker.send(messages));
    },
    receive: (): string[] =>
      run(broker.call({ call: 'acquire', queue, messagesMax: 500, bytesMax: MIB, waitMs: 500 })).messages.map(textOf),
  };
}

for (const kind of ['partition', 'indexed'] as const) {
  test(`${kind} queue: late and ordinary records expire by their append`, (t) => {
    const { send, wait, receive } = setUp(t, kind);
    send({ 'expired late': LATE_MS });
    send({ 'expired ahead of its batch': -5_000, expired: 0 });
    wait(TTL_MS / 2);
    send({ late: LATE_MS });
    send({ ordinary: 0, 'late in an ordinary batch': LATE_MS });
    wait(TTL_MS - 5_000);
    t.deepEqual(receive(), ['late', 'ordinary', 'late in an ordinary batch']);
  });

  for (const nodes of [1, 3])
    test(`${kind} queue: a late record outlasts a crash of ${nodes} nodes, and then expires`, (t) => {
      const { cluster, start, send, wait, receive } = setUp(t, kind, nodes);
      const crash = (): void => {
        for (const node of cluster.nodes) node.crash('process');
        start();
      };
      send({ late: LATE_MS });
      crash();
      t.deepEqual(receive(), ['late']);
      send({ expired: LATE_MS });
      crash();
      wait(TTL_MS + 5_000);
      t.deepEqual(receive(), []);
    });
}

test('a clean restart does not renew the time to live', (t) => {
  const { cluster, start, send, wait, receive } = setUp(t, 'partition');
  send({ expired: 0 });
  send({ 'expired late': LATE_MS });
  wait(TTL_MS);
  send({ late: LATE_MS });
  for (const node of cluster.nodes) node.stop((isClean) => t.true(isClean));
  cluster.runUntil(() => cluster.nodes.every(({ up }) => !up), TTL_MS, 'the stop');
  start();
  t.deepEqual(receive(), ['late']);
});

test('the messages of a producer that is always late expire soon after their time to live', (t) => {
  const { send, wait, receive } = setUp(t, 'partition');
  for (let ageMs = 4 * TTL_MS; ageMs > 0; ageMs -= 2_000) {
    send({ [ageMs]: LATE_MS });
    wait(2_000);
  }
  const ages = receive().map(Number);
  t.is(ages.filter((ageMs) => ageMs < TTL_MS).length, TTL_MS / 2_000 - 1);
  t.true(Math.max(...ages) <= 1.5 * TTL_MS);
});
