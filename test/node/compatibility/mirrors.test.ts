/** A folder with a mirror keeps being read. A failure here means a breaking change: fix the code instead of recording again. */

import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import { startRecorded } from '../../support/compatibility/format-4.ts';
import { GROUP, MIRRORS_ARCHIVE, REHEARSAL_ARCHIVE } from '../../support/compatibility/mirrors.ts';
import { recordsIn } from '../../support/mirror/support.ts';

test('a recorded folder keeps its mirror, its read-only and promoted topics, and copied offsets', async (t) => {
  const data = restoreFolder(MIRRORS_ARCHIVE);
  t.is(JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format, 5);
  const cluster = await startRecorded(data);
  t.teardown(() => cluster.stop().finally(() => rmSync(data, { recursive: true })));
  await using client = await cluster.connect();
  const topics = [
    { topic: 'copying', state: 'paused' },
    { topic: 'promoted', state: 'promoted' },
  ];
  t.like(await client.admin().mirrors.status('old'), { state: 'paused', bytesPerSecond: 1_000_000, topics });
  await t.throwsAsync(client.producer().send({ topic: 'copying', value: 'c' }), { code: 'TOPIC_DENIED' });
  await client.producer().send({ topic: 'promoted', value: 'c' });
  t.deepEqual(await recordsIn(client, 'copying'), ['0:a', '1:b']);
  t.like(await client.call({ call: 'committed', group: GROUP }), { parts: [{ offset: 1 }] });
});

test('a recorded rehearsal can be ended, and its copy then promoted with its offsets and its queue', async (t) => {
  const data = restoreFolder(REHEARSAL_ARCHIVE);
  t.is(JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format, 10);
  const cluster = await startRecorded(data);
  t.teardown(() => cluster.stop().finally(() => rmSync(data, { recursive: true })));
  await using client = await cluster.connect();
  const { mirrors, queues } = client.admin();
  t.like(await mirrors.status('standby'), { state: 'rehearsing' });
  t.deepEqual(await recordsIn(client, 'orders'), ['0:a', '1:b', '2:c', '3:rehearsed']);
  await mirrors.resume('standby');
  await mirrors.promote('standby', { force: true });
  t.deepEqual(await recordsIn(client, 'orders'), ['0:a', '1:b', '2:c']);
  t.like(await client.call({ call: 'committed', group: GROUP }), { parts: [{ offset: 1 }] });
  t.like(await queues.describe('shipping'), { ready: 2 });
});
