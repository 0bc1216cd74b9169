/** Nodes that respond more slowly than the failure timeout still complete a failover. */
import test from 'ava';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { sized } from '../../support/long.ts';
import { contentsOf } from '../amqp/client.ts';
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
