/** A standby follows a mistake at its source, and then the undo. */

import test, { type ExecutionContext } from 'ava';
import { id, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import { caughtUp, problemOf, recordsIn, runCli, site } from '../../support/mirror/support.ts';
import { until } from '../../support/until.ts';

type Site = Awaited<ReturnType<typeof site>>;

const run = (node: Site, words: string) => runCli([...words.split(' '), '--server', node.server]);
const undoOf = ({ text }: { text: string }) => /callboard (undo apply \w+)/.exec(text)?.[1] ?? `no undo in: ${text}`;
const startsAt = ({ admin }: Site, offset: number) =>
  until(`the copy to start at ${offset}`, async () => (await admin.offsets('orders', 'begin'))[0]?.offset === offset);

/** Both sites have the topic `orders` with the records a, b and c. */
async function pair(t: ExecutionContext) {
  const [primary, standby] = await Promise.all([site(), site()]);
  t.teardown(() => Promise.all([primary.stop(), standby.stop()]));
  await primary.send('orders', 'a', 'b', 'c');
  await standby.mirrors.create('dr', { from: primary.from, topics: ['*'] });
  await caughtUp(standby.client, 'dr');
  const isEqual = () =>
    until('an equal copy without problems', async () => {
      const { problems, lagRecords } = await standby.mirrors.status('dr');
      return (
        problems.length === 0 &&
        lagRecords === 0 &&
        /Both sides are equal/.test((await standby.run('verify', 'dr')).text)
      );
    });
  return { primary, standby, isEqual };
}

/** The group `billing` and the queue `shipping` have finished the first record. */
async function consume({ admin, client }: Site) {
  await admin.queues.declare('shipping', { topics: 'orders' });
  await admin.queues.reset('shipping', 'orders', { offset: 1 });
  for (const entry of await admin.undo.list()) await admin.undo.forget(entry.id);
  const offsets = [
    { topic: (await admin.describeTopic('orders')).topic.id, partition: id<PartitionIndex>(0), offset: id<Offset>(1) },
  ];
  await client.call({ call: 'commit', group: 'billing', member: '', epoch: -1, offsets });
}

const offsetAt = async ({ admin }: Site) => (await admin.describeGroup('billing')).partitions[0]?.committed;

test('its start follows a shortened retention and the undo, also after it was overtaken', async (t) => {
  const { primary, standby, isEqual } = await pair(t);
  const mistake = await run(primary, 'topic alter orders --set retentionMs=7');
  await startsAt(standby, 3);
  t.regex((await run(standby, undoOf(mistake))).text, /undo the change at its source/);
  await standby.mirrors.pause('dr');
  await primary.send('orders', 'd');
  await startsAt(primary, 4);
  await standby.mirrors.resume('dr');
  t.is((await problemOf(standby.client, 'dr', 'overtaken')).topic, 'orders');

  await run(primary, undoOf(mistake));
  await startsAt(standby, 0);
  await isEqual();
  await until('the standby to give up its entry', async () => (await standby.admin.undo.list()).length === 0);
  t.deepEqual(await recordsIn(standby.client, 'orders'), ['0:a', '1:b', '2:c', '3:d']);
});

test('after its promotion, it undoes a shortened default itself', async (t) => {
  const { primary, standby } = await pair(t);
  const mistake = await run(primary, 'config set topics.retentionMs 7');
  await startsAt(standby, 3);
  await standby.mirrors.promote('dr', { force: true });
  t.is((await run(standby, undoOf(mistake))).code, 0);
  t.deepEqual(await recordsIn(standby.client, 'orders'), ['0:a', '1:b', '2:c']);
  t.is((await standby.admin.describeTopic('orders')).topic.settings.retentionMs, 7 * 86_400_000);
});

test('it continues when a deleted topic returns, and has its queue and group where they were', async (t) => {
  const { primary, standby, isEqual } = await pair(t);
  await consume(primary);
  await isEqual();
  const mistake = await run(primary, 'topic delete orders --yes');
  t.is((await problemOf(standby.client, 'dr', 'deleted')).topic, 'orders');
  await run(primary, undoOf(mistake));
  const reset = await run(primary, 'group reset billing --topic orders --to end');
  await until('the reset to be copied', async () => (await offsetAt(standby)) === 3);
  await run(primary, undoOf(reset));
  await primary.send('orders', 'd');
  await isEqual();
  await standby.mirrors.promote('dr', { idleMs: 0 });
  t.deepEqual(await recordsIn(standby.client, 'orders'), ['0:a', '1:b', '2:c', '3:d']);
  t.deepEqual([await offsetAt(standby), (await standby.admin.queues.describe('shipping')).ready], [1, 3]);
});

test('it continues when a deleted topic takes its name back from a newer one', async (t) => {
  const { primary, standby, isEqual } = await pair(t);
  await consume(primary);
  await isEqual();
  const mistake = await run(primary, 'topic delete orders --yes');
  await primary.admin.createTopic('orders');
  await primary.send('orders', 'd');
  await problemOf(standby.client, 'dr', 'recreated');
  t.is((await run(primary, undoOf(mistake))).code, 0);
  await until('the newer record', async () => (await recordsIn(standby.client, 'orders')).length === 4);
  await isEqual();
  t.is((await standby.mirrors.status('dr')).state, 'copying');
  await standby.mirrors.promote('dr', { idleMs: 0 });
  t.deepEqual([await offsetAt(standby), (await standby.admin.queues.describe('shipping')).ready], [1, 3]);
});

test('it follows the undo of a purge and of a deleted queue, and its promotion names what stays final', async (t) => {
  const { primary, standby, isEqual } = await pair(t);
  await consume(primary);
  for (const name of ['mails', 'reports']) for (const data of [1, 2]) await primary.client.jobs(name).add('x', data);
  await isEqual();
  const undos = [];
  for (const words of ['queue purge mails', 'queue delete shipping']) undos.push(undoOf(await run(primary, words)));
  await run(primary, 'queue purge reports');
  await until('the copy of the mistakes', async () =>
    /final here: queue purge mails, queue delete shipping/.test((await standby.run('promote', 'dr', '--dry-run')).text),
  );
  for (const undo of undos) t.is((await run(primary, undo)).code, 0);
  await isEqual();
  const { notes } = await standby.mirrors.promote('dr', { idleMs: 0 });
  t.true(notes.includes('what the source could still undo is final here: queue purge reports'), notes.join('; '));
  const queues = await standby.admin.queues.list();
  t.deepEqual(Object.fromEntries(queues.map(({ name, ready }) => [name, ready])), {
    mails: 2,
    reports: 0,
    shipping: 2,
  });
});

test('after a final deletion, the primary copies the topic back, and its queue skips nothing', async (t) => {
  const { primary, standby, isEqual } = await pair(t);
  await consume(primary);
  await isEqual();
  await until(async () => (await offsetAt(standby)) === 1, { retryErrors: true });
  await run(primary, undoOf(await run(primary, 'topic delete orders --yes')).replace('apply', 'forget'));
  await problemOf(standby.client, 'dr', 'deleted');

  // The commands of the guide to mistakes.
  for (const words of [`mirror create back --from ${standby.from} --topics orders`, 'mirror promote back'])
    t.like(await run(primary, words), { code: 0 }, words);
  t.deepEqual(await recordsIn(primary.client, 'orders'), ['0:a', '1:b', '2:c']);
  t.is(await offsetAt(primary), 1);
  await primary.admin.queues.declare('shipping', { topics: 'orders' });
  t.like(await primary.admin.queues.describe('shipping'), { ready: 3 });
});
