/** Reads the manual in Chromium, from a node behind a proxy that strips a path prefix. */
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buildSite } from '../../support/docs/site.ts';
import { needs } from '../../support/optional.ts';
import { openPortal } from '../../support/portal/browser.ts';
import { type RunningNode, startNode } from '../../support/start.ts';

const test = needs('chromium').serial;
const PREFIX = '/tools/broker/';
let node: RunningNode;
let browser: Awaited<ReturnType<typeof openPortal>>;
let base: string;

const proxy = createServer((incoming, response) => {
  const { url = '', method, headers } = incoming;
  if (!url.startsWith(PREFIX)) return void response.writeHead(404).end();
  request({ host: '127.0.0.1', port: node.admin.port, path: url.slice(PREFIX.length - 1), method, headers }, (answer) =>
    answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
  ).end();
});

test.before(async () => {
  buildSite();
  node = await startNode();
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  base = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}${PREFIX}`;
  browser = await openPortal(base);
});
test.afterEach((t) => void t.deepEqual(browser.problems, []));
test.after.always(async () => {
  await browser?.close();
  proxy.close();
  await node?.stop();
});

const title = (name: string) => browser.page.getByRole('heading', { level: 1, name });

test('the path in an error message leads to its section, and loads nothing of the search', async (t) => {
  const { page } = browser;
  const requested: string[] = [];
  page.on('request', (one) => requested.push(one.url()));
  await page.goto('docs/guides/troubleshooting.md#the-disk-is-full');
  t.is(await page.locator(':target').textContent(), 'The disk is full');
  t.is(page.url(), `${base}docs/guides/troubleshooting.html#the-disk-is-full`);
  t.notRegex(requested.join(), /search\.js|sections\.js/);
});

test('the navigation leads to a page and to its headings, and the theme stays', async (t) => {
  const { page } = browser;
  await page.goto('docs');
  t.deepEqual(await browser.accessibilityProblems(), []);
  await page.getByRole('button', { name: 'Switch between light and dark' }).click();
  const pages = page.getByRole('navigation', { name: 'Pages' });
  await pages.getByText('Write an application').click();
  await pages.locator('[href="guides/jobs.html"]').click();
  await page.getByRole('navigation', { name: 'On this page' }).getByRole('link', { name: 'Schedules' }).click();
  t.is(page.url(), `${base}docs/guides/jobs.html#schedules`);
  t.is(await page.getAttribute('html', 'data-theme'), 'dark');
  t.true((await page.locator('.hljs-keyword').count()) > 0);
  t.deepEqual(await browser.accessibilityProblems(), []);
});

test('a diagram is drawn in the colours of the theme', async (t) => {
  const { page } = browser;
  await page.goto('docs/contributing/schedulers.html');
  t.true(await page.locator('.diagram text', { hasText: 'Scheduler' }).isVisible());
  t.true(
    await page.evaluate(
      "getComputedStyle(document.querySelector('.actor text')).fill === getComputedStyle(document.body).color",
    ),
  );
  t.deepEqual(await browser.accessibilityProblems(), []);
});

test('the search works by keyboard, and shows a query only as text', async (t) => {
  const { page } = browser;
  await page.keyboard.press('/');
  await page.keyboard.type('<img src=x> disk');
  await page.locator('dialog mark').first().waitFor();
  t.is(await page.locator('dialog img').count(), 0);
  await page.keyboard.press('Escape');
  await page.keyboard.press('Control+k');
  await page.keyboard.type('why is the disk full?');
  t.deepEqual(await browser.accessibilityProblems(), []);
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Enter');
  await page.waitForURL(`${base}docs/guides/troubleshooting.html#the-disk-is-full`);
});

test('on a phone, wide tables scroll within the page, and a button opens the navigation', async (t) => {
  const { page } = browser;
  await page.setViewportSize({ width: 360, height: 740 });
  for (const path of ['reference/api/node', 'contributing/queues', 'reference/topic-settings']) {
    await page.goto(`docs/${path}.html`);
    t.is(await page.evaluate('document.documentElement.scrollWidth'), 360, path);
  }
  await page.getByRole('button', { name: 'Menu' }).click();
  await page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name: 'Glossary' }).click();
  await title('Glossary').waitFor();
});
