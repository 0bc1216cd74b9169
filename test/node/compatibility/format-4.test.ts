/** Data format 4 keeps being read. A failure here means a breaking change: fix the code instead of recording the folder again. */

import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import { FORMAT_4_ARCHIVE, INVOICE, REPEAT, startRecorded, WINDOW_MS } from '../../support/compatibility/format-4.ts';
import { apiClient } from '../../support/http.ts';
import { readTexts } from '../../support/plugins.ts';

test('a recorded folder keeps its repeating messages, ids, live settings and plugin state', async (t) => {
  const data = restoreFolder(FORMAT_4_ARCHIVE);
  t.is(JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format, 4);
  const cluster = await startRecorded(data);
  t.teardown(() => cluster.stop().finally(() => rmSync(data, { recursive: true })));
  await using client = await cluster.connect();
  const api = apiClient(cluster.node.adminUrl);
  t.like(await client.admin().repeats.list(), [{ topic: 'reports', ...REPEAT }, undefined]);
  t.like(await api('POST /topics', { name: 'new' }), { partitions: 2 });
  const [invoice] = (await api('GET /topics/invoices/trace?messageId=order-17')).items;
  t.like(invoice, { recipients: [{ name: 'late', state: 'skipped' }] });
  const { duplicate = false } = await client.producer().send(INVOICE);
  t.is(duplicate, Date.now() < invoice.timestamp + WINDOW_MS);
  await client.producer().send({ topic: 'visits', key: 'home', value: '' });
  t.deepEqual(await readTexts(client, 'visits.counts', 2), ['1 1', '2 1']);
});
