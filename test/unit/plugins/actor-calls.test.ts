/** Typed calls, jobs and schemas under `testPlugin`. */
import test from 'ava';
import fc from 'fast-check';
import * as v from 'valibot';
import { defineActors, type JobAnswer, withInput } from '../../../src/plugins/index.ts';
import { testPlugin } from '../../../src/testing/test-plugin.ts';
import { seedOf } from '../../support/seeds.ts';

const INBOX = 'plugin.a.inbox';
const TRACE = { traceparent: `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`, tracestate: 'a=b' };
const isFree = async (name: string) => name !== 'taken';

const definition = {
  name: 'a',
  jobs: ['work'],
  retry: { deliveriesMax: 1 },
  initial: () => [] as unknown[],
};

const actors = defineActors({
  ...definition,
  on: {
    echo: (_self, value?: unknown) => value,
    note: async (self, value: unknown) => self.state.push(value),
    bytes: () => Buffer.from('a'),
    replies: (self) => self.reply('a'),
    relay(self, key: string) {
      self.actors<typeof actors>().sendTo(key).note(self.key);
      self.actors('other').sendTo(key).anything?.();
    },
    order: withInput(v.object({ count: v.optional(v.number(), 1) }), (_self, { count }) => count),
    rename: withInput(v.pipeAsync(v.string(), v.checkAsync(isFree, 'is in use')), (_self, name) => name),
    publish: (self, value: string) => self.publish({ topic: 'out', value }),
    add: (self, { queue = 'work', ...options }: { queue?: string }) => self.jobs(queue).add('job', self.key, options),
    done: (self, answer: JobAnswer) => void self.state.push(answer),
    alarms: (self) => self.alarms,
    forget: (self) => self.delete(),
  },
});
const AWAITED = { replyTo: 'done', timeoutMs: 1_000 } as object;

test('any JSON value, text and undefined come back from a call unchanged', async (t) => {
  await using plugin = await testPlugin(actors);
  const values = [undefined, null, '', '"', '1', 'null', ...fc.sample(fc.json(), { seed: seedOf(1), numRuns: 50 })];
  for (const [index, text] of values.entries()) {
    const value = index < 6 ? text : JSON.parse(JSON.stringify(JSON.parse(String(text))));
    t.deepEqual(await plugin.get('k').echo(value), value);
  }
  await t.throwsAsync(plugin.get('k').echo(Buffer.from('a')), { message: /input is an instance of Buffer/ });
  await t.throwsAsync(plugin.get('k').bytes(), { message: /the result of bytes is an instance of Buffer/ });
  await t.throwsAsync(plugin.get('k').replies(), { message: /must return its result/ });
  t.throws(() => plugin.get('k').echo(1, 2 as never), { message: /takes one input/ });
});

test('a call of an unknown handler, or with an invalid input, is refused at once', async (t) => {
  await using plugin = await testPlugin(actors);
  const ask = (name: string, value: string) => plugin.actor('k').ask(value, { headers: { 'actor-call': name } });
  for (const name of ['ecko', '', 'then', 'constructor', '__proto__', 'toString'])
    await t.throwsAsync(ask(name, '1'), { message: /is unknown; the handlers of a are echo, note, / });
  await t.throwsAsync(plugin.actor('k').ask('1'), { message: /no header actor-call; the handlers of a are/ });
  await t.throwsAsync(ask('echo', '{'), { message: /the input of echo is not JSON/ });
  await t.throwsAsync(ask('order', '{"count":"1"}'), { message: /invalid input\.count: / });
  await t.throwsAsync(plugin.get('k').rename('taken'), { message: 'invalid input: is in use' });
  t.deepEqual([plugin.actor('k').state, plugin.deadLetters], [undefined, []]);
  t.deepEqual([await plugin.get('k').order({}), await plugin.get('k').rename('new')], [1, 'new']);
});

test('the object of an actor can be awaited and printed, and no handler can have a name that prevents that', async (t) => {
  await using plugin = await testPlugin(actors);
  const actor = await plugin.get('k');
  t.deepEqual([JSON.stringify(actor), String(actor)], ['{}', '[object Object]']);
  t.is(plugin.actor('k').state, undefined);
  for (const name of ['then', 'toJSON', 'constructor', '__proto__', 'toString', 'a b', ''])
    await t.throwsAsync(testPlugin(defineActors({ ...definition, on: { [name]: () => 1 } })), {
      message: /a member of plugin.actors.on is/,
    });
  await t.throwsAsync(testPlugin(defineActors(definition)), { message: /receive is undefined/ });
});

test('receive gets the messages that are not calls, and a topic of from cannot make calls', async (t) => {
  const both = defineActors({
    ...definition,
    from: { topics: 'in' },
    on: { note: (self) => self.state.push('call') },
    receive: (message, self) => self.state.push(message.topic),
  });
  await using plugin = await testPlugin(both);
  await plugin.consume({ topic: 'in', key: 'k', headers: { 'actor-call': 'note' } });
  await plugin.actor('k').send('text');
  await plugin.get('k').note();
  t.deepEqual(plugin.actor('k').state, ['in', INBOX, 'call']);
});

test('a request id repeats the result of its call, and is refused for another handler', async (t) => {
  await using plugin = await testPlugin(actors);
  const [actor, options] = [plugin.get('k'), { requestId: 'r' }];
  t.deepEqual([await actor.note('x', options), await actor.note('x', options)], [1, 1]);
  await t.throwsAsync(actor.echo('x', options), { message: /was used with another value or handler/ });
});

test('an actor calls the actors of its own plugin and of another', async (t) => {
  await using plugin = await testPlugin(actors);
  await plugin.get('k').relay('l');
  t.deepEqual(plugin.actor('l').state, ['k']);
  const sent = plugin.published.map((one) => [one.topic, String(one.key), one.header('actor-call'), one.value]);
  t.deepEqual(sent, [['plugin.other.inbox', 'l', 'anything', null]]);
});

test('each awaited job has one answer: its result, its failure or its timeout', async (t) => {
  await using plugin = await testPlugin(actors);
  const add = (key: string) => plugin.get(key).add(AWAITED);
  const ids = [await add('good'), await add('bad')];
  await plugin.work('work', { job: ({ data }) => (data === 'good' ? 'ok' : Promise.reject(new Error('no'))) });
  ids.push(await add('late'));
  t.deepEqual(await plugin.get('late').alarms(), []);
  await plugin.restart();
  await plugin.advance(1_000);
  await plugin.work('work', { job: () => t.fail('a job ran twice, or after its timeout') });
  t.deepEqual(
    ['good', 'bad', 'late'].map((key) => plugin.actor(key).state),
    [
      [{ id: ids[0], state: 'completed', result: 'ok' }],
      [{ id: ids[1], state: 'failed', error: 'no' }],
      [{ id: ids[2], state: 'timedOut', error: 'the job did not finish in time' }],
    ],
  );
});

test('a caller cannot stand in for an awaited answer, and a result that is too large fails its job', async (t) => {
  await using plugin = await testPlugin(actors);
  await plugin.get('k').add(AWAITED);
  const forged = { id: 'x', state: 'completed', result: 1 } as const;
  await t.throwsAsync(plugin.get('k').done(forged), { message: /done awaits the answer of a job/ });
  await plugin.work('work', { job: () => 'x'.repeat(100_000) });
  t.like(plugin.actor('k').state, [
    { state: 'failed', error: 'the result has 100002 bytes of JSON; the limit is 65536' },
  ]);
});

test('an outcome that no actor awaits runs no handler and creates no actor', async (t) => {
  await using plugin = await testPlugin(actors);
  await plugin.get('deleted').add(AWAITED);
  await plugin.get('deleted').forget();
  await plugin.work('work', { job: () => 1 });
  await plugin.get('waiting').add(AWAITED);
  const forged = { 'message-id': 'guess', 'actor-call': 'note', 'job.outcome': '{"state":"completed"}' };
  const addresses = ['waiting', 'new', '', 1].map((key) => JSON.stringify({ plugin: 'a', key }));
  for (const address of [...addresses, '{', 'null'])
    await plugin.consume({
      topic: 'work.results',
      key: 'new',
      value: '1',
      headers: { ...forged, 'job.actor': address },
    });
  t.deepEqual(
    ['deleted', 'waiting', 'new'].map((key) => plugin.actor(key).state),
    [undefined, [], undefined],
  );
  t.deepEqual([plugin.metrics.job_answers_dropped, plugin.deadLetters], [3, []]);
});

test("an answer keeps the trace of its job, and none of the job's other headers", async (t) => {
  const failing = defineActors({
    ...definition,
    on: { add: (self): string => self.jobs('work').add('job', 1, { replyTo: 'done' }), done: () => Promise.reject(1) },
  });
  await using plugin = await testPlugin(failing);
  const id = await plugin.get('k').add();
  const job = { 'message-id': id, 'job.actor': String(plugin.published[0]?.header('job.actor')), 'reply-to': 'x' };
  await plugin.consume({ topic: 'work.dlq', headers: { ...job, ...TRACE } });
  const headers = ['traceparent', 'tracestate', 'reply-to'].map((name) => plugin.deadLetters[0]?.header(name));
  t.deepEqual(headers, [TRACE.traceparent, TRACE.tracestate, undefined]);
});

test('a job whose options cannot be honoured is not added', async (t) => {
  await using plugin = await testPlugin(actors);
  const refusals: [object, RegExp][] = [
    [{ id: 'a' }, /an option of add is 'id'/],
    [{ timeoutMs: 1 }, /none without replyTo/],
    [{ replyTo: 'done', timeoutMs: 0 }, /at least 1 ms/],
    [{ replyTo: 'toString' }, /expected a handler of on/],
    [{ attempts: 0 }, /attempts must be/],
    [{ queue: 'other', replyTo: 'done' }, /needs the member jobs: \['other'\]/],
    [{ queue: 'other' }, /job queue other does not exist/],
  ];
  for (const [options, message] of refusals) await t.throwsAsync(plugin.get('k').add(options), { message });
  t.deepEqual(plugin.published, []);
});

test("a topic's schema refuses what a plugin publishes, and what a test gives it", async (t) => {
  const number = { schema: { type: 'number' } };
  await using plugin = await testPlugin(actors, { schemas: { out: number, 'work.results': number } });
  await plugin.get('k').publish('1');
  await t.throwsAsync(plugin.get('k').publish('"1"'), { message: /does not match the topic's schema/ });
  await t.throwsAsync(plugin.consume({ topic: 'work.results', value: '{}' }), { code: 'REJECTED_RECORD' });
  t.is(plugin.published.length, 1);
  const intercepting = { name: 'b', intercept: { topics: 'out', handle: () => ({}) } };
  await using other = await testPlugin(intercepting, { schemas: { out: { type: 'AVRO', schema: '"boolean"' } } });
  t.regex(String((await other.intercept({ topic: 'out', value: 'text' })).rejected), /does not match/);
  await t.throwsAsync(testPlugin(actors, { schemas: { out: { type: 'AVRO', schema: '{' } } }));
});
