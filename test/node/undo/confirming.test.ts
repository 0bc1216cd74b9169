/** A real run that brings what its dry run has seen drops no more than that has shown. */
import anyTest from 'ava';
import type { DestructiveOptions } from '../../../src/client/index.ts';
import { basic } from '../../support/http.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { undoNode } from '../../support/undo-node.ts';

const test = anyTest.serial;
const site = await undoNode();
const { node, client, succeeds } = site;
const admin = client.admin();
const producer = client.producer({ lingerMs: 0 });
anyTest.after.always(site.stop);

const send = (topic: string, count: number) =>
  Promise.all(Array.from({ length: count }, (_, index) => producer.send({ topic, key: `${index}`, value: 'x' })));

async function seenBy(action: (options: DestructiveOptions) => Promise<unknown>): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>();
  await action({ dryRun: true, onImpact: (_impact, seen = '') => resolve(seen) });
  return promise;
}

const post = (path: string, body: object, seen?: string | null) =>
  fetch(`http://127.0.0.1:${node.admin.port}/api/v1${path}`, {
    method: 'POST',
    body: JSON.stringify(body),
    headers: { ...basic('admin', PASSWORD), ...(seen && { 'callboard-seen': seen }) },
  });

test('a confirmed discard or redrive of 30 dead letters spares the ten that came later', async (t) => {
  for (const action of ['discard', 'redrive']) {
    await admin.queues.declare(action, { topics: action });
    await send(`${action}.dlq`, 30);
    const dryRun = await post(`/dead-letters/${action}/${action}`, { dryRun: true });
    t.like(await dryRun.json(), { count: 30 });
    await send(`${action}.dlq`, 10);
    const real = await post(`/dead-letters/${action}/${action}`, {}, dryRun.headers.get('callboard-seen'));
    t.like(await real.json(), { count: 30 });
    t.is((await admin.deadLetters.list(action)).length, 10);
  }
});

test('a dry run that has found no dead letter takes none', async (t) => {
  await admin.queues.declare('clear', { topics: 'clear' });
  const seen = await seenBy((options) => admin.deadLetters.delete('clear', options));
  await send('clear.dlq', 3);
  t.is(await admin.deadLetters.delete('clear', { seen }), 0);
});

test('a confirmed emptying spares the later messages, and its undo gives a waiting queue its messages back', async (t) => {
  await admin.createTopic('emptied', { partitions: 2 });
  await admin.queues.declare('emptied', { topics: 'emptied' });
  await send('emptied', 20);
  const seen = await seenBy((options) => admin.emptyTopic('emptied', options));
  await send('emptied', 5);
  const impact = await admin.emptyTopic('emptied', { seen });
  t.like(impact, { deleted: 20, effects: [{ kind: 'queue', name: 'emptied', dropped: 20 }] });
  t.is((await admin.queues.describe('emptied')).ready, 5);
  await admin.undo.apply(impact.undo?.id ?? '');
  t.is((await admin.queues.messages.list('emptied', { state: 'waiting' })).messages.length, 25);
});

test('a confirmed clean spares the later jobs, and is refused for later messages in a scheduler', async (t) => {
  await admin.queues.declare('plain', { topics: 'plain' });
  const jobs = client.jobs('cleaned');
  const { messages } = admin.queues;
  await jobs.addBulk([1, 2, 3].map((data) => ({ name: 'x', data })));
  const seen = await seenBy((options) => messages.clean('cleaned', 'waiting', options));
  const seenDelayed = await seenBy((options) => messages.clean('plain', 'delayed', options));
  await jobs.add('x', 4);
  await client.schedule({ topic: 'plain', value: 'x' }, { delayMs: '1h' });
  t.is(await messages.clean('cleaned', 'waiting', { seen }), 3);
  await t.throwsAsync(messages.clean('plain', 'delayed', { seen: seenDelayed }), { code: 'VERSION_CONFLICT' });
  t.like(await jobs.counts(), { waiting: 1 });
  t.like(await messages.counts('plain'), { delayed: 1 });
});

test('an action that cannot spare later messages is refused, and changes no partition', async (t) => {
  await admin.createTopic('busy', { partitions: 3 });
  await admin.queues.declare('busy', { topics: 'busy' });
  await send('busy', 9);
  await succeeds(t, 'sub busy --group busy-readers --from beginning --count 1');
  const actions: Record<string, (options: DestructiveOptions) => Promise<unknown>> = {
    purge: (options) => admin.queues.purge('busy', options),
    reset: (options) => admin.queues.reset('busy', 'busy', 'end', options),
    resetGroup: (options) => admin.resetGroup('busy-readers', 'busy', 'end', options),
    deleteQueue: (options) => admin.queues.delete('busy', options),
    deleteTopic: (options) => admin.deleteTopic('busy', options),
  };
  for (const [name, action] of Object.entries(actions)) {
    const seen = await seenBy(action);
    await send('busy', 1);
    await t.throwsAsync(action({ seen }), { code: 'VERSION_CONFLICT', message: /its dry run has not shown/ }, name);
  }
  t.is((await admin.queues.describe('busy')).ready, 14);
  t.deepEqual([await site.entriesOf('busy'), await site.entriesOf('busy-readers')], [[], []]);
  t.is(await admin.queues.purge('busy', { seen: await seenBy(actions.purge as never) }), 14);
});

test('a confirmation is refused for other messages than those of the dry run, also if they are fewer', async (t) => {
  await admin.queues.declare('turning', { topics: 'turning' });
  await send('turning', 3);
  const seen = await seenBy((options) => admin.queues.purge('turning', options));
  await admin.queues.purge('turning');
  await send('turning', 2);
  await t.throwsAsync(admin.queues.purge('turning', { seen }), { code: 'VERSION_CONFLICT' });

  const { messages } = admin.queues;
  const seenWaiting = await seenBy((options) => messages.clean('turning', 'waiting', options));
  await producer.send({ topic: 'turning', value: 'x', timestamp: Date.now() - 60_000 });
  await t.throwsAsync(messages.clean('turning', 'waiting', { seen: seenWaiting }), { code: 'VERSION_CONFLICT' });
  await t.throwsAsync(messages.clean('turning', 'waiting', { seen: 'garbage' }), { code: 'INVALID_OPTION' });
  t.is((await admin.queues.describe('turning')).ready, 3);
});

test('the undo of an emptying returns dead letters, also after later ones were discarded', async (t) => {
  await client.jobs('mails').add('x', 1);
  await send('mails.dlq', 2);
  await admin.deadLetters.list('mails');
  const { undo } = await admin.emptyTopic('mails.dlq');
  await send('mails.dlq', 1);
  t.like(await (await post('/dead-letters/mails/discard', {})).json(), { count: 1 });
  await admin.undo.apply(undo?.id ?? '');
  t.deepEqual(
    (await admin.deadLetters.list('mails')).map(({ id }) => id),
    ['0:0', '0:1'],
  );
});

test("a protected queue's topic refuses the settings that would delete its messages later", async (t) => {
  await admin.queues.declare('guarded', { topics: 'guarded', settings: { protected: true } });
  await send('guarded', 2);
  for (const settings of [
    { cleanup: 'compact' },
    { retentionMs: '1h', keepUnconsumed: false },
    { retentionBytes: '1GiB' },
  ] as const)
    await t.throwsAsync(admin.alterTopic('guarded', { settings }), { message: /queue guarded is protected/ });
  await t.notThrowsAsync(
    admin.alterTopic('guarded', { settings: { retentionMs: '1h' } }),
    'retention waits for the queue',
  );
});

test("an app is not deleted in part if another owner's protected queue needs its messages", async (t) => {
  t.true((await post('/apps', { name: 'store' })).ok);
  await admin.queues.declare('shipping', { topics: 'store.orders', settings: { protected: true } });
  await send('store.orders', 2);
  for (const dryRun of [true, false])
    await t.throwsAsync(site.api(`DELETE /apps/store?data=true&dryRun=${dryRun}`), {
      message: /queue shipping is protected/,
    });
  t.true((await client.access().users()).some(({ name }) => name === 'store'));
});
