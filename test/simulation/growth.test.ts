/** Backlogs that exist before a node joins are served by that node after a rebalance. */
import test, { type ExecutionContext } from 'ava';
import type { Context } from '../../runtime/actor.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import { resultsTopicOf } from '../../src/model/queues/job.ts';
import { deadLetterTopicOf } from '../../src/model/queues/named-queue.ts';
import { coordinatorOfScope } from '../../src/model/queues/queue.ts';
import { SimulatedCluster, type Task } from '../../src/testing/simulation/cluster.ts';
import { SimulatedNode } from '../../src/testing/simulation/node.ts';
import { Channel } from './amqp/client.ts';
import { amqp } from './amqp/workload.ts';
import { Run } from './cluster/run.ts';
import { contentOf } from './jobs/jobs.ts';
import { Link, persistent } from './mqtt/client.ts';
import { mqtt } from './mqtt/workload.ts';
import { Broker, textOf } from './queues/broker.ts';

const NAMES = Array.from({ length: 32 }, (_, index) => `name-${index}`);

function start(t: ExecutionContext, shards: number, { settings = {}, listeners = [] }: Partial<typeof amqp>) {
  const cluster = new SimulatedCluster({ seed: 1, shards: () => shards, settings, listeners });
  const until = (condition: () => boolean): void => {
    cluster.runUntil(condition, 120_000, String(condition));
    t.deepEqual(cluster.violations, []);
  };
  const settle = (): void => {
    until(cluster.spawn(cluster.sleep(500)));
    until(() => cluster.problems.length === 0);
  };
  const perform = (task: Task<unknown>): void => until(cluster.spawn(task));
  function grow(): SimulatedNode {
    const { world, network, violate } = cluster;
    const membership = { network, seeds: ['n1', 'n2', 'n3', 'n4'], rack: '' };
    const node = new SimulatedNode('n4', { world, membership, settings, listeners, violate });
    (cluster.nodes as SimulatedNode[]).push(node);
    cluster.start(node);
    settle();
    const change = { kind: 'rebalance', dryRun: false } as const;
    perform(cluster.call(cluster.client('operator'), { call: 'changeCluster', change }));
    settle();
    return node;
  }
  settle();
  return { cluster, run: new Run(cluster), perform, grow };
}

const namesLedBy = (node: SimulatedNode, names: readonly string[]): number =>
  names.filter((name) => node.metadata?.leads(coordinatorOfScope(name))).length;

/** The waiting messages in the AMQP queues of a node. */
function backlogOn({ shards }: SimulatedNode): number {
  let backlog = 0;
  for (const { router } of shards) {
    const context = [...router.cells.values()].find((cell) => cell.context !== null)?.context as unknown as Context;
    context.visitActors((_address, actor) =>
      actor.metrics?.((name, _labels, value) => {
        if (name === 'queue_pending_messages') backlog += value;
      }),
    );
  }
  return backlog;
}

for (const shards of [1, 3]) {
  test(`a new node of ${shards} shards takes over a quarter of the AMQP queues, with their backlogs`, (t) => {
    const { run, perform, grow } = start(t, shards, amqp);
    function* fill(): Task {
      const channel = yield* Channel.open(run, 'publisher', 'confirm.select');
      for (const queue of NAMES) {
        yield* channel.call('queue.declare', { queue, durable: true });
        channel.publish('', queue, queue);
        t.deepEqual(yield* channel.confirms(), [queue]);
      }
    }
    perform(fill());
    const node = grow();
    const share = backlogOn(node);
    t.true(share >= 6 && share <= 10, `the new node has ${share} of ${NAMES.length} messages`);
    function* drain(): Task {
      const channel = yield* Channel.open(run, 'consumer');
      for (const queue of NAMES) t.is((yield* channel.get(queue))[0]?.body, queue);
    }
    perform(drain());
  });

  test(`a new node of ${shards} shards takes over MQTT sessions, with their backlogs`, (t) => {
    const { cluster, run, perform, grow } = start(t, shards, mqtt);
    function* fill(): Task {
      for (const name of NAMES) {
        const device = new Link(run, persistent(name));
        t.true((yield* device.accepted()) && (yield* device.subscribe('news', 1)));
        device.connection.close();
      }
      yield* cluster.sleep(500);
      const publisher = new Link(run, { clientId: 'publisher' });
      yield* publisher.accepted();
      publisher.send({
        cmd: 'publish',
        topic: 'news',
        payload: 'old',
        qos: 1,
        retain: false,
        dup: false,
        messageId: 1,
      });
      yield* cluster.sleep(500);
    }
    perform(fill());
    const node = grow();
    t.true(namesLedBy(node, NAMES) >= 4);
    function* drain(): Task {
      for (const name of NAMES) {
        const received: string[] = [];
        const device = new Link(run, persistent(name), (packet) => {
          if (packet.cmd === 'publish') received.push(String(packet.payload));
        });
        yield* device.connection.expect(() => received.length > 0);
        t.deepEqual(received, ['old']);
      }
    }
    perform(drain());
  });

  test(`a new node of ${shards} shards takes over job queues and their topics`, (t) => {
    const { run, perform, grow } = start(t, shards, {});
    const broker = new Broker(run);
    const names = NAMES.slice(0, 16);
    const logs: PartitionId[] = [];
    function* fill(): Task {
      for (const name of names) {
        const topic = yield* broker.createTopic(name, { keyIndex: true });
        yield* broker.createTopic(resultsTopicOf(name), { keyIndex: true }, 3);
        const queue = { name };
        logs.push(...topic.partitions);
        yield* broker.call({
          call: 'declareQueue',
          queue,
          settings: { jobs: true, deadLetterTopic: deadLetterTopicOf(name) },
        });
        yield* broker.call({ call: 'bind', queue, topic: topic.id });
        const messages = [contentOf({ id: name, token: name })];
        yield* broker.call({ call: 'addJobs', queue, topic: topic.id, messages, delaysMs: [0] });
      }
    }
    perform(fill());
    const node = grow();
    t.true(namesLedBy(node, names) >= 2);
    t.true(logs.some((log) => node.metadata?.leads(log)));
    function* drain(): Task {
      for (const name of names) {
        const limits = { messagesMax: 2, bytesMax: MIB, waitMs: 2_000 };
        const { messages } = yield* broker.call({ call: 'acquire', queue: { name }, ...limits });
        t.deepEqual(messages.map(textOf), [name]);
      }
    }
    perform(drain());
  });
}
