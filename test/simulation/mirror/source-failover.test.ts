/** A source of three nodes that fail over, or answer with stale data, has not gone back in time. */
import test from 'ava';
import { kafkaSessionFactory } from '../../../actors/listener/kafka.ts';
import { holdOf, mirrorsOf } from '../../../src/model/mirror/documents.ts';
import type { MirrorStatus } from '../../../src/model/mirror/reports.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Run } from '../cluster/run.ts';
import { Broker } from '../queues/broker.ts';
import { KAFKA_PORT } from '../transactions/client.ts';
import './source.ts';

const SEEDS = Number(process.env.MIRROR_SEEDS ?? 1);

for (let seed = 1; seed <= SEEDS; seed++)
  test(`neither a failover nor a broker that is cut off holds the mirror, with seed ${seed}`, (t) => {
    const listeners = [{ name: 'kafka', port: KAFKA_PORT, setup: () => kafkaSessionFactory }] as const;
    const cluster = new SimulatedCluster({ seed, listeners, shards: () => 1 });
    const { world, violate, nodes, network } = cluster;
    const run = new Run(cluster);
    const standby = new SimulatedNode('standby', { world, violate, membership: null, settings: {}, listeners: [] });
    function* command(action: 'create' | 'status', options = {}): Task<MirrorStatus> {
      const client = cluster.client(action, standby);
      const request = { call: 'mirror', action, name: 'old', options: JSON.stringify(options) } as const;
      let reply = yield* cluster.call(client, request);
      while (reply.result === undefined)
        reply = yield* cluster.call(client, { ...request, action: 'wait', job: reply.job ?? '' });
      return JSON.parse(reply.result);
    }
    function* steps(): Task {
      const source = new Broker(run);
      const topic = yield* source.createTopic('orders', {}, 3);
      function* work(ms: number): Task {
        for (const until = run.now + ms; run.now < until; yield* cluster.sleep(1_500)) {
          yield* source.publish(topic, 4);
          yield* source.publish(topic, 1, { deliverAt: run.now + 5_000 });
        }
      }
      cluster.start(standby);
      yield* command('create', { from: nodes.map(({ name }) => `${name}:${KAFKA_PORT}`) });
      const [crashed, isolated] = [cluster.pick(nodes), cluster.pick(nodes)];
      yield* work(3_000);
      crashed.crash('power');
      yield* work(5_000);
      cluster.start(crashed);
      yield* work(5_000);
      for (const { name } of nodes.filter((node) => node !== isolated)) {
        network.cut(name, isolated.name);
        network.cut(isolated.name, name);
      }
      yield* work(6_000);
      // New connections are checked, and may lead to the broker that is cut off.
      for (const { name } of nodes) world.internet.reset('standby', name);
      yield* work(35_000);
      network.heal();
      for (const node of nodes) node.crash('power');
      for (const node of nodes) cluster.start(node);
      yield* work(10_000);
      yield* cluster.sleep(12_000);
      const documents = standby.metadata?.documents;
      t.deepEqual(documents && mirrorsOf(documents).map(({ id }) => holdOf(documents, id)), [undefined]);
      const { problems, lagRecords, stateAgeSeconds } = yield* command('status');
      t.deepEqual([problems, lagRecords], [[], 0]);
      t.true(Number(stateAgeSeconds) < 5);
    }
    cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the nodes');
    cluster.runUntil(cluster.spawn(steps()), 600_000, 'the steps');
    t.deepEqual(cluster.violations, []);
  });
