/** Every list of the portal is whole, or says what it lacks. The tests need Chromium. */

import { createInterface } from 'node:readline';
import type { Locator } from 'playwright-core';
import { type Client, connect } from '../../../src/client/index.ts';
import { apiClient, basic } from '../../support/http.ts';
import { startFolder } from '../../support/object-stores.ts';
import { needs } from '../../support/optional.ts';
import { buildPortal, openPortal } from '../../support/portal/browser.ts';
import { pagesOf, settle } from '../../support/portal/crawl.ts';
import { type RunningNode, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = needs('chromium').serial;
const password = 'a-test-password';
/** The name of a topic with an archive, and of its queue. Each list of messages has this many of the key `match`. */
const [LONG, MATCHES] = ['long', 1_250];
const SECOND = Math.floor(Date.now() / 1_000) * 1_000;
let store: Awaited<ReturnType<typeof startFolder>>;
let node: RunningNode;
let api: ReturnType<typeof apiClient>;
let client: Client;
let portal: Awaited<ReturnType<typeof openPortal>>;

const messagesOf = (topic: string) =>
  Array.from({ length: 2 * MATCHES }, (_, index) => ({
    topic,
    partition: index % 3,
    key: index % 2 === 0 ? 'match' : 'other',
    value: `number ${index}.`,
    timestamp: SECOND + 500,
    headers: { 'dlq.reason': 'rejected' },
  }));

test.before(async () => {
  buildPortal();
  store = await startFolder();
  node = await startNode({ ...store.settings, engine: 'memory', 'auth.enabled': true, 'admin.password': password });
  api = apiClient(`http://127.0.0.1:${node.admin.port}`, basic('admin', password));
  client = await connect({ server: node.native, user: 'admin', password });
  await api('POST /topics', { name: LONG, partitions: 3, settings: { engine: 'local', archive: true } });
  await api('POST /topics', { name: `${LONG}.dlq`, partitions: 3 });
  await api('POST /queues', { name: LONG, topics: [LONG] });
  await client.producer().sendBatch([...messagesOf(LONG), ...messagesOf(`${LONG}.dlq`)]);
  await Promise.all(
    messagesOf(LONG).map(({ timestamp: _, ...message }, index) =>
      client.schedule(message, { at: SECOND + 3_600_000 + index }),
    ),
  );
  const archived = async () => (await api(`GET /archives/${LONG}/messages?partition=2&limit=1`)).items.length > 0;
  await until('the upload', archived, { timeoutMs: 60_000 });
  portal = await openPortal(api.url);
  await portal.logIn('admin', password);
});
test.after.always(async () => {
  await Promise.all([portal?.close(), client?.close()]);
  await node.stop().finally(store.stop);
});

const isSeeded = (path: string): boolean => path.endsWith(`/${LONG}`);
const button = (name: string | RegExp) => portal.page.getByRole('button', { name, exact: true });

/** Returns the distinct values in the file that the button saves. */
async function downloadWith(button: Locator): Promise<Set<string>> {
  const [download] = await Promise.all([portal.page.waitForEvent('download'), button.click()]);
  const values = new Set<string>();
  for await (const line of createInterface(await download.createReadStream())) values.add(JSON.parse(line).value);
  return values;
}

/** Gives every list that is not being searched a total far beyond its items. A few items are a figure or a ranking. */
const INFLATE_TOTALS = `{
  window.cut = new Set();
  const plain = fetch;
  window.fetch = async (url, options) => {
    const response = await plain(url, options);
    const json = await response.clone().json();
    if (!json.items?.length || !('total' in json) || /=match|limit=(\\d|10)\\b/.test(url)) return response;
    cut.add(url);
    return Response.json({ ...json, total: 987654 });
  };
}`;

test('every list shows its total, every search runs on the node, and every download has all matches', async (t) => {
  const { page } = portal;
  const shown = () => page.locator('main').innerText();
  const checked = { totals: 0, searches: 0, downloads: 0 };
  await page.evaluate(INFLATE_TOTALS);
  t.teardown(() => page.reload().then(() => {}));
  for await (const path of pagesOf(portal, isSeeded)) {
    const cut: string[] = await page.evaluate('[...cut]');
    if (cut.length > 0) t.regex(await shown(), /987,654/, `${path} shows a part of ${cut} as the whole`);
    checked.totals += cut.length;
    const field = page.locator('main :is([type=search], [aria-label=Key])').first();
    if ((await field.isVisible()) && !/The search covers [\d,]+ of [\d,]+/.test(await shown())) {
      const request = page.waitForResponse(/api\/v1\/.*=match/, { timeout: 20_000 });
      await field.fill('match');
      await field.press('Enter');
      await t.notThrowsAsync(request, `${path} searches only the rows that it has loaded`);
      await settle(portal);
      checked.searches++;
      if (await page.getByRole('cell', { name: 'match', exact: true }).first().isVisible())
        t.regex(await shown(), /1,250 found|At least [\d,]+ |Page 1/, path);
    }
    const download = button(/^Download (all|matches)$/);
    if (await download.isVisible()) {
      t.is((await downloadWith(download)).size, MATCHES, path);
      await page.getByText('Saved 1,250').waitFor();
      checked.downloads++;
    }
    await page.evaluate('cut.clear()');
  }
  t.log(checked);
  t.true(checked.totals >= 10 && checked.searches >= 15 && checked.downloads >= 4);
  t.deepEqual(portal.problems, []);
});

test('a search counts the matches that have left the page', async (t) => {
  // Larger pages save 23 clicks.
  await portal.page.route(/limit=50$/, (route) => route.continue({ url: `${route.request().url()}0` }));
  t.teardown(() => portal.page.unrouteAll());
  await portal.visit(`topics/${LONG}/messages?search=match`);
  for (const loaded of ['500', '1,000']) {
    await portal.page.getByText(`At least ${loaded} messages`).waitFor();
    await portal.page.getByText('Load more').dispatchEvent('click');
  }
  const status = portal.page.getByText('1,250 messages found in 2,500; the last 1,000 are shown', { exact: true });
  await t.notThrowsAsync(status.waitFor());
});

test('the last of many scheduled messages is listed, found and moved', async (t) => {
  const { items, total } = await api('GET /scheduled?offset=2400&limit=500');
  t.is(total, 2_500);
  t.deepEqual(
    items.map(({ value }: { value: string }) => value),
    Array.from({ length: 100 }, (_, index) => `number ${2_400 + index}.`),
  );
  await portal.visit('scheduled');
  await portal.page.getByRole('searchbox').fill('number 2499.');
  await portal.page.getByText('1 found', { exact: true }).waitFor();
  await button('Reschedule').click();
  await portal.page.getByLabel('Deliver in').fill('10min');
  await portal.page.locator('dialog [type=submit]').click();
  await portal.page.getByRole('dialog').waitFor({ state: 'detached' });
  t.like(await api('GET /scheduled?limit=1'), { items: [{ value: 'number 2499.' }] });
});

test('the end of a time range includes its second, in the archive and in Find', async (t) => {
  const time = new Date(SECOND).toISOString();
  for (const path of [`archive/${LONG}?from=${time}&to=${time}`, `topics/${LONG}/find?since=${time}&until=${time}`]) {
    await portal.visit(path);
    t.is((await downloadWith(button('Download all'))).size, 2 * MATCHES, path);
  }
});

test('a download that is refused or broken off says so', async (t) => {
  await api('POST /topics', { name: 'doomed', partitions: 1 });
  const value = 'x'.repeat(100_000);
  await client.producer().sendBatch(Array.from({ length: 300 }, () => ({ topic: 'doomed', value })));
  const start = (list: string, headers = basic('admin', password)) =>
    fetch(`${api.url}/api/v1/downloads?id=mine&list=${list}`, { method: 'POST', headers });
  t.is((await start('/users')).status, 400);
  t.is((await start('/topics/doomed/messages?filter=(')).status, 400);
  await portal.visit('topics/doomed/messages');
  const response = await start('/topics/doomed/messages');
  await api('DELETE /topics/doomed');
  await t.throwsAsync(response.text());
  t.like(await api('GET /downloads/mine'), { state: 'failed' });
  await portal.page.route('**/downloads?*', (route) =>
    route.continue({ url: route.request().url().replace(LONG, 'doomed') }),
  );
  await portal.visit(`topics/${LONG}/messages`);
  await button('Download all').click();
  await portal.page.getByText(/The download is incomplete: .*doomed/).waitFor();
});
