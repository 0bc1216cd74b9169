/** Rules between topics on one node. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { Kafka } from 'kafkajs';
import { startConnectors } from '../../support/connectors/harness.ts';
import { apiClient } from '../../support/http.ts';
import { read, readTexts } from '../../support/plugins.ts';

test('a rule filters and reshapes, and a value that map cannot read becomes a dead letter', async (t) => {
  const { client, producer, send, status, deadLetters, admin } = await startConnectors(t, {
    hot: {
      from: { topic: 'readings' },
      where: '$.temp > 30 OR broken IS NOT NULL',
      map: '{ "device": device, "celsius": temp }',
      to: { topic: 'alarms' },
    },
  });
  await send('readings', [{ device: 'a', temp: 20 }, { device: 'b', temp: 31 }, 'text', null]);
  await producer.send({ topic: 'readings', value: 'text', headers: { broken: '1' } });
  await producer.send({
    topic: 'readings',
    key: 'k',
    headers: { h: 'v' },
    value: '{"device":9007199254740993,"temp":40}',
  });
  const alarms = await read(client, 'alarms', 2);
  t.deepEqual(
    alarms.map((message) => message.text()),
    ['{"device":"b","celsius":31}', '{"device":9007199254740993,"celsius":40}'],
  );
  t.deepEqual([String(alarms[1]?.key), alarms[1]?.header('h')], ['k', 'v']);
  const [letter] = await deadLetters('hot', 1);
  t.regex(letter?.header('dlq.error') ?? '', /^map: the value is not JSON/);
  t.is(letter?.header('dlq.offset'), '4');
  t.like(await status('hot', ({ written, lag }) => written === 2 && lag === 0), {
    ...{ state: 'running', from: 'topic readings', to: 'topic alarms', filtered: 3, deadLetters: 1, problems: [] },
  });
  const deletion = { value: '', headers: [{ key: 'mqtt.retain', value: '1' }] };
  t.like(await admin.testConnector('hot', { where: '', map: '$text & "!"', samples: [deletion, { value: '' }] }), [
    { outputs: [{ value: '' }] },
    { outputs: [{ value: '!' }] },
  ]);

  t.is((await admin.pauseConnector('hot')).state, 'paused');
  await send('readings', [{ device: 'c', temp: 50 }]);
  t.like(await status('hot'), { state: 'paused', lag: 1, written: 2 });
  await admin.resumeConnector('hot');
  t.regex((await readTexts(client, 'alarms', 3))[2] ?? '', /"c"/);
});

test('a rule splits, routes and rekeys, and a message with one refused result stores none', async (t) => {
  const { node, client, send, deadLetters, admin } = await startConnectors(t, {
    split: {
      from: { topic: 'orders' },
      map: 'items.{ "sku": sku, "to": to }',
      to: { topic: { name: 'items.*', route: '$result.to', key: 'id' } },
    },
  });
  await admin.createTopic('items.small', { settings: { batchBytesMax: 1_024 } });
  const item = (sku: string, to?: string) => ({ sku, to });
  await send('orders', [
    { id: 1, items: [item('a', 'eu'), item('b', 'us')] },
    { id: 2, items: [item('c', 'eu'), item('d', '../x')] },
    { id: 3, items: [item('e', 'eu'), item('f'.repeat(2_000), 'small')] },
    { id: 4, items: [item('g')] },
    { id: 5, items: [] },
    { id: null, items: [item('h', 'eu')] },
  ]);
  const stored = await read(client, 'items.eu', 2);
  t.deepEqual(
    stored.map((message) => `${message.key} ${message.json<{ sku: string }>()?.sku}`),
    ['1 a', 'null h'],
  );
  t.is(stored[1]?.key, null);
  const reasons = (await deadLetters('split', 3)).map((letter) => letter.header('dlq.error'));
  t.regex(reasons.join('\n'), /^route: its result is "\.\.\/x".*\n.*batchBytesMax.*\nroute: it has no result$/);

  // The markers of the transactions are not counted.
  const api = apiClient(`http://127.0.0.1:${node.admin.port}`);
  t.like(await api('GET /dead-letters'), { items: [{ unresolved: 3 }] });
  await admin.deadLetters.delete('plugin.connector-split', { limit: 1 });
  t.like(await api('GET /dead-letters'), { items: [{ unresolved: 2 }] });
  await admin.deadLetters.delete('plugin.connector-split');
  t.like(await api('GET /dead-letters'), { items: [{ unresolved: 0 }] });

  const samples = [
    { value: '{"id":7,"items":[{"sku":"z","to":"new"}]}' },
    { value: '{}' },
    { value: '/w==', base64: true },
  ];
  t.deepEqual(await admin.testConnector('split', { samples }), [
    { outcome: 'passed', outputs: [{ value: '{"sku":"z","to":"new"}', topic: 'items.new', key: '7' }] },
    { outcome: 'filtered', outputs: [] },
    { outcome: 'refused', outputs: [], error: 'map: the value is not JSON: it is not UTF-8 text' },
  ]);
  t.false((await admin.listTopics()).some(({ name }) => name === 'items.new'));
  await t.throwsAsync(admin.testConnector('split', { samples, map: '{' }), { code: 'INVALID_CONNECTOR' });
  await t.throwsAsync(admin.testConnector('splt', { samples }), { code: 'UNKNOWN_CONNECTOR', message: /split/ });
});

test('a rule waits for its target, and follows a source that grows, is created again or is trimmed', async (t) => {
  const { node, client, producer, send, status, admin, caughtUp } = await startConnectors(
    t,
    { copy: { from: { topic: 'in' }, to: { topic: 'out' }, backoff: '50ms' } },
    { 'topics.autoCreate': false },
  );
  await caughtUp('copy');
  await admin.createTopic('in');
  await send('in', [Buffer.of(0, 255), '', null]);
  t.regex((await status('copy', ({ state }) => state === 'retrying')).problems.join(), /^in\/0 offset 0: .*out/);
  await admin.createTopic('out');
  t.deepEqual(
    (await read(client, 'out', 3)).map(({ value }) => value && [...value]),
    [[0, 255], [], null],
  );
  await admin.alterTopic('in', { partitions: 2 });
  await client.producer().send({ topic: 'in', partition: 1, value: 'wider' });
  await readTexts(client, 'out', /wider/);
  await admin.deleteTopic('in');
  await admin.createTopic('in');
  await producer.send({ topic: 'in', partition: 0, value: 'again' });
  t.is((await readTexts(client, 'out', /again/)).length, 5);

  await caughtUp('copy');
  await admin.pauseConnector('copy');
  await send('in', ['lost', 'lost', 'kept']);
  const kafka = new Kafka({ brokers: [`127.0.0.1:${node.kafka?.port}`], logLevel: 0 }).admin();
  await kafka.fetchTopicOffsets('in');
  await kafka.deleteTopicRecords({ topic: 'in', partitions: [{ partition: 0, offset: '3' }] });
  await kafka.disconnect();
  await admin.resumeConnector('copy');
  t.is((await readTexts(client, 'out', /kept/)).length, 6);
  t.regex((await status('copy', ({ missed }) => missed === 2)).lastError, /offsets 1 to 2 of in\/0 were deleted/);
});

test('start: end skips what exists, but nothing of a topic or partition that is created later', async (t) => {
  const data = await mkdtemp(join(tmpdir(), 'callboard-connectors-'));
  t.teardown(() => rm(data, { recursive: true }));
  const settings = { data, 'topics.engine': 'local' } as const;
  const before = await startConnectors(t, {}, settings);
  await before.send('in.old', ['skipped']);
  await before.node.stop();
  const tail = { from: { topic: 'in.*', start: 'end' }, to: { topic: 'out' } };
  const { client, send, admin, caughtUp } = await startConnectors(t, { tail }, settings);
  await caughtUp('tail');
  await admin.pauseConnector('tail');
  await send('in.new', ['new topic']);
  await admin.alterTopic('in.old', { partitions: 2 });
  await client.producer().send({ topic: 'in.old', partition: 1, value: 'new partition' });
  await admin.resumeConnector('tail');
  t.deepEqual((await readTexts(client, 'out', 2)).sort(), ['new partition', 'new topic']);
});
