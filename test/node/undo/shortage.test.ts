/** On a full disk, the broker gives up only what frees space, says so, and offers no undo that it cannot keep. */
import anyTest from 'ava';
import { undoNode } from '../../support/undo-node.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const site = await undoNode({ 'alerts.intervalMs': 1_000 });
const { client, api, run, succeeds, mistake, entriesOf } = site;
const admin = client.admin();
anyTest.after.always(site.stop);

const undos = { orders: '', clicks: '', mails: '', billing: '' };

test.before(async (t) => {
  for (const topic of ['orders', 'clicks', 'mails', 'logs', 'audits', 'visits'])
    await succeeds(t, `pub ${topic} a b c`);
  for (const queue of ['mails', 'logs']) await admin.queues.declare(queue, { topics: queue });
  await api('POST /groups/billing/commit', { topic: 'mails', cursor: '0:1' });
  await site.addUser('guest');
  undos.orders = await mistake(t, 'topic delete orders --yes');
  undos.clicks = await mistake(t, 'topic alter clicks --set retentionMs=7');
  undos.mails = await mistake(t, 'queue purge mails');
  undos.billing = await mistake(t, 'group reset billing --topic mails --to end');
  await succeeds(t, 'config set disk.freeBytesMin 1024GiB');
  await until('the deleted topic to go', async () => (await entriesOf('orders')).length === 0);
});

test('only the entries that hold files are given up, and the list, the undo and an alert say so', async (t) => {
  await until('the hidden records to go', async () => (await entriesOf('clicks')).length === 0);
  t.deepEqual(
    (await admin.undo.list()).map(({ subject }) => subject),
    ['billing', 'mails'],
  );
  t.regex(await succeeds(t, 'undo list'), /Given up early.*topic delete +orders.*short of disk space/s);
  t.notRegex((await run('undo list', 'guest')).text, /orders/);
  t.regex((await run(undos.orders)).text, /was given up, because a node was short of disk space/);
  const alerts = async () => JSON.stringify(await api('GET /alerts'));
  await until('the alert', async () => /undo-given-up.*topic delete orders/.test(await alerts()));

  await succeeds(t, undos.orders.replace('apply', 'forget'));
  t.notRegex(await succeeds(t, 'undo list'), /orders/);
  for (const undo of [undos.mails, undos.billing]) await succeeds(t, undo);
  t.like(await admin.queues.describe('mails'), { ready: 3 });
});

test('an action that could not be kept is refused, like its dry run, until it is called final', async (t) => {
  const commands = [
    'group reset billing --topic mails --to end',
    'queue clean mails --state waiting',
    'queue purge logs',
    'topic alter audits --set retentionMs=7',
    'topic delete logs --yes',
  ];
  for (const command of commands) {
    for (const line of [command, `${command} --dry-run`])
      t.regex((await run(line)).text, /could not be undone, because node \d+ is short of disk space/, line);
    t.notRegex(await succeeds(t, `${command} --final`), /undo apply/, command);
  }
  const document = { topics: [{ name: 'visits', settings: { retentionMs: 7 } }] };
  const applied = await api.attempt('POST /configuration', { document });
  t.regex(JSON.stringify(applied.body), /short of disk space.*with its own command and --final/);
  t.like((await api.attempt('DELETE /topics/visits')).body, { error: { code: 'UNDO_UNAVAILABLE' } });
  t.like(await admin.deleteTopic('visits', { final: true }), { deleted: 3, notes: ['This cannot be undone.'] });
  t.deepEqual(await admin.undo.list(), []);
  await succeeds(t, 'group reset billing --topic mails --to beginning');
});
