/** Two apps share three nodes, with a stock client of each protocol. */

import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { adminOf, measureFlood, startNeighbours, startTraffic } from '../../../bench/neighbours.ts';
import { CLIENTS } from '../../../support/apps/clients.ts';
import { apiClient, basic } from '../../../support/http.ts';
import { until } from '../../../support/until.ts';

const DENIED = /no \w+ right|not authorized/i;

test('apps are hidden from each other, a flood stops at its limits, and these survive a failover', async (t) => {
  t.timeout(400_000);
  const neighbours = await startNeighbours();
  const { cluster, shop, noisy } = neighbours;
  t.teardown(() => cluster.stop());

  for (const [app, other] of [
    [shop, noisy],
    [noisy, shop],
  ] as const) {
    const traffic = await startTraffic(app);
    await traffic.runUntil(sleep(500));
    t.deepEqual([...new Set((await traffic.names()).map((name) => name.split('.')[0]))], [app.name]);
    t.deepEqual(traffic.problems, []);
    await traffic.close();
    for (const [protocol, open] of Object.entries(CLIENTS)) {
      const client = await open(app, other.name);
      await t.throwsAsync(client.send(Buffer.from('intruder')), { message: DENIED }, protocol);
      const read = new Promise((resolve, reject) => client.consume(resolve, reject).catch(reject));
      await t.throwsAsync(read, { message: DENIED }, protocol);
      await client.close();
    }
  }

  const creations = await Promise.all(
    [1, 2, 3, 1, 2, 3].map((node, index) =>
      adminOf(cluster, node).attempt('POST /topics', { name: `noisy.t${index}`, partitions: 1 }),
    ),
  );
  t.is(creations.filter(({ status }) => status < 300).length, 2);

  const { report, refusals, problems } = await measureFlood(neighbours, 4);
  t.log(report);
  t.deepEqual(problems, []);
  for (const protocol of ['native', 'amqp', 'rocketmq'])
    t.regex(refusals[protocol] ?? '', /app noisy .* storedBytesMax/);
  // These two clients show only the code.
  t.regex(refusals.kafka ?? '', /policy/);
  t.regex(refusals.mqtt ?? '', /Quota exceeded/);

  await adminOf(cluster, 1)('PATCH /apps/noisy', { storedBytesMax: 1_000_000 });
  await until(async () => (await adminOf(cluster, 1)('GET /apps/noisy')).full);
  const rotated = await adminOf(cluster, 1)('PATCH /apps/shop', { newSecrets: true, graceMs: 3_600_000 });
  const { nodes, quorum } = await adminOf(cluster, 1)('GET /cluster');
  const { name } = nodes.find(({ node }: { node: number }) => node === quorum.controller);
  const controller = cluster.nodes.findIndex(({ settings }) => settings['cluster.advertised'] === name) + 1;
  await cluster.kill(controller);
  const admin = adminOf(cluster, (controller % 3) + 1);
  await until(async () => (await admin.attempt('GET /apps/noisy')).body.usage?.complete);
  await t.throwsAsync(admin.send('noisy.native', ['x']), { message: /storedBytesMax/ });
  await admin.send('shop.native', ['x']);
  const logsIn = async ({ password }: { password: string }) =>
    (await apiClient(admin.url, basic('shop', password)).attempt('GET /login')).status === 200;
  t.deepEqual([await logsIn(shop), await logsIn(rotated)], [true, true]);
  await admin('PATCH /apps/shop', { graceMs: 0 });
  await until(async () => !(await logsIn(shop)));
  t.true(await logsIn(rotated));
  await admin('PATCH /apps/shop', { storedBytesMax: 1 });
  await until(async () => (await admin('GET /apps/shop')).full);
  await admin('DELETE /apps/noisy?data=true');
  t.notRegex(JSON.stringify(await admin('GET /topics')), /noisy/);
});
