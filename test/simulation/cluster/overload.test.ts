/** Nodes that respond more slowly than the failure timeout still complete a failover. */
import test from 'ava';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { sized } from '../../support/long.ts';
import { Channel, contentsOf } from '../amqp/client.ts';
import { openQueue } from '../disks/amqp-operations.ts';
import { Site } from '../disks/site.ts';

for (let seed = 1; seed <= sized(1, 5); seed++)
  test.serial(`elections end under overload, and the survivors keep their connections (seed ${seed})`, async (t) => {
    const site = new Site({}, { nodes: 3, seed });
    const { cluster } = site;
    const victim = cluster.nodes.find(({ id }) => id === cluster.state.info.controller) as SimulatedNode;
    site.run.home = cluster.nodes.find((node) => node !== victim) ?? null;
    const { channel, queue } = await site.finish(openQueue(site, 'confirm.select'));
    channel.publish('', queue, 'before');
    await site.finish(channel.confirms());

    cluster.network.delayMs = 350;
    site.diskMs = 400;
    victim.crash('process');
    await site.sleep(30_000);
    t.false(cluster.state.nodes.get(victim.id)?.alive);
    await site.sleep(30_000);

    cluster.network.delayMs = 0;
    site.diskMs = 0;
    cluster.start(victim);
    cluster.runUntil(() => cluster.problems.length === 0, 10_000, 'the recovery');
    channel.publish('', queue, 'after');
    t.deepEqual(await site.finish(channel.confirms()), ['after']);
    t.deepEqual(await site.finish(contentsOf(site.run, queue)), ['before', 'after']);
    t.deepEqual(cluster.violations, []);
  });

test.serial(
  'a connection that is closed because a coordinator is down frees its deliveries at the others',
  async (t) => {
    const site = new Site({}, { nodes: 3 });
    const { cluster, run } = site;
    const primary = site.node.metadata?.leaderOf(coordinatorOfScope('/'));
    run.home = cluster.nodes.find(({ id }) => id === primary) as SimulatedNode;
    const channel = await site.finish(Channel.open(run, 'consumer', 'confirm.select'));
    const queues = Array.from({ length: 6 }, () => site.newName());
    for (const queue of queues) {
      await site.finish(channel.call('queue.declare', { queue, durable: true }));
      await site.finish(channel.call('basic.consume', { queue }));
      channel.publish('', queue, 'held');
      await site.finish(channel.confirms());
    }

    // No successor is appointed while the disks pause.
    site.diskMs = 33_000;
    cluster.nodes.findLast(({ id }) => id !== primary)?.crash('process');
    await site.sleep(32_000);
    t.is(channel.error, 541);
    site.diskMs = 0;
    await site.sleep(10_000);
    for (const queue of queues) t.deepEqual(await site.finish(contentsOf(run, queue)), ['held']);
    t.deepEqual(cluster.violations, []);
  },
);
