/**
 * A member of an app's team logs in through a provider, and opens every page and tab that the portal offers her.
 * With SCREENSHOTS set to a folder, each view is saved there, wide and narrow.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connect as connectAmqp } from 'amqplib';
import type { Page } from 'playwright-core';
import { apiClient, basic } from '../../support/http.ts';
import { persistent, Wire } from '../../support/mqtt-wire.ts';
import { freePort } from '../../support/node.ts';
import { startProvider } from '../../support/oidc-provider.ts';
import { needs } from '../../support/optional.ts';
import { buildPortal, openPortal } from '../../support/portal/browser.ts';
import { portOf } from '../../support/rocketmq-wire.ts';
import { type RunningNode, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = needs('chromium').serial;
const password = 'a-test-password';
const closers: (() => unknown)[] = [];
let url: string;
let node: RunningNode;
let portal: Awaited<ReturnType<typeof openPortal>>;

/** Gives the app one object of each kind, with its name in it. */
async function createApp(name: string): Promise<void> {
  const secrets = await apiClient(url, basic('admin', password))('POST /apps', { name, team: `${name}-team` });
  const headers = basic(name, secrets.password);
  const api = apiClient(url, headers);
  const topic = `${name}.orders`;
  for (const one of [topic, `${name}.packing.dlq`]) await api('POST /topics', { name: one, partitions: 1 });
  await api.send(topic, ['first', 'second']);
  await api(`POST /groups/${name}.billing/commit`, { topic, cursor: '0:1' });
  await api('POST /queues', { name: `${name}.packing`, topics: [topic] });
  await api('POST /scheduled', { topic, message: { value: 'later' }, delayMs: 3_600_000 });
  await api('POST /repeats', { topic, name: `${name}-report`, message: { value: 'again' }, everyMs: 3_600_000 });
  await fetch(`${url}/registry/subjects/${topic}-value/versions`, {
    method: 'POST',
    headers,
    body: JSON.stringify({ schema: '"string"' }),
  });

  const amqp = await connectAmqp(`amqp://${name}:${secrets.password}@127.0.0.1:${portOf(node, 'amqp')}/${name}`);
  closers.push(() => amqp.close());
  const channel = await amqp.createConfirmChannel();
  await channel.assertExchange(`${name}-events`, 'fanout');
  await channel.assertQueue(`${name}-mail`);
  await channel.bindQueue(`${name}-mail`, `${name}-events`, '');
  channel.publish(`${name}-events`, '', Buffer.from('hello'));
  await channel.waitForConfirms();

  const login = { username: name, password: Buffer.from(secrets.password) };
  const scanner = await Wire.connect(portOf(node, 'mqtt'), { ...login, ...persistent(`${name}.scanner`) });
  await scanner.subscribe(`${name}/#`);
  await scanner.disconnect();
  const till = await Wire.connect(portOf(node, 'mqtt'), { ...login, clientId: `${name}.till` });
  closers.push(() => till.socket.destroy());
  await till.publish(`${name}/open`, 'yes', { retain: true });
}

test.before(async (t) => {
  t.timeout(300_000);
  buildPortal();
  const port = await freePort();
  url = `http://127.0.0.1:${port}`;
  const provider = await startProvider(`${url}/`, { ann: ['shop-team'] });
  closers.push(provider.stop);
  node = await startNode({
    ...provider.settings,
    engine: 'memory',
    shards: 2,
    'admin.port': port,
    'admin.password': password,
    'mqtt.port': 0,
    'amqp.port': 0,
  });
  for (const name of ['payroll', 'shop']) await createApp(name);
  portal = await openPortal(url);
  closers.push(portal.close);
});

test.after.always(async () => {
  await Promise.allSettled(closers.map(async (close) => close()));
  await node?.stop();
});

async function save(page: Page, name: string): Promise<void> {
  const folder = process.env.SCREENSHOTS;
  if (folder === undefined) return;
  for (const width of [390, 1360]) {
    await page.setViewportSize({ width, height: 900 });
    await page.screenshot({ path: join(folder, `${width}-${name.replace(/\W+/g, '-')}.png`), caret: 'initial' });
  }
}

/** Text that shows her app's part. Every other view is only checked for refusals and for the other app. */
const EXPECTED: Readonly<Record<string, RegExp>> = {
  topics: /shop\.orders/,
  'topics/shop.orders/usage': /\bshop\s+producer/,
  groups: /shop\.billing/,
  queues: /shop\.packing.*shop-mail/s,
  'amqp/queues': /shop-mail/,
  'amqp/exchanges': /shop-events/,
  'amqp/bindings': /shop-events.*shop-mail/s,
  'dead-letters': /shop\.packing/,
  'scheduled/delayed': /shop\.orders/,
  'scheduled/repeating': /shop-report/,
  archive: /No archived topics that you may see/,
  schemas: /shop\.orders-value/,
  apps: /\bshop\b/,
  'apps/shop/totals': /Totals \(UTC\)/,
  usage: /\bshop\b/,
  'clients/connections': /shop\.till/,
  'clients/mqtt-sessions': /shop\.scanner\s+offline\s+shop/,
  'clients/retained-messages': /shop\/open/,
};

const DETAILS = [
  'topics/shop.orders',
  'groups/shop.billing',
  'queues/shop.packing',
  `amqp/${encodeURIComponent('queue/shop/shop-mail')}`,
  `amqp/${encodeURIComponent('exchange/shop/shop-events')}`,
  'dead-letters/shop.packing',
  'schemas/shop.orders-value',
  'apps/shop',
];

test("a team member meets no refusal in her menu, and sees her app's objects but none of another app", async (t) => {
  t.timeout(600_000);
  const { page, visit, problems } = portal;
  await page.goto('/');
  await page.getByRole('button', { name: 'Log in with single sign-on' }).click();
  await page.getByLabel('Account').fill('ann');
  await page.keyboard.press('Enter');
  await page.getByRole('navigation', { name: 'Main' }).waitFor();
  // The requests to the provider have counted as problems, because they go to another server.
  problems.length = 0;
  const failures: string[] = [];
  const inspected: Promise<unknown>[] = [];
  let pending = 0;
  page.on('request', (request) => {
    pending++;
    const inspect = async (): Promise<void> => {
      const response = await request.response();
      // A page aborts its reads when it is left.
      const text = (await response?.text().catch(() => '')) ?? '';
      const status = response?.status() ?? 0;
      if ((status >= 400 && status !== 404) || text.includes('payroll')) failures.push(`${request.url()}: ${text}`);
    };
    inspected.push(inspect().finally(() => pending--));
  });

  const pathsIn = (navigation: string): Promise<string[]> =>
    page
      .locator(`nav[aria-label=${navigation}] a`)
      .evaluateAll((links) => links.map((link) => link.getAttribute('href')?.slice('#/'.length) ?? ''));
  const seen = new Set<string>();
  async function check(path: string, isTab = false): Promise<void> {
    await visit(path);
    if (isTab) await page.locator(`main [aria-current=page][href="#/${path}"]`).waitFor();
    await page.locator('main h1:not(.stand-in)').waitFor();
    await until(() => pending === 0);
    const main = page.locator('main');
    await until(`${path} shows ${EXPECTED[path]}`, async () => EXPECTED[path]?.test(await main.innerText()) ?? true);
    t.deepEqual(await page.getByRole('alert').allInnerTexts(), [], path);
    seen.add(path);
    await save(page, path);
  }

  const menu = await pathsIn('Main');
  t.is(await page.locator('aside [aria-current=page]').getAttribute('href'), `#/${menu[0]}`);
  for (const path of [...menu, ...DETAILS]) {
    await check(path);
    for (const tab of await pathsIn('Sections')) await check(tab, true);
  }
  await Promise.all(inspected);
  t.deepEqual(
    Object.keys(EXPECTED).filter((path) => !seen.has(path)),
    [],
  );
  t.deepEqual([...failures, ...problems], []);
  page.removeAllListeners('request');

  for (const [path, row] of [
    ['clients/mqtt-sessions', 'shop.scanner'],
    ['clients/retained-messages', 'shop/open'],
  ] as const) {
    await visit(path);
    await page.getByRole('row', { name: row }).getByRole('button', { name: 'Delete' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
    await page.getByRole('row', { name: row }).waitFor({ state: 'detached' });
  }
});

test('an administrator sees her login, the apps among the users, and the queues of all virtual hosts', async (t) => {
  t.timeout(300_000);
  const { page, visit, logIn } = portal;
  await page.evaluate('sessionStorage.clear()');
  await page.goto('about:blank');
  await logIn('admin', password);
  for (const [path, expected] of Object.entries({
    'access/logins': /sso:ann\s+single sign-on\s+\S*shop-team/,
    'access/users': /payroll\s+app/,
    queues: /payroll-mail.*shop-mail/s,
    amqp: /payroll-mail\s+payroll\s+1.*shop-mail\s+shop\s+1/s,
    'clients/mqtt-sessions?sort=-queued': /payroll\.scanner\s+offline\s+payroll/,
    topics: /amqp\.shop/,
  })) {
    await visit(path);
    await until(`${path} shows ${expected}`, async () => expected.test(await page.locator('main').innerText()));
    await save(page, `admin ${path}`);
  }
  await page.getByLabel("Hide the broker's own").check();
  await page.getByRole('link', { name: 'amqp.shop' }).waitFor({ state: 'detached' });
  t.is(await page.getByRole('link', { name: 'shop.orders' }).count(), 1);
});

test("the administrator sees the apps' totals by day, and downloads them", async (t) => {
  const { page, visit, logIn } = portal;
  await page.goto('/');
  await page.context().clearCookies();
  await page.evaluate('sessionStorage.clear()');
  await page.goto('about:blank');
  await logIn('admin', password);
  await until(async () => (await apiClient(url, basic('admin', password))('GET /app-usage')).items[1]?.messagesIn);
  await visit('apps');
  await page.getByLabel('Period').selectOption('day');
  await page
    .getByRole('cell', { name: /^\d{4}-\d\d-\d\d$/ })
    .first()
    .waitFor();
  await save(page, 'app totals');
  const download = page.waitForEvent('download');
  await page.getByRole('button', { name: 'Download CSV' }).click();
  const csv = await readFile(await (await download).path(), 'utf8');
  t.regex(csv, /^period,app,.*\r\n[\d-]{10},payroll,false,[1-9].*\r\n[\d-]{10},shop,false,[1-9]/);
});
