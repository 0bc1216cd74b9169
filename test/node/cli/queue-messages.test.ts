/** `callboard queue counts`, `messages`, `show`, `cancel` and `retry` against a real node. */
import test from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const node = await startNode({ engine: 'memory', 'topics.partitions': 1, 'log.level': 'error' });
const server = `127.0.0.1:${node.native.port}`;
const client = await connect({ server });
test.after.always(() => client.close().finally(node.stop));

async function queue(...words: string[]) {
  const console = testConsole('', { CALLBOARD_SERVER: server });
  const code = await cli(['queue', ...words], testDependencies(), console);
  return { code, out: console.out(), err: console.err() };
}
const json = async (...words: string[]) => JSON.parse((await queue(...words, '--json')).out);

test('a failed job is listed, shown and retried, and its control characters are escaped', async (t) => {
  const hostile = '\x1b[2J\x9b\r\u202e\nstate: forged';
  const jobs = client.jobs('mails', { onError() {} });
  let isBroken = true;
  void jobs.work(function sendMail({ log, progress }) {
    log(`log${hostile}`);
    progress(hostile);
    if (isBroken) throw new Error(`refused${hostile}`);
    return hostile;
  });
  const id = 'welcome/ada';
  await t.throwsAsync((await jobs.add('welcome', hostile, { id, key: hostile, attempts: 2, backoff: 1 })).result());
  const listed = await queue('messages', 'mails', '--state', 'failed');
  t.regex(listed.out, /^ID +NAME +TIME +ATTEMPTS +ERROR +KEY +VALUE\nwelcome\/ada +welcome +\S+Z +2 +refused.*\n$/);
  const shown = await queue('show', 'mails', id);
  t.regex(shown.out, /^id: welcome\/ada\nname: welcome\nstate: failed\n/);
  t.regex(shown.out, /\nlog:\n {2}log\\u001b.*\nattempt 1:\n {2}refused.*at sendMail.*\nattempt 2:\n/s);
  const asJson = await queue('show', 'mails', id, '--json');
  t.like(JSON.parse(asJson.out), { id, job: { progress: hostile }, message: { key: hostile } });
  t.like(await queue('cancel', 'mails', id), { code: 4, out: '' });

  isBroken = false;
  t.deepEqual(await json('retry', 'mails', id), { name: 'mails', retried: id });
  await until(async () => (await json('counts', 'mails')).completed === 1);
  const completed = await queue('show', 'mails', id);
  t.regex(completed.out, /^result: "\\u001b/m);
  for (const { out } of [listed, shown, asJson, completed]) t.notRegex(out, /(?!\n)[\p{Cc}\u202e]|^state: forged/mu);
  t.regex((await queue('retry', 'mails', id)).err, /message welcome\/ada is completed/);
});

test('the messages of a plain queue are paged and cancelled', async (t) => {
  await client.producer().sendBatch(['a', 'b', 'c'].map((value) => ({ topic: 'orders', value })));
  await client.admin().queues.declare('work', { topics: 'orders' });
  const { out } = await queue('messages', 'work', '--limit', '2');
  const [, cursor = ''] = /orders:0:0 .* a\norders:0:1 .* b\n.*--cursor (\S+)\n$/.exec(out) ?? [];
  t.like(await json('messages', 'work', '--cursor', cursor), {
    messages: [{ id: 'orders:0:2', state: 'waiting', message: { value: 'c' } }, undefined],
    cursor: undefined,
  });
  t.like(await queue('cancel', 'work', 'orders:0:1'), {
    code: 0,
    out: 'Cancelled orders:0:1 in work.\n  For queue work: 1 message dropped.\n',
  });
  t.regex((await queue('counts', 'work')).out, /^DELAYED +WAITING +RUNNING +RETRYING +FAILED\n +0 +2 +0 +0 +0\n$/);
  t.is((await queue('messages', 'work', '--state', 'failed')).out, 'No failed messages found.\n');
  for (const command of ['show', 'cancel', 'retry']) {
    const { code, err } = await queue(command, 'work', 'orders:0:1');
    t.deepEqual([code, err.includes('work has no message orders:0:1')], [4, true], command);
  }
  for (const flag of ['--state=lost', '--state=completed', '--limit=0', '--limit=1001', '--cursor=x'])
    t.is((await queue('messages', 'work', flag)).code, 2, flag);
});

test('an id that starts with a dash follows --', async (t) => {
  await client.jobs('dashed').add('x', 1, { id: '-1' });
  t.is((await queue('cancel', 'dashed', '--', '-1')).code, 0);
  t.like(await client.jobs('dashed').get('-1'), { state: 'cancelled' });
});
