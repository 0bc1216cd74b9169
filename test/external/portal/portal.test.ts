/** The portal of a real node. The browser tests need Chromium. */

import { dirname } from 'node:path';
import { text } from 'node:stream/consumers';
import anyTest from 'ava';
import fc from 'fast-check';
import { connect, UnrecoverableError } from '../../../src/client/index.ts';
import { webPathOf } from '../../../src/model/manual/manual.ts';
import { sectionOfPage } from '../../../src/portal/help.ts';
import { indentJson } from '../../../src/portal/messages/decode.ts';
import { open, subscribe } from '../../support/amqp/harness.ts';
import { apiClient, basic } from '../../support/http.ts';
import { persistent, Wire } from '../../support/mqtt-wire.ts';
import { startFolder } from '../../support/object-stores.ts';
import { needs } from '../../support/optional.ts';
import { example } from '../../support/plugins.ts';
import { buildPortal, openPortal } from '../../support/portal/browser.ts';
import { portOf } from '../../support/rocketmq-wire.ts';
import { seedOf } from '../../support/seeds.ts';
import { type RunningNode, startCluster, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const password = 'a-test-password';
let store: Awaited<ReturnType<typeof startFolder>>;
let node: RunningNode;
let api: ReturnType<typeof apiClient>;
test.before(async () => {
  buildPortal();
  store = await startFolder();
  node = await startNode({
    ...store.settings,
    engine: 'memory',
    'mqtt.port': 0,
    'amqp.port': 0,
    'auth.enabled': true,
    'admin.password': password,
    'alerts.intervalMs': 1_000,
    'plugin.folder': dirname(example('devices')),
  });
  api = apiClient(`http://127.0.0.1:${node.admin.port}`, basic('admin', password));
});

test('the portal is served in less than 150 kB', async (t) => {
  const assets = (await (await fetch(api.url)).text()).match(/\/assets\/[^"]+/g) ?? [];
  const responses = await Promise.all(assets.map((path) => fetch(api.url + path, { method: 'HEAD' })));
  t.true(responses.length > 1 && responses.every(({ ok }) => ok));
  t.true(responses.reduce((sum, { headers }) => sum + Number(headers.get('content-length') ?? Infinity), 0) < 150_000);
  t.is((await fetch(`${api.url}/assets/..%2F..%2Fbuild.js`)).status, 404);
});

anyTest('indenting JSON changes only white space', (t) => {
  fc.assert(
    fc.property(
      fc.jsonValue({ maxDepth: 5 }),
      (value) => indentJson(JSON.stringify(value)) === JSON.stringify(value, null, 2),
    ),
    { seed: seedOf(1) },
  );
  t.is(indentJson('[ 12345678901234567891 ]'), '[\n  12345678901234567891\n]');
});

const inBrowser = needs('chromium').serial;
let portal: Awaited<ReturnType<typeof openPortal>>;
inBrowser.before(async () => {
  portal = await openPortal(api.url);
  await portal.logIn('admin', password);
});
inBrowser.after.always(() => portal?.close());
test.after.always(() => node.stop().finally(store.stop));

const button = (name: string) => portal.page.getByRole('button', { name, exact: true });
const submitButton = () => portal.page.locator('dialog [type=submit]');
/** Opens a dialog, fills the fields whose labels start with the given words, and submits it. A new name is confirmed. */
async function act(name: string, fields: Record<string, string>, hasNewName = false): Promise<void> {
  const dialog = portal.page.getByRole('dialog');
  await button(name).first().click();
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(new RegExp(`^${label}`)).fill(value);
  await submitButton().click();
  if (hasNewName) await button(`${name} anyway`).click();
  await dialog.waitFor({ state: 'detached' });
}

inBrowser('every page of a new node opens without an error', async (t) => {
  const { page, visit, problems } = portal;
  for (const link of await page.locator('aside nav a').all()) {
    const path = String(await link.getAttribute('href')).slice(2);
    await visit(path);
    t.deepEqual(await page.locator('[role=alert]').allTextContents(), [], path);
    const help = page.getByRole('link', { name: 'Help', exact: true });
    t.is(await help.getAttribute('href'), webPathOf(sectionOfPage(path)), path);
  }
  await visit('access/bans');
  await page.locator('.page-header a[href="docs/guides/security.html#bans"]').waitFor();
  t.is(await page.getByRole('link', { name: 'Manual', exact: true }).getAttribute('href'), 'docs/');
  t.deepEqual(problems, []);
});

inBrowser('an error links to the section of its code and to one that it cites, and to nothing else', async (t) => {
  const { page, visit } = portal;
  await visit(`topics/${encodeURIComponent('docs/guides/tls.md //a/docs/guides/b.md')}`);
  await page.getByRole('alert').waitFor();
  const links = await page.getByRole('alert').getByRole('link').all();
  t.deepEqual(await Promise.all(links.map((link) => link.getAttribute('href'))), [
    'docs/guides/tls.html',
    'docs/reference/limits.html#topics-and-the-cluster',
  ]);
});

inBrowser('an operator finds and deletes an MQTT session and a retained message', async (t) => {
  const { page, visit } = portal;
  const port = node.listeners?.find(({ name }) => name === 'mqtt')?.port as number;
  const wire = await Wire.connect(port, {
    ...persistent('<i>lamp</i>'),
    username: 'admin',
    password: Buffer.from(password),
  });
  for (const name of ['home/lamp', 'shed/pump']) await wire.publish(name, '<b>on</b>', { retain: true });
  await wire.subscribe('commands/lamp');
  await visit('clients/mqtt-sessions');
  await page.getByLabel('Search sessions').fill('commands');
  await page.getByText('<i>lamp</i>').click();
  await page.getByText('commands/lamp').waitFor();
  await act('Delete', {});
  t.is(await wire.closed(), 0x98);
  await visit('clients/retained-messages');
  await page.getByText('shed/pump').waitFor();
  await page.getByLabel('Topic filter').fill('home/#');
  await page.getByText('shed/pump').waitFor({ state: 'detached' });
  await page.getByText('<b>on</b>').waitFor();
  await act('Delete', {});
  t.like(await api('GET /mqtt/retained'), { total: 1, items: [{ name: 'shed/pump' }] });
});

inBrowser('an operator publishes to an AMQP exchange, then peeks at, purges and deletes its queue', async (t) => {
  const { page, visit } = portal;
  const port = node.listeners?.find(({ name }) => name === 'amqp')?.port as number;
  const { channel } = await open(t, port, { username: 'admin', password });
  const queue = '<i>jobs</i>/100%';
  await channel.assertQueue(queue);
  await channel.bindQueue(queue, 'amq.topic', 'jobs.#');
  await visit('amqp/exchanges');
  await page.getByRole('link', { name: 'amq.topic' }).click();
  await act('Publish', { 'Routing key': 'jobs.new', Payload: '<b>work</b>' });
  await page.getByRole('link', { name: queue }).click();
  await page.getByRole('link', { name: 'Messages', exact: true }).click();
  await act('Peek', {});
  await page.getByText('<b>work</b>').waitFor();
  t.is((await channel.checkQueue(queue)).messageCount, 1);
  await button('Purge').click();
  await page.getByRole('dialog').getByText(`For AMQP queue ${queue}: 1 message dropped.`).waitFor();
  await button('Cancel').click();
  t.is((await channel.checkQueue(queue)).messageCount, 1);
  await act('Purge', { Type: queue });
  t.is((await channel.checkQueue(queue)).messageCount, 0);
  const consumer = await subscribe(channel, queue);
  await page.getByRole('link', { name: 'Consumers', exact: true }).click();
  await page.getByText(consumer.consumerTag).waitFor();
  await act('Delete queue', { Type: queue });
  t.falsy(await consumer.next());
});

inBrowser('an operator finds a message by its key', async (t) => {
  const { page, visit } = portal;
  await api('POST /topics/keyed/messages', {
    messages: ['A-1', 'A-17'].map((key) => ({ key, value: `order ${key}` })),
  });
  await visit('topics/keyed/find');
  await page.getByLabel('Key', { exact: true }).fill('A-17');
  await button('Find').click();
  await page.getByText('order A-17').waitFor();
  t.is(await page.locator('tbody tr').count(), 1);
  await api('DELETE /topics/keyed');
});

inBrowser("an operator creates a topic, sends and finds a message, and resets a group's lag", async (t) => {
  const { page, visit, problems } = portal;
  const markup = '<img src="x"> a needle';
  await visit('topics');
  await act('Create topic', { Name: 'orders', Partitions: '1' });
  await act('Send message', { Value: markup, Headers: 'source=portal' });
  await api.send('orders', Array(99).fill('hay'));
  await page.keyboard.press('/');
  await page.keyboard.type('NEEDLE');
  await page.getByText('1 message found in 100').waitFor();
  await button('Details').press('Enter');
  t.is(await page.locator('.message pre').textContent(), markup);
  t.is(await page.locator('img').count(), 0);
  const [download] = await Promise.all([page.waitForEvent('download'), button('Download 1').click()]);
  t.like(JSON.parse(await text(await download.createReadStream())), {
    value: markup,
    headers: [{ key: 'source', value: 'portal' }],
  });

  const lagIs = (lag: number) => page.locator('.legend').getByText(String(lag), { exact: true }).waitFor();
  await api('POST /groups/billing/commit', { topic: 'orders', cursor: '0:40' });
  await visit('groups');
  await page.getByRole('link', { name: 'billing' }).click();
  await lagIs(60);
  await api.send('orders', ['more']);
  await lagIs(61);
  await visit('topics/orders/consumers');
  await page.getByRole('cell', { name: 'group billing' }).waitFor();
  await button('Delete topic').click();
  await page.getByText('For group billing: 61 messages dropped.').waitFor();
  await page.keyboard.press('Escape');
  await visit('topics/orders/settings');
  await page
    .getByRole('row', { name: /^retentionMs/ })
    .getByRole('button', { name: 'Edit' })
    .click();
  await page.getByLabel('Value').fill('0');
  await page.getByText('Deletes 101 messages.').waitFor();
  await page.keyboard.press('Escape');
  await visit('groups/billing');
  await button('Reset offsets').click();
  await page.getByLabel('Reset to').selectOption('end');
  await button('Preview').click();
  await page.getByText('skips 61').waitFor();
  t.like(await api('GET /groups/billing'), { partitions: [{ committed: 40 }] });
  await submitButton().click();
  await lagIs(0);

  await button('Delete group').click();
  t.true(await submitButton().isDisabled());
  await page.keyboard.press('Escape');
  await act('Delete group', { Type: 'billing' });
  t.like(await api('GET /groups'), { total: 0 });
  t.deepEqual(problems, []);
});

inBrowser('an operator finds an archived message, restores it, and deletes the archive', async (t) => {
  const { page, visit, problems } = portal;
  await api('POST /topics', { name: 'kept', partitions: 1, settings: { engine: 'local', archive: true } });
  await api('POST /topics/kept/messages', {
    messages: ['A-1', 'A-17'].map((key) => ({
      key,
      value: `order ${key}`,
      headers: [{ key: 'message-id', value: `id-${key}` }],
    })),
  });
  await until('the upload', async () => (await api('GET /archives/kept/messages')).items.length === 2, {
    retryErrors: true,
  });
  await visit('archive');
  await page.getByRole('link', { name: 'kept' }).click();
  await page.getByLabel('Message id').fill('id-A-1');
  await page.getByText('1 message', { exact: true }).waitFor();
  await page.getByLabel('Message id').fill('');
  await page.getByText('2 messages', { exact: true }).waitFor();
  await page.getByLabel('Exact key').fill('A-17');
  await page.getByText('1 message', { exact: true }).waitFor();
  await act('Restore', { Publish: 'replay' }, true);
  t.like(await api('GET /topics/replay/messages'), { items: [{ value: 'order A-17' }, undefined] });
  await act('Delete archive', { Type: 'kept' });
  t.deepEqual((await api('GET /archives/kept/messages')).items, []);
  t.deepEqual(problems, []);
});

inBrowser('the forms for schemas, queues, delays, alerts and rights take effect', async (t) => {
  const { page, visit, problems } = portal;
  const forms: [page: string, action: string, fields: Record<string, string>, route: string, expected: object][] = [
    ['queues', 'Create queue', { Name: 'work', Topics: 'jobs' }, 'queues/work', { topics: ['jobs'] }],
    ['queues/work/settings', 'Edit', { Value: '2m' }, 'queues/work', { settings: { leaseMs: 120_000 } }],
    ['scheduled', 'Schedule message', { Topic: 'jobs', Value: 'x' }, 'scheduled', { total: 1 }],
    [
      'scheduled/repeating',
      'Add repeating message',
      { Topic: 'jobs', Name: 'rare', Cron: '@yearly', Value: 'x' },
      'repeats',
      { total: 1 },
    ],
    ['queues/work/repeating', 'Edit', { Cron: '@monthly' }, 'repeats', { items: [{ cron: '@monthly', value: 'x' }] }],
    ['scheduled/repeating', 'Remove', {}, 'repeats', { total: 0 }],
    ['alerts', 'Create rule', { Name: 'mine', Fires: '7' }, 'alerts/rules?search=mine', { items: [{ above: 7 }] }],
    [
      'access/rules',
      'Add rule',
      { User: 'app', 'Resource name': 'job*' },
      'acls',
      { items: [{ name: 'job', prefix: true }] },
    ],
    ['schemas', 'Register schema', { Subject: 'count', Definition: '"int"' }, 'schemas', { items: [{ id: 1 }] }],
    [
      'topics/jobs/schema',
      'Bind subjects',
      { 'Subjects for values': 'count' },
      'topics/jobs/schema',
      { value: ['count'] },
    ],
  ];
  for (const [path, action, fields, route, expected] of forms) {
    await visit(path);
    await act(action, fields, ['Create queue', 'Add rule'].includes(action));
    t.like(await api(`GET /${route}`), expected);
  }
  await api('POST /topics/jobs/messages', {
    messages: [{ value: Buffer.of(0, 0, 0, 0, 1, 84).toString('base64'), valueEncoding: 'base64' }],
  });
  await visit('topics/jobs');
  await button('Details').first().click();
  await page.locator('.message').getByText('42', { exact: true }).waitFor();
  t.deepEqual(problems, []);
});

inBrowser('an operator traces a message that a group has read and a queue has dead-lettered', async (t) => {
  const { page, visit, problems } = portal;
  await api('POST /topics', { name: 'traced', partitions: 1 });
  await api('POST /topics/traced/messages', { messages: [{ key: 'A-17', value: 'order' }] });
  await api('POST /groups/reporting/commit', { topic: 'traced', cursor: '0:1' });
  await using client = await connect({ server: node.native, user: 'admin', password });
  const [message] = await client.queue({ queue: 'mailer', topics: 'traced' }).receive();
  await message?.reject('<b>no mailbox</b>');
  await visit('topics/traced/trace');
  await page.getByLabel('Key', { exact: true }).fill('A-17');
  await button('Trace').click();
  await page.getByRole('link', { name: 'copy in mailer.dlq' }).waitFor();
  const rows = await page.locator('tbody tr').allTextContents();
  t.regex(String(rows[0]), /^reportingacknowledgedgroup/);
  t.regex(String(rows[1]), /^mailerdead-letteredqueue.*<b>no mailbox<\/b>/);
  await page.getByRole('link', { name: 'copy in mailer.dlq' }).click();
  await page.getByRole('heading', { name: 'mailer.dlq' }).waitFor();
  await page.getByText('Partition 0, offset 0').waitFor();
  t.deepEqual(problems, []);
});

const stateTab = (name: string) =>
  portal.page.getByRole('navigation', { name: 'States' }).getByRole('link', { name, exact: true });
const section = (name: string) => portal.page.getByRole('region', { name });
const connectAsAdmin = () => connect({ server: node.native, user: 'admin', password, clientId: 'mail-worker' });

inBrowser('an operator finds a failed job, reads its stack and retries it, and markup stays text', async (t) => {
  const { page, visit, problems } = portal;
  const markup = (place: string) => `<img src=x onerror=alert(1)><b>${place}</b>`;
  const id = `../${markup('id')}?a=%2F&b#c`;
  await using client = await connectAsAdmin();
  const jobs = client.jobs('mails', { onError() {} });
  let isBroken = true;
  void jobs.work(function sendMail({ attempt, log, progress }) {
    log(markup(`log ${attempt}`));
    progress(markup('progress'));
    if (isBroken) throw new Error(markup(`error ${attempt}`));
    return markup('result');
  });
  const job = await jobs.add(markup('name'), { to: markup('data') }, { id, attempts: 2, backoff: 1 });
  await t.throwsAsync(job.result());
  const elementsFromMarkup = () => page.locator('img, b').count();

  await visit('queues');
  await page.getByRole('link', { name: 'mails' }).first().click();
  await stateTab('failed 1').click();
  await page.getByRole('cell', { name: markup('error 2') }).waitFor();
  t.is(await elementsFromMarkup(), 0);
  await page.getByRole('link', { name: id }).click();
  await page.reload();
  for (const attempt of [1, 2]) {
    const [first, second] = String(await section(`Attempt ${attempt} failed`).locator('pre').textContent()).split('\n');
    t.is(first, `Error: ${markup(`error ${attempt}`)}`);
    t.regex(String(second), /at .*sendMail .*portal\.test\.ts:\d+/);
  }
  t.is(await section('Log').locator('pre').textContent(), `${markup('log 1')}\n${markup('log 2')}`);
  await section('Data').getByText(markup('data')).waitFor();
  await page.getByText(markup('progress')).waitFor();
  t.is(await elementsFromMarkup(), 0);

  await page.setViewportSize({ width: 390, height: 800 });
  t.teardown(() => page.setViewportSize({ width: 1360, height: 900 }));
  t.is(await page.evaluate('document.documentElement.scrollWidth - innerWidth'), 0);
  isBroken = false;
  await act('Retry now', {});
  await section('Result').getByText(markup('result')).waitFor();
  t.like(await jobs.get(id), { state: 'completed' });
  await stateTab('completed 1').click();
  await page.getByRole('cell', { name: markup('result') }).waitFor();
  t.is(await elementsFromMarkup(), 0);
  t.deepEqual(problems, []);
});

inBrowser('an operator pages through jobs, opens one by its id, cancels it, adds one and retries all', async (t) => {
  const { page, visit, problems } = portal;
  await using client = await connectAsAdmin();
  const jobs = client.jobs('exports', { onError() {} });
  await jobs.addBulk(Array.from({ length: 52 }, (_, data) => ({ name: 'csv', data, id: `export-${data}` })));
  await visit('queues/exports');
  await button('Next').click();
  await page.getByText('Page 2').waitFor();
  t.deepEqual(await page.locator('tbody a').allTextContents(), ['export-50', 'export-51']);
  await page.getByRole('link', { name: 'export-51' }).click();
  await section('Data').waitFor();
  await page.goBack();
  await page.getByText('Page 2').waitFor();
  await button('Previous').click();
  await page.getByRole('link', { name: 'export-0' }).waitFor();

  const openById = async (id: string) => {
    await page.getByLabel('Id of a job').fill(id);
    await button('Open').click();
  };
  await openById('export-99');
  await page.getByText('No job has this id').waitFor();
  await openById('export-7');
  await act('Cancel job', {});
  await page.getByRole('heading', { name: 'csv cancelled' }).waitFor();

  await act('Add job', { Name: 'pdf', Data: '{"pages": 3}' });
  const stop = new AbortController();
  const working = jobs.work(
    { csv() {}, pdf: () => Promise.reject(new UnrecoverableError('no fonts')) },
    { signal: stop.signal },
  );
  await stateTab('failed 1').click();
  stop.abort();
  await working;
  await act('Retry all', {});
  await stateTab('failed 0').waitFor();
  const { jobs: waiting } = await until(() => jobs.list({ state: 'waiting' }), {
    accept: (found) => found.jobs.some(({ name }) => name === 'pdf'),
  });
  t.like(waiting.at(-1), { name: 'pdf', data: { pages: 3 } });
  t.deepEqual(problems, []);
});

inBrowser('an operator filters and orders failed jobs, retries those of a name, removes one and cleans', async (t) => {
  const { page, visit, problems } = portal;
  await using client = await connectAsAdmin();
  const jobs = client.jobs('notices', { onError() {} });
  const ids = ['mail-1', 'sms-1', 'mail-2', 'sms-2', 'sms-3'];
  const added = await jobs.addBulk(ids.map((id) => ({ name: id.slice(0, -2), data: 0, id, attempts: 1 })));
  void jobs.work(() => Promise.reject(new Error('down')));
  await Promise.allSettled(added.map((job) => job.result()));
  await jobs.close();
  const shows = (expected: string) =>
    until(async () => (await page.locator('tbody a').allTextContents()).join(' '), {
      accept: (text) => text === expected,
    });
  // The failed jobs are the only ones, so the page opens on them.
  await visit('queues/notices');
  await shows('sms-3 sms-2 mail-2 sms-1 mail-1');
  await page.getByLabel('Order').selectOption('oldest');
  await page.getByLabel('Only jobs named').fill('mail');
  await shows('mail-1 mail-2');
  await act('Retry all', {});
  await page.getByLabel('Only jobs named').fill('');
  await shows('sms-1 sms-2 sms-3');
  await act('Remove', {});
  await shows('sms-2 sms-3');
  await act('Clean', { Type: 'notices' });
  await stateTab('failed 0').waitFor();
  await stateTab('waiting 2').waitFor();
  t.deepEqual(problems, []);
});

inBrowser('a user who may only describe a queue sees a notice in place of its jobs', async (t) => {
  await using client = await connectAsAdmin();
  await client.jobs('salaries').add('pay', 'confidential', { id: 'ada' });
  await api('POST /users', { name: 'watcher', password });
  for (const type of ['group', 'topic'])
    await api('POST /acls', { user: 'watcher', action: 'describe', type, name: 'salaries' });
  const { page, visit, logIn, problems, close } = await openPortal(api.url);
  t.teardown(close);
  await logIn('watcher', password);
  for (const path of ['queues/salaries', 'queues/salaries?id=ada']) {
    await visit(path);
    await page.getByText('You may not read these jobs').waitFor();
    await page.getByRole('link', { name: 'waiting 1' }).waitFor();
    t.notRegex(await page.content(), /confidential/);
  }
  await page.getByRole('link', { name: 'Workers' }).click();
  await page.getByText('No worker is connected').waitFor();
  t.deepEqual(problems, []);
});

inBrowser('a queue whose only topic was deleted says so', async (t) => {
  const { page, visit } = portal;
  await api('POST /queues', { name: 'orphan', topics: ['short-lived'] });
  await api('DELETE /topics/short-lived');
  await visit('queues/orphan');
  await page.getByText('no topic', { exact: true }).waitFor();
  await page.getByText('No waiting messages').waitFor();
  t.deepEqual(await page.locator('[role=alert]').allTextContents(), []);
});

inBrowser('a sorted search survives a reload', async (t) => {
  const { page, visit } = portal;
  for (const [index, name] of ['rank-a', 'rank-b', 'rank-c'].entries())
    await api.send(name, Array(index + 1).fill('x'));
  await visit('topics');
  await page.getByLabel('Search topics').fill('rank');
  await page.getByText('3 found').waitFor();
  await button('Messages').click();
  await page.waitForURL(/search=rank&sort=-messages/);
  await page.reload();
  await page.getByText('3 found').waitFor();
  t.deepEqual(await page.locator('tbody a').allTextContents(), ['rank-c', 'rank-b', 'rank-a']);
});

inBrowser('an operator changes a live setting, and compares two versions of a schema', async (t) => {
  const { page, visit } = portal;
  await visit('settings');
  await page.getByLabel('Search settings').fill('--topics-partitions');
  await page.getByText('1 found').waitFor();
  await act('Edit', { Value: '5' });
  t.like(await api('POST /topics', { name: 'five' }), { partitions: 5 });
  await act('Unset', {});

  const fields = [
    { name: 'id', type: 'long' },
    { name: 'note', type: 'string', default: '' },
  ];
  for (const count of [1, 2]) {
    const schema = JSON.stringify({ type: 'record', name: 'Order', fields: fields.slice(0, count) });
    await api('POST /../../registry/subjects/grown/versions', { schema });
  }
  await visit('schemas/grown');
  await page.locator('.diff').waitFor();
  t.regex((await page.locator('.diff ins').allTextContents()).join(''), /"note"/);
});

const rowsShown = async (): Promise<string[]> =>
  (await portal.page.locator('tbody tr').allInnerTexts()).map((text) => text.replace(/\s+/g, ' ').trim());

inBrowser("an operator follows a topic's usage to an app's backlog and limits", async (t) => {
  const { page, visit, problems } = portal;
  const tab = (name: string) => page.locator('.tabs').getByRole('link', { name }).click();
  const shows = (pattern: RegExp) => until(rowsShown, { accept: (rows) => pattern.test(rows.join('\n')) });
  const app = await api('POST /apps', { name: 'kiosk', partitionsMax: 50 });
  await using client = await connect({
    server: node.native,
    user: 'kiosk',
    password: app.password,
    clientId: '<b>till</b>',
  });
  await client.producer().sendBatch(['a', 'b', 'tea'].map((value) => ({ topic: 'kiosk.sales', key: 'k', value })));
  const { cursor } = await api('GET /topics/kiosk.sales/messages?peek=true&limit=1');
  await apiClient(api.url, basic('kiosk', app.password))('POST /groups/kiosk.books/commit', {
    topic: 'kiosk.sales',
    cursor,
  });
  // Browsing the messages must not make the operator a consumer.
  await visit('topics/kiosk.sales');
  await shows(/tea/);
  await tab('Usage');
  await shows(/^kiosk consumer http kiosk.books .* ago\nkiosk producer native .* ago$/);
  await page.getByRole('link', { name: 'kiosk', exact: true }).first().click();
  await tab('Backlogs');
  await shows(/^kiosk.books Consumer group 2 0 0$/);
  await tab('Connections');
  await shows(/^native <b>till<\/b> /);
  await tab('Limits');
  await page.getByText(/^\d+ of 50$/).waitFor();
  await visit('usage/admin');
  t.deepEqual([await page.locator('[role=alert]').allTextContents(), problems], [[], []]);
});

inBrowser("an app opens its own page, and sees no other app's name", async (t) => {
  const [own, rival] = [await api('POST /apps', { name: 'bakery' }), await api('POST /apps', { name: 'rival' })];
  await api('POST /apps/rival/grants', { access: 'consume', topic: 'bakery.bread' });
  await apiClient(api.url, basic('bakery', own.password)).send('bakery.bread', ['rye']);
  await apiClient(api.url, basic('rival', rival.password))('GET /topics/bakery.bread/messages');
  const { page, logIn, visit, close } = await openPortal(api.url);
  t.teardown(close);
  await logIn('bakery', own.password);
  const pages = {
    apps: 'bakery',
    'topics/bakery.bread/usage': 'Other users',
    usage: 'bakery',
    'apps/bakery': 'bakery.bread',
  };
  for (const [path, text] of Object.entries(pages)) {
    await visit(path);
    await page.locator('tbody').getByText(text, { exact: true }).first().waitFor();
    t.notRegex(await page.locator('main').innerText(), /rival|admin/);
    t.is(await page.locator('[role=alert]').count(), 0);
  }
  await visit('usage/rival');
  t.regex(await page.getByRole('alert').innerText(), /describe/);
});

inBrowser('an operator gets from the Overview to a full app, sees what fills it and raises its limit', async (t) => {
  const { page, visit, problems } = portal;
  const link = (name: string | RegExp) => page.locator('main').getByRole('link', { name }).first();
  const shows = (pattern: RegExp) => until(rowsShown, { accept: (rows) => pattern.test(rows.join('\n')) });
  const app = await api('POST /apps', { name: 'logs', storedBytesMax: 2 ** 20 });
  await using client = await connect({ server: node.native, user: 'logs', password: app.password });
  const producer = client.producer({ onError() {} });
  const isAccepted = (topic: string, bytes: number) =>
    producer.send({ topic, value: Buffer.alloc(bytes, 'x') }).then(Boolean, () => false);
  await isAccepted('logs.audit', 50_000);
  for (const _ of [1, 2, 3]) await isAccepted('logs.debug', 400_000);
  await until(async () => !(await isAccepted('logs.audit', 1)));

  await visit('alerts');
  t.is(await link('logs').getAttribute('href'), '#/apps/logs/storage');
  await visit('topics/logs.audit/refusals');
  await page.getByText('The app logs is full.').waitFor();
  await shows(/^logs logs.audit native QUEUE_FULL app logs has reached its storedBytesMax of 1MiB /);
  await visit('overview');
  await link(/^Show all/).click();
  await page.getByLabel('Search refusals').fill('logs');
  await shows(/^logs logs.audit native QUEUE_FULL /);
  await visit('overview');
  await link('See what fills it').click();
  await shows(/^logs.debug 96% 1.1 MiB \d+\nlogs.audit 4% /);
  await page.getByRole('img', { name: 'Stored bytes over time' }).waitFor();
  await act('Raise the limit', { Stored: '8MiB' });
  await page.getByText('1.2 MiB of 8 MiB').waitFor();
  await button('Raise the limit').waitFor({ state: 'detached' });
  await until(() => isAccepted('logs.audit', 1));

  for (const _ of [1, 2])
    await client.schedule({ topic: 'logs.audit', value: Buffer.alloc(800_000) }, { delayMs: 3_600_000 });
  await api('PATCH /apps/logs', { storedBytesMax: 2 ** 20 });
  await page.getByText(/Cancel some of the delayed messages/).waitFor();
  await shows(/^logs.audit \d+% 1.6 MiB 1.5 MiB /);
  await api('PATCH /apps/logs', { storedBytesMax: 2 ** 23 });
  t.deepEqual([await page.locator('[role=alert]').allTextContents(), problems], [[], []]);
});

inBrowser('an operator creates an app, changes its limits, grants a topic and replaces its secrets', async (t) => {
  const { page, visit, problems } = portal;
  /** Like `act`, for a dialog that ends with a password. */
  async function passwordFrom(name: string, fields: Record<string, string>): Promise<string> {
    const acting = act(name, fields);
    const shown = await page.locator('dialog code').first().innerText();
    await button('Close').click();
    await acting;
    return shown;
  }
  const logsIn = async (secret: string) =>
    (await apiClient(api.url, basic('till', secret)).attempt('GET /login')).status;
  await visit('apps');
  const first = await passwordFrom('Create app', { Name: 'till', Stored: '5MiB' });
  await page.getByRole('link', { name: 'till', exact: true }).click();
  await page.getByRole('img', { name: 'Refusals per second over time' }).waitFor();
  await act('Change limits', { Partitions: '7', Produced: '' });
  const limits = { partitionsMax: 7, storedBytesMax: 5 * 2 ** 20, produceRate: null, fetchRate: 50 * 2 ** 20 };
  t.like(await api('GET /apps/till'), { limits });

  await visit('apps/till/access');
  await act('Grant', { Topic: 'prices.*' });
  t.like(await api('GET /apps/till'), { grants: { consume: ['prices.*'] } });
  const second = await passwordFrom('Replace secrets', { Keep: '1h' });
  t.deepEqual([await logsIn(first), await logsIn(second)], [200, 200]);
  await act('End the old secrets', {});
  await until(async () => (await logsIn(first)) === 401);

  const own = await openPortal(api.url);
  t.teardown(own.close);
  await own.logIn('till', second);
  await own.visit('apps/till/access');
  await own.page.getByText('prices.*').waitFor();
  t.is(await own.page.getByRole('button', { name: /Change|Replace|Grant|Revoke/ }).count(), 0);
  await act('Revoke', {});
  await page.getByText('No grants').waitFor();
  t.deepEqual([await page.locator('[role=alert]').allTextContents(), problems], [[], []]);
});

inBrowser('alerts link to their queue, dead letters and AMQP queue', async (t) => {
  const { page, visit } = portal;
  await using client = await connectAsAdmin();
  const jobs = client.jobs('faxes', { onError() {} });
  void jobs.work(() => Promise.reject(new Error('busy')));
  await t.throwsAsync((await jobs.add('fax', 0, { attempts: 1 })).result());
  await jobs.close();
  await client.jobs('letters').add('letter', 0);
  const { channel } = await open(t, portOf(node, 'amqp'), { username: 'admin', password });
  await channel.assertQueue('late/mail');
  channel.sendToQueue('late/mail', Buffer.from('x'));
  await channel.waitForConfirms();
  const rules = [
    ['deadLetters', 'faxes.dlq', 'faxes'],
    ['queuePending', 'letters', 'letters'],
    ['queuePending', 'amqp:late/mail', 'late/mail'],
  ] as const;
  for (const [index, [measure, subject]] of rules.entries())
    await api(`PUT /alerts/rules/linked-${index}`, { measure, subject, above: 0, forMs: 0 });
  for (const [, subject, heading] of rules) {
    await visit('alerts');
    await page.getByRole('link', { name: subject, exact: true }).first().click();
    await t.notThrowsAsync(page.getByRole('heading', { level: 1, name: heading }).waitFor());
  }
  await visit('alerts');
  const advice = page.getByRole('row', { name: /faxes\.dlq/ }).getByRole('link', { name: 'What to do' });
  t.is(await advice.first().getAttribute('href'), 'docs/guides/queues.html#dead-letters');
  for (const index of rules.keys()) await api(`DELETE /alerts/rules/linked-${index}`);
});

inBrowser('an operator finds the client that floods a topic, and bans it', async (t) => {
  const { page, visit, problems, accessibilityProblems } = portal;
  const app = await api('POST /apps', { name: 'flood' });
  const login = { server: node.native, user: 'flood', password: app.password, clientId: '<b>loop</b>' };
  await using client = await connect(login);
  const producer = client.producer({ onError() {}, deliveryTimeoutMs: 5_000 });
  const batch = Array.from({ length: 100 }, () => ({ topic: 'flood.events', value: 'x' }));
  await producer.sendBatch(batch);
  const timer = setInterval(() => void Promise.allSettled([producer.sendBatch(batch)]), 200);
  t.teardown(() => clearInterval(timer));
  await visit('overview');
  await page.getByRole('link', { name: '<b>loop</b>' }).waitFor();
  await visit('clients');
  await visit('topics/flood.events/traffic');
  await page.getByRole('link', { name: '<b>loop</b>' }).waitFor();
  await until('a rate', async () => (await api('GET /topics/flood.events/rates')).messages.values.at(-1) > 0);
  t.deepEqual(await accessibilityProblems(), []);
  await page.getByRole('link', { name: '<b>loop</b>' }).click();
  await page.getByRole('link', { name: 'flood.events' }).waitFor();
  t.deepEqual(await accessibilityProblems(), []);
  await act('Ban', { Duration: '10m' });
  clearInterval(timer);
  await page.getByText('This connection has ended.').waitFor();
  t.like(await api('GET /bans'), { items: [{ type: 'user', name: 'flood' }] });
  t.deepEqual(problems, []);
});

inBrowser('an operator empties a topic once it is no longer protected', async (t) => {
  const { page, visit } = portal;
  await api('POST /topics', { name: 'drafts', partitions: 2 });
  await api.send('readable', ['x']);
  await api.send('drafts', ['a', 'b', 'c']);
  async function protect(value: string): Promise<void> {
    await page
      .getByRole('row', { name: /^protected/ })
      .getByRole('button', { name: 'Edit' })
      .click();
    await page.getByRole('dialog').getByLabel('Value').selectOption(value);
    await submitButton().click();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
  }
  await api('POST /queues', { name: 'proofs', topics: ['readable'] });
  await visit('queues/proofs/settings');
  await protect('true');
  t.true((await api('GET /queues/proofs')).settings.protected);
  await visit('topics/drafts/settings');
  await protect('true');
  await button('Empty topic').click();
  await page.getByText(/The dry run failed: topic drafts is protected/).waitFor();
  await button('Cancel').click();
  await protect('false');
  await button('Empty topic').click();
  await page.getByText('This cannot be undone.').waitFor();
  await button('Cancel').click();
  t.is((await api('GET /topics/drafts')).messages, 3);
  await act('Empty topic', { Type: 'drafts' });
  t.is((await api('GET /topics/drafts')).messages, 0);
});

inBrowser('an operator takes back the deletion of a topic, and makes a second one final', async (t) => {
  const { page, visit, problems, accessibilityProblems } = portal;
  await api('POST /topics', { name: 'ledger', settings: { engine: 'local' } });
  await api.send('ledger', ['a', 'b']);
  await visit('topics/ledger');
  await act('Delete topic', { Type: 'ledger' });
  await page.getByText(/You can take back/).waitFor();
  t.deepEqual(await accessibilityProblems(), []);
  await act('Undo', {});
  await page.getByText('The action was taken back.').waitFor();
  t.is((await api('GET /topics/ledger')).messages, 2);
  await button('Dismiss').click();
  await api('DELETE /topics/ledger');
  await visit('undo');
  const row = page.getByRole('row').filter({ hasText: 'ledger' });
  await row.waitFor();
  await row.getByRole('button', { name: 'Forget' }).click();
  await submitButton().click();
  await row.waitFor({ state: 'detached' });
  t.deepEqual(problems, []);
});

inBrowser('the list of messages shows an Avro value decoded', async (t) => {
  const schema = JSON.stringify({ type: 'record', name: 'Tip', fields: [{ name: 'cents', type: 'int' }] });
  const response = await fetch(`${api.url}/registry/subjects/tips-value/versions`, {
    method: 'POST',
    headers: { ...basic('admin', password), 'content-type': 'application/json' },
    body: JSON.stringify({ schema }),
  });
  const { id } = (await response.json()) as { id: number };
  const value = Buffer.of(0, 0, 0, 0, id, 14).toString('base64');
  await api('POST /topics/tips/messages', { messages: [{ value, valueEncoding: 'base64' }] });
  await portal.visit('topics/tips');
  await t.notThrowsAsync(portal.page.getByRole('cell', { name: '{"cents":7}' }).waitFor());
});

inBrowser('axe-core finds nothing on any page of the menu, or in the details of a message', async (t) => {
  const { page, visit, accessibilityProblems } = portal;
  await api.send('readable', ['{"a":1}']);
  const found: string[] = [];
  for (const link of await page.locator('aside nav a').all()) {
    await visit(String(await link.getAttribute('href')).slice(2));
    found.push(...(await accessibilityProblems()));
  }
  await visit('topics/readable');
  await button('Details').first().click();
  t.deepEqual([...found, ...(await accessibilityProblems())], []);
});

inBrowser('every page fits a phone, and is reached through the menu', async (t) => {
  const { page, problems } = portal;
  await api.send('a-topic-with-a-name-that-is-much-too-long-for-a-narrow-screen', ['x']);
  await page.setViewportSize({ width: 390, height: 800 });
  t.teardown(() => page.setViewportSize({ width: 1360, height: 900 }));
  for (const link of await page.locator('aside nav a').all()) {
    await page.getByRole('button', { name: /Menu/ }).click();
    await link.click();
    await page.getByText('Loading…').first().waitFor({ state: 'detached' });
    const overflow = await page.evaluate('document.documentElement.scrollWidth - innerWidth');
    t.is(overflow, 0, page.url());
  }
  t.deepEqual(problems, []);
});

inBrowser("the plugins page shows the code's digest and a keyed actor's state, also on a phone", async (t) => {
  const { page, visit, problems } = portal;
  await using client = await connect({ server: node.native, user: 'admin', password });
  const [plugin] = await client.admin().addPlugin('devices.ts');
  await client.actors('devices').ask('hall/1');
  await page.setViewportSize({ width: 1360, height: 900 });
  await visit('plugins');
  await page.getByText(String(plugin?.digest)).waitFor();
  const { x = Infinity, width = 0 } = (await button('Disable').boundingBox()) ?? {};
  t.true(x + width < 1330, 'the buttons fit in the card');
  for (const [key, shown] of [
    ['absent', /absent/],
    ['hall/', /^hall\/1$/],
  ] as const) {
    await page.getByLabel('Key or prefix').fill(key);
    await button('List').click();
    await page.getByText(shown).waitFor();
  }
  await page.getByText('hall/1').click();
  await page.getByText(/"readings": 1/).waitFor();
  t.deepEqual(await portal.accessibilityProblems(), []);
  await until('the read of the plugin in the metrics', async () => {
    const metrics = await fetch(`${api.url}/metrics`, { headers: basic('admin', password) });
    return /protocol_dequeued_messages_total\{[^}]*protocol="plugin"/.test(await metrics.text());
  });
  await page.setViewportSize({ width: 375, height: 800 });
  t.is(await page.evaluate('document.documentElement.scrollWidth - innerWidth'), 0);
  t.deepEqual(problems, []);
});

inBrowser('an operator corrects a failed actor without overwriting a newer state, and deletes it', async (t) => {
  const { page, visit } = portal;
  await using client = await connect({ server: node.native, user: 'admin', password });
  if ((await client.admin().listPlugins()).length === 0) await client.admin().addPlugin('devices.ts');
  const [actors, key] = [client.actors('devices'), '<img src="x">'];
  await actors.ask('healthy');
  await actors.set(key, { state: '<b>down</b>' });
  await t.throwsAsync(actors.ask(key));
  await page.setViewportSize({ width: 1360, height: 900 });
  await visit('plugins');
  await page.getByLabel('Plugin', { exact: true }).selectOption('devices');
  await page.getByLabel('Key or prefix').fill('');
  await page.getByLabel('Filter').selectOption('failed');
  await button('List').click();
  await page.getByText(key, { exact: true }).click();
  await page.getByText(/a message: .*<b>down<\/b>/).waitFor();
  t.is((await page.locator('main img, td b').count()) + (await page.getByText('healthy', { exact: true }).count()), 0);
  t.deepEqual(await portal.accessibilityProblems(), []);
  await button('Edit').click();
  await actors.set(key, { state: { error: 'still down' } });
  await page.getByLabel('State as JSON').fill('{}');
  await submitButton().click();
  await page.getByRole('dialog').getByRole('alert').waitFor();
  t.deepEqual(await portal.accessibilityProblems(), []);
  await button('Cancel').click();
  await page.getByText(/"error": "still down"/).waitFor();
  await act('Edit', { State: '{"readings":7}' });
  t.like(await actors.state(key), { state: { readings: 7 } });

  await page.getByLabel('Filter').selectOption('');
  await button('List').click();
  await page.getByText(key, { exact: true }).click();
  await act('Delete', {});
  t.is(await actors.state(key), undefined);
  await page.getByText(key, { exact: true }).waitFor({ state: 'detached' });
  // The browser logs the refusal.
  portal.problems.length = 0;
});

inBrowser('an operator throttles the moves of a cluster, and removes the throttle', async (t) => {
  const cluster = await startCluster({ nodes: 1 });
  t.teardown(() => cluster.stop());
  const { adminUrl } = cluster.node(1);
  const { page, visit, problems, close } = await openPortal(adminUrl);
  t.teardown(close);
  const throttles = async () => (await apiClient(adminUrl)('GET /cluster')).throttles;
  await visit('cluster');
  await page.getByRole('button', { name: 'Throttle', exact: true }).click();
  await page.getByLabel(/^MiB per second/).fill('2.5');
  await page.locator('dialog [type=submit]').click();
  const row = page.getByRole('row').filter({ hasText: /Default.*2\.5/ });
  await row.waitFor();
  t.deepEqual(await throttles(), [{ send: 2_621_440, receive: 2_621_440 }]);
  await row.getByRole('button', { name: 'Remove' }).click();
  await page.locator('dialog [type=submit]').click();
  await row.waitFor({ state: 'detached' });
  t.is(await throttles(), undefined);
  t.deepEqual(problems, []);
});
