/** Conditional changes and creations on three nodes, through the client, the admin API and the command line. */
import test from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { apiClient } from '../../support/http.ts';
import { startCluster } from '../../support/start.ts';

const cluster = await startCluster();
const client = await connect({ servers: cluster.servers });
const admin = client.admin();
test.after.always(() => client.close().finally(() => cluster.stop()));

const urls = cluster.nodes.map(({ adminUrl }) => adminUrl);
const apiWith = (headers: Record<string, string>) => apiClient(urls[0] as string, headers);
const api = apiWith({});
const ifMatch = (version: string) => ({ 'if-match': `"${version}"` });
const IF_ABSENT = { 'if-none-match': '*' };
const CONFLICT = { code: 'VERSION_CONFLICT' };

/** Sends a request to each node at once, and returns the index of the only one that succeeds. */
async function race(headers: Record<string, string>, route: string, bodyOf: (index: number) => object) {
  const responses = await Promise.all(urls.map((url, index) => apiClient(url, headers).attempt(route, bodyOf(index))));
  const outcomes = responses.map(({ status, body }) => (status < 300 ? 'done' : `${status} ${body.error.code}`));
  if (outcomes.toSorted().join() !== '409 VERSION_CONFLICT,409 VERSION_CONFLICT,done')
    throw new Error(`${route}: ${JSON.stringify(responses)}`);
  return outcomes.indexOf('done');
}

async function run(line: string) {
  const console = testConsole('', { CALLBOARD_SERVER: cluster.servers.join() });
  return { code: await cli(line.split(' '), testDependencies(), console), out: console.out(), err: console.err() };
}

test.serial('one of the changes of a topic that bring the same version wins', async (t) => {
  await admin.createTopic('orders', { partitions: 1 });
  const { version } = await api('GET /topics/orders');
  const winner = await race(ifMatch(version), 'PATCH /topics/orders', (index) => ({
    settings: { retentionMs: 1e9 + index },
  }));
  const after = await admin.describeTopic('orders');
  t.is(after.topic.settings.retentionMs, 1e9 + winner);
  await t.throwsAsync(admin.deleteTopic('orders', { ifVersion: version, dryRun: true }), CONFLICT);
  t.is((await apiWith(ifMatch(version)).attempt('DELETE /topics/orders')).status, 409);
  await admin.alterTopic('orders', { partitions: 2, ifVersion: after.version });
  await t.throwsAsync(admin.alterTopic('orders', { partitions: 3, ifVersion: after.version }), CONFLICT);
});

test.serial('one of the creations of a queue wins, and so does one of its changes', async (t) => {
  const creator = await race(IF_ABSENT, 'POST /queues', (index) => ({ name: 'work', topics: [`source${index}`] }));
  const { topics, version } = await api('GET /queues/work');
  t.deepEqual(topics, [`source${creator}`]);
  t.regex((await run('queue create work --topic typo --new')).err, /queue work already exists/);
  await t.throwsAsync(admin.describeTopic('typo'), { code: 'UNKNOWN_TOPIC' });

  const winner = await race(ifMatch(version), 'PATCH /queues/work', (index) => ({
    settings: { leaseMs: 5_000 + index },
  }));
  t.is((await admin.queues.describe('work')).settings.leaseMs, 5_000 + winner);
  t.is((await apiWith(ifMatch(version)).attempt('DELETE /queues/work')).status, 409);
  t.false((await admin.undo.list()).some(({ subject }) => subject === 'work'));
  t.is((await run('queue create work --topic extra')).code, 0);
  t.deepEqual((await admin.queues.describe('work')).topics, ['extra', `source${creator}`]);
});

for (const [kind, create, change] of [
  ['topic', 'topic create again', 'retentionMs=30d'],
  ['queue', 'queue create again --topic source0', 'leaseMs=5s'],
] as const)
  test.serial(`a ${kind} that was deleted and created again has another version`, async (t) => {
    const versionNow = async () => JSON.parse((await run(`${kind} describe again --json`)).out).version;
    const remove = `${kind} delete again${kind === 'topic' ? ' --yes' : ''}`;
    await run(create);
    const old = await versionNow();
    t.like(await run(`${remove} --if-version ${old}`), { code: 0 });
    await run(create);
    for (const command of [remove, `${kind} alter again --set ${change}`])
      t.regex((await run(`${command} --if-version ${old}`)).err, new RegExp(`${kind} again has changed since version`));
    t.like(await run(`${kind} alter again --set ${change} --if-version ${await versionNow()}`), { code: 0 });
  });

for (const key of ['topics.partitions', 'topics.batchBytesMax'])
  test.serial(`one of the changes of ${key} that bring the same version wins`, async (t) => {
    const read = async () =>
      (await api('GET /settings?limit=500')).items.find((one: { key: string }) => one.key === key);
    const { version } = await read();
    const values = key === 'topics.partitions' ? ['5', '6', '7'] : ['5MiB', '6MiB', '7MiB'];
    const winner = await race(ifMatch(version), `PUT /settings/${key}`, (index) => ({ value: values[index] }));
    const after = await read();
    t.is(after.value, values[winner]);
    t.is((await apiWith(ifMatch(version)).attempt(`DELETE /settings/${key}`)).status, 409);
    await apiWith(ifMatch(after.version))(`DELETE /settings/${key}`);
    t.is((await read()).from, 'node');
  });

test.serial('the creation of an alert rule replaces none, and a stale change of one is refused', async (t) => {
  const read = async (name: string) => (await api(`GET /alerts/rules?search=${name}`)).items[0];
  const builtIn = await read('disk-space');
  const ruleOf = (above: number) => ({ measure: builtIn.measure, above });
  t.like(await apiWith(IF_ABSENT).attempt('PUT /alerts/rules/disk-space', ruleOf(1)), {
    status: 409,
    body: { error: { message: 'alert rule disk-space already exists' } },
  });
  t.deepEqual(await read('disk-space'), builtIn);
  const creator = await race(IF_ABSENT, 'PUT /alerts/rules/rule-of-mine', ruleOf);
  t.is((await read('rule-of-mine')).above, creator);
  const winner = await race(ifMatch(builtIn.version), 'PUT /alerts/rules/disk-space', ruleOf);
  t.is((await apiWith(ifMatch(builtIn.version)).attempt('DELETE /alerts/rules/disk-space')).status, 409);
  t.is((await read('disk-space')).above, winner);
});

test.serial('one of the creations of a repeating message wins', async (t) => {
  const repeat = { topic: 'orders', name: 'daily', cron: '@daily' };
  const winner = await race(IF_ABSENT, 'POST /repeats', (index) => ({ ...repeat, message: { value: `v${index}` } }));
  t.like(await api('GET /repeats'), { total: 1, items: [{ value: `v${winner}` }] });
});

test.serial('a condition that cannot be checked is refused', async (t) => {
  for (const [headers, route, field] of [
    [ifMatch('1'), 'POST /queues/work/purge', 'If-Match'],
    [IF_ABSENT, 'DELETE /queues/work', 'If-None-Match'],
    [{ 'if-match': '*' }, 'DELETE /queues/work', 'If-Match'],
    [{ 'if-match': '' }, 'DELETE /queues/work', 'If-Match'],
  ] as const)
    t.like(await apiWith(headers).attempt(route), { status: 400, body: { error: { field } } });
  const changes = ['topics.partitions', 'log.level'].map((key) => ({ key, value: null }));
  await t.throwsAsync(client.call({ call: 'alterSettings', changes, ifVersion: '0' }), { message: /needs one change/ });
  await t.throwsAsync(admin.queues.delete('work', { ifversion: '1' } as never), { code: 'INVALID_OPTION' });
});
