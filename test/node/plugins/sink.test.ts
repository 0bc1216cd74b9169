/** A plugin's `sink` and `singleton`, on the broker in memory. */
import { once } from 'node:events';
import test from 'ava';
import { definePlugin, type Plugin } from '../../../src/plugins/index.ts';
import { testPlugin } from '../../../src/testing/index.ts';

const withSink = (sink: Omit<NonNullable<Plugin['sink']>, 'topics'>) =>
  testPlugin(definePlugin({ name: 'sink', sink: { topics: 'in', backoff: '1s', ...sink } }));
const messages = (...values: string[]) => values.map((value) => ({ topic: 'in', value }));
const texts = (all: readonly { text(): string | null }[]) => all.map((message) => message.text());

test('a writer that throws is closed, and its successor starts at the committed offset after the wait', async (t) => {
  const calls: string[] = [];
  await using plugin = await withSink({
    batchMax: 1,
    open: ({ offset }) => ({
      close: () => calls.push('close'),
      write(batch, { reject }) {
        calls.push(`${offset}:${texts(batch)}`);
        if (batch[0]?.text() === 'b') reject(batch[0], 'bad');
        if (calls.length === 2) throw Object.assign(new Error('down'), { retryAfterMs: 5_000 });
      },
    }),
  });
  await plugin.consume(messages('a', 'b', 'c'));
  await plugin.advance(4_999);
  t.deepEqual([texts(plugin.pending), plugin.deadLetters], [['b', 'c'], []]);
  await plugin.advance(1);
  t.deepEqual(calls, ['0:a', '0:b', 'close', '1:b', '1:c']);
  t.deepEqual([texts(plugin.deadLetters), plugin.crashes], [['b'], []]);
});

test('a writer chooses where to start, and can leave messages for its next call', async (t) => {
  const seen: unknown[] = [];
  await using plugin = await withSink({
    open: () => ({
      offset: 1,
      write(batch, { stopAt, reject }) {
        seen.push(texts(batch));
        for (const later of batch.slice(1)) reject(later);
        stopAt(Number(batch[0]?.offset) + 1);
      },
    }),
  });
  await plugin.consume(messages('a', 'b', 'c'));
  t.deepEqual([seen, plugin.pending, plugin.deadLetters], [[['b', 'c'], ['c']], [], []]);
});

test('a manual commit stores the offset, the store, the output and the dead letters once, across a restart', async (t) => {
  await using plugin = await withSink({
    commit: 'manual',
    open({ store }) {
      let sum = 0;
      return {
        write(batch, { reject }) {
          for (const message of batch)
            if (message.text() === 'x') reject(message);
            else sum += Number(message.text());
        },
        async idle({ stage, commit, next }) {
          stage({ topic: 'sums', value: String(store.update<number>('sum', (before = 0) => before + sum)) });
          sum = 0;
          await commit(next);
        },
      };
    },
  });
  await plugin.consume(messages('1', 'x', '2'));
  t.deepEqual([plugin.pending.length, plugin.deadLetters], [3, []]);
  await plugin.restart();
  await plugin.advance(1_000);
  t.deepEqual([plugin.pending, texts(plugin.published), texts(plugin.deadLetters)], [[], ['3'], ['x']]);
  t.is(plugin.store().get('sum'), 3);
});

test('a source is rejected with all its staged messages if its topic refuses one', async (t) => {
  await using plugin = await withSink({
    commit: 'transaction',
    open: () => ({
      write(batch, { stage }) {
        for (const source of batch)
          for (const partition of [0, Number(source.text())])
            stage({ topic: 'out', partition, value: source.value }, source);
      },
    }),
  });
  await plugin.consume(messages('9', '0'));
  t.deepEqual([texts(plugin.published), texts(plugin.deadLetters)], [['0', '0'], ['9']]);
});

test('a singleton runs again after the backoff, until it is stopped', async (t) => {
  const events: string[] = [];
  const plugin = await testPlugin(
    definePlugin({
      name: 'reader',
      singleton: {
        backoff: '1s',
        async run({ signal, deadLetter }) {
          if (events.push('run') === 1) throw new Error('down');
          await deadLetter({ topic: 'out', value: 'x' }, 'bad');
          await once(signal, 'abort');
          events.push('aborted');
        },
      },
    }),
  );
  await plugin.advance(900);
  t.deepEqual(events, ['run']);
  await plugin.advance(60_000);
  await plugin.stop();
  t.deepEqual(events, ['run', 'run', 'aborted']);
  t.deepEqual(
    plugin.deadLetters.map((letter) => letter.header('dlq.error')),
    ['bad'],
  );
});

test('a plugin cannot have both consume and sink', async (t) => {
  const sink = { topics: 'in', open: () => ({ write() {} }) };
  await t.throwsAsync(testPlugin({ name: 'both', sink, consume: { topics: 'in', handle() {} } }), {
    message: /plugin\.sink/,
  });
});
