/** What a promoted mirror keeps of finished jobs. */
import test from 'ava';
import { site } from '../../support/mirror/support.ts';

test('a promoted job queue has its limit, and brings no removed job back', async (t) => {
  const [primary, standby] = await Promise.all([site({}), site({})]);
  t.teardown(() => Promise.all([primary.stop(), standby.stop()]));
  const [before, after] = [primary.client.jobs('mails', { keepCompleted: 3 }), standby.client.jobs('mails')];
  const cancel = async (jobs: typeof before, ids: string): Promise<void> => {
    for (const id of ids) await jobs.cancel((await jobs.add('x', 0, { id })).id);
  };
  const listed = async () => (await after.list({ state: 'cancelled' })).jobs.map(({ id }) => id).join('');
  await cancel(before, 'abcd');
  await before.remove('c');
  await standby.mirrors.create('jobs', { from: primary.from, topics: ['mails*'] });
  await standby.mirrors.promote('jobs', { idleMs: 0, timeoutMs: 120_000 });
  t.is(await listed(), 'db');
  await cancel(after, 'ef');
  t.is(await listed(), 'fed');
});
