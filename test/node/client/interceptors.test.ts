/** Interceptors and typed topics against a real node. */
import assert from 'node:assert/strict';
import test from 'ava';
import { connect, type Interceptor, serializers, typedTopic } from '../../../src/client/index.ts';
import { embedded, first, numbers, valuesIn } from '../../support/client/embedded.ts';

const { client, server, stop } = await embedded({ 'topics.partitions': 1 });
test.after.always(stop);

test('send hooks nest, can redirect or refuse, and see every outcome', async (t) => {
  const seen: string[] = [];
  const suffix = (letter: string): Interceptor => ({
    beforeSend(message) {
      if (message.value === letter) throw new Error('refused');
      return { ...message, topic: message.topic + letter };
    },
    afterSend: ({ topic }, { sent, error }) => void seen.push(`${topic} ${sent?.offset ?? error?.code}`),
  });
  await using hooked = await connect({ server, interceptors: [suffix('a')] });
  const producer = hooked.producer({ interceptors: [suffix('b')] });
  producer.sendOneWay({ topic: 'x', value: '1' });
  await producer.sendBatch([{ topic: 'x', value: '2' }]);
  await t.throwsAsync(producer.send({ topic: 'x', value: 'b' }), { message: 'refused' });
  t.deepEqual(seen, ['xab 0', 'xa 0', 'xab 1', 'xa 1', 'xa LOCAL_FAILURE']);
  t.deepEqual(await valuesIn(client, 'xab'), ['1', '2']);
});

test('skipped messages reach no reader, consumer or worker, and count as processed', async (t) => {
  await client.producer().sendBatch(numbers(6).map((value) => ({ topic: 'all', value })));
  await using odd = await connect({ server, interceptors: [{ beforeConsume: ({ offset }) => offset % 2 === 1 }] });
  t.deepEqual(await valuesIn(odd, 'all'), ['1', '3', '5']);
  for (const source of [
    odd.consumer({ group: 'odd', topics: 'all', from: 'begin' }),
    odd.queue({ queue: 'work', topics: 'all', from: 'begin' }),
  ]) {
    const offsets: number[] = [];
    await source.run(({ offset }) => (offsets.push(offset) === 3 ? source.close() : undefined));
    t.deepEqual(offsets, [1, 3, 5]);
  }
  t.like((await client.admin().describeGroup('odd')).partitions, [{ committed: 6 }]);
  t.deepEqual(await client.queue({ queue: 'work', topics: 'all' }).receive({ waitMs: 100 }), []);
});

test('a received message is strictly deep-equal to a plain object', async (t) => {
  const sent = await client.producer().send({ topic: 'plain', value: '7' });
  const message = await first(client.reader({ topic: 'plain' }));
  t.deepEqual([message.text(), message.json(), message.header('a')], ['7', 7, undefined]);
  assert.deepEqual(message, { ...sent, key: null, value: Buffer.from('7'), headers: [] });
});

for (const format of ['json', 'msgpack'] as const)
  test(`a ${format} topic validates both ways and keeps tombstones`, async (t) => {
    const count = (value: unknown): number => (typeof value === 'number' ? value : assert.fail('not a number'));
    const topic = typedTopic(format, { value: serializers[format](count) });
    const contents = [
      { key: '', value: 0 },
      { key: 'k', value: null },
    ];
    await client.producer().sendBatch([...contents.map(topic.encode), { topic: format, value: 'true' }]);
    const messages = await client.reader({ topic: format }).poll({ waitMs: 60_000 });
    t.deepEqual(messages.slice(0, 2).map(topic.decode), contents);
    t.throws(() => messages.map(topic.decode), { message: /offset 2 cannot be decoded/ });
    // @ts-expect-error The value's type is checked at compile time too.
    t.throws(() => topic.encode({ value: 'one' }), { message: /not a number/ });
  });
