/**
 * Interrupts each kind of call after each frame that it writes. The call must end, must touch no other topic, and must
 * leave no socket, timer, listener or lease behind.
 */
import { getEventListeners } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { CallboardError, type Client, connect, type Message } from '../../../src/client/index.ts';
import { tcp } from '../../../src/client/network/tcp.ts';
import type { Clock, Socket, Transport } from '../../../src/client/ports.ts';
import { systemClock } from '../../../src/client/system.ts';
import { ignore } from '../../../src/client/wait.ts';
import { embedded, first, numbers, recordingLogger, valuesIn } from '../../support/client/embedded.ts';
import { until } from '../../support/until.ts';

const TOPICS = ['input', 'output', 'asked', 'asked.reply'];
/** In the second cluster, these have the ids that the others have in the first. */
const DECOYS = TOPICS.map((name) => `decoy-${name}`);
const INPUTS = 5;

async function cluster(topics: readonly string[]) {
  const started = await embedded({ 'topics.partitions': 1 });
  const producer = started.client.producer();
  for (const topic of topics) {
    await producer.topic(topic);
    if (topic.endsWith('input'))
      await producer.sendBatch(numbers(INPUTS).map(() => ({ topic, key: 'k', value: topic })));
  }
  await started.client.admin().queues.declare('limited', { topics: 'output', settings: { lengthMax: 9_999 } });
  await started.client.admin().createTopic('latest', { settings: { cleanup: 'compact' } });
  await producer.send({ topic: 'latest', key: topics[0], value: 'x' });
  void started.client.respond({ queue: 'asked', topics: 'asked' }, () => 'input');
  const jobs = started.client.jobs('worked');
  void jobs.work({ echo: ({ data }) => data });
  await (await jobs.add('echo', 'input', { id: 'done' })).result();
  await started.client.jobs('idle').add('x', 'input', { id: 'waiting' });
  return started;
}
const [original, replacement] = [await cluster(TOPICS), await cluster([...DECOYS, ...TOPICS])];
const folder = mkdtempSync(join(tmpdir(), 'callboard-interruptions-'));
test.after.always(async () => {
  await Promise.all([original.stop(), replacement.stop()]);
  rmSync(folder, { recursive: true });
});

/** A client whose sockets and timers are tracked. */
async function observed() {
  const sockets = new Set<Socket>();
  const timers = new Set<{ ms: number; run: string }>();
  const hooks = { written: ignore };
  let target = original;
  const transport: Transport = {
    open(server, handlers) {
      const closed = (error?: Error): void => {
        sockets.delete(socket);
        handlers.closed(error);
      };
      const socket = tcp.open({ ...server, port: target.node.native.port }, { ...handlers, closed });
      sockets.add(socket);
      return {
        close: socket.close,
        write(chunks) {
          queueMicrotask(hooks.written);
          return socket.write(chunks);
        },
      };
    },
  };
  const clock: Clock = {
    ...systemClock,
    after(ms, run) {
      const timer = { ms, run: String(run) };
      const cancel = systemClock.after(ms, () => timers.delete(timer) && run());
      timers.add(timer);
      return () => timers.delete(timer) && cancel();
    },
  };
  const client = await connect(original.server, { transport, clock, logger: recordingLogger() });
  const disconnect = (): void => {
    for (const socket of sockets) socket.close();
  };
  const replace = (): void => {
    target = replacement;
    disconnect();
  };
  return { client, sockets, timers, hooks, disconnect, replace };
}

interface Given {
  readonly client: Client;
  /** Unique, for a group or a queue. */
  readonly name: string;
  readonly signal: AbortSignal;
  got(message: Message | undefined): void;
}

const message = { topic: 'output', value: 'x' };
const CALLS: Record<string, (given: Given) => Promise<unknown>> = {
  send: ({ client, signal }) => client.producer().send(message, { signal }),
  'a deduplicated send': ({ client, name, signal }) =>
    client.producer().send({ ...message, deduplication: { id: name } }, { signal }),
  schedule: ({ client }) => client.schedule(message, { delayMs: 0 }),
  'schedule with everyMs': ({ client, signal }) => client.schedule(message, { everyMs: '1d', signal }),
  enqueue: ({ client, signal }) => client.enqueue('limited', message, { signal }),
  request: ({ client, signal, got }) =>
    client.request({ topic: 'asked', value: 'x' }, { signal, timeoutMs: '1min' }).then(got),
  transaction: ({ client, name }) =>
    client.transactionalProducer({ transactionalId: name }).transaction((tx) => tx.send(message)),
  'a half message': async ({ client, name, signal }) =>
    (await client.halfMessages({ group: name, check: () => 'commit' }).prepare(message, { signal })).commit({ signal }),
  find: ({ client, signal, got }) => first(client.find({ topic: 'input', key: 'k', signal })).then(got),
  poll: async ({ client, signal, got }) =>
    got((await client.reader({ topic: 'input', wait: true }).poll({ waitMs: 60_000, signal }))[0]),
  broadcast: ({ client, name, got }) =>
    first(client.broadcast({ topic: 'input', from: 'begin', file: join(folder, name) })).then(got),
  table: async ({ client, signal }) => (await client.table('latest', { signal })).sync({ signal }),
  "a group's run"({ client, name, signal, got }) {
    const consumer = client.consumer({ group: name, topics: 'input', from: 'begin' });
    return consumer.run((one) => Promise.resolve(got(one)).then(() => consumer.close()), { signal });
  },
  "a queue's run"({ client, name, signal, got }) {
    const worker = client.queue({ queue: name, topics: 'input' });
    return worker.run((one) => Promise.resolve(got(one)).then(() => worker.close()), { signal });
  },
  async receive({ client, name, signal, got }) {
    const [one] = await client.queue({ queue: name, topics: 'input' }).receive({ messagesMax: 1, signal });
    got(one);
    await one?.ack();
  },
  async 'queue administration'({ client, name, signal }) {
    const { queues } = client.admin();
    await queues.declare(name, { topics: 'input', signal });
    await queues.reset(name, 'input', 'end', { signal });
  },
  'adding jobs': ({ client, name, signal }) =>
    client.jobs('idle').addBulk(
      [{}, { id: name }, { delayMs: '1h' }].map((options) => ({ name: 'x', data: 'input', ...options })),
      { signal },
    ),
  "a job's result": ({ client, signal }) => client.jobs('worked').result('done', { signal }),
  async 'looking at jobs'({ client, signal }) {
    const jobs = client.jobs('idle');
    await Promise.all([jobs.get('waiting', { signal }), jobs.list({ state: 'waiting', limit: 1, signal })]);
  },
  async 'changing jobs'({ client, name, signal }) {
    const jobs = client.jobs('idle');
    await Promise.all([jobs.cancel(name, { signal }), jobs.retry('waiting', { signal })]);
  },
  'a schedule of jobs': ({ client, signal }) => client.jobs('idle').schedule('x', 0, { everyMs: '1d', signal }),
  async "a job queue's work"({ client, name, signal }) {
    await Promise.all([original, replacement].map((one) => one.client.jobs(name).add('x', 0)));
    const jobs = client.jobs(name);
    return jobs.work(({ progress }) => void [progress(1), jobs.close()], { signal });
  },
};

/** The error codes that each interruption may cause. */
const INTERRUPTIONS = {
  abort: ['ABORTED'],
  close: ['CLOSED', 'ABORTED'],
  'forced close': ['CLOSED', 'ABORTED', 'OUTCOME_UNKNOWN'],
  disconnect: ['DISCONNECTED', 'STALE_LEASE'],
  replacement: ['DISCONNECTED', 'CLUSTER_REPLACED', 'PRODUCER_UNMAPPED', 'OUTCOME_UNKNOWN'],
};
type Interruption = keyof typeof INTERRUPTIONS;
let attempts = 0;

/** Returns false if the call ended before it had written that many frames. */
async function interrupt(t: ExecutionContext, call: (typeof CALLS)[string], how: Interruption, frames: number) {
  const { client, sockets, timers, hooks, disconnect, replace } = await observed();
  const [name, label] = [`attempt-${attempts++}`, `${how} after ${frames} frames`];
  t.teardown(() => client.close({ signal: AbortSignal.abort() }).catch(ignore));
  const controller = new AbortController();
  const actions = {
    abort: () => controller.abort(),
    close: () => client.close(),
    'forced close': () => client.close({ signal: AbortSignal.abort() }).catch(ignore),
    disconnect,
    replacement: replace,
  };
  let left = frames;
  hooks.written = () => void (left-- === 0 && actions[how]());
  queueMicrotask(hooks.written);
  const got: Given['got'] = (one) => void t.is(String(one?.value ?? 'input'), 'input', label);
  await call({ client, name, signal: controller.signal, got }).catch((error) =>
    t.true(
      error instanceof CallboardError && INTERRUPTIONS[how].includes(error.code),
      `${label}: ${error.code} ${error.stack}`,
    ),
  );
  hooks.written = ignore;
  const isReturned = async (): Promise<boolean> =>
    (await original.client.call({ call: 'listQueues', name })).queues.every(({ leased }) => leased === 0);
  if (how === 'abort') await until(`the leases, ${label}`, isReturned);
  await client.close().catch(ignore);
  await until(`the sockets, ${label}`, () => sockets.size === 0);
  await turn();
  t.deepEqual([...timers, ...getEventListeners(controller.signal, 'abort')], [], label);
  if (how === 'close') t.true(await isReturned(), label);
  return left < 0;
}

async function checkDecoys(t: ExecutionContext): Promise<void> {
  const admin = replacement.client.admin();
  const counts = await Promise.all(DECOYS.map(async (topic) => (await valuesIn(replacement.client, topic)).length));
  t.deepEqual(counts, [INPUTS, 0, 0, 0]);
  t.notRegex(
    JSON.stringify([await admin.queues.list(), await admin.repeats.list(), await admin.scheduled.count()]),
    /decoy/,
  );
}

for (const [title, call] of Object.entries(CALLS))
  test(`${title} can be interrupted at each of its waits`, async (t) => {
    for (const how of Object.keys(INTERRUPTIONS) as Interruption[])
      for (let frames = 0; await interrupt(t, call, how, frames); ) frames++;
    await checkDecoys(t);
  });

test('what a client has opened either continues by name in a new cluster, or fails', async (t) => {
  const { client, replace } = await observed();
  const producer = client.producer();
  const transactional = client.transactionalProducer({ transactionalId: 'kept' });
  const reader = client.reader({ topic: 'input' });
  const worker = client.queue({ queue: 'kept', topics: 'input' });
  const consumed: string[] = [];
  void client
    .consumer({ group: 'kept-group', topics: 'input', from: 'begin' })
    .run(({ value }) => void consumed.push(String(value)));
  const use = async (round: number) => {
    await producer.send(message);
    await transactional.transaction((tx) => tx.send(message));
    await client.request({ topic: 'asked', value: 'x' });
    await until(() => consumed.length === round * INPUTS);
    return first(worker);
  };
  const leased = await use(1);
  const half = await client.halfMessages({ group: 'kept', check: () => 'unknown' }).prepare(message);
  await reader.open();
  const table = await client.table('latest');
  replace();
  await until(() => client.admin().describeTopic('decoy-input'), { retryErrors: true });
  t.like(await use(2), { offset: 0, value: Buffer.from('input') });
  t.deepEqual([...new Set(consumed)], ['input']);
  await table.sync();
  t.deepEqual([...table], [['decoy-input', 'x']]);
  for (const stale of [() => leased.ack(), () => half.commit(), () => reader.poll(), () => reader.seek('begin')])
    await t.throwsAsync(stale, { code: 'CLUSTER_REPLACED' });
  await client.close();
  await checkDecoys(t);
});

for (const [what, code] of Object.entries({ cluster: 'CLUSTER_REPLACED', topic: 'UNKNOWN_TOPIC' }))
  test(`a message from before its ${what} was replaced moves no offset`, async (t) => {
    const { client, replace } = await observed();
    t.teardown(() => client.close());
    const topic = `replaced-${what}`;
    const send = async (server: string, value: string): Promise<void> => {
      await using sender = await connect(server);
      await sender.producer().send({ topic, value });
    };
    await send(original.server, 'old');
    const consumer = client.consumer({ group: topic, topics: topic, from: 'begin', autoCommitMs: 0 });
    const stale = await first(consumer);
    if (what === 'cluster') replace();
    else await original.client.admin().deleteTopic(topic);
    await send((what === 'cluster' ? replacement : original).server, 'new');
    const fresh = await first(consumer);
    t.is(fresh.text(), 'new');

    await t.throwsAsync(consumer.commit(stale), { code });
    const producer = client.transactionalProducer({ transactionalId: topic });
    await t.throwsAsync(
      producer.transaction((tx) => tx.consumed(consumer, stale)),
      { code },
    );
    consumer.markProcessed(stale);
    await consumer.commit();
    t.like(await client.admin().describeGroup(topic), { partitions: [{ committed: 0 }] });
    await consumer.commit(fresh);
    t.like(await client.admin().describeGroup(topic), { partitions: [{ committed: 1 }] });
  });
