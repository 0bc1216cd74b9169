/** A redriven message never replaces a later version of its key. */
import test from 'ava';
import { receivedOf } from '../../../src/connectors/inbound.ts';
import type { ConnectorRecord, Sink, WriteContext } from '../../../src/connectors/kind.ts';
import { RedriveGuard } from '../../../src/connectors/redrive.ts';
import type { SinkContext, TopicReader } from '../../../src/plugins/index.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { race } from '../../support/connectors/redrive.ts';
import { framed } from '../../support/filters/framed.ts';

/** What becomes of key `a` at offset 1. The log has a key for each offset, `-` if compacted and `_` if expired. */
async function fateOf(log: string, { isDeletion = false, appendedBeforeHold = '' } = {}): Promise<string> {
  let [keys, fate] = [log, ''];
  const read = async (offset: number) => ({
    messages:
      keys[offset] === '-'
        ? []
        : [receivedOf({ key: keys[offset], value: keys[offset], partition: 0 }, 'in', 0, offset)],
    next: offset + 1,
  });
  const find = async (at: unknown) => (at === 'end' ? keys.length : keys.lastIndexOf('_') + 1);
  const topic: TopicReader = { isCompacted: log.includes('-'), expires: true, partitions: [{ find, read }] };
  const sink: Pick<Sink, 'keysOf'> = { keysOf: (records) => records.map(({ message }) => String(message.key)) };
  const guard = new RedriveGuard(sink as Sink, async (messages) => ({
    count: messages.length,
    records: messages.map((message) => ({ message }) as ConnectorRecord),
  }));
  const record = {
    message: receivedOf({ key: 'a', value: 'a' }, 'retry', 0, 0),
    topic: 'in',
    origin: { partition: 0, offset: 1 },
    source: { isDeletion },
  };
  const context = { readTopic: async () => topic, holdBack: async () => (keys += appendedBeforeHold) };
  const writing = { next: 1, stopAt() {}, skip: () => (fate ||= 'skipped'), refuse: () => (fate = 'refused') };
  const admitted = await guard.admit(
    [record as ConnectorRecord],
    context as unknown as SinkContext<never, unknown>,
    writing as unknown as WriteContext,
  );
  return admitted.length > 0 ? `written${fate}` : fate;
}

test('the log decides whether a redriven record is outdated, also after compaction and retention', async (t) => {
  const fates = {
    aab: 'written',
    abb: 'refused',
    baba: 'skipped',
    '-ab': 'written',
    'b-b': 'skipped',
    ___b: 'refused',
    ___a: 'skipped',
    b: 'refused',
  };
  for (const [log, fate] of Object.entries(fates)) t.is(await fateOf(log), fate, log);
  t.is(await fateOf('b-b', { isDeletion: true }), 'written');
  t.is(await fateOf('bab', { appendedBeforeHold: 'a' }), 'skipped');
});

test('a mapped key is compared across partitions, and a target without keys gets every redriven message', async (t) => {
  const rule = (name: string, keyed: boolean) => ({
    from: { topic: 'in' },
    map: 'items',
    to: { topic: { name, keyed, key: '$result.id' } },
  });
  const { admin, producer, status, register, redrive, readAll } = await startConnectors(t, {
    state: rule('state', true),
    events: rule('events', false),
  });
  await admin.createTopic('in', { partitions: 3 });
  const now = Date.now();
  const items = (v: number, ids: string) => Buffer.from(JSON.stringify({ items: [...ids].map((id) => ({ id, v })) }));
  await producer.send({ topic: 'in', partition: 1, timestamp: now - 1, value: items(0, 'c') });
  await producer.send({
    topic: 'in',
    partition: 0,
    timestamp: now,
    value: framed(1, items(1, 'abc')),
    headers: { 'dlq.topic': 'in', 'dlq.offset': '7' },
  });
  await producer.send({ topic: 'in', partition: 0, timestamp: now - 5, value: items(2, 'a') });
  await producer.send({ topic: 'in', partition: 1, timestamp: now + 1, value: items(2, 'b') });
  for (const name of ['state', 'events']) await status(name, ({ written, deadLetters }) => written + deadLetters === 4);
  await register('any', {}, 'JSON');
  for (const [name, keys] of Object.entries({ state: 'c', events: 'a,b,c' })) {
    await redrive(name);
    await status(name, ({ written }) => written === 4);
    const redriven = (await readAll(name)).slice(3);
    t.is(redriven.map(({ key }) => key).join(), keys);
    t.deepEqual(
      [redriven[0]?.timestamp, ...(redriven[0]?.headers ?? []).map(({ key, value }) => `${key}=${value}`)],
      [now, 'dlq.topic=in', 'dlq.offset=7'],
    );
  }
});

test('a version that arrives during a redrive is written after it', (t) => race(t, startConnectors));

test('a large dead letter is whole, and a connector waits at one that its topic cannot hold', async (t) => {
  const { admin, send, status, redrive, deadLetters } = await startConnectors(t, {
    c: { from: { topic: 'in' }, to: { topic: 'out' }, backoff: '100ms' },
  });
  const limit = (batchBytesMax: number) => admin.alterTopic('plugin.connector-c.dlq', { settings: { batchBytesMax } });
  await admin.createTopic('in', { settings: { batchBytesMax: 12e6 } });
  for (const value of ['x'.repeat(9e6), 'small']) await send('in', [value]);
  t.like(await status('c', ({ written }) => written === 1), { deadLetters: 1 });
  await limit(1e6);
  await send('in', ['x'.repeat(2e6)]);
  await status('c', (now) => /batchBytesMax of topic plugin.connector-c.dlq is 1000000/.test(JSON.stringify(now)));
  await limit(12e6);
  t.deepEqual(
    (await deadLetters('c', 2)).map(({ value }) => value?.length),
    [9e6, 2e6],
  );
  await admin.alterTopic('out', { settings: { batchBytesMax: 12e6 } });
  t.is(await redrive('c'), 2);
  await status('c', ({ written }) => written === 3);
});
