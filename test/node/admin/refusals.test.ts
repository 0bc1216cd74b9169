/** What the admin API hides from a user with some rights, and how it refuses requests that it cannot honour. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import anyTest from 'ava';
import { apiClient, basic } from '../../support/http.ts';
import { PASSWORD, secureNode } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const folder = mkdtempSync(join(tmpdir(), 'callboard-refusals-'));
mkdirSync(join(folder, 'store'));
const secure = await secureNode({
  'tls.except': 'admin,kafka',
  'topics.engine': 'local',
  'remote.url': pathToFileURL(join(folder, 'store')).href,
  'remote.intervalMs': 200,
  'plugin.folder': folder,
  'plugin.deadlineMs': 60_000,
  'alerts.intervalMs': 500,
});
await secure.addUser('clerk', 'read topic open', 'describe group open-readers');
const url = `http://127.0.0.1:${secure.node.admin.port}`;
const [api, clerk] = [apiClient(url, basic('admin', PASSWORD)), apiClient(url, basic('clerk', PASSWORD))];
for (const name of ['open', 'secret']) {
  await api('POST /topics', { name, settings: { archive: true } });
  await api.send(name, ['a']);
  const { cursor } = await api('GET /topics/open/messages?offset=0');
  await api(`POST /groups/${name}-readers/commit`, { topic: 'open', cursor });
}
await until(
  async () => (await api('GET /archives')).items.filter(({ bytes }: { bytes: number }) => bytes > 0).length === 2,
);
anyTest.after.always(() => secure.stop().finally(() => rmSync(folder, { recursive: true })));

async function outcome(route: string, body?: unknown): Promise<string> {
  const response = await api.attempt(route, body);
  return `${response.status} ${response.body?.error?.message}`;
}

test("archives and a topic's consumers name only the topics and groups that the user may see", async (t) => {
  for (const route of ['GET /archives', 'GET /topics/open/groups', 'GET /archives/open/messages']) {
    await until(route, async () => JSON.stringify(await api(route)).includes('secret'));
    const shown = JSON.stringify(await clerk(route));
    t.deepEqual([shown.includes('open'), shown.includes('secret')], [true, false], route);
  }
});

test('restoring an archive needs the write right on the destination', async (t) => {
  for (const into of ['open', 'secret', 'new'])
    t.like(await clerk.attempt('POST /archives/open/restore', { into }), { status: 403 }, into);
  t.like(await api('GET /topics'), { total: 2, items: [{ messages: 1 }, { messages: 1 }] });
});

test('a request for something absent or contradictory names the cause', async (t) => {
  await api('POST /queues', { name: 'jobs', topics: ['open'] });
  for (const [route, expected, body] of [
    ['GET /nothing', /^404 there is no route/],
    ['GET /archives/absent/messages', /^404 .*archive of topic absent/],
    ['GET /archives/open/messages?from=2&to=1', /^400 .*later than to/],
    ['GET /archives/open/messages?cursor=nonsense', /^400 .*cursor/],
    ['GET /topics/open/messages?offset=0&timestamp=0', /^400 .*cannot be combined/],
    ['GET /topics/open/lookup?key=a&partition=1', /^400 .*the topic has 0 to 0/],
    ['DELETE /acls?user=clerk&action=write&type=topic&name=open', /^404 .*rule/],
    ['PUT /alerts/rules/a%20b', /^400 .*name must have/, { measure: 'queuePending', above: 1 }],
    ['PUT /topics/open/schema', /^400 .*must name a subject/, {}],
    ['POST /queues/jobs/reset', /^400 .*has offsets/, { topic: 'secret', to: 'end' }],
  ] as const)
    t.regex(await outcome(route, body), expected, route);
});

test("a queue's reset to an offset that one partition lacks skips no message of the others", async (t) => {
  await api('POST /topics', { name: 'uneven', partitions: 2 });
  await api('POST /topics/uneven/messages', { messages: [{ value: 'a', partition: 0 }] });
  await api('POST /queues', { name: 'uneven', topics: ['uneven'] });
  const { queues } = secure.admin.admin();
  await t.throwsAsync(queues.reset('uneven', 'uneven', { offset: 1 }), { code: 'OFFSET_OUT_OF_RANGE' });
  const dryRun = { topic: 'uneven', to: 'offset', value: 1, dryRun: true };
  const { body } = await api.attempt('POST /queues/uneven/reset', dryRun);
  const starts = (await queues.describe('uneven')).partitions.map(({ start }) => start);
  t.deepEqual([body.error?.code, starts], ['OFFSET_OUT_OF_RANGE', [0, 0]]);
});

test('a plugin keeps its name to itself, and a refused reload leaves it as it was', async (t) => {
  const write = (file: string, name: string): void =>
    writeFileSync(join(folder, file), `export default { name: '${name}', authenticate: () => null };`);
  for (const file of ['first.ts', 'second.ts']) write(file, 'gate');
  await api('POST /plugins', { file: 'first.ts' });
  t.regex(await outcome('POST /plugins', { file: 'second.ts' }), /^4\d\d .*first\.ts was already added/);
  write('first.ts', 'renamed');
  t.regex(await outcome('POST /plugins/gate/reload'), /^4\d\d .*is now named renamed/);
  t.like(await api('GET /plugins'), { total: 1, items: [{ name: 'gate', state: 'running' }] });
  await api('POST /plugins/gate/disable');
  t.regex(await outcome('POST /plugins/gate/reload'), /^4\d\d .*is disabled/);
});
