/** The routes for the jobs and messages of a queue, against a real node with accounts. */
import test from 'ava';
import { apiClient, basic } from '../../support/http.ts';
import { responseCheck } from '../../support/openapi.ts';
import { PASSWORD, secureNode } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const secure = await secureNode({ 'tls.except': 'admin,kafka' });
const url = `http://127.0.0.1:${secure.node.admin.port}`;
const api = apiClient(url, basic('admin', PASSWORD));
const differences = await responseCheck(url);
const client = secure.admin;
test.after.always(() => secure.stop());

const open = (queue: string, id: string) => `GET /queues/${queue}/message?${new URLSearchParams({ id })}`;
const reaches = (queue: string, id: string, state: string) =>
  until(() => api(open(queue, id)), { accept: (entry) => entry.state === state, retryErrors: true });

test('a failed job is listed with its stacks and log, and completes after a retry', async (t) => {
  const jobs = client.jobs('mails', { onError() {} });
  let isBroken = true;
  void jobs.work(({ attempt, log, progress }) => {
    log(`try ${attempt}`);
    progress(40);
    if (isBroken) throw new Error(`refused ${attempt}`);
    return { sent: true };
  });
  await jobs.add('welcome', { to: 'ada' }, { id: 'ada', attempts: 2, backoff: 1 });
  const failed = await reaches('mails', 'ada', 'failed');
  t.like(failed, {
    value: '{"to":"ada"}',
    attempts: 2,
    errors: [{ attempt: 1, message: 'refused 1' }, { message: 'refused 2' }],
    job: { name: 'welcome', progress: 40, log: ['try 1', 'try 2'] },
  });
  t.regex(failed.errors[0].stack, /queue-messages\.test\.ts/);
  t.deepEqual(differences('GET /queues/:name/message', 200, failed), []);
  t.deepEqual(await api('GET /queues/mails/messages?state=failed'), { items: [failed] });
  t.like(await api.attempt('POST /queues/mails/message/cancel', { id: 'ada' }), {
    status: 409,
    body: { error: { code: 'WRONG_STATE' } },
  });
  isBroken = false;
  t.is((await api.attempt('POST /queues/mails/message/retry', { id: 'ada' })).status, 204);
  t.like(await reaches('mails', 'ada', 'completed'), { job: { result: { sent: true } } });
  t.like(await api('GET /queues/mails/counts'), { failed: 0, completed: 1 });
});

test('a job is opened and cancelled whatever its id contains', async (t) => {
  for (const id of ['..', '.', 'a/b', '100%', '%2F', 'a+b &id=c#d', ' 007 ', '12', 'é😀', 'x'.repeat(256)]) {
    await client.jobs('ids').add('x', null, { id });
    t.like(await api(open('ids', id)), { id, state: 'waiting' });
    await api('POST /queues/ids/message/cancel', { id });
    t.like(await api(open('ids', id)), { id, state: 'cancelled' });
  }
});

test('the messages of a plain queue are paged, and bad input is refused', async (t) => {
  await api.send('plain', ['a', 'b', 'c']);
  await api('POST /queues', { name: 'plain', topics: ['plain'] });
  const list = 'GET /queues/plain/messages';
  const first = await api(`${list}?state=waiting&limit=2`);
  t.like(first.items, [{ id: 'plain:0:0', value: 'a' }, { value: 'b' }, undefined]);
  t.like(await api(`${list}?state=waiting&cursor=${first.cursor}`), { items: [{ value: 'c' }], cursor: undefined });
  await api('POST /queues/plain/message/cancel', { id: 'plain:0:0' });
  t.deepEqual(await api('GET /queues/plain/counts'), { delayed: 0, waiting: 2, running: 0, retrying: 0, failed: 0 });

  for (const query of [
    '',
    'state=lost',
    'state=completed',
    'state=waiting&limit=0',
    `state=failed&cursor=${first.cursor}`,
  ])
    t.is((await api.attempt(`${list}?${query}`)).status, 400, query);
  t.is((await api.attempt(open('plain', 'a\nb'))).status, 400);
  for (const route of [open('plain', 'plain:0:0'), 'GET /queues/none/counts'])
    t.is((await api.attempt(route)).status, 404, route);
  for (const change of ['cancel', 'retry'])
    t.is((await api.attempt(`POST /queues/plain/message/${change}`, { id: 'plain:0:9' })).status, 404);
});

test("a job's data needs the right to read it, in every state", async (t) => {
  const jobs = client.jobs('pay', { onError() {} });
  const states = ['completed', 'failed', 'retrying', 'running', 'waiting', 'delayed', 'cancelled'];
  const release = Promise.withResolvers<void>();
  t.teardown(() => release.resolve());
  void jobs.work(
    async ({ id }) => {
      if (id === 'running') await release.promise;
      else if (id !== 'completed') throw new Error('confidential');
    },
    { concurrency: 1 },
  );
  for (const id of states) {
    if (id === 'waiting') await client.admin().queues.alter('pay', { paused: true });
    const delay = id === 'delayed' && { delayMs: '1h' };
    await jobs.add('x', 'confidential', { id, attempts: id === 'failed' ? 1 : 2, backoff: '1h', ...delay });
    if (id === 'cancelled') await jobs.cancel(id);
    await reaches('pay', id, id);
  }
  const names = ['group pay', 'group pay.dlq', 'topic pay', 'topic pay.dlq', 'topic pay.results'];
  for (const [action, status] of Object.entries({ describe: 403, read: 200 })) {
    await secure.addUser(action, ...names.map((name) => `${action} ${name}`));
    const { attempt } = apiClient(url, basic(action, PASSWORD));
    for (const route of states.flatMap((state) => [`GET /queues/pay/messages?state=${state}`, open('pay', state)])) {
      const response = await attempt(route);
      t.deepEqual(
        [response.status, JSON.stringify(response.body).includes('confidential')],
        [status, status === 200],
        route,
      );
    }
  }
});
