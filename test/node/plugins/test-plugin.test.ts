/** `testPlugin`, and through it the options, retries, dead letters and keyed store that it shares with the real host. */
import test from 'ava';
import fc from 'fast-check';
import { definePlugin, type KeyedStore } from '../../../src/plugins/index.ts';
import { applyChanges, StoreView } from '../../../src/plugins/worker/store.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { configuredPlugins } from '../../../src/settings/plugins.ts';
import { publicValue } from '../../../src/settings/settings.ts';
import { readSettingsFile } from '../../../src/settings/settings-file.ts';
import { testPlugin } from '../../../src/testing/test-plugin.ts';
import { seedOf } from '../../support/seeds.ts';

const on = (partition: number, ...values: string[]) => values.map((value) => ({ topic: 'in', partition, value }));
const texts = (messages: readonly { text(): string | null }[]) => messages.map((message) => message.text());

test('options get their defaults, and every problem is named without its value', async (t) => {
  const plugin = definePlugin({
    name: 'a',
    options: { type: 'object', properties: { url: { type: 'string' }, size: { default: 3 } }, required: ['url'] },
    start: ({ options, log }) => log.info(JSON.stringify(options)),
  });
  t.is((await testPlugin(plugin, { options: { url: 'x' } })).logs[0]?.text, '{"url":"x","size":3}');
  await t.throwsAsync(testPlugin(plugin, { options: { ur: 'secret' } }), {
    message: "invalid options: options must have required property 'url'; options.ur is unknown; did you mean url?",
  });
  await t.throwsAsync(testPlugin({ name: 'a' }, { options: { url: 1 } }), { message: /declares no options/ });
  await t.throwsAsync(testPlugin({ name: 'a', options: { url: 'string' } }), { message: /not a valid JSON Schema/ });
  const standard = { '~standard': { validate: () => ({ issues: [{ message: 'too big', path: ['size'] }] }) } };
  await t.throwsAsync(testPlugin({ name: 'a', options: standard }), { message: /options\.size: too big/ });
});

test('the plugins setting takes options from a file, and never shows them', (t) => {
  const settingsOf = (yaml: string) =>
    resolveSettings({ file: readSettingsFile('f', yaml), machine: thisMachine() }).settings;
  const settings = settingsOf('plugins:\n  - a.ts\n  - file: b.ts\n    options: { key: hunter2 }');
  t.deepEqual(configuredPlugins(settings.plugins), [{ file: 'a.ts' }, { file: 'b.ts', options: { key: 'hunter2' } }]);
  t.notRegex(String(publicValue(settings, 'plugins')), /hunter2/);
  t.is(settingsOf('plugins: [a.ts, b.ts]').plugins, 'a.ts,b.ts');
  const error = t.throws(() => settingsOf('plugins: [{ path: b.ts, options: { key: hunter2 } }]'));
  t.regex(error.message, /plugins: must be/);
  t.notRegex(error.message, /hunter2/);
});

test('an invalid consume declaration is refused', async (t) => {
  const cases: [object, RegExp][] = [
    [{ retry: { deliveriesMax: 0 } }, /retry.deliveriesMax is 0/],
    [{ retry: { backoff: 5 } }, /retry.backoff/],
    [{ retries: 3 }, /'retries'; expected one of/],
    [{ deadLetterTopic: 'in' }, /a topic that it does not consume/],
    [{ store: true, exactlyOnce: false }, /because of store/],
  ];
  for (const [members, message] of cases)
    await t.throwsAsync(testPlugin({ name: 'a', consume: { topics: 'in', handle: String, ...members } }), { message });
});

test('a failing message becomes a dead letter, and its failed calls leave no state or output', async (t) => {
  const counter = definePlugin({
    name: 'a',
    consume: {
      topics: 'in',
      store: true,
      retry: { deliveriesMax: 2, backoff: { type: 'fixed', delayMs: 1_000 } },
      handle(messages, { store, publish }) {
        for (const message of messages) {
          store.update<number>('count', (count = 0) => count + 1);
          void publish({ topic: 'out', value: message.value });
          if (message.text() === 'bad') throw new Error('not good');
        }
      },
    },
  });
  await using plugin = await testPlugin(counter, { partitions: 2 });
  await plugin.consume([...on(0, 'a', 'bad', 'b'), ...on(1, 'c')]);
  t.deepEqual(
    [texts(plugin.published), texts(plugin.pending)],
    [
      ['a', 'c'],
      ['bad', 'b'],
    ],
  );
  await plugin.advance(999);
  await plugin.restart();
  t.is(plugin.deadLetters.length, 0);
  await plugin.advance(1_000);
  t.deepEqual([texts(plugin.published), texts(plugin.pending)], [['a', 'c', 'b'], []]);
  t.deepEqual([plugin.store('in', 0).get('count'), plugin.store('in', 1).get('count')], [2, 1]);
  t.deepEqual(
    plugin.deadLetters.map(({ topic, headers }) => `${topic} ${headers.map(({ value }) => value).join()}`),
    ['plugin.a.dlq plugin.a,in,0,1,delivery-limit,not good,2'],
  );
});

test('without a retry policy, a failure restarts the plugin, holds back only its partition and loses nothing', async (t) => {
  const seen: unknown[] = [];
  let isBroken = true;
  const sink = definePlugin({
    name: 'a',
    start: () => seen.push('start'),
    consume: {
      topics: 'in',
      handle(messages) {
        if (isBroken && messages[0].partition === 0) throw new Error('down');
        seen.push(...texts(messages));
      },
    },
  });
  const plugin = await testPlugin(sink, { partitions: 2 });
  await t.throwsAsync(plugin.consume([...on(0, 'a', 'b'), ...on(1, 'c')]), { message: 'down' });
  t.deepEqual(seen, ['start', 'start', 'c']);
  await t.throwsAsync(plugin.advance(600_000), { message: 'down' });
  isBroken = false;
  await plugin.advance(31_000);
  t.deepEqual([seen.slice(-2), plugin.deadLetters], [['a', 'b'], []]);
});

test('a handler can reject a message, and an output that its topic refuses fails only its own input', async (t) => {
  const relay = definePlugin({
    name: 'a',
    consume: {
      topics: '*',
      exactlyOnce: true,
      retry: { deliveriesMax: 1 },
      deadLetterTopic: 'refused',
      async handle(messages, { reject, publish }) {
        for (const message of messages.filter(({ topic }) => topic === 'in'))
          if (message.text() === 'no') reject(message, 'unwanted');
          else await publish({ topic: 'out', partition: Number(message.text()), value: message.value });
      },
    },
  });
  const plugin = await testPlugin(relay);
  await plugin.consume(on(0, '0', 'no', '7', '00'));
  t.deepEqual(texts(plugin.published), ['0', '00']);
  t.deepEqual(
    plugin.deadLetters.map((letter) => `${letter.header('dlq.reason')}: ${letter.header('dlq.error')}`),
    ['rejected: unwanted', 'delivery-limit: cannot publish: topic out has partitions 0 to 0, not 7'],
  );
});

test('a singleton has one store, which cannot be used once the handler has returned', async (t) => {
  let kept: KeyedStore | undefined;
  const plugin = await testPlugin(
    definePlugin({
      name: 'a',
      consume: {
        topics: 'in',
        singleton: true,
        store: true,
        handle(messages, { store }) {
          kept = store;
          store.update<number>('count', (count = 0) => count + messages.length);
          for (const value of [
            Number.NaN,
            { ids: new Set([1]) },
            [new Map()],
            { mean: 0 / 0 },
            String,
            'x'.repeat(2 ** 18),
          ])
            t.throws(() => store.set('other', value));
          t.throws(() => store.get('\ud800'));
        },
      },
    }),
    { partitions: 2 },
  );
  await plugin.consume([...on(0, 'a'), ...on(1, 'b')]);
  t.deepEqual(plugin.store(), new Map([['count', 2]]));
  t.throws(() => kept?.set('count', 0), { message: /has returned/ });
});

test('timers follow the manual clock, and state and sent messages are recorded', async (t) => {
  const ticker = definePlugin<string>({
    name: 'a',
    start: (context) => context.every(1_000, 'tick'),
    async receive(message, context) {
      await context.state.update<string[]>('seen', (seen = []) => [...seen, `${message} ${context.now()}`]);
      await context.send({ plugin: 'other' }, message);
    },
  });
  const plugin = await testPlugin(ticker, { now: 0 });
  await plugin.advance(2_500);
  await plugin.send('hello');
  t.deepEqual(plugin.state, { seen: ['tick 1000', 'tick 2000', 'hello 2500'] });
  t.deepEqual(plugin.sent.at(-1), { to: { plugin: 'other', node: 1 }, message: 'hello' });
});

test('an interceptor sees the origin, and its verdicts and failures have the effects that a node gives them', async (t) => {
  const plugin = await testPlugin({
    name: 'a',
    intercept: {
      topics: 'in',
      routesTo: 'copy',
      handle: (record) => ({ value: `${record.json()} by ${record.origin.user}`, route: record.header('to') ?? [] }),
    },
  });
  const accepted = await plugin.intercept({ topic: 'in', value: '1', headers: { to: 'copy' } }, { user: 'ann' });
  t.deepEqual([accepted.stored?.text(), accepted.routedTo], ['1 by ann', ['copy']]);
  t.regex((await plugin.intercept({ topic: 'in', headers: { to: 'other' } })).rejected ?? '', /routesTo allows copy/);
  t.is((await plugin.intercept({ topic: 'in', value: '{' })).rejected, 'plugin a failed on this record');
  t.is(plugin.crashes.length, 1);
  t.is((await plugin.intercept({ topic: 'other', value: '{' })).stored?.text(), '{');
});

test('a store behaves like a map across calls and commits', (t) => {
  const step = fc.tuple(fc.constantFrom('set', 'delete', 'return', 'commit'), fc.constantFrom(...'abcd'), fc.nat());
  const property = fc.property(fc.array(step, { maxLength: 50 }), (steps) => {
    const [model, committed, earlier] = [new Map<string, number>(), new Map(), new Map()];
    let store = new StoreView(committed, earlier, String);
    for (const [action, key, value] of steps) {
      if (action === 'set') for (const target of [store, model]) target.set(key, value);
      else if (action === 'delete') for (const target of [store, model]) target.delete(key);
      else {
        for (const [changed, json] of store.changes) earlier.set(changed, json);
        if (action === 'commit') applyChanges(committed, earlier);
        if (action === 'commit') earlier.clear();
        store = new StoreView(committed, earlier, String);
      }
      t.deepEqual([[...store.entries()].sort(), store.size], [[...model].sort(), model.size]);
    }
  });
  fc.assert(property, { seed: seedOf(1), numRuns: 50 });
});

test('the default import of a plugin that was compiled to CommonJS is accepted', async (t) => {
  const plugin = definePlugin({ name: 'a', start: ({ log }) => log.info('started') });
  t.is((await testPlugin({ default: plugin } as never)).logs[0]?.text, 'started');
});
