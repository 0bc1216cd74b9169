/** A mirror never copies records past an interceptor that only its own side has. */
import test from 'ava';
import { contentsOf } from '../../support/backup/support.ts';
import { caughtUp, problemOf, recordsIn, site } from '../../support/mirror/support.ts';
import { fixture } from '../../support/plugins.ts';
import { until } from '../../support/until.ts';

const intercepting = (topics: string) => ({
  plugins: JSON.stringify([{ file: fixture('pass'), options: { topics } }]),
});

test('a mirror copies an intercepted topic only if the source has the same interceptor', async (t) => {
  const [source, standby] = [await site(intercepting('guarded.seen')), await site(intercepting('guarded.*'))];
  t.teardown(() => Promise.all([standby.stop(), source.stop()]));
  const mirror = (topics: string) => standby.mirrors.create('guarded', { from: source.from, topics: [topics] });
  for (const topic of ['guarded.seen', 'guarded.unseen']) await source.send(topic, 'a');
  await t.throwsAsync(mirror('guarded*'), {
    message: /guarded.unseen: copying it bypasses the interceptor of plugin pass/,
  });
  await mirror('guarded.seen');
  await caughtUp(standby.client, 'guarded');
  t.like(await contentsOf(standby.client, 'guarded.seen'), [{ value: 'a' }]);
});

test('a copy waits while only this side has an interceptor for its topic', async (t) => {
  const [source, standby] = [await site(intercepting('cards')), await site(intercepting('cards'))];
  t.teardown(() => Promise.all([standby.stop(), source.stop()]));
  for (const { admin } of [source, standby]) await admin.changePlugin('pass', 'disable');
  await source.send('cards', 'before');
  await standby.mirrors.create('cards', { from: source.from });
  await caughtUp(standby.client, 'cards');
  await standby.admin.changePlugin('pass', 'enable');
  await source.send('cards', 'after');
  t.regex((await problemOf(standby.client, 'cards', 'conflict')).message, /bypasses the interceptor of plugin pass/);
  t.deepEqual(await recordsIn(standby.client, 'cards'), ['0:before']);
  await t.throwsAsync(standby.mirrors.promote('cards', { idleMs: 0 }), { message: /cards cannot catch up/ });
  await source.admin.changePlugin('pass', 'enable');
  await until(async () => (await recordsIn(standby.client, 'cards')).length === 2, { timeoutMs: 20_000 });
});
