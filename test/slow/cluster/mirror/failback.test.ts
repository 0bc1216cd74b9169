/** Follows docs/guides/site-loss.md with two clusters of three nodes, and a source whose disk goes back in time. */

import type { ExecutionContext } from 'ava';
import test from 'ava';
import { type Client, connect } from '../../../../src/client/index.ts';
import { contentsOf } from '../../../support/backup/support.ts';
import { caughtUp, mirrorCli, problemOf, trim } from '../../../support/mirror/support.ts';
import { startCluster, type TestCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

async function siteOf(t: ExecutionContext, nodes: number) {
  const cluster = await startCluster({ nodes, settings: { 'log.level': 'error' } });
  t.teardown(() => cluster.stop());
  const open = async (): Promise<Client> => {
    const client = await connect({ servers: cluster.servers });
    t.teardown(() => client.close({ signal: AbortSignal.abort() }).catch(t.log));
    return client;
  };
  const mirror = async (...args: string[]): Promise<string> => {
    const { code, text } = await mirrorCli([...args, '--server', cluster.servers.join()]);
    t.is(code, 0, text);
    return text;
  };
  return { cluster, open, mirror, from: cluster.brokers.join() };
}

const write = (client: Client, prefix: string, count: number) =>
  client
    .producer()
    .sendBatch(
      Array.from({ length: count }, (_, at) => ({ topic: 'orders', partition: at % 3, value: `${prefix}${at}` })),
    );

const lose = (cluster: TestCluster) => Promise.all(cluster.nodes.map(({ id }) => cluster.kill(id)));

test.serial('a standby takes over, and the old primary follows it without the records that only it had', async (t) => {
  const [east, west] = await Promise.all([siteOf(t, 3), siteOf(t, 3)]);
  const [primary, standby] = [await east.open(), await west.open()];
  await primary.admin().createTopic('orders', { partitions: 3 });
  await write(primary, 'shared', 300);
  await west.mirror('create', 'standby', '--from', east.from);
  await east.cluster.kill(1);
  await primary
    .transactionalProducer({ transactionalId: 'tx' })
    .transaction((tx) => tx.send({ topic: 'orders', value: 'tx' }));
  await caughtUp(standby, 'standby');
  await west.mirror('pause', 'standby');
  await write(primary, 'lost', 6);
  t.regex(await west.mirror('status', 'standby'), /orders +paused +3 +[6-9]/);
  await lose(east.cluster);

  t.regex(
    await west.mirror('promote', 'standby', '--force'),
    /Missing in orders\/0: offsets \d+ to \d+.*last seen at/s,
  );
  await write(standby, 'new', 30);
  await east.cluster.heal();
  const reversed = await east.mirror('reverse', 'back', '--from', west.from);
  const into = /Set aside 6 records .* the topic (\S+):/.exec(reversed)?.[1] ?? reversed;
  const returned = await east.open();
  const setAside = (await contentsOf(returned, into)).map(({ value }) => value);
  t.deepEqual(setAside.sort(), ['lost0', 'lost1', 'lost2', 'lost3', 'lost4', 'lost5']);
  await write(standby, 'later', 30);
  await caughtUp(returned, 'back');
  t.regex(await east.mirror('verify', 'back'), /orders +equal +361 +0/);

  t.regex(await east.mirror('promote', 'back'), /Nothing is missing/);
  await west.mirror('delete', 'standby');
  t.notRegex(await west.mirror('reverse', 'standby', '--from', east.from), /Set aside/);
  await write(returned, 'home', 3);
  await caughtUp(standby, 'standby');
  t.deepEqual(await contentsOf(await west.open(), 'orders'), await contentsOf(returned, 'orders'));
});

test.serial('a source that was rolled back and has grown again holds the mirror', async (t) => {
  const [east, west] = await Promise.all([siteOf(t, 1), siteOf(t, 1)]);
  const standby = await west.open();
  await (await east.open()).admin().createTopic('orders', { partitions: 3 });
  await write(await east.open(), 'first', 3);
  await east.cluster.backUp(1);
  await write(await east.open(), 'undone', 3);
  await west.mirror('create', 'standby', '--from', east.from);
  await caughtUp(standby, 'standby');
  await west.mirror('pause', 'standby');
  await east.cluster.restoreBackup(1);
  await east.cluster.heal();
  for (const prefix of ['other', 'more']) await write(await east.open(), prefix, 3);
  await west.mirror('resume', 'standby');
  t.like(await problemOf(standby, 'standby'), { cause: 'diverged', topic: undefined });
  t.like(await standby.admin().mirrors.verify('standby'), { equal: false });
  t.is((await contentsOf(standby, 'orders')).length, 6);
});

test.serial('a copy that starts later than its source differs from it', async (t) => {
  const [east, west] = await Promise.all([siteOf(t, 1), siteOf(t, 1)]);
  const [primary, standby] = [await east.open(), await west.open()];
  await primary.admin().createTopic('orders', { partitions: 3 });
  await write(primary, 'first', 9);
  await east.cluster.backUp(1);
  await west.mirror('create', 'standby', '--from', east.from);
  t.is(await trim(east.cluster.node(1).settings['kafka.port'] as number, 'orders', 2), 0);
  await until(async () => (await contentsOf(standby, 'orders')).length === 7);
  await west.mirror('verify', 'standby');
  await east.cluster.restoreBackup(1);
  await east.cluster.heal();
  const { topics } = await standby.admin().mirrors.verify('standby');
  t.deepEqual(topics[0]?.differences, [
    { partition: 0, offset: 0, message: 'the source starts here, and the copy at 2' },
  ]);
});
