/** Mirrors of a job queue whose source erases finished jobs. */
import test from 'ava';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { caughtUp, recordsIn, site } from '../../support/mirror/support.ts';
import { until } from '../../support/until.ts';

const WAIT = { timeoutMs: 180_000 };

test('mirrors from before and after an erasure follow their source, and run its unfinished jobs', async (t) => {
  const [primary, early, late] = await Promise.all([site(), site(), site()]);
  t.teardown(() => Promise.all([primary, early, late].map((one) => one.stop())));
  const jobs = primary.client.jobs('mails', { eraseWithinMs: '1min' });
  for (const id of ['first', 'cancelled', 'second', 'unread']) await jobs.add('x', id, { id });
  for (const id of ['cancelled', 'unread']) await jobs.cancel(id);
  const wire = await Wire.connect(primary.kafkaPort);
  const partitions = [{ partitionIndex: 0, committedOffset: 3, committedLeaderEpoch: -1, committedMetadata: '' }];
  const group = { groupId: 'audit', generationIdOrMemberEpoch: -1, memberId: '', groupInstanceId: null };
  await wire.request(offsetCommit, 7, { ...group, topics: [{ name: 'mails', topicId: '', partitions }] });
  wire.end();
  const definition = { from: primary.from, topics: ['mails*'] };
  await early.mirrors.create('mails', definition);
  await caughtUp(early.client, 'mails');

  const erasedTo = (count: number) =>
    until(() => recordsIn(primary.client, 'mails'), { ...WAIT, accept: ({ length }) => length <= count });
  t.deepEqual(await erasedTo(3), ['0:"first"', '2:"second"', '3:"unread"']);
  await primary.admin.resetGroup('audit', 'mails', 'end');
  t.deepEqual(await erasedTo(2), ['0:"first"', '2:"second"']);

  await jobs.add('x', 'third', { id: 'third' });
  await late.mirrors.create('mails', definition);
  for (const standby of [early, late]) {
    await caughtUp(standby.client, 'mails');
    t.regex((await standby.run('verify', 'mails')).text, /Both sides are equal/);
    await standby.mirrors.promote('mails', { idleMs: 0, ...WAIT });
    const promoted = standby.client.jobs('mails');
    const ran: unknown[] = [];
    void promoted.work(({ data }) => void ran.push(data));
    await promoted.result('third', WAIT);
    t.deepEqual(ran, ['first', 'second', 'third']);
  }
});
