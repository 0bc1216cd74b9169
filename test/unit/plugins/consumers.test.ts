/** How `consume` and `sink` cope with backlogs, redrives and errors. */
import test from 'ava';
import type { KeyedStore, Plugin, ReceivedMessage } from '../../../src/plugins/index.ts';
import { BatchLimit } from '../../../src/plugins/worker/batch-limit.ts';
import { testPlugin } from '../../../src/testing/test-plugin.ts';
import { numbers } from '../../support/plugins.ts';

type Handle = (messages: readonly ReceivedMessage[]) => unknown;

const consuming =
  (members: object) =>
  (handle: Handle): Plugin => ({ name: 'a', consume: { topics: 'in', handle, ...members } });
const sinking =
  (members: object) =>
  (write: Handle): Plugin => ({ name: 'a', sink: { topics: 'in', open: () => ({ write }), ...members } });
const KINDS = {
  consume: consuming({}),
  'consume with a store': consuming({ store: true }),
  'consume with retry': consuming({ retry: true }),
  'consume with endless retries': consuming({ retry: { deliveriesMax: -1 } }),
  sink: sinking({}),
  'a transactional sink': sinking({ commit: 'transaction' }),
  'a manual sink': sinking({ commit: 'manual' }),
};

for (const [kind, make] of Object.entries(KINDS))
  test(`${kind} works through a backlog after a batch has missed the deadline`, async (t) => {
    const seen: unknown[] = [];
    const handle: Handle = (messages) =>
      messages.length > 50 ? new Promise(String) : seen.push(...messages.map((one) => one.text()));
    const plugin = await testPlugin({ ...make(handle), deadlineMs: 1_000 });
    await t.throwsAsync(plugin.consume(numbers(64).map((value) => ({ topic: 'in', value }))), { message: /deadline/ });
    await plugin.advance(1_000);
    t.deepEqual([seen, plugin.crashes.length], [numbers(64), 1]);
    t.regex(plugin.logs[0]?.text ?? '', /batchMax/);
  });

test('a shrunken batch grows only while its calls leave room before the deadline', (t) => {
  const sizeFor = (msPerMessage: number): number => {
    const limit = new BatchLimit(500, 5_000);
    limit.messages = 1;
    for (let call = 0; call < 20; call++) limit.succeeded(limit.messages, msPerMessage * limit.messages);
    return limit.messages;
  };
  t.deepEqual([0, 15, 4_000].map(sizeFor), [500, 166, 1]);
});

for (const kind of ['consume with endless retries', 'sink'] as const)
  test(`${kind} logs the stack of an error, but not of every one`, async (t) => {
    const plugin = await testPlugin(KINDS[kind](() => JSON.parse('')));
    await plugin.consume({ topic: 'in' });
    await plugin.advance(3_600_000);
    t.regex(plugin.logs[0]?.text ?? '', /consumers\.test\.ts:\d/);
    t.true(plugin.logs.length < Number(plugin.metrics.consume_failures) / 4);
  });

for (const members of [{}, { store: true }, { store: true, singleton: true }])
  test(`a message that is redriven twice has its original place with ${JSON.stringify(members)}`, async (t) => {
    const seen: string[] = [];
    const handle: Handle = ([one]) => Promise.reject(seen.push(`${one?.topic}/${one?.partition}/${one?.offset}`));
    const plugin = await testPlugin(consuming({ ...members, retry: { deliveriesMax: 1 } })(handle), { partitions: 2 });
    await plugin.consume({ topic: 'in', partition: 1, value: 'v' });
    for (const round of [0, 1]) await plugin.consume({ ...plugin.deadLetters[round], topic: 'plugin.a.retry' });
    t.deepEqual(seen, Array(3).fill('in/1/0'));
  });

test('a timer that uses the store gets an error that points to keyed actors', async (t) => {
  let kept: KeyedStore;
  const plugin = await testPlugin<null, object>({
    name: 'a',
    consume: {
      topics: 'in',
      store: true,
      handle(_, { store, after }) {
        kept = store;
        after(1, null);
      },
    },
    receive(_, context) {
      for (const use of [() => kept.get('a'), () => Reflect.get(context, 'store')])
        t.throws(use, { message: /defineActors/ });
    },
  });
  await plugin.consume({ topic: 'in' });
  await plugin.advance(1);
});
