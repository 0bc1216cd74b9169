/** The behaviour of keyed actors under `testPlugin`, their examples, and their formats. */
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import fc from 'fast-check';
import { strictJson } from '../../../src/base/strict-json.ts';
import { ReceivedMessage } from '../../../src/client/received-message.ts';
import { decodeActor, encodeActor } from '../../../src/model/components/keyed-actors.ts';
import { type ActorsDefinition, defineActors, type KeyedActor } from '../../../src/plugins/index.ts';
import { DueIndex, NEVER } from '../../../src/plugins/keyed/due-index.ts';
import { queuedOf, seal, storedOf, unseal } from '../../../src/plugins/keyed/envelope.ts';
import { MemoryBroker } from '../../../src/testing/plugin-broker.ts';
import { testPlugin } from '../../../src/testing/test-plugin.ts';
import { importExample, numbers } from '../../support/plugins.ts';
import { seedOf } from '../../support/seeds.ts';

const MINUTE = 60_000;
const SEEDED = { seed: seedOf(1), numRuns: 200 };
const texts = (messages: readonly ReceivedMessage[]) => messages.map((message) => message.text());
const to = (key: string, ...values: string[]) => values.map((value) => ({ topic: 'in', key, value }));

/** Appends each value to its state, and fails on `bad`. */
const appender = (members: Partial<ActorsDefinition<string>> = {}) =>
  defineActors<string>({
    name: 'a',
    partitions: 1,
    from: { topics: 'in' },
    retry: { deliveriesMax: 5 },
    initial: () => '',
    receive(message, self) {
      self.state += message.text();
      self.publish({ topic: 'out', value: message.value });
      if (message.text() === 'bad') throw new Error('not good');
    },
    ...members,
  });

test('the devices example reports a silent device once, also across a restart', async (t) => {
  await using plugin = await testPlugin(await importExample('devices'), { now: 0 });
  await plugin.consume(['a', 'b'].map((key) => ({ topic: 'readings', key })));
  await plugin.advance(4 * MINUTE);
  await plugin.consume({ topic: 'readings', key: 'a' });
  await plugin.restart();
  t.is(plugin.actor('a').alarmAt, 9 * MINUTE);
  await plugin.advance(60 * MINUTE);
  t.deepEqual(
    plugin.published.map(({ key, timestamp }) => `${key} ${timestamp / MINUTE}`),
    ['b 5', 'a 9'],
  );
  t.like(plugin.actor('a'), { state: { isOnline: false, readings: 2 }, alarmAt: null });
});

test('the orders example expires an unpaid order, and forgets orders in the end', async (t) => {
  await using plugin = await testPlugin(await importExample('orders'));
  const pay = async (key: string) => (await plugin.actor(key).ask({ type: 'pay' })).json();
  for (const key of 'ab') await plugin.actor(key).send({ type: 'place', total: 5 });
  t.like(await pay('a'), { status: 'paid' });
  await plugin.advance(15 * MINUTE);
  t.like([await pay('b'), await pay('c')], [{ status: 'expired' }, { status: 'unknown' }]);
  await plugin.advance(24 * 60 * MINUTE);
  t.deepEqual(texts(plugin.published), ['{"status":"paid","total":5}', '{"status":"expired","total":5}']);
  for (const key of 'abc') t.is(plugin.actor(key).state, undefined);
});

test('the views example publishes one count for each page and minute', async (t) => {
  await using plugin = await testPlugin(await importExample('views'), { now: MINUTE });
  await plugin.consume([1, 2, MINUTE].map((timestamp) => ({ topic: 'page-views', value: '/', timestamp })));
  await plugin.advance(2 * MINUTE);
  t.like(
    plugin.published.map((message) => message.json()),
    [
      { minute: 0, views: 2 },
      { minute: MINUTE, views: 1 },
    ],
  );
});

test('a failing message holds back only its own key, leaves nothing behind, and is logged with its stack', async (t) => {
  const plugin = await testPlugin(appender());
  await plugin.consume([...to('x', '1', 'bad', '2'), ...to('y', '3')]);
  t.deepEqual(texts(plugin.published), ['1', '3']);
  t.deepEqual(plugin.actor('x').retry, { attempts: 1, error: 'not good', waiting: 2 });
  await plugin.restart();
  await plugin.advance(1_499);
  t.is(plugin.actor('x').state, '1');
  await plugin.advance(1);
  t.is(plugin.actor('x').state, '12');
  t.deepEqual(
    ['topic', 'offset', 'deliveries'].map((name) => plugin.deadLetters[0]?.header(`dlq.${name}`)),
    ['in', '1', '5'],
  );
  t.regex(plugin.logs[0]?.text ?? '', /key "x".*keyed-actors\.test\.ts:\d/s);
});

test('any number of messages wait behind a failing one, which keeps its pauses', async (t) => {
  const plugin = await testPlugin(appender());
  await plugin.consume(to('x', 'bad', ...numbers(2_000)));
  await plugin.restart();
  await plugin.advance(1_499);
  t.deepEqual(plugin.actor('x').retry, { attempts: 4, error: 'not good', waiting: 2_001 });
  await plugin.advance(1);
  t.deepEqual([texts(plugin.published), texts(plugin.deadLetters)], [numbers(2_000), ['bad']]);
});

test('dead letters of messages, alarms and keys are redriven as they first were', async (t) => {
  let isBroken = true;
  const check = (fails: boolean): void => void (fails && isBroken && JSON.parse(''));
  const plugin = await testPlugin(
    appender({
      from: {
        topics: 'in',
        key: (message) => (message.text() === 'skip' ? null : (check(message.text() === 'key') ?? 'x')),
      },
      receive(message, self) {
        check(message.text() === 'bad');
        self.state += `${message.topic}/${message.offset}/${message.key}@${message.timestamp} `;
        self.setAlarm('10s');
      },
      alarm(self) {
        self.state += 'alarm';
        check(true);
      },
    }),
    { now: 7 },
  );
  await plugin.consume(to('own', 'good', 'key', 'bad', 'skip'));
  await plugin.advance(MINUTE);
  isBroken = false;
  await plugin.consume(plugin.deadLetters.map((letter) => ({ ...letter, topic: 'plugin.a.retry' })));
  t.is(plugin.actor('x').state, 'in/0/own@7 in/1/own@7 in/2/own@7 alarm');
});

test('a message without a usable key, and a foreign record in the repartition topic, become dead letters', async (t) => {
  const plugin = await testPlugin(appender());
  await plugin.consume(
    [null, '', Buffer.of(255), 'k'.repeat(1_025), 'é'.repeat(1_024)].map((key) => ({ topic: 'in', key, value: 'v' })),
  );
  await plugin.consume({ topic: 'plugin.a.repartition', key: 'x' });
  t.deepEqual([plugin.deadLetters.length, plugin.published.length], [5, 1]);
});

test('different keys run concurrently up to the limit, and each key one at a time', async (t) => {
  const running = new Set<string>();
  let most = 0;
  const receive = async (message: ReceivedMessage, self: KeyedActor<string>): Promise<void> => {
    t.false(running.has(self.key));
    most = Math.max(most, running.add(self.key).size);
    await setImmediate();
    self.state += message.text();
    running.delete(self.key);
  };
  const plugin = await testPlugin(appender({ concurrency: 3, receive }));
  await plugin.consume([...'aabcdefghabcdefgha'].flatMap((key, index) => to(key, `${index} `)));
  t.deepEqual([most, plugin.actor('a').state], [3, '0 1 9 17 ']);
});

test('a handler that hangs fails without a restart, and cannot change its actor afterwards', async (t) => {
  let kept: KeyedActor<string> | undefined;
  const receive = (_: unknown, self: KeyedActor<string>) => {
    kept = self;
    return new Promise(String);
  };
  const plugin = await testPlugin(appender({ deadlineMs: 500, retry: { deliveriesMax: 1 }, receive }));
  await t.throwsAsync(plugin.actor('x').ask(), { code: 'RESPONDER_FAILED', message: /deadline of 500 ms/ });
  t.throws(() => kept?.send('y'), { message: /after its handler had ended/ });
  t.deepEqual(plugin.crashes, []);
});

test('an alarm that sets itself for now lets time and messages pass', async (t) => {
  const again = (self: KeyedActor<string>): void => {
    self.state += '.';
    self.setAlarm(self.key === 'date' ? new Date(0) : 0);
  };
  const plugin = await testPlugin(appender({ receive: (_, self) => again(self), alarm: again }));
  for (const key of ['date', 'delay']) await plugin.actor(key).send();
  await plugin.advance(3);
  t.deepEqual([plugin.actor('date').state, plugin.actor('delay').state], ['.....', '.....']);
});

test('state is migrated once when its key is next used, and older code refuses it', async (t) => {
  const plugin = await testPlugin(appender());
  await plugin.consume([...to('x', '1'), ...to('y', '1')]);
  await plugin.reload(appender({ version: 3, migrate: (state, version) => `v${version}(${state})` }));
  await plugin.consume(to('x', '2', '3'));
  t.deepEqual([plugin.actor('x').state, plugin.actor('y').state], ['v1(1)23', '1']);
  await t.throwsAsync(plugin.reload(appender()), { message: /version 3, which this code of version 1/ });
});

test('older code runs again after a migration that has failed for every actor', async (t) => {
  const plugin = await testPlugin(appender());
  await plugin.consume(to('x', '1'));
  await plugin.reload(appender({ version: 2, retry: { deliveriesMax: 1 }, migrate: () => JSON.parse('') }));
  await plugin.consume(to('x', '2'));
  await plugin.reload(appender());
  await plugin.consume(to('x', '3'));
  t.is(plugin.actor('x').state, '13');
});

test('actors do not share the object that initial returns, and configure sets members from the options', async (t) => {
  const shared = { count: 0 };
  const counters = defineActors<typeof shared, { topic: string }>({
    name: 'a',
    options: { type: 'object', properties: { topic: { type: 'string' } } },
    configure: ({ topic }) => ({ from: { topics: topic } }),
    initial: () => shared,
    receive: (_, self) => self.send(self.key, [self.options.topic, ++self.state.count], { actors: 'other' }),
  });
  const plugin = await testPlugin(counters, { options: { topic: 'in' } });
  await plugin.consume([...to('x', ''), ...to('y', '')]);
  t.deepEqual(
    plugin.published.map(({ topic, value }) => `${topic} ${value}`),
    Array(2).fill('plugin.other.inbox ["in",1]'),
  );
});

test('a mistake in a handler fails its message with the reason', async (t) => {
  const setting = (state: unknown) => (self: object) => Object.assign(self, { state });
  const circular: unknown[] = [];
  circular.push(circular);
  const cases: [(self: KeyedActor<string>) => unknown, RegExp][] = [
    [setting({ seen: [new Date()] }), /state\.seen\[0\] is an instance of Date/],
    [setting({ ids: new Set() }), /instance of Set/],
    [setting(Buffer.of(1)), /instance of Buffer/],
    [setting({ mean: Number.NaN }), /state\.mean is NaN/],
    [setting([undefined]), /is undefined/],
    [setting(Object.assign([], { a: 1 })), /named members/],
    [setting(1n), /a bigint/],
    [setting(circular), /circular/],
    [setting('x'.repeat(2 ** 18)), /the limit is 262144/],
    [(self) => self.setAlarm(self.now()), /ten years, or a Date/],
    [(self) => self.setAlarm('soon'), /a time like 30s/],
    [(self) => self.setAlarm(new Date('never')), /a valid date/],
    [(self) => [self.delete(), self.setAlarm(1)], /after self\.delete/],
    [(self) => [self.reply(), self.reply()], /already has a reply/],
    [(self) => self.send(''), /the key is ''/],
    [(self) => self.send('x', 1, { delay: 5 } as object), /'delay'/],
    [(self) => self.publish({ topic: 'plugin.a.state', key: 'x', value: '' }), /actors' own/],
    [(self) => self.reply('x'.repeat(2 ** 21)), /cannot publish/],
  ];
  const plugin = await testPlugin(
    appender({ alarm: String, receive: (_, self) => void cases[Number(self.key)]?.[0](self) }),
  );
  for (const [index, [, message]] of cases.entries())
    await t.throwsAsync(plugin.actor(String(index)).ask(), { message });
});

test('an invalid declaration is refused', async (t) => {
  const cases: [object, RegExp][] = [
    [{ onAlarm: String }, /'onAlarm'; expected one of/],
    [{ initial: {} }, /initial is \{\}/],
    [{ version: 2 }, /migrate/],
    [{ from: 'in' }, /an object with topics/],
    [{ retry: { deliveriesMax: -1 } }, /from 1 to 100/],
    [{ deadLetterTopic: 'in' }, /do not read/],
  ];
  for (const [members, message] of cases) await t.throwsAsync(testPlugin(appender(members)), { message });
});

test('records and envelopes are read back as they were written', (t) => {
  const target = new MemoryBroker(3, () => 0).topic('target');
  const bytes = fc.option(fc.uint8Array({ maxLength: 60, size: 'max' }).map((array) => Buffer.from(array)));
  const text = fc.string({ unit: 'binary', minLength: 1 });
  const property = fc.property(text, bytes, bytes, fc.integer(), fc.jsonValue(), (actor, key, value, number, state) => {
    const message = new ReceivedMessage({
      topic: 't',
      partition: number,
      offset: number,
      timestamp: number,
      key,
      value,
      headers: [{ key: actor, value }],
    });
    t.deepEqual(unseal({ ...message, key: seal(Buffer.from(actor), message, target, 0).key as Buffer }), {
      key: actor,
      message,
    });
    t.notThrows(() => unseal(message));
    const queued = { message, id: 1, arrivedAt: 2 };
    const retry = { at: 1, attempts: 2, error: `\n,${actor}`, messages: [storedOf(queued)] };
    const extra = number % 2 === 0 ? undefined : { alarms: [[`\n,${actor}`, number, 1]] as const };
    const record = { alarm: number, version: 1, state: strictJson(state, 'state'), retry, extra };
    t.deepEqual(decodeActor(encodeActor(record)), record);
    t.deepEqual(queuedOf(JSON.parse(encodeActor(record))[3].messages[0]), queued);
  });
  fc.assert(property, SEEDED);
});

test('the index of alarms stays small and ordered however often they are moved and cleared', (t) => {
  const store = new Map<string, string>();
  const index = new DueIndex(store, ({ alarm }) => alarm || NEVER);
  for (const [key, time] of fc.sample(fc.tuple(fc.nat(50), fc.integer({ min: -300, max: 1_000 })), {
    seed: seedOf(1),
    numRuns: 10_000,
  })) {
    const record = { alarm: Math.max(0, time), version: 1, state: '0' };
    index.update(String(key), record, decodeActor(store.get(String(key))));
    store.set(String(key), encodeActor(record));
    index.compact();
  }
  t.true(index.size < 1_100);
  const expected = [...store.values()].flatMap((text) => decodeActor(text).alarm || []).sort((a, b) => a - b);
  const times: number[] = [];
  for (; index.hasDue(1_000); store.delete(index.take())) times.push(index.first);
  t.deepEqual(times, expected);
});
