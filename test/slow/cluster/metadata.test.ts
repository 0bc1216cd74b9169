/** The naming service of three real nodes: replication of metadata, controller failover, a lost disk and a lost quorum. */

import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { type Admin, connect } from '../../../src/client/index.ts';
import type { TestNode } from '../../../src/testing/test-node.ts';
import { shardsOr } from '../../support/shards.ts';
import { startCluster } from '../../support/start.ts';

async function withAdmin<T>(node: TestNode, use: (admin: Admin) => Promise<T>) {
  const client = await connect({ server: node.server });
  return use(client.admin()).finally(() => client.close());
}

const topicsOn = async (node: TestNode) =>
  (await withAdmin(node, (admin) => admin.listTopics())).map(({ name }) => name);

/** An interrupted creation has an unknown outcome, so it is repeated until the topic is there. */
async function create(node: TestNode, name: string) {
  while (!(await topicsOn(node)).includes(name))
    await withAdmin(node, (admin) => admin.createTopic(name)).catch(() => sleep(100));
}

test('metadata survives the loss of the controller and its disk, and stays readable without a quorum', async (t) => {
  const cluster = await startCluster({ settings: (node) => ({ shards: node === 2 ? 2 : shardsOr(1) }) });
  t.teardown(() => cluster.stop());
  await create(cluster.node(3), 'a');
  await cluster.node(1).wipe();
  await create(cluster.node(2), 'b');
  await cluster.restart(1);
  t.deepEqual(await topicsOn(cluster.node(1)), ['a', 'b']);

  await create(cluster.node(1), 'c');
  await cluster.node(2).stop();
  await create(cluster.node(1), 'd');
  await cluster.kill(3);
  t.deepEqual(await topicsOn(cluster.node(1)), ['a', 'b', 'c', 'd']);
  for (const node of cluster.nodes) t.notRegex(node.log, /"level":"error"/);
});
