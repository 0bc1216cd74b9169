/** Logins through an OpenID Connect provider, over the admin API. test/external/portal has those with a browser and a cluster. */
import anyTest, { type ExecutionContext } from 'ava';
import fc from 'fast-check';
import type { Broker } from '../../../src/admin/broker.ts';
import { type Claims, claimAt, userOf } from '../../../src/admin/oidc/claims.ts';
import { PROVIDER_WAITS_MAX } from '../../../src/admin/oidc/provider.ts';
import { SingleSignOn } from '../../../src/admin/oidc/single-sign-on.ts';
import { connect } from '../../../src/client/index.ts';
import { apiClient, basic } from '../../support/http.ts';
import { type Faults, newKey, startProvider } from '../../support/oidc-provider.ts';
import { JWT_SECRET, PASSWORD, rule, tokenFor } from '../../support/secure-node.ts';
import { seedOf } from '../../support/seeds.ts';
import { type NodeOptions, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const returnTo = 'https://portal.invalid/broker/';
const many = Array.from({ length: 2_000 }, () => crypto.randomUUID());
const provider = await startProvider(returnTo, {
  operator: ['ops'],
  clerk: ['shop'],
  temp: ['shop', 'temps'],
  planner: ['planners'],
  joiner: many,
  stranger: ['admin', '*', 'temps'],
});
const settings: NodeOptions = {
  ...provider.settings,
  engine: 'memory',
  'admin.password': PASSWORD,
  'auth.jwtSecret': JWT_SECRET,
  'auth.superusers': 'admin,sso-group:ops',
  'log.level': 'error',
};
const node = await startNode(settings);
const server = `127.0.0.1:${node.native.port}`;
const anonymous = apiClient(`http://127.0.0.1:${node.admin.port}`);
const admin = apiClient(anonymous.url, basic('admin', PASSWORD));
const client = await connect({ server, user: 'admin', password: PASSWORD });
const access = client.access();
await client.admin().createTopic('orders');
await access.addRules([
  rule('*', 'describe topic orders'),
  rule('sso-group:shop', 'write topic orders'),
  { ...rule('sso-group:temps', 'write topic orders'), effect: 'deny' },
]);
const logIn = (account: string) => provider.logIn(anonymous, account);

async function otherNode(t: ExecutionContext, more: NodeOptions) {
  const other = await startNode({ ...settings, ...more });
  t.teardown(() => other.stop());
  return apiClient(`http://127.0.0.1:${other.admin.port}`);
}

test.beforeEach(() => {
  provider.faults = {};
});
test.after.always(async () => {
  provider.stop();
  await client.close();
  await node.stop();
});

test("the rules of a user's groups apply, and a deny rule wins", async (t) => {
  await (await logIn('clerk')).send('orders', ['allowed']);
  await t.throwsAsync((await logIn('temp')).send('orders', ['denied']), { message: /403.*sso:temp has no \w+ right/ });
  t.like(await (await logIn('operator'))('GET /login'), { user: 'sso:operator', seesCluster: true });
});

test('only an allow rule for the user or one of its groups admits it', async (t) => {
  for (const account of ['stranger', 'admin']) await t.throwsAsync(logIn(account), { message: /401.*no rule allows/ });
  await access.addRules([rule('sso:stranger', 'describe cluster')]);
  t.like(await (await logIn('stranger'))('GET /login'), { seesCluster: true });
});

test("another kind of login gains nothing by the name of a provider's user or group", async (t) => {
  await access.addRules([rule('sso:viewer', 'describe cluster')]);
  for (const user of ['sso:viewer', 'sso-group:ops']) {
    const api = apiClient(anonymous.url, { authorization: `Bearer ${await tokenFor(user)}` });
    t.like(await api('GET /login'), { user, seesCluster: false });
  }
});

test('a ban of the user or a group stops existing and new logins', async (t) => {
  const clerk = await logIn('clerk');
  for (const name of ['sso:clerk', 'sso-group:shop']) {
    await admin('POST /bans', { type: 'user', name });
    await t.throwsAsync(clerk('GET /login'), { message: /BANNED/ });
    await t.throwsAsync(logIn('clerk'), { message: /BANNED/ });
    await admin(`DELETE /bans?type=user&name=${name}`);
  }
  const operator = await logIn('operator');
  await t.throwsAsync(operator('POST /bans', { type: 'user', name: 'sso-group:ops' }), { message: /lock out/ });
});

test('of thousands of groups, only those with rules count towards the limit', async (t) => {
  const rules = many.slice(0, 300).map((group) => rule(`sso-group:${group}`, 'write topic orders'));
  await access.addRules(rules.slice(0, 250));
  const joiner = await logIn('joiner');
  t.true(joiner.token.length < 64);
  await joiner.send('orders', ['allowed']);
  await access.addRules(rules.slice(250));
  await t.throwsAsync(logIn('joiner'), { message: /300 groups that have rules exceed/ });
});

test("a schedule outlives the login, but not its group's rule", async (t) => {
  const rules = [rule('sso-group:planners', 'write topic ticks')];
  await client.admin().createTopic('ticks');
  await access.addRules(rules);
  const planner = await logIn('planner');
  await planner('POST /repeats', { topic: 'ticks', name: 'tick', message: { value: 'tick' }, everyMs: 1_000 });
  await planner('DELETE /login');
  const count = async (): Promise<number> => (await admin('GET /topics/ticks/messages')).items.length;
  const before = await count();
  await until(async () => (await count()) > before);
  await access.removeRules(rules);
  t.regex(JSON.stringify(await access.delegations()), /sso:planner has no write right/);
});

test('a token cannot be exchanged for another, or used outside HTTP', async (t) => {
  const { token } = await logIn('operator');
  t.like(await anonymous.attempt('POST /login', { user: 'sso:operator', password: token }), { status: 401 });
  await t.throwsAsync(connect({ server, token }), { code: 'AUTHENTICATION_FAILED' });
  for (const wrong of ['sso.', 'sso.x.y', `${token}x`])
    t.like(await apiClient(anonymous.url, { authorization: `Bearer ${wrong}` }).attempt('GET /login'), { status: 401 });
});

test('a code works once, and only with the secret of its own login', async (t) => {
  const [own, other] = [await provider.authorize(anonymous, 'clerk'), await provider.authorize(anonymous, 'operator')];
  const finish = (url: string) => anonymous('POST /login/oidc/token', { ...own, url });
  await t.throwsAsync(finish(own.url.replace(/code=[^&]+/, String(other.url.match(/code=[^&]+/)))), {
    message: /invalid_grant/,
  });
  await t.throwsAsync(finish(own.url.replace(/iss=[^&]+/, 'iss=other')), { message: /iss/ });
  await finish(own.url);
  await t.throwsAsync(finish(own.url), { message: /invalid_grant/ });
});

test('a return address must be exactly one of oidc.portalUrls', async (t) => {
  for (const wrong of ['', '//other.invalid/', 'https://portal.invalid@other.invalid/broker/', `${returnTo}../`])
    t.like(await anonymous.attempt('POST /login/oidc', { returnTo: wrong }), { status: 400 }, wrong);
});

test('a new key counts at once, and a withdrawn key, a wrong signature or a recent expiry is refused', async (t) => {
  const old = provider.key;
  await logIn('clerk');
  provider.key = newKey();
  await logIn('clerk');
  const cases: [Faults, RegExp][] = [
    [{ signWith: old }, /no applicable keys/],
    [{ signWith: { ...old, kid: provider.key.kid } }, /signature/],
    [{ claims: { exp: Math.floor(Date.now() / 1_000) - 1 } }, /expir/],
  ];
  for (const [faults, message] of cases) {
    provider.faults = faults;
    await t.throwsAsync(logIn('clerk'), { message });
  }
});

test('a login after a logout is refused if the provider has reused its session', async (t) => {
  const { url } = await anonymous('POST /login/oidc', { returnTo, reauthenticate: true });
  t.like(Object.fromEntries(new URL(url).searchParams), { prompt: 'login', max_age: '0' });
  const finish = async (claims: object, reauthenticate = true, change = (secret: string) => secret) => {
    provider.faults = { claims };
    const { url, secret } = await provider.authorize(anonymous, 'clerk', reauthenticate);
    return anonymous('POST /login/oidc/token', { url, secret: change(secret) });
  };
  const hourAgo = Math.floor(Date.now() / 1_000) - 3_600;
  // The second provider's clock is behind, and the third does not say when it authenticated the user.
  for (const claims of [{}, { iat: hourAgo, auth_time: hourAgo }, { auth_time: undefined }]) await finish(claims);
  await finish({ auth_time: hourAgo }, false);
  await t.throwsAsync(finish({ auth_time: hourAgo }), { message: /reused its session/ });
  await t.throwsAsync(
    finish({ auth_time: hourAgo }, true, (secret) => secret.replace(/\..*/, '')),
    { message: /state/ },
  );
});

test('the audit log has logins, refusals, changes and logouts, and no output has a secret', async (t) => {
  await t.throwsAsync(logIn(''), { message: /access_denied/ });
  const operator = await logIn('operator');
  await operator('POST /topics', { name: 'audited' });
  await operator('DELETE /login');
  const { items } = await admin('GET /audit');
  t.like(items, [
    { user: 'sso:operator', operation: 'logout' },
    { user: 'sso:operator', resource: 'topic:audited' },
    { user: 'sso:operator', operation: 'login', details: '{"subject":"operator","groups":["sso-group:ops"]}' },
    { user: 'ANONYMOUS', operation: 'login', error: 'AUTHENTICATION_FAILED' },
  ]);
  const output = JSON.stringify([items, await admin('GET /settings?limit=500'), await admin('GET /node')]);
  t.regex(output, /oidc.clientSecret/);
  t.notRegex(output, /swordfish|eyJ|sso\.\d/);
});

test('while the provider hangs, a node starts, few requests wait, and other logins work', async (t) => {
  const clerk = await logIn('clerk');
  provider.faults = { outage: (_, response) => response.write('{') };
  const attempts = Array.from({ length: 50 }, () => anonymous.attempt('POST /login/oidc', { returnTo }));
  await Promise.race(attempts);
  await clerk('GET /login');
  for (const api of [anonymous, await otherNode(t, {})])
    await api('POST /login', { user: 'admin', password: PASSWORD });
  const codes = (await Promise.all(attempts)).map(({ body }) => body.error.code);
  t.deepEqual(new Set(codes), new Set(['UNAVAILABLE', 'OVERLOADED']));
  t.is(codes.filter((code) => code === 'UNAVAILABLE').length, PROVIDER_WAITS_MAX);
  provider.faults = {};
  await logIn('clerk');
});

test('a provider with unusable metadata counts as unavailable', async (t) => {
  const valid = await (await fetch(`${provider.issuer}/.well-known/openid-configuration`)).text();
  for (const body of ['<html>', valid.padEnd(2 ** 21), valid.replace(/"issuer":"[^"]+/, '$&/other')]) {
    provider.faults = { outage: (_, response) => response.setHeader('content-type', 'application/json').end(body) };
    t.like(await anonymous.attempt('POST /login/oidc', { returnTo }), { status: 503 });
  }
});

test('a login expires after oidc.loginMs, here for a public client', async (t) => {
  const api = await otherNode(t, { 'oidc.loginMs': 1_000, 'oidc.clientId': 'none', 'oidc.clientSecret': '' });
  const operator = await provider.logIn(api, 'operator');
  const { body } = await until(() => operator.attempt('GET /login'), { accept: ({ status }) => status === 401 });
  t.regex(body.error.message, /has expired/);
});

test('the client secret can go in a header', async (t) => {
  const api = await otherNode(t, { 'oidc.clientId': 'client_secret_basic', 'oidc.clientAuth': 'basic' });
  t.like(await (await provider.logIn(api, 'operator'))('GET /login'), { user: 'sso:operator' });
});

test('a login from another machine needs TLS', async (t) => {
  const sso = new SingleSignOn(
    { settings, host: { settings, security: { audit: () => null } } } as unknown as Broker,
    {} as never,
  );
  const origin = { address: '192.0.2.7', encrypted: false };
  await t.throwsAsync(sso.begin(returnTo, false, origin), { message: /need TLS/ });
  await t.throwsAsync(sso.finish(returnTo, '', origin), { message: /need TLS/ });
});

test('unusable settings are refused', async (t) => {
  const cases: [NodeOptions, RegExp][] = [
    [{ 'oidc.issuer': '' }, /no effect without oidc.issuer/],
    [{ 'auth.enabled': false, 'auth.jwtSecret': '' }, /no effect without auth.enabled/],
    [{ 'oidc.clientId': '' }, /needs oidc.clientId/],
    [{ 'oidc.portalUrls': '' }, /needs oidc.portalUrls/],
    [{ 'oidc.issuer': 'http://login.invalid' }, /must be an https URL/],
    [{ 'oidc.issuer': 'https://a:swordfish@login.invalid' }, /no credentials/],
    [{ 'oidc.portalUrls': [returnTo, 'https://portal.invalid/broker'] }, /end with a slash/],
  ];
  for (const [wrong, message] of cases)
    t.notRegex((await t.throwsAsync(otherNode(t, wrong), { message })).message, /swordfish/);
});

test('claims are read in the forms of common providers', async (t) => {
  const read = (user: string, groups: string, claims: Claims, userInfo: Claims = {}) =>
    userOf({ 'oidc.userClaim': user, 'oidc.groupsClaim': groups }, { sub: 'u', ...claims }, async () => userInfo);
  const email = { email: 'u', email_verified: true };
  for (const found of [
    await read('sub', 'realm_access.roles', { realm_access: { roles: ['g', 'g'] } }),
    await read('sub', 'https://example.com/roles', { 'https://example.com/roles': ['g'] }),
    await read('email', 'hd', { ...email, hd: 'g' }),
    await read('email', 'groups', { email: 'unverified', groups: null }, { ...email, groups: ['g'] }),
  ])
    t.deepEqual(found, { user: 'sso:u', groups: ['sso-group:g'] });
  for (const claim of ['', 'constructor']) t.deepEqual((await read('sub', claim, { groups: ['g'] })).groups, []);
  await t.throwsAsync(read('email', '', { ...email, email_verified: false }), { message: /verified address/ });
  await t.throwsAsync(read('sub', 'groups', { _claim_names: { groups: 'src1' } }), { message: /fewer groups/ });
  await t.throwsAsync(read('sub', 'groups', { groups: [{}] }), { message: /list of strings/ });
  for (const sub of ['', 7, 'a\nb', 'u'.repeat(252)])
    await t.throwsAsync(read('sub', '', { sub }), { message: /does not hold a user name/ });
});

test('an address is a user name only if its provider vouches for it', async (t) => {
  const [google, entra] = ['https://accounts.google.com', 'https://login.microsoftonline.com/tenant/v2.0'];
  const verified = { email: 'ada@corp.example', email_verified: true };
  const cases: [claims: Claims, groupsClaim: string, isAccepted: boolean][] = [
    [{ ...verified, iss: google, hd: 'corp.example' }, '', true],
    [{ ...verified, iss: google, email: 'ada@gmail.com' }, 'hd', true],
    [{ ...verified, iss: google }, '', false],
    [{ ...verified, iss: google, email: 'ada@gmail.com.corp.example' }, '', false],
    [{ ...verified, iss: google, hd: 'corp.example', email_verified: false }, '', false],
    [{ ...verified, iss: provider.issuer }, 'hd', false],
    [{ ...verified, iss: provider.issuer }, '', true],
    [{ email: verified.email, iss: provider.issuer }, '', false],
    [{ email: verified.email, iss: entra }, '', false],
    [{ email: verified.email, iss: entra, xms_edov: true }, '', true],
  ];
  for (const [claims, groupsClaim, isAccepted] of cases) {
    // A UserInfo response has no issuer.
    const userInfo = async () => ({ ...claims, iss: undefined });
    const user = userOf({ 'oidc.userClaim': 'email', 'oidc.groupsClaim': groupsClaim }, claims, userInfo);
    if (isAccepted) t.like(await user, { user: `sso:${claims.email}` });
    else await t.throwsAsync(user, { message: /verified address/ }, JSON.stringify(claims));
  }
});

test('a nested claim is found whichever of its names have dots', (t) => {
  const paths = fc.array(fc.string({ unit: fc.constantFrom('a', 'b', '.') }), { minLength: 1 });
  const nest = (path: string[]) => path.reduceRight<unknown>((inner, name) => ({ z: null, [name]: inner }), 'found');
  t.notThrows(() =>
    fc.assert(
      fc.property(paths, (path) => claimAt(nest(path), path.join('.')) === 'found'),
      { seed: seedOf(1) },
    ),
  );
});
