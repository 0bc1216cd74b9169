/** Whom a chaos run blames, for scripted histories. */
import { join } from 'node:path';
import test from 'ava';
import { chaosHtml } from '../../../../src/cli/chaos-html.ts';
import type { ChaosOptions } from '../../../../src/model/operations/chaos.ts';
import type { Recipient, TraceState } from '../../../../src/model/queues/trace.ts';
import { History } from '../../../../src/testing/chaos/history.ts';
import { TemplateMessages } from '../../../../src/testing/chaos/messages/messages.ts';
import { withDefaults } from '../../../../src/testing/chaos/options.ts';
import type { Run } from '../../../../src/testing/chaos/parts.ts';
import { Traffic } from '../../../../src/testing/chaos/program/traffic.ts';
import { explain } from '../../../../src/testing/chaos/verdict/checks.ts';
import { explainStall } from '../../../../src/testing/chaos/verdict/program-stories.ts';
import { root } from '../../../support/source.ts';

/** Three stored messages, of which the second is in question. Time moves only when a process ends. */
function scene(given: ChaosOptions = {}, kind: Recipient['kind'] = 'queue') {
  const options = withDefaults({ program: ['app'], message: '{{id}}', ...given });
  const history = new History(options);
  let nowMs = 0;
  history.timeOf = () => nowMs;
  const messages = new TemplateMessages(options);
  const traffic = new Traffic(messages, history);
  const [before = '', id = '', after = ''] = [0, 1, 2].map((index) => messages.next() && messages.idOf(index));
  const connections = [0, 1, 2].map((process) => traffic.observe(() => process));
  const traceOf = (state: TraceState | null) => ({
    atMs: nowMs,
    recipients: state ? [{ kind, name: 'work', state }] : [],
  });
  const tracesAtKill = new Map();
  const deliver = (process: number, text = id, hasArrived = true) => {
    // A read can end inside an id.
    for (const part of [` ${text.slice(0, 4)}`, text.slice(4)])
      connections[process]?.bytes('down', Buffer.from(part), hasArrived);
  };
  for (const one of [before, id, after]) {
    history.recordAcknowledged(one, 0);
    history.log.add(one);
  }
  for (const one of [before, after]) {
    deliver(1, one);
    history.recordProcessed(one, 1);
  }
  history.faults.push({ kind: 'delay', node: null, fromMs: -9_000, toMs: -5_000 });
  return {
    id,
    history,
    deliver,
    upload: (text: string, hasArrived = true) => connections[1]?.bytes('up', Buffer.from(text), hasArrived),
    end(by: 'kill' | 'sigterm', state?: TraceState, { process = 1, whileFrozen = (): unknown => null } = {}) {
      const fromMs = nowMs + 100;
      nowMs += 110;
      whileFrozen();
      nowMs += 10;
      if (state) tracesAtKill.set(id, traceOf(state));
      nowMs += 10;
      history.faults.push({ kind: by === 'kill' ? 'kill-program' : by, node: null, process, fromMs, toMs: nowMs });
      history.ends.push({ process, atMs: nowMs, by, outcome: 'SIGKILL' });
      nowMs += 3_000;
    },
    async report(state: TraceState | null = 'acknowledged') {
      Object.assign(history.complete, { log: true, consumer: true });
      const load = {
        placeOf: (one: string) => ({ topic: 'orders', partition: 0, offset: messages.sequenceOf(one), atMs: 0 }),
      };
      await explain({
        options,
        history,
        traffic,
        messages,
        tracesAtKill,
        load,
        trace: async () => traceOf(state),
      } as unknown as Run);
      return history.report(1, options);
    },
  };
}

type Scene = ReturnType<typeof scene>;

const blame = async (one: Scene, state?: TraceState | null): Promise<string> =>
  (await one.report(state)).explanations.map(({ party, cause }) => `${party} ${cause}`).join();

test('the story of an early acknowledgement is in order, and names the kill', async (t) => {
  const one = scene();
  one.deliver(1);
  one.end('kill', 'acknowledged');
  t.deepEqual(
    (await one.report()).explanations[0]?.story.map(({ text }) => text),
    [
      'stored in orders, partition 0, offset 1',
      'delivered to process 1',
      'the chaos run froze process 1',
      'queue work counts it as acknowledged',
      'the chaos run killed process 1 with kill -9',
      'never processed',
    ],
  );
});

test('a delivery to a frozen process comes before its kill', async (t) => {
  const one = scene();
  one.end('kill', 'leased', { whileFrozen: () => one.deliver(1) });
  const story = (await one.report()).explanations[0]?.story.map(({ text }) => text).join();
  t.regex(story ?? '', /froze process 1,delivered to process 1,.*killed process 1/);
});

for (const kind of ['queue', 'group', 'amqp-queue', 'mqtt-session'] as const)
  for (const by of ['kill', 'sigterm'] as const)
    test(`a message of a ${kind} that is skipped when it comes again after a ${by} was marked before the work`, async (t) => {
      const one = scene({ results: 'cat rows' }, kind);
      one.deliver(1);
      one.end(by, by === 'kill' ? 'leased' : undefined);
      one.deliver(2);
      t.is(await blame(one), 'application marked-before-the-work');
    });

test('an early mark is also found if the second process is killed too', async (t) => {
  const one = scene({ results: 'cat rows' });
  one.deliver(1);
  one.end('kill', 'leased');
  one.deliver(2);
  one.end('kill', 'acknowledged', { process: 2 });
  t.is(await blame(one), 'application marked-before-the-work');
});

test('a program that also loses first deliveries is not suspected of an early mark', async (t) => {
  const one = scene({ results: 'cat rows' });
  one.history.consumer.values.delete(one.history.produced[0] as string);
  one.deliver(1);
  one.end('kill', 'leased');
  one.deliver(2);
  t.regex(await blame(one), /^(application acknowledged-before-the-work,?)+$/);
});

test('the HTML report has the advice itself, and links to no file', async (t) => {
  const one = scene();
  one.deliver(1);
  one.end('kill', 'acknowledged');
  const html = chaosHtml(await one.report());
  t.deepEqual(html.match(/href="[^"]*"/g), ['href="#acknowledged-before-the-work"']);
  t.regex(html, /id="acknowledged-before-the-work".*<dt>AMQP<\/dt><dd>Switch <code>noAck<\/code>/s);
});

test("a plugin's loss is not blamed on the broker, and its dead letter shows the error", async (t) => {
  const plugin = {
    program: undefined as never,
    settings: { plugins: 'a.ts' },
    results: 'cat rows',
    scenarios: ['pause'],
  } as const;
  t.is(await blame(scene(plugin, 'group')), 'unknown committed-before-the-work');
  const one = scene(plugin, 'group');
  one.history.deadLetters = new Map([[one.id, 'no such account']]);
  t.regex((await one.report()).explanations[0]?.summary ?? '', /dead letter, after the error: no such account/);
});

for (const [kind, atKill, atEnd, expected] of [
  ['queue', 'acknowledged', 'acknowledged', 'application acknowledged-before-the-work'],
  ['group', 'acknowledged', 'acknowledged', 'application committed-before-the-work'],
  ['queue', 'leased', 'acknowledged', 'broker broker-failed'],
  ['group', 'waiting', 'acknowledged', 'unknown subscription-is-not-durable'],
  ['amqp-queue', 'leased', 'skipped', 'unknown subscription-is-not-durable'],
  ['amqp-queue', 'leased', null, 'application subscription-is-not-durable'],
  ['mqtt-session', 'leased', 'waiting', 'application subscription-is-not-durable'],
  ['queue', 'leased', 'dead-lettered', 'application given-up'],
] as const)
  test(`a lost message of a ${kind} that was ${atKill} at the kill and ${atEnd} at the end: ${expected}`, async (t) => {
    const one = scene({}, kind);
    one.deliver(1);
    one.end('kill', atKill);
    t.is(await blame(one, atEnd), expected);
  });

test('the broker is blamed for a message that it has passed over or lost, but not for one that a filter skips', async (t) => {
  t.is(await blame(scene()), 'broker broker-failed');
  t.is(await blame(scene(), 'skipped'), 'unknown subscription-is-not-durable');
  const one = scene();
  one.history.log.values.delete(one.id);
  t.regex((await one.report()).explanations[0]?.summary ?? '', /and then lost it/);
});

test('a kill between an effect and its line is no loss, unless the database lacks the effect', async (t) => {
  const [byLines, byResults] = await Promise.all(
    [scene(), scene({ results: 'cat rows' })].map((one) => {
      one.deliver(1);
      one.end('kill', 'leased');
      one.deliver(2);
      return one.report();
    }),
  );
  t.like(byLines, {
    verdict: 'none',
    consumer: { lost: 0 },
    explanations: [{ party: 'unknown', cause: 'killed-before-its-line' }],
  });
  t.like(byResults, { verdict: 'failed', consumer: { lost: 1 }, explanations: [{ party: 'application' }] });
});

for (const [by, exactlyOnce, expected] of [
  ['kill', false, ''],
  ['kill', true, 'application processed-twice'],
  ['sigterm', true, 'application unclean-shutdown'],
] as const)
  test(`a repeat after a ${by}, with exactlyOnce ${exactlyOnce}`, async (t) => {
    const one = scene({ exactlyOnce });
    for (const process of [1, 2]) {
      one.deliver(process);
      one.history.recordProcessed(one.id, process);
      if (process === 1) one.end(by);
    }
    t.is(await blame(one), expected);
  });

for (const [what, steps, party] of [
  ['never left the program', [], 'application'],
  ['was lost on the link', ['drop'], 'application'],
  ['had no response yet', ['upload'], 'application'],
  ['had a response', ['upload', 'respond'], 'unknown'],
] as const)
  test(`a message that was reported as sent and ${what}: ${party}`, async (t) => {
    const one = scene();
    one.history.recordProcessed(one.id);
    one.upload('order-a');
    for (const step of steps)
      if (step === 'respond') one.deliver(1, 'response');
      else one.upload('order-b', step === 'upload');
    for (const id of ['order-a', 'order-b']) one.history.recordSent(id, 1);
    one.history.stored = new Map([['order-a', 2]]);
    t.like(await one.report(), {
      producer: { sent: 2, lost: 1, duplicated: 1 },
      explanations: [{ id: 'order-b', party, cause: 'unconfirmed-publish' }, undefined],
    });
  });

test('a short id is not looked for in the bytes of the link', async (t) => {
  const one = scene();
  one.history.recordProcessed(one.id);
  one.upload('order 1 costs 2');
  for (const id of ['1', '2']) one.history.recordSent(id, 1);
  one.history.stored = new Map([['1', 1]]);
  const [told] = (await one.report()).explanations;
  t.deepEqual(
    [told?.party, told?.story.map(({ text }) => text)],
    ['unknown', ['process 1 reported it as sent', 'it is in no topic']],
  );
});

test('a sample that never has a result is named, instead of the kill', async (t) => {
  const one = scene({
    message: undefined as never,
    samples: join(root, 'test/support/testing/applications/parcels.jsonl'),
  });
  one.deliver(1);
  one.end('kill', 'acknowledged');
  t.regex((await one.report()).explanations[0]?.summary ?? '', /^No message of sample 2 has a result/);
});

test("Kafka's SASL ends the run at once, with advice", (t) => {
  const one = scene();
  one.upload('\0\0\0\x12\0\x11\0\x01\0\0\0\x02\0\x01c\0\x05PLAIN');
  t.regex([...one.history.unfinished].join(), /switch SASL off/);
});

test('a program that gets messages but finishes none is blamed only if it cannot be waiting for the broker', (t) => {
  const partyOf = (hasOutput: boolean, isAnswered: boolean): string => {
    const options = withDefaults({ program: ['app'], message: '{{id}}' });
    const history = new History(options);
    let nowMs = 0;
    history.timeOf = () => nowMs;
    const messages = new TemplateMessages(options);
    const traffic = new Traffic(messages, history);
    const [fetches, commits] = [traffic.observe(() => 1), traffic.observe(() => 1)];
    commits.bytes('down', Buffer.from('hello'), true);
    commits.bytes('up', Buffer.from('commit'), true);
    if (isAnswered) commits.bytes('down', Buffer.from('committed'), true);
    nowMs = 90_000;
    fetches.bytes('down', Buffer.from(` ${messages.next() && messages.idOf(0)} `), true);
    fetches.bytes('up', Buffer.from('fetch'), true);
    const fault = { kind: 'reset', node: null, fromMs: 0, toMs: 0 } as const;
    const { party, cause } = explainStall(fault, 0, history, traffic, hasOutput);
    t.is(cause, 'program-stopped');
    return party;
  };
  t.deepEqual(
    [partyOf(false, true), partyOf(true, true), partyOf(false, false)],
    ['application', 'unknown', 'unknown'],
  );
});
