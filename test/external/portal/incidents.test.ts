/** An operator goes from an incident to its repair in the browser alone. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import anyTest from 'ava';
import { type Client, connect, UnrecoverableError } from '../../../src/client/index.ts';
import { changesOf, textsOf } from '../../../src/portal/messages/edit.ts';
import { apiClient, basic } from '../../support/http.ts';
import { needs } from '../../support/optional.ts';
import { buildPortal, openPortal } from '../../support/portal/browser.ts';
import { type RunningNode, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

anyTest('the form changes only the parts that were edited, and keeps the headers that it cannot show', (t) => {
  const hidden = { key: 'signature', value: 'AAE=', valueEncoding: 'base64' } as const;
  const message = { key: null, value: 'one\r\ntwo', headers: [{ key: 'a', value: '1' }, hidden] };
  const texts = textsOf(message);
  t.deepEqual(changesOf(message, texts), {});
  t.deepEqual(changesOf(message, { ...texts, headers: 'a=2\nb==' }), {
    headers: [{ key: 'a', value: '2' }, hidden, { key: 'b', value: '=' }],
  });
  t.throws(() => changesOf(message, { ...texts, value: '{"a":1}' }), { message: /must be given as base64/ });
});

const test = needs('chromium').serial;
const password = 'a-test-password';
const markup = '<img src=x onerror=alert(1)>';
const received: string[] = [];
const webhook = createServer(async (request, response) => {
  const body = await text(request);
  if (!body.includes('poison')) received.push(body);
  response.writeHead(body.includes('poison') ? 500 : 200).end(markup);
});
let node: RunningNode;
let client: Client;
let api: ReturnType<typeof apiClient>;
let portal: Awaited<ReturnType<typeof openPortal>>;

test.before(async () => {
  buildPortal();
  await once(webhook.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(webhook.address() as AddressInfo).port}/`;
  node = await startNode({
    engine: 'memory',
    'topics.partitions': 1,
    'log.level': 'error',
    'auth.enabled': true,
    'admin.password': password,
    connectors: { crm: { from: { topic: 'signups' }, to: { http: { url } } } },
  });
  api = apiClient(`http://127.0.0.1:${node.admin.port}`, basic('admin', password));
  client = await connect({ servers: [`${node.native.host}:${node.native.port}`], user: 'admin', password });
  portal = await openPortal(api.url);
  await portal.logIn('admin', password);
});
test.after.always(async () => {
  await portal?.close();
  await client?.close();
  await node?.stop();
  webhook.close();
});

const button = (name: string) => portal.page.getByRole('button', { name, exact: true }).first();
const dialog = () => portal.page.getByRole('dialog');
const submit = () => dialog().locator('[type=submit]').click();
const closed = () => dialog().waitFor({ state: 'detached' });

test('the message at which a group has stopped is opened, sent again with a change, and skipped', async (t) => {
  const { page, visit } = portal;
  await api('POST /topics', { name: 'orders' });
  const key = Buffer.of(255, 0);
  await api.send('orders', ['first']);
  await client.producer().send({ topic: 'orders', key, value: '{"id":12345678901234567891,"qty":-1}' });
  await api('POST /groups/billing/commit', { topic: 'orders', cursor: '0:1' });
  const consumer = client.consumer({ group: 'billing', topics: ['orders'] });
  await consumer[Symbol.asyncIterator]().next();
  await visit('groups/billing');
  await page.getByText('admin at 127.0.0.1').waitFor();
  await button('Skip message').click();
  await submit();
  await dialog().getByRole('alert').getByText('only while it has none').waitFor();
  await page.keyboard.press('Escape');
  await consumer.close();

  await page.getByTitle('Show the message at this offset').click();
  await button('Details').click();
  await button('Send again').click();
  await dialog().getByLabel('Value').fill('{"id":12345678901234567891,"qty":1}');
  await submit();
  await closed();
  t.like((await api('GET /topics/orders/messages?offset=2')).items, [
    { key: key.toString('base64'), value: '{"id":12345678901234567891,"qty":1}' },
  ]);

  await visit('groups/billing');
  await button('Skip message').click();
  await submit();
  await dialog().getByText('"qty":-1').waitFor();
  await submit();
  await closed();
  t.like(await api('GET /groups/billing'), { partitions: [{ committed: 2 }] });
});

test('the login is accessible, and text cannot turn a sentence of the portal around', async (t) => {
  const stranger = await openPortal(api.url);
  t.teardown(stranger.close);
  await stranger.page.goto('/');
  await stranger.page.getByLabel('Password').waitFor();
  t.deepEqual(await stranger.accessibilityProblems(), []);
  await api('POST /topics', { name: 'turned' });
  await client.producer().send({ topic: 'turned', value: 'left\u202eright' });
  await portal.visit('topics/turned');
  await t.notThrowsAsync(portal.page.getByText('left\\u202eright').first().waitFor());
});

test("a webhook's poison message is set aside and corrected, its rule is tested, and its topic replayed", async (t) => {
  const { page, visit } = portal;
  await api('POST /topics', { name: 'signups' });
  await api.send('signups', [{ name: 'ada' }, { name: 'poison' }, { name: 'eve' }]);
  await visit('connectors');
  await page.getByText('retrying', { exact: true }).waitFor();
  await page.getByRole('link', { name: 'crm' }).click();
  await button('Set aside').click();
  await submit();
  await dialog().getByText('will be searched').waitFor();
  await submit();
  await dialog().getByText('Offset 1 of signups, partition 0 is now a dead letter').waitFor();
  await button('Close').click();
  await page.getByText('has dead letters').waitFor();

  await visit('connectors/crm/test');
  await page.getByLabel('Where').fill("$.name = 'ada'");
  await button('Run test').click();
  await page.getByText('passed').waitFor();
  t.is(await page.getByText('filtered', { exact: true }).count(), 2);

  await visit('connectors');
  await page.getByRole('link', { name: '1', exact: true }).click();
  await button('Send again').click();
  await dialog().getByLabel('Value').fill('{"name":"bob"}');
  await submit();
  await page.getByText('No unresolved dead letters').waitFor();
  await until(() => received.some((body) => body.includes('bob')));

  await visit('connectors/crm');
  await button('Replay').click();
  await dialog().getByText('For connector crm').waitFor();
  await submit();
  await closed();
  await page.getByText('retrying', { exact: true }).waitFor();
  t.is(await page.locator('main img').count(), 0);
});

test('dead letters are counted by cause, all are downloaded, and one cause is redriven', async (t) => {
  const { page, visit } = portal;
  for (const name of ['mail', 'mail.dlq']) await api('POST /topics', { name });
  await api('POST /queues', { name: 'mail', topics: ['mail'] });
  const errorOf = (index: number): string =>
    index % 4 === 0
      ? markup
      : `row ${index} was refused, because the table public.customer_addresses has no column "country_code", and unknown fields are not ignored`;
  await client.producer().sendBatch(
    Array.from({ length: 1_200 }, (_, index) => ({
      topic: 'mail.dlq',
      key: `customer-${index}`,
      value: JSON.stringify({ index, country_code: 'SE' }),
      headers: { 'dlq.reason': 'rejected', 'dlq.error': errorOf(index) },
    })),
  );
  await visit('dead-letters/mail');
  await page.getByText('1,200 in total').waitFor();
  const [download] = await Promise.all([page.waitForEvent('download'), button('Download all').click()]);
  t.is((await text(await download.createReadStream())).trimEnd().split('\n').length, 1_200);
  await page.getByRole('link', { name: 'row # was refused' }).click();
  await page.getByText('900 found').waitFor();
  await button('Redrive').click();
  await submit();
  await page.getByText('900 messages redriven').waitFor();
  t.like(await api('GET /dead-letters/mail/causes'), { count: 300 });
  t.is(await page.locator('main img').count(), 0);
});

test('a failed job runs again with corrected data', async (t) => {
  const { visit, problems } = portal;
  const jobs = client.jobs<{ send: (data: { to: string }) => string }>('invoices', { onError() {} });
  void jobs.work({
    send: ({ data }) => {
      if (!data.to.includes('@')) throw new UnrecoverableError(`${data.to} is not an address${'\nat all'.repeat(40)}`);
      return data.to;
    },
  });
  await jobs.add('send', { to: 'ada' }, { id: 'first' });
  await visit('queues/invoices?state=failed&id=first');
  await portal.page.getByText('Attempt 1 failed').waitFor();
  t.deepEqual(await portal.accessibilityProblems(), []);
  await visit('groups/unknown');
  await portal.page.getByRole('alert').waitFor();
  t.deepEqual(await portal.accessibilityProblems(), []);
  problems.length = 0;
  await visit('queues/invoices?state=failed');
  await button('Send again').click();
  await dialog().getByLabel('Data').fill('{"to":"ada@example.com"}');
  await submit();
  await closed();
  const done = await until(() => api('GET /queues/invoices/message?id=first'), {
    accept: ({ state }) => state === 'completed',
    retryErrors: true,
  });
  t.like(done, { job: { name: 'send', result: 'ada@example.com' } });
  t.like(await api('GET /queues/invoices/counts'), { failed: 0, completed: 1 });
  t.deepEqual(problems, []);
});
