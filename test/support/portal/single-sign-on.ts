/** An identity provider, and a proxy in front of the portal. */
import { once } from 'node:events';
import { request as forward } from 'node:http';
import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { Browser, Page } from 'playwright-core';
import { issue } from '../../../runtime/net/certificates.ts';
import { apiClient, basic } from '../http.ts';
import { startProvider } from '../oidc-provider.ts';
import { needs } from '../optional.ts';
import { startCluster, type TestCluster } from '../start.ts';
import { until } from '../until.ts';
import { buildPortal, launchChromium } from './browser.ts';

const test = needs('chromium').serial;
export const password = 'a-test-password';
let proxy: Server;
export let portalUrl: string;
export let provider: Awaited<ReturnType<typeof startProvider>>;
export let cluster: TestCluster;
let browser: Browser;
export let page: Page;

export const nodeApi = (id: number, token?: string | null) =>
  apiClient(cluster.node(id).adminUrl, token ? { authorization: `Bearer ${token}` } : {});

export async function startPortal(nodes: number): Promise<void> {
  buildPortal();
  let requests = 0;
  const { cert, key } = issue('proxy');
  proxy = createServer({ cert, key }, (request, response) => {
    const { host: _, ...headers } = request.headers;
    const url =
      cluster.node(1 + (requests++ % cluster.nodes.length)).adminUrl + request.url?.replace(/^\/broker\//, '/');
    const upstream = forward(url, { method: request.method, headers, agent: false }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    request.pipe(upstream).on('error', () => response.destroy());
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  // The provider is at 127.0.0.1, which makes it another site.
  portalUrl = `https://localhost:${(proxy.address() as AddressInfo).port}/broker/`;
  provider = await startProvider(portalUrl, { operator: ['ops'], admin: ['shop'] });
  cluster = await startCluster({
    nodes,
    settings: { ...provider.settings, 'admin.password': password, 'auth.superusers': 'admin,sso-group:ops' },
  });
  const admin = apiClient(cluster.node(1).adminUrl, basic('admin', password));
  await until(() => admin('GET /login'), { retryErrors: true });
  await admin('POST /acls', { user: 'sso-group:shop', action: 'read', type: 'topic', name: 'shop.', prefix: true });
  for (const name of ['shop.orders', 'payroll']) await admin('POST /topics', { name });
  browser = await launchChromium('--ignore-certificate-errors');
  page = await browser.newPage();
  page.setDefaultTimeout(60_000);
}

test.beforeEach(async () => {
  provider.faults = {};
  await page.unrouteAll();
  await page.context().clearCookies();
  if (page.url().startsWith(portalUrl)) await page.evaluate('sessionStorage.clear(); localStorage.clear()');
  await page.goto('about:blank');
  await page.goto(`${portalUrl}#/topics`);
});

test.after.always(async () => {
  await browser?.close();
  proxy?.close().closeAllConnections();
  provider?.stop();
  await cluster?.stop();
});
