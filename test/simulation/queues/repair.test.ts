/** A spilled backlog whose pages are damaged on one of three replicas. */
import test from 'ava';
import { segmentPath } from '../../../src/core/log/format/paths.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id } from '../../../src/model/ids.ts';
import { RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Run } from '../cluster/run.ts';
import { Broker, textOf } from './broker.ts';

test('a page that is damaged at its leader comes from another replica, and is repaired', (t) => {
  const cluster = new SimulatedCluster({
    seed: 1,
    adjustInit: (init) => ({ ...init, indexBudget: new HeapBudget(1_024) }),
  });
  const broker = new Broker(new Run(cluster));
  const queue = { name: 'work' };
  const path = segmentPath(RELOCATION_LOG, id(0));
  function* healthy(): Task {
    do yield* cluster.sleep(500);
    while (cluster.problems.length > 0);
  }

  /** A clean stop moves the pages from the journal to their segment. */
  function* flush(node: SimulatedNode): Task {
    yield (resume) => node.stop(() => cluster.world.clock.soon(resume));
    node.start(1);
    yield* healthy();
  }

  function* damageAndRead(): Task {
    yield* healthy();
    const topic = yield* broker.createTopic('orders');
    yield* broker.call({ call: 'declareQueue', queue });
    yield* broker.call({ call: 'bind', queue, topic: topic.id });
    const values: string[] = [];
    while (values.length < 2_000) values.push(...(yield* broker.publish(topic, 500)));
    yield* cluster.sleep(1_000);
    for (const node of cluster.nodes) yield* flush(node);
    const leader = cluster.pick(cluster.nodes.filter(({ metadata }) => metadata?.leads(RELOCATION_LOG)));
    const disk = cluster.world.disk(leader.name);
    const intact = disk.peek(path)[200];
    disk.flip(path, 200, 1);
    t.is((yield* broker.messagesOf(queue)).map(textOf).join(), values.join());
    yield* healthy();
    t.is(disk.peek(path.replace('.log', '-1.log'))[200], intact);
  }
  cluster.runUntil(cluster.spawn(damageAndRead()), 120_000, 'the backlog');
  t.deepEqual(cluster.violations, []);
});
