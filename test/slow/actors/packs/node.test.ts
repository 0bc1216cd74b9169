/** The features that read or delete records, on a real node whose records are only in a pack. */

import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import { recordsIn, trim } from '../../../support/mirror/support.ts';
import { callboard, TestNode } from '../../../support/node.ts';
import { fillWide, PACK_ROUNDS, PACKING_FLAGS, packsOf, WIDE_PARTITIONS } from '../../../support/packs.ts';
import { until } from '../../../support/until.ts';

const TOPICS = ['found', 'queued', 'trimmed', 'compacted', 'tiered'];
const ALL = ['0:a1', '1:b1', '2:a2'];

test('lookups, queues, deletion, compaction, tiering and backups work on packed records', async (t) => {
  const outside = mkdtempSync(join(tmpdir(), 'callboard-packs-'));
  t.teardown(() => rmSync(outside, { recursive: true }));
  const remote = [`--remote-url=${pathToFileURL(outside)}`, '--remote-interval-ms=1s'];
  const node = await TestNode.start({ flags: [...PACKING_FLAGS, ...remote] });
  t.teardown(() => node.dispose());
  await using client = await connect({ server: node.server });
  const admin = client.admin();
  const send = (topic: string, value: string) => client.producer().send({ topic, key: value.slice(0, 1), value });
  for (const topic of TOPICS) {
    await admin.createTopic(topic, { partitions: 1, settings: { keyIndex: topic === 'found' } });
    for (const value of ['a1', 'b1', 'a2']) await send(topic, value);
  }
  await admin.createTopic('wide', { partitions: WIDE_PARTITIONS });
  await fillWide(client, 0, PACK_ROUNDS);
  await until('a pack', () => packsOf(node.data)[0]);
  await node.kill();
  await node.startAgain();

  const found: string[] = [];
  for await (const { value } of client.find({ topic: 'found', key: 'a' })) found.push(String(value));
  t.deepEqual(found, ['a1', 'a2']);

  const queued: string[] = [];
  for await (const message of client.queue({ queue: 'work', topics: 'queued', from: 'begin' }))
    if (queued.push(String(message.value)) === ALL.length) break;
  t.deepEqual(queued, ['a1', 'b1', 'a2']);

  const backups = join(outside, 'backups');
  const created = await callboard(['backup', 'create', '--to', backups], { server: node.server });
  t.is(created.code, 0, created.stderr);

  await trim(node.kafkaPort, 'trimmed', 2);
  t.deepEqual(await recordsIn(client, 'trimmed'), ['2:a2']);

  await admin.alterTopic('tiered', { settings: { tiered: true } });
  const objects = (): string[] => readdirSync(join(outside, 'tier'), { recursive: true, encoding: 'utf8' });
  await until('the upload', () => objects().some((name) => name.endsWith('.data')), { retryErrors: true });
  t.deepEqual(await recordsIn(client, 'tiered'), ALL);

  await admin.alterTopic('compacted', { settings: { cleanup: 'compact', segmentMs: 1_000 } });
  await node.stop();
  await node.startAgain();
  await until('compaction', async () => (await recordsIn(client, 'compacted')).length < ALL.length);
  t.deepEqual(await recordsIn(client, 'compacted'), ALL.slice(1));
  t.deepEqual(await recordsIn(client, 'trimmed'), ['2:a2']);
  t.true(packsOf(node.data).length > 0, 'the other partitions are still packed');

  const empty = await TestNode.start({ shards: 1, flags: remote });
  t.teardown(() => empty.dispose());
  const restored = await callboard(['backup', 'restore', '--from', backups], { server: empty.server });
  t.is(restored.code, 0, restored.stderr);
  await using reader = await connect({ server: empty.server });
  for (const topic of TOPICS) t.deepEqual(await recordsIn(reader, topic), ALL);
});
