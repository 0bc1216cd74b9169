/** What three nodes tell an operator: refusals in every protocol, the metrics and alerts of apps, and one audit log. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import anyTest from 'ava';
import type { ListedAlert } from '../../../../src/admin/routes/alerts.ts';
import { cli } from '../../../../src/cli/index.ts';
import { connect } from '../../../../src/client/index.ts';
import type { Refusal } from '../../../../src/model/activity/refusals.ts';
import { id } from '../../../../src/model/ids.ts';
import { adminOf, startNeighbours, startTraffic } from '../../../bench/neighbours.ts';
import { CLIENTS, type Created } from '../../../support/apps/clients.ts';
import { testConsole, testDependencies } from '../../../support/console.ts';
import { type ApiClient, apiClient, basic } from '../../../support/http.ts';
import { Remoting } from '../../../support/rocketmq-wire.ts';
import { PASSWORD } from '../../../support/secure-node.ts';
import { root } from '../../../support/source.ts';
import { until } from '../../../support/until.ts';

const test = anyTest.serial;
const PROTOCOLS = [...Object.keys(CLIENTS), 'http'];
const GET_ROUTE = 105;
let world: Awaited<ReturnType<typeof startNeighbours>>;
/** The clients of `shop` use node 2, and those of `noisy` node 3. */
let admin: ApiClient;

test.before(async () => {
  world = await startNeighbours({ 'alerts.intervalMs': 1_000 });
  admin = adminOf(world.cluster, 1);
  await until(() => admin('PATCH /apps/shop', { partitionsMax: null }).then(Boolean), { retryErrors: true });
});
test.after.always(() => world?.cluster.stop());

const apiOf = ({ name, password }: Created): ApiClient => apiClient(admin.url, basic(name, password));
const refusals = async (query = '', api = admin): Promise<Refusal[]> =>
  (await api(`GET /refusals?limit=500&${query}`)).items;
const protocolsIn = (rows: readonly Refusal[]): string[] =>
  PROTOCOLS.filter((protocol) => rows.some((row) => row.protocol === protocol));
const inEveryProtocol = (query: string, matches: (row: Refusal) => boolean): Promise<Refusal[]> =>
  until(async () => (await refusals(query)).filter(matches), {
    accept: (rows) => protocolsIn(rows).length === PROTOCOLS.length,
  });

/** Expects each protocol to refuse a message of `app` to the names of `owner`. */
async function sendRefused(app: Created, owner: string): Promise<void> {
  for (const open of Object.values(CLIENTS)) {
    const client = await open(app, owner);
    await until(() => client.send(Buffer.from('x')).then(() => false, Boolean));
    await client.close();
  }
  await apiOf(app).attempt(`POST /topics/${owner}.native/messages`, { messages: [{ value: 'x' }] });
}

test('ordinary clients of every protocol cause no refusal', async (t) => {
  const traffic = await startTraffic(world.shop);
  await traffic.runUntil(sleep(500));
  await traffic.close();
  const { connections, name: user, password } = world.shop;
  await using client = await connect({ server: connections[0]?.settings.server as string, user, password });
  const jobs = client.jobs('shop.mails');
  void jobs.work(() => 'sent');
  t.is(await (await jobs.add('mail', {})).result(), 'sent');
  await jobs.close();
  t.deepEqual([traffic.problems, await refusals('user=shop')], [[], []]);
});

test('a denied producer and a denied consumer are listed with their topic, in every protocol', async (t) => {
  await sendRefused(world.noisy, 'shop');
  const rows = await inEveryProtocol('user=noisy', ({ code }) => /DENIED|ACCESS_REFUSED/.test(code));
  t.deepEqual([...new Set(rows.map(({ user, app, topic }) => `${user} ${app} ${topic}`))].sort(), [
    'noisy shop amqp.shop',
    'noisy shop shop.kafka',
    'noisy shop shop.mqtt',
    'noisy shop shop.native',
    'noisy shop shop.rocketmq',
  ]);
  t.deepEqual(protocolsIn(await refusals('topic=shop.native')), ['native', 'http']);

  for (const [protocol, open] of Object.entries(CLIENTS)) {
    const total = async (): Promise<number> =>
      (await refusals('user=noisy')).reduce((sum, row) => sum + (row.protocol === protocol ? row.count : 0), 0);
    const before = await total();
    const client = await open(world.noisy, 'shop');
    await t.throwsAsync(new Promise((resolve, reject) => client.consume(resolve, reject).catch(reject)));
    await client.close();
    await until(`the ${protocol} consumer`, async () => (await total()) > before);
  }
});

test('failed logins are listed for the app that they name, and otherwise without the claimed name', async (t) => {
  const impostor = { ...world.noisy, password: 'wrong', signingKey: 'wrong' };
  // After a failed start, RocketMQ's client keeps timers that nothing can stop.
  const { rocketmq: _, ...others } = CLIENTS;
  for (const open of Object.values(others)) await t.throwsAsync(open(impostor, 'noisy'));
  const { nameServer } = impostor.connections.find(({ protocol }) => protocol === 'rocketmq')?.settings ?? {};
  const wire = await Remoting.open(Number(nameServer?.split(':').at(-1)));
  t.teardown(() => wire.socket.destroy());
  wire.login = { user: 'noisy', secret: 'wrong' };
  await wire.request(GET_ROUTE, { topic: 'noisy%rocketmq' });
  await until(() => refusals('user=noisy&search=credentials'), { accept: (found) => protocolsIn(found).length === 5 });
  const stranger = await Remoting.open(Number(nameServer?.split(':').at(-1)));
  t.teardown(() => stranger.socket.destroy());
  stranger.login = { user: 'typed-password', secret: 'wrong' };
  await stranger.request(GET_ROUTE, { topic: 'noisy%rocketmq' });
  const rows = await until(() => refusals('search=credentials'), {
    accept: (found) => found.some(({ user }) => user === ''),
  });
  t.notRegex(JSON.stringify(rows), /typed-password/);
});

test("an app sees its own refusals and those on its topics, but not another app's names", async (t) => {
  const { shop, noisy } = world;
  await admin('POST /topics', { name: 'payroll', partitions: 1 });
  const server = noisy.connections[0]?.settings.server as string;
  await using operator = await connect({ server, user: 'admin', password: PASSWORD });
  const { topics } = await operator.call({ call: 'topics' });
  const topic = topics.find(({ name }) => name === 'payroll')?.id ?? id(0);
  await using client = await connect({ server, user: 'noisy', password: noisy.password });
  await t.throwsAsync(client.call({ call: 'listRepeats', topic }), { code: 'TOPIC_DENIED' });
  await apiOf(noisy).attempt('GET /cluster');
  await until(async () => (await refusals('topic=payroll')).length > 0);
  await until(async () => (await refusals('search=the cluster', apiOf(noisy))).length > 0);

  const [ofNoisy, ofShop] = [await refusals('', apiOf(noisy)), await refusals('', apiOf(shop))];
  t.true(ofNoisy.every(({ user, app }) => user === 'noisy' && app !== 'shop'));
  t.notRegex(JSON.stringify(ofNoisy), /payroll/);
  t.deepEqual(await refusals('topic=payroll', apiOf(noisy)), []);
  t.deepEqual(protocolsIn(ofShop), PROTOCOLS);
  t.true(ofShop.every(({ app, message }) => app === 'shop' && message === ''));
  for (const route of ['history', 'grants'])
    t.is((await apiOf(noisy).attempt(`GET /apps/shop/${route}`)).status, 403, route);
});

test('an app that fills up raises alerts, shows in the metrics, and is refused in every protocol', async (t) => {
  const firing = async (): Promise<string[]> =>
    (await admin('GET /alerts')).items
      .filter(({ measure }: ListedAlert) => measure?.startsWith('app'))
      .map(({ rule, subject }: ListedAlert) => `${rule} ${subject}`);
  const fires = (...expected: string[]) => until(firing, { accept: (all) => all.sort().join() === expected.join() });
  await admin('PUT /alerts/rules/app-near-limit', { measure: 'appLimitPercent', above: 95, forMs: 0 });
  await admin.send('noisy.native', ['x'.repeat(200_000)]);
  const { usage } = await admin('GET /apps/noisy');
  await admin('PATCH /apps/noisy', { storedBytesMax: usage.storedBytes + 2_000, partitionsMax: usage.partitions });
  await fires('app-near-limit noisy/partitionsMax', 'app-near-limit noisy/storedBytesMax');
  await admin('PATCH /apps/noisy', { partitionsMax: null });
  await admin.send('noisy.native', ['x'.repeat(20_000)]);
  await fires('app-full noisy', 'app-near-limit noisy/storedBytesMax');

  await sendRefused(world.noisy, 'noisy');
  const rows = await inEveryProtocol('user=noisy', ({ code }) => code === 'QUEUE_FULL');
  t.true(rows.every(({ app, message }) => app === 'noisy' && /storedBytesMax/.test(message)));
  t.like(await admin('GET /overview'), { fullApps: ['noisy'] });
  t.deepEqual((await admin('GET /refusals?topic=amqp.noisy')).fullApps, ['noisy']);
  t.deepEqual((await apiOf(world.shop)('GET /refusals')).fullApps, []);
  t.true((await admin('GET /apps/noisy/history')).storedBytes.values.at(-1) > 200_000);

  const scrapes = await Promise.all([1, 2, 3].map((node) => adminOf(world.cluster, node).metrics()));
  const valuesOf = (series: string): number[] =>
    scrapes.flatMap((text) =>
      text.split('\n').flatMap((line) => (line.startsWith(`callboard_${series}`) ? Number(line.split(' ')[1]) : [])),
    );
  t.deepEqual(valuesOf('app_full{app="noisy"'), [1]);
  t.deepEqual(valuesOf('app_limit{app="noisy",limit="storedBytesMax"'), [usage.storedBytes + 2_000]);
  t.deepEqual(valuesOf('app_partitions{app="noisy"'), [usage.partitions]);
  for (const app of ['noisy', 'shop']) t.deepEqual(valuesOf(`app_stored_bytes{app="${app}"`).map(Math.sign), [1]);
  t.true(valuesOf('app_refusals_total{app="noisy",code="QUEUE_FULL"').reduce((sum, count) => sum + count) >= 6);
  for (const file of ['rules.yml', 'grafana-dashboard.json'])
    for (const metric of readFileSync(join(root, 'deploy', 'monitoring', file), 'utf8').match(
      /(?<=callboard_)app_\w+/g,
    ) ?? ['none'])
      t.not(valuesOf(`${metric}{app=`).length, 0, metric);

  await admin('PATCH /apps/noisy', { storedBytesMax: null });
  await fires();
});

test('any node lists the audit entries of all, and names a node that does not respond', async (t) => {
  const creations = async (): Promise<string[]> =>
    (await admin('GET /audit?search=createApp')).items.map(
      ({ node, resource }: Record<string, string>) => `${resource} ${node}`,
    );
  async function audit() {
    const console = testConsole('', { CALLBOARD_USER: 'admin', CALLBOARD_PASSWORD: PASSWORD });
    const server = world.cluster.servers[0] as string;
    t.is(await cli(['audit', '--json', '--count', '1000', '--server', server], testDependencies(), console), 0);
    const entries: { node: number }[] = JSON.parse(console.out());
    return { nodes: [...new Set(entries.map(({ node }) => node))].sort(), warnings: console.err() };
  }
  await until(creations, { accept: (found) => found.length === 2 });
  t.deepEqual(await creations(), ['app:noisy 3', 'app:shop 2']);
  t.deepEqual(await audit(), { nodes: [1, 2, 3], warnings: '' });

  const { quorum } = await admin('GET /cluster');
  const stopped = quorum.controller === 3 ? 2 : 3;
  await world.cluster.kill(stopped);
  for (const route of ['GET /audit', 'GET /refusals'])
    t.deepEqual((await until(() => admin(route), { accept: ({ missing }) => missing.length > 0 })).missing, [
      { node: stopped, reason: 'unreachable' },
    ]);
  t.regex((await audit()).warnings, new RegExp(`node ${stopped} are missing`));
});
