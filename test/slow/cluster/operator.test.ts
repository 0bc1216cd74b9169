/** An operator changes the nodes of a real cluster. */

import test from 'ava';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { openCluster } from '../../support/cluster/real-cluster.ts';
import { settled } from '../../support/cluster/settled.ts';
import { until } from '../../support/until.ts';

test('an operator adds a node, moves partitions to it, and drains and removes another', async (t) => {
  const { cluster, client, admin, wire, callboard, createOn, consume, errorsLogged, close } = await openCluster();
  t.teardown(close);
  await callboard('topic create orders --partitions 3 --replicas 3 --min-insync-replicas 2');
  await createOn('pair', [1, 2]);
  await createOn('direct', [2]);
  const values = Array.from({ length: 600 }, (_, index) => String(index));
  await client.producer().sendBatch(values.map((value) => ({ topic: 'orders', key: value, value })));
  await client.producer().sendBatch(['first', Buffer.alloc(900_000, 'x')].map((value) => ({ topic: 'pair', value })));
  await consume('a', 'pair', 1);

  t.regex(await callboard('node remove 1 --dry-run', 4), /2 active nodes would remain/);
  t.regex(await callboard('node remove 1', 4), /2 active nodes would remain/);
  t.regex(await callboard('partition move pair 0 --to 3,9', 4), /expected 1 to 5 different nodes/);
  await cluster.addNodes(1);
  t.regex(await callboard('cluster throttle 1MB --node 9', 4), /node 9 is not in the cluster/);
  t.regex(await callboard('cluster throttle fast', 2), /not a valid rate/);
  t.regex(await callboard('cluster throttle 0 --node 4'), /4 +0\/s +0\/s/);
  await callboard('partition move pair 0 --to 4,3 --no-wait');
  await until(() => admin.describeCluster(), { accept: ({ moves }) => moves[0]?.phase === 'copying' });
  t.regex(await callboard('cluster status'), /pair +0 +1,2 +4,3 .* 0 %\n\nMoves are throttled/);
  t.deepEqual(JSON.parse(await callboard('cluster throttle 2MiB/s --json')).throttles, [
    { send: 2 ** 21, receive: 2 ** 21 },
  ]);
  t.regex(await callboard('partition move pair 0 --to 4,3'), /on nodes 4, 3; node 4 leads/);
  t.regex(await callboard('cluster throttle off'), /not throttled/);
  await settled(admin);
  t.regex(await callboard('partition transfer pair 0 --to 3'), /on nodes 3, 4; node 3 leads/);
  t.regex(await callboard('topic describe pair'), /LEADER +REPLICAS.*\n +0 +\d+ +3 +3,4 /);
  t.regex(await callboard('cluster rebalance --dry-run'), /4,\d,\d +planned/);
  t.regex(await callboard('cluster rebalance'), /planned[\s\S]*balanced/);
  t.regex(await callboard('cluster rebalance --dry-run'), /Nothing to move/);
  t.regex(await callboard('node drain 1'), /leads 0 partitions and has 0 replicas/);
  t.regex(await callboard('node remove 1 --dry-run'), /Would remove node 1.*hands over \d+ replicas/s);
  t.notRegex(await callboard('cluster status'), /removing/);
  t.regex(await callboard('node remove 1'), /Removed node 1/);
  await until(async () => (await wire(1)).request(metadata, 12, { topics: null }), {
    accept: (response) => response === null,
  });
  await cluster.kill(1);
  await callboard('topic alter direct --replicas 3');
  t.deepEqual(
    (await settled(admin)).nodes.map(({ node }) => node),
    [2, 3, 4],
  );
  t.is((await admin.describeTopic('direct')).placement?.[0]?.inSync.length, 3);
  t.is(new Set(await consume('again', 'orders', 600)).size, 600);
  t.is((await consume('a', 'pair', 1))[0]?.length, 900_000);
  t.deepEqual(errorsLogged(), []);
});
