/** The messages of queues that are not job queues, by their state, against a real node. */
import { once } from 'node:events';
import test from 'ava';
import { connect, type MessageState } from '../../../src/client/index.ts';
import { TestNode } from '../../support/node.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

const node = await TestNode.start({ shards: shardsOr(2) });
const client = await connect({ server: node.server, logger: { info() {}, warn() {}, error() {} } });
const admin = client.admin();
const { messages } = admin.queues;

test.after.always(async () => {
  await client.close();
  await node.dispose();
});

const numbers = (count = 0) => Array.from({ length: count }, (_, index) => String(index));

async function listed(queue: string, state: MessageState, limit = 7) {
  const all = [];
  let cursor: string | undefined;
  do {
    const page = await messages.list(queue, { state, cursor, limit });
    all.push(...page.messages);
    cursor = page.cursor;
  } while (cursor !== undefined);
  return all;
}

const textsIn = async (queue: string, state: MessageState, limit?: number) =>
  (await listed(queue, state, limit)).map(({ message }) => message.text());

for (const [kind, indexing] of Object.entries({ partition: {}, indexed: { concurrencyMax: 100 } })) {
  test(`each state of the ${kind} queue is listed, and its messages are opened, retried and cancelled`, async (t) => {
    const name = `states-${kind}`;
    await admin.createTopic(name, { partitions: 3 });
    const settings = { ...indexing, deliveriesMax: 3, backoff: '1h' };
    const worker = client.queue({ queue: name, topics: name, settings });
    const take = async (value: string) => {
      if (value) await client.producer().send({ topic: name, value });
      return (await worker.receive({ messagesMax: 1 }))[0] as NonNullable<
        Awaited<ReturnType<typeof worker.receive>>[0]
      >;
    };
    await (await take('failed')).nack({ error: 'first', delayMs: 0 });
    await (await take('')).reject(new Error('second'));
    await (await take('retrying')).nack({ error: 'x'.repeat(500) });
    const running = await take('running');
    await client.schedule({ topic: name, value: 'delayed' }, { delayMs: '1h' });
    await client.producer().sendBatch(numbers(20).map((value) => ({ topic: name, key: value, value })));
    await until(async () => (await messages.counts(name)).failed === 1);
    t.deepEqual(await messages.counts(name), { delayed: 1, waiting: 20, running: 1, retrying: 1, failed: 1 });
    t.deepEqual((await textsIn(name, 'waiting')).sort(), numbers(20).sort());

    const ids: Record<string, string> = {};
    for (const state of ['delayed', 'running', 'retrying', 'failed'] as const) {
      const [entry, ...more] = await listed(name, state);
      t.deepEqual([entry?.message.text(), more], [state, []]);
      t.deepEqual(await messages.get(name, entry?.id ?? ''), entry);
      ids[state] = entry?.id ?? '';
    }
    const { delayed = '', retrying = '', failed = '' } = ids;
    t.deepEqual((await messages.get(name, failed))?.errors, [
      { attempt: 1, message: 'first' },
      { attempt: 2, message: 'second' },
    ]);
    t.like(await messages.get(name, retrying), { attempts: 1, errors: [{ message: 'x'.repeat(500) }] });

    t.false(await messages.cancel(name, failed));
    t.false(await messages.retry(name, ids.running ?? ''));
    for (const id of [delayed, retrying, failed]) t.true(await messages.retry(name, id), id);
    t.true(await messages.cancel(name, ids.running ?? ''));
    await t.throwsAsync(running.extend(), { code: 'STALE_LEASE', message: /cancelled/ });
    await until(async () => (await messages.counts(name)).waiting === 23);
    for (const { id } of await listed(name, 'waiting')) t.true(await messages.cancel(name, id), id);
    t.deepEqual(await messages.counts(name), { delayed: 0, waiting: 0, running: 0, retrying: 0, failed: 0 });
    for (const id of [...Object.values(ids), 'nonsense', '99', 'other:0:0', `${name}:0:999`, '1-0-5-5'])
      t.deepEqual([await messages.get(name, id), await messages.cancel(name, id)], [undefined, false], id);
    await t.throwsAsync(messages.list(name, { state: 'completed' }), { code: 'INVALID_OPTION' });
    await worker.close();
  });

  test.serial(`a message far beyond the window of the ${kind} queue stays cancelled after a crash`, async (t) => {
    const name = `far-${kind}`;
    await admin.createTopic(name, { partitions: 1 });
    await admin.queues.declare(name, { topics: name, settings: { ...indexing, unackedMax: 50 } });
    await client.producer().sendBatch(numbers(1_000).map((value) => ({ topic: name, value })));
    const all = await listed(name, 'waiting', 1_000);
    const cancelled = [999, 500, 501, 120, 3, 0];
    for (const index of cancelled) t.true(await messages.cancel(name, all[index]?.id ?? ''));
    await node.kill();
    await node.startAgain();
    const rest = numbers(1_000).filter((value) => !cancelled.includes(Number(value)));
    t.deepEqual(await textsIn(name, 'waiting', 1_000), rest);
    t.is((await admin.queues.describe(name)).ready, rest.length);
    const seen: (string | null)[] = [];
    const worker = client.queue({ queue: name, topics: name });
    void worker.run((message) => void seen.push(message.text()));
    await until(async () => (await admin.queues.describe(name)).totals.acked === rest.length);
    await worker.close();
    t.deepEqual(seen.toSorted(), rest.toSorted());
  });
}

test('cancelling a running message aborts its signal at the next renewal, and a parked one frees its key', async (t) => {
  await client.producer().sendBatch(['poison', 'hang', 'last'].map((value) => ({ topic: 'keyed', key: 'k', value })));
  const settings = { ordered: 'key', poison: 'park', deliveriesMax: 1, leaseMs: 3_000 } as const;
  const worker = client.queue({ queue: 'keyed', topics: 'keyed', settings });
  const seen: unknown[] = [];
  void worker.run(async (message) => {
    seen.push(message.text());
    if (message.text() === 'poison') throw new Error('poison');
    if (message.text() === 'hang')
      await once(message.signal, 'abort').then(() => seen.push(message.signal.reason.code));
  });
  await until(() => seen.length > 0);
  for (const state of ['failed', 'running'] as const)
    t.true(await messages.cancel('keyed', (await until(async () => (await listed('keyed', state))[0])).id));
  await until(() => seen.includes('last'));
  t.deepEqual(seen, ['poison', 'hang', 'STALE_LEASE', 'last']);
  await worker.close();
});
