/** Unknown and misplaced options, settings with units, and what the client tells a program without being asked. */

import test from 'ava';
import { type CallboardError, type ClientStatus, connect, serializers, typedTopic } from '../../../src/client/index.ts';
import { Reporter } from '../../../src/client/reporter.ts';
import { LIST_SETTINGS } from '../../../src/settings/given.ts';
import { rules, settingKeys } from '../../../src/settings/settings.ts';
import { embedded, first, recordingLogger, valuesIn } from '../../support/client/embedded.ts';
import { until } from '../../support/until.ts';

const { server, stop, client: plain } = await embedded({ 'topics.partitions': 1, 'topics.engine': 'memory' });
const logger = recordingLogger();
const client = await connect(server, { logger });
const [producer, admin] = [client.producer(), client.admin()];
test.after.always(() => client.close().finally(stop));

/** Calls a method as a JavaScript program could. */
const js = async (target: object, method: string, ...given: unknown[]): Promise<unknown> =>
  Reflect.get(target, method).apply(target, given);
const message = { topic: 'mistakes', value: 'x' };

test('an option whose loss would do harm is refused, with what to write instead', async (t) => {
  const worker = client.queue({ queue: 'mistakes', topics: 'mistakes' });
  const cases: [RegExp, object, string, ...unknown[]][] = [
    [/"messages"; use send/, producer, 'send', { topic: 'mistakes', messages: [{ value: 'x' }] }],
    [/"data"; use value/, producer, 'sendOneWay', { topic: 'mistakes', key: 'k', data: 'x' }],
    [/"vaule"; did you mean value/, producer, 'sendBatch', [{ topic: 'mistakes', vaule: 'x' }]],
    [/"body"/, client, 'schedule', { topic: 'mistakes', body: 'x' }, { delayMs: 0 }],
    [/"body"/, client, 'enqueue', 'mistakes', { topic: 'mistakes', body: 'x' }],
    [/"body"/, client, 'request', { topic: 'mistakes', body: 'x' }],
    [/use client.schedule/, producer, 'sendOneWay', message, { delayMs: 1 }],
    [/takes an array/, producer, 'sendBatch', { topicMessages: [] }],
    [/use client.schedule/, producer, 'send', message, { delayMs: 1 }],
    [/use client.schedule/, producer, 'send', { ...message, delay: 1 }],
    [/deduplication: /, producer, 'send', message, { jobId: 'a' }],
    [/use windowMs/, producer, 'send', { ...message, deduplication: { id: 'a', ttl: 1 } }],
    [/use timeZone/, client, 'schedule', message, { cron: '@daily', tz: 'UTC' }],
    [/use { cron/, client, 'schedule', message, { repeat: { pattern: '@daily' } }],
    [/transactionalProducer/, client, 'producer', { transactionalId: 'a' }],
    [/use from/, client, 'consumer', { group: 'g', topics: 't', fromBeginning: true }],
    [/did you mean from/, client, 'consumer', { group: 'g', topics: 't', frmo: 'begin' }],
    [/group must be a name/, client, 'consumer', { topics: 't' }],
    [/patterns/, client, 'consumer', { group: 'g', topics: [/t/] }],
    [/takes a function/, worker, 'run', { eachMessage: () => undefined }],
    [/belongs in settings/, admin, 'createTopic', 'mistakes', { retentionMs: -1 }],
    [/no dry run/, admin, 'createTopic', 'mistakes', { dryRun: true }],
    [/did you mean dryRun/, admin, 'resetGroup', 'g', 'mistakes', 'end', { dryrn: true }],
    [/did you mean ids/, admin.deadLetters, 'delete', 'mistakes', { id: '0:1' }],
    [/use server/, { connect }, 'connect', { brokers: [server] }],
  ];
  for (const [text, target, method, ...given] of cases)
    await t.throwsAsync(js(target, method, ...given), { code: 'INVALID_OPTION', message: text }, String(text));
  await producer.topic('mistakes');
  t.deepEqual(await valuesIn(client, 'mistakes'), []);
});

test('any other unknown option works as before, and causes one warning', async (t) => {
  const own = recordingLogger();
  await using other = await connect({ server, logger: own, ...{ clientID: 'a' } });
  for (const _ of [1, 2]) {
    await js(other.producer(), 'send', { topic: 'warned', value: 'x', header: {} });
    await js(other, 'queue', { queue: 'q', topics: 'warned', deliveriesMax: 1, concurrency: 2, unset: undefined });
    await js(other.admin(), 'listTopics', { timeout: 5 });
    await js(other, 'producer', { interceptors: [{ onSend: () => undefined }] });
  }
  t.deepEqual(
    own.lines.filter((line) => line.startsWith('warn')),
    [
      'connect() has no option "clientID"; did you mean clientId?',
      'a message has no member "header"; did you mean headers?',
      'queue() has no option "deliveriesMax"; it belongs in settings',
      'queue() has no option "concurrency"; it is an option of run() or runBatch()',
      'admin.listTopics() has no option "timeout"; did you mean timeoutMs?',
      'an interceptor has none of the hooks beforeSend, afterSend, beforeConsume, aroundHandler',
    ].map((text) => `warn callboard: ${text}`),
  );
});

test('every administrative method that takes options checks them', (t) => {
  for (const api of [admin, admin.queues, admin.deadLetters, admin.scheduled, admin.repeats, client.access()])
    for (const name of Object.getOwnPropertyNames(Object.getPrototypeOf(api))) {
      const source = String(Reflect.get(api, name));
      // A private method checks them if it gets the caller's name, as the warning about listTopics() shows.
      const check = new RegExp(`checkOptions\\(|this\\.#\\w+\\(\\s*'${name}',[^;]*\\boptions\\b`);
      if (name !== 'constructor' && /\boptions\b/.test(source)) t.regex(source, check, name);
    }
});

test('an interceptor may turn an unknown member into the value', async (t) => {
  const beforeSend = ({ topic, ...rest }: { topic: string }) => ({ topic, value: JSON.stringify(rest) });
  await js(plain.producer({ interceptors: [{ beforeSend }] }), 'send', { topic: 'converted', data: 1 });
  t.deepEqual(await valuesIn(client, 'converted'), ['{"data":1}']);
});

test('a received message can be sent on, and headers may be a map', async (t) => {
  await producer.send({ topic: 'origin', value: 'x', headers: new Map([['a', 'b']]) });
  await producer.send({ ...(await first(client.queue({ queue: 'origin', topics: 'origin' }))), topic: 'forwarded' });
  t.is((await first(client.reader({ topic: 'forwarded' }))).header('a'), 'b');
  t.false(logger.lines.some((line) => line.includes('no member')));
});

test('settings take units, and createTopic can tolerate an existing topic', async (t) => {
  const topic = await admin.createTopic('units', { settings: { retentionMs: '3d', retentionBytes: '1GiB' } });
  t.like(topic.settings, { retentionMs: 259_200_000, retentionBytes: 2 ** 30 });
  t.is((await admin.createTopic('units', { ifNotExists: true })).id, topic.id);
  await admin.queues.declare('units', { topics: 'units', settings: { leaseMs: '45s' } });
  t.like(await admin.queues.alter('units', { backoff: '1s..10min' }), {
    leaseMs: 45_000,
    backoff: { type: 'exponential', initialMs: 1_000, maxMs: 600_000 },
  });
  await t.throwsAsync(admin.queues.alter('units', { leaseMs: 'soon' }), { code: 'INVALID_SETTING' });
});

test("the type of an embedded node's options takes an array for every list setting", (t) => {
  t.deepEqual(settingKeys.filter((key) => /list of/.test(rules[key].allowed)).sort(), [...LIST_SETTINGS].sort());
});

test("an error's stack includes the caller", async (t) => {
  async function theCaller(): Promise<void> {
    await admin.describeTopic('absent');
  }
  t.regex((await t.throwsAsync(theCaller)).stack ?? '', /theCaller/);
});

test('a reader can wait for its topic, and typed topics decode their messages', async (t) => {
  const late = typedTopic('late', { value: serializers.json<{ total: number }>() });
  const reader = client.reader({ topic: late, from: 'end', wait: true });
  t.deepEqual(await reader.poll({ waitMs: 0 }), []);
  await producer.send(late.encode({ value: { total: 12 } }));
  t.is((await first(reader)).data.total, 12);
  t.is((await first(client.queue({ queue: 'late', topics: late }))).data.total, 12);
  t.is((await first(client.consumer({ group: 'typed', topics: [late], from: 'begin' }))).data.total, 12);
});

test('onStatus hears once of each change', async (t) => {
  const lost = await embedded({ 'topics.engine': 'memory' });
  const states: ClientStatus['state'][] = [];
  const watched = await connect([lost.server], { onStatus: ({ state }) => states.push(state) });
  await lost.stop();
  const back = await embedded({ 'topics.engine': 'memory', 'native.port': lost.node.native.port });
  await until(() => watched.connected);
  await watched.close();
  await back.stop();
  t.deepEqual(states, ['connected', 'disconnected', 'connected', 'closed']);
});

test.serial('without onError and a logger, failures become rate-limited process warnings', (t) => {
  const { emitWarning } = process;
  const warnings: unknown[] = [];
  process.emitWarning = (text: unknown) => void warnings.push(text);
  const { failed, transient } = new Reporter().sink('queue work', undefined);
  const error = { code: 'TIMED_OUT', message: 'slow' } as CallboardError;
  for (const report of [transient, failed, failed]) report(error);
  process.emitWarning = emitWarning;
  t.is(warnings.length, 1);
  t.regex(String(warnings[0]), /^queue work: TIMED_OUT: slow/);
});

test('options after the function of respond() cause a warning', async (t) => {
  const own = recordingLogger();
  await using other = await connect({ server, logger: own });
  void js(other, 'respond', { queue: 'asked', topics: 'asked' }, () => 'pong', { concurrency: 2 });
  t.is((await other.request({ topic: 'asked', value: 'ping' })).text(), 'pong');
  t.true(own.lines.some((line) => line.includes('respond() ignores a third argument')));
});
