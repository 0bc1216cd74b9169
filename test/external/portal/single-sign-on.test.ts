/** Chromium logs in through a provider. A proxy ends TLS, strips a path prefix, and sends each request to the next node. */

import { sized } from '../../support/long.ts';
import { needs } from '../../support/optional.ts';
import {
  cluster,
  nodeApi,
  page,
  password,
  portalUrl,
  provider,
  startPortal,
} from '../../support/portal/single-sign-on.ts';

const test = needs('chromium').serial;

test.before(() => startPortal(sized(1, 3)));

const begin = () => page.getByRole('button', { name: 'Log in with single sign-on' }).click();
const problem = () => page.getByRole('alert').innerText();
const storedToken = () => page.evaluate<string | null>('sessionStorage.getItem("token")');

async function logIn(account: string): Promise<void> {
  await begin();
  await page.getByLabel('Account').fill(account);
  await page.keyboard.press('Enter');
}

/** Changes the body of the portal's requests to a route. */
const alter = (path: string, change: (body: { url: string }) => object) =>
  page.route(`${portalUrl}api/v1${path}`, (route) => {
    const body = route.request().postDataJSON();
    return route.continue(body ? { postData: JSON.stringify({ ...body, ...change(body) }) } : {});
  });

test('a user logs in, returns to the same page, and must authenticate again after a logout', async (t) => {
  provider.faults = { claims: { groups: ['ops'] } };
  await logIn('operator'.repeat(8));
  await page.getByRole('link', { name: 'payroll' }).waitFor();
  t.is(page.url(), `${portalUrl}#/topics`);
  t.regex(await page.locator('aside footer').innerText(), /sso:operator/);
  t.true(await page.locator('aside').evaluate((aside) => aside.scrollWidth <= aside.clientWidth), 'a long name wraps');
  const token = await storedToken();
  await page.getByTitle('Log out').click();
  await begin();
  await page.getByLabel('Account').waitFor();
  t.like(await nodeApi(1, token).attempt('GET /login'), { status: 401 });
});

test('a logout that does not reach the cluster says so', async (t) => {
  await logIn('operator');
  await page.route('**/login', (route) => (route.request().method() === 'DELETE' ? route.abort() : route.fallback()));
  t.teardown(() => page.unroute('**/login'));
  const shown = page.waitForEvent('dialog').then((dialog) => dialog.dismiss().then(() => dialog.message()));
  await page.getByTitle('Log out').click();
  t.regex(await shown, /stays valid/);
  t.is(await storedToken(), null);
});

test("a provider's user named admin has only the rights of its groups", async (t) => {
  await logIn('admin');
  await page.getByRole('link', { name: 'shop.orders' }).waitFor();
  t.is(await page.getByText('payroll').count(), 0);
  t.like(await nodeApi(1, await storedToken()).attempt('POST /users', { name: 'mine', password }), { status: 403 });
});

const WRONG_TOKENS: readonly [title: string, claims: object, reason: RegExp][] = [
  ['a wrong nonce', { nonce: 'other' }, /"nonce"/],
  ['a wrong issuer', { iss: 'https://other.invalid' }, /"iss"/],
  ['a wrong audience', { aud: 'other' }, /"aud"/],
  ['an expiry in the past', { exp: Math.floor(Date.now() / 1_000) - 600 }, /"exp"/],
];
for (const [title, claims, reason] of WRONG_TOKENS)
  test(`an ID token with ${title} is refused`, async (t) => {
    provider.faults = { claims };
    await logIn('operator');
    t.regex(await problem(), reason);
    t.is(await storedToken(), null);
  });

test('a response with a wrong state is refused', async (t) => {
  await begin();
  await page.getByLabel('Account').waitFor();
  const { url } = await provider.authorize(nodeApi(1), 'operator');
  await page.goto(url);
  t.regex(await problem(), /"state"/);
  await page.goto(url);
  t.regex(await problem(), /not started in this tab/);
  t.is(await storedToken(), null);
});

test('a return address on another site is refused in both steps', async (t) => {
  const other = `${provider.issuer}/other/`;
  await alter('/login/oidc/token', ({ url }) => ({ url: url.replace(portalUrl, other) }));
  await logIn('operator');
  t.regex(await problem(), /^url is not in oidc.portalUrls/);
  await alter('/login/oidc', () => ({ returnTo: other }));
  await begin();
  await page.getByText('returnTo is not in oidc.portalUrls').waitFor();
  t.deepEqual([page.url(), await storedToken()], [`${portalUrl}#/topics`, null]);
});

test('while the provider is down, the page says so and takes a password', async (t) => {
  provider.faults = { outage: ({ socket }) => socket.destroy() };
  await begin();
  t.regex(await problem(), /identity provider is unavailable/);
  await page.goto(cluster.node(1).adminUrl);
  await page.getByLabel('User').fill('admin');
  await page.getByLabel('Password').fill(password);
  await page.keyboard.press('Enter');
  t.regex(await page.locator('aside footer').innerText(), /^admin/);
});
