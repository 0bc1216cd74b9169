/** Saves a picture of each portal page, wide and narrow, from a local cluster with generated traffic. Arguments: a folder, then optional pages. */
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { type Client, connect, type JobOptions } from '../../../src/client/index.ts';
import { startCluster } from '../../../src/testing/index.ts';
import { type ApiClient, apiClient, basic } from '../http.ts';
import { freePort } from '../node.ts';
import { root } from '../source.ts';
import { until } from '../until.ts';
import { buildPortal, openPortal } from './browser.ts';

const PAGES =
  `topics topics/orders topics/emails/trace?key=order-0 topics/orders/partitions topics/orders/consumers topics/orders/settings
  topics/orders/schema topics/orders/access groups groups/analytics groups/billing/members queues queues/mailer
  queues/mails?state=running queues/mails?state=failed queues/mails?state=completed queues/mails?state=failed&id=welcome-3
  amqp dead-letters dead-letters/mailer scheduled archive schemas schemas/orders-value connectors clients clients/mqtt-sessions cluster actors
  mirrors alerts alerts/history access access/rules access/bans access/audit-log plugins settings overview`.split(
    /\s+/,
  );
const PASSWORD = 'screenshots-only';
const WIDE = { width: 1360, height: 900 };
const NARROW = { width: 390, height: 900 };
const RATES = { clickstream: 150, orders: 60, payments: 25 };
const [folder = 'data/screenshots', ...chosen] = process.argv.slice(2);

const order = (id: number) => ({
  key: `order-${id}`,
  value: JSON.stringify({ id, status: id % 3 ? 'paid' : 'shipped', total: (id % 9_000) / 10, currency: 'EUR' }),
});

async function populate(api: ApiClient, client: Client): Promise<void> {
  for (const name of [...Object.keys(RATES), 'emails']) await api('POST /topics', { name, partitions: 3 });
  await api('POST /topics', { name: 'inventory', settings: { cleanup: 'compact' } });
  await api('POST /groups/analytics/commit', { topic: 'payments', cursor: '0:0,1:0,2:0' });
  await api('PUT /alerts/rules/analytics-lag', { measure: 'lagMessages', subject: 'analytics', above: 100, forMs: 0 });
  await api('POST /users', { name: 'billing', password: PASSWORD });
  await api('POST /acls', { user: 'billing', action: 'read', type: 'topic', name: 'orders' });
  for (const id of [1, 2, 3]) await api('POST /scheduled', { topic: 'emails', message: order(id), delayMs: id * 2e6 });
  const schema = JSON.stringify({ type: 'record', name: 'Order', fields: [{ name: 'id', type: 'long' }] });
  await api('POST /../../registry/subjects/orders-value/versions', { schema });
  await api('POST /topics/emails/messages', { messages: Array.from({ length: 200 }, (_, id) => order(id)) });
  const queue = client.queue({ queue: 'mailer', topics: ['emails'] });
  for await (const message of queue) {
    await message.reject('mailbox unavailable');
    if (String(message.key) === 'order-0') break;
  }
  await queue.close();
  await api('POST /groups/archiver/commit', { topic: 'emails', cursor: '0:9,1:9,2:9' });
}

/** Leaves jobs in every state. Two of them run until the client closes. */
async function addJobs(client: Client): Promise<void> {
  const mails = client.jobs<Record<string, (data: { user: number; to: string }) => unknown>>('mails', { onError() {} });
  const add = (name: string, user: number, options: JobOptions = {}) =>
    mails.add(name, { user, to: `user${user}@example.com` }, { id: `${name}-${user}`, ...options });
  for (let user = 1; user <= 24; user++) await add('welcome', user, { attempts: 2, backoff: user < 20 ? 100 : '1h' });
  for (const user of [1, 2, 3]) await add('reminder', user, { delayMs: '1d' });
  await mails.cancel('reminder-3');
  void mails.work(
    {
      async welcome({ data, log, progress }) {
        log(`Rendered the template for user ${data.user}`);
        progress(50);
        log('Connecting to smtp.example.com');
        await setTimeout(40);
        if (data.user % 3 > 0) return { accepted: [data.to] };
        const error = new Error(`451 4.7.1 <${data.to}>: greylisted, try again later`);
        // The picture should not depend on where the repository is.
        error.stack = `${error}\n    at sendMail (/app/src/smtp.ts:48:11)\n    at async welcome (/app/src/mails.ts:17:5)`;
        throw error;
      },
      async digest({ data, progress, signal }) {
        progress(35 * data.user);
        await once(signal, 'abort');
      },
    },
    { concurrency: 2 },
  );
  await until(async () => (await mails.counts()).failed === 6);
  for (let user = 1; user <= 9; user++) await add('digest', user);
}

async function produce(client: Client, signal: AbortSignal): Promise<void> {
  const producer = client.producer();
  for (let id = 10_000; !signal.aborted; ) {
    const load = 1 + 0.3 * Math.sin(Date.now() / 7_000);
    const messages = Object.entries(RATES).flatMap(([topic, rate]) =>
      Array.from({ length: rate * load }, () => ({ topic, ...order(id++), headers: { source: 'web' } })),
    );
    await Promise.all([producer.sendBatch(messages), setTimeout(400)]);
  }
}

buildPortal();
await using cleanup = new AsyncDisposableStack();
const cluster = await startCluster({
  settings: {
    'auth.enabled': true,
    'admin.password': PASSWORD,
    'alerts.intervalMs': 3_000,
    'cluster.failureTimeoutMs': 20_000,
    'mqtt.port': 0,
    plugins: join(root, 'docs/examples/plugins/redact.ts'),
    connectors: JSON.stringify({
      'large-orders': { from: { topic: 'orders' }, where: '$.total > 100', to: { topic: 'large-orders' } },
      'payments-hook': { from: { topic: 'payments' }, to: { http: `http://127.0.0.1:${await freePort()}/` } },
    }),
  },
});
cleanup.defer(() => cluster.stop());
let api = apiClient(cluster.node(1).adminUrl, basic('admin', PASSWORD));
await until('the first account', () => api('GET /login'), { retryErrors: true });
api = apiClient(cluster.node((await api('GET /cluster')).quorum.controller).adminUrl, basic('admin', PASSWORD));
const client = cleanup.use(
  await connect({ servers: cluster.servers, clientId: 'shop', user: 'admin', password: PASSWORD }),
);
await populate(api, client);
await addJobs(client);
const stopping = new AbortController();
const traffic = Promise.allSettled([
  produce(client, stopping.signal),
  client.consumer({ group: 'billing', topics: ['orders', 'payments'] }).run(() => {}, { signal: stopping.signal }),
]);
cleanup.defer(async () => {
  stopping.abort();
  await traffic;
});
const chartsFilled = setTimeout(65_000, null, { ref: false });

const { page, problems, logIn, visit, close } = await openPortal(api.url);
cleanup.defer(close);
const save = (name: string) =>
  page.screenshot({ path: join(folder, `${name.replace(/\W/g, '-')}.png`), caret: 'initial' });
await logIn('admin', PASSWORD);
for (const path of chosen.length > 0 ? chosen : PAGES) {
  if (path === 'overview') await chartsFilled;
  await visit(path);
  if (path === 'topics/orders') await page.getByLabel('Details').nth(2).click();
  if (path === 'connectors') await page.getByLabel('Details').nth(1).click();
  await setTimeout(300);
  await save(path);
  await page.setViewportSize(NARROW);
  await save(`narrow/${path}`);
  await page.setViewportSize(WIDE);
}
await page.getByTitle('Switch between light and dark').click();
await save('dark');
await visit('groups/analytics');
await page.getByRole('button', { name: 'Reset offsets' }).click();
await page.getByLabel('Reset to').selectOption('end');
await page.getByRole('button', { name: 'Preview' }).click();
await page.getByText('Effect').waitFor();
await save('dialog');
await page.keyboard.press('Escape');
await page.setViewportSize(NARROW);
await page.getByRole('button', { name: /Menu/ }).click();
await save('narrow/menu');
await page.getByTitle('Log out').click();
await page.getByLabel('Password').waitFor();
await save('login');
if (problems.length > 0) throw new Error(problems.join('\n'));
