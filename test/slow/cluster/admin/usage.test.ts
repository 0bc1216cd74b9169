/** Who uses what, in a cluster that loses a node. */

import { setTimeout } from 'node:timers/promises';
import test from 'ava';
import { lists, timesOf } from '../../../support/admin/usage.ts';
import { type ApiClient, apiClient } from '../../../support/http.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

test('a last use outlasts its node, which is reported as missing', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const [first, second, third] = [1, 2, 3].map((node) => apiClient(cluster.node(node).adminUrl)) as [
    ApiClient,
    ApiClient,
    ApiClient,
  ];
  await third.send('orders', ['a']);
  await second('GET /topics/orders/messages');
  const both = ['ANONYMOUS consume orders http', 'ANONYMOUS produce orders http'];
  await lists('/topics/orders/usage', both, first);
  const { lastProducedAt } = await timesOf(first);
  await setTimeout(15_000);
  await cluster.kill(3);
  const report = await until(() => first('GET /topics/orders/usage'), {
    accept: ({ missing }) => missing.length,
    retryErrors: true,
  });
  t.like(report, { lastProducedAt, total: 2, missing: [{ node: 3, reason: 'unreachable' }] });
  t.like(await first('GET /usage/ANONYMOUS'), { topics: 1, missing: report.missing });
});
