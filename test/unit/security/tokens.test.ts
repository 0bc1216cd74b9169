/** Token logins: key sources and their outages, clock skew and throttling. */
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { SignJWT } from 'jose';
import { createBrokerTime, useBrokerTime } from '../../../runtime/platform/broker-now.ts';
import { Policy } from '../../../src/core/access/policy.ts';
import type { Authenticator } from '../../../src/model/access/access.ts';
import { Refusal } from '../../../src/model/refusal.ts';
import { jwtVerifier } from '../../../src/node/security/jwt.ts';
import { JwtKeys } from '../../../src/node/security/jwt-keys.ts';
import { Logins } from '../../../src/node/security/logins.ts';
import { Passwords } from '../../../src/node/security/passwords.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { Keyring } from '../../../src/settings/keyring.ts';

const newPair = () => generateKeyPairSync('ec', { namedCurve: 'P-256' });
const [first, second, stranger] = [newPair(), newPair(), newPair()];
const pem = (...pairs: (typeof first)[]) =>
  pairs.map(({ publicKey }) => publicKey.export({ type: 'spki', format: 'pem' })).join('');
const jwk = ({ publicKey }: typeof first, kid?: string) => ({ ...publicKey.export({ format: 'jwk' }), kid });
const inSeconds = (seconds: number): number => Math.floor(Date.now() / 1_000) + seconds;
const token = (claims = {}, { privateKey } = first): Promise<string> =>
  new SignJWT({ sub: 'app', aud: 'broker', exp: inSeconds(600), ...claims })
    .setProtectedHeader({ alg: 'ES256' })
    .sign(privateKey);

const quiet = { debug() {}, info() {}, warn() {}, error() {} };
const settingsWith = (keys: string) =>
  resolveSettings({
    flags: { 'auth.enabled': true, 'auth.jwtKeys': keys, 'auth.jwtAudience': 'broker' },
    machine: thisMachine(),
  }).settings;
const codeOf = (attempt: Promise<unknown>): Promise<string> =>
  attempt.then(
    () => 'accepted',
    (error: Refusal) => error.fault.code,
  );

function keyFile(t: ExecutionContext, text: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-keys-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'keys'), text);
  return join(folder, 'keys');
}

async function provider(t: ExecutionContext, ...keys: object[]) {
  const state = { keys, status: 200, requests: 0, authorization: '' };
  const server = createServer((request, response) => {
    state.requests++;
    state.authorization = request.headers.authorization ?? '';
    response.writeHead(state.status).end(JSON.stringify({ keys: state.keys }));
  }).listen(0, '127.0.0.1');
  t.teardown(() => void server.close().closeAllConnections());
  await once(server, 'listening');
  return Object.assign(state, { host: `127.0.0.1:${(server.address() as AddressInfo).port}` });
}

test('a token cannot name its user by an address that its provider does not vouch for', async (t) => {
  const verify = jwtVerifier({ ...settingsWith(keyFile(t, pem(first))), 'auth.jwtUserClaim': 'email' }, quiet);
  const google = { iss: 'accounts.google.com', email_verified: true };
  const entra = { iss: 'https://sts.windows.net/tenant/' };
  const codesOf = (...all: object[]) =>
    Promise.all(all.map(async (claims) => codeOf(verify(await token({ email: 'ada@corp.example', ...claims })))));
  const service = { ...google, email: 'app@shop.iam.gserviceaccount.com' };
  for (const code of await codesOf({}, { ...google, hd: 'corp.example' }, service, { ...entra, xms_edov: true }))
    t.is(code, 'accepted');
  for (const code of await codesOf({ email_verified: false }, { email_verified: 'false' }, google, entra))
    t.is(code, 'AUTHENTICATION_FAILED');
});

test('every key of a JWKS or PEM source is used, and the claims are checked', async (t) => {
  const { host } = await provider(t, jwk(first), jwk(second));
  for (const source of [`http://${host}/`, keyFile(t, pem(first, second))]) {
    const verify = jwtVerifier(settingsWith(source), quiet);
    for (const pair of [first, second]) t.like(await verify(await token({}, pair)), { user: 'app' });
    t.like(await verify(await token({ iat: inSeconds(20), nbf: inSeconds(20) })), { user: 'app' });
    await t.throwsAsync(verify(await token({}, stranger)), { message: /signature/ });
    await t.throwsAsync(verify(await token({ aud: 'other' })), { message: /aud/ });
    await t.throwsAsync(verify(await token({ nbf: inSeconds(300) })), { message: /nbf/ });
    await t.throwsAsync(verify(await token({ exp: inSeconds(-2) })), { message: /exp/ });
    t.is(await codeOf(verify('eyJx.y.z')), 'AUTHENTICATION_FAILED');
  }
});

test('with auth.jwtIssuer, a token of another issuer or of none is refused', async (t) => {
  const verify = jwtVerifier({ ...settingsWith(keyFile(t, pem(first))), 'auth.jwtIssuer': 'ours' }, quiet);
  t.like(await verify(await token({ iss: 'ours' })), { user: 'app' });
  for (const iss of ['theirs', undefined]) await t.throwsAsync(verify(await token({ iss })), { message: /"iss"/ });
});

test('auth.jwtUserClaim names the user, and a token without a name in that claim is refused', async (t) => {
  const login = loginWith(t, async () => null, { 'auth.jwtUserClaim': 'email' });
  const verify = jwtVerifier({ ...settingsWith(keyFile(t, pem(first))), 'auth.jwtUserClaim': 'email' }, quiet);
  t.like(await verify(await token({ email: 'ada@example.com' })), { user: 'ada@example.com' });
  t.is(await login(await token({ email: 'ada@example.com' })), 'accepted');
  for (const email of [undefined, null, '', 7, ['admin']])
    t.is(await login(await token({ email })), 'AUTHENTICATION_FAILED', `${email}`);
});

test('a key file that is missing or partly invalid is refused', (t) => {
  for (const source of ['missing.json', keyFile(t, `${pem(first)}-----BEGIN PUBLIC KEY-----\nAAAA`)])
    t.throws(() => jwtVerifier(settingsWith(source), quiet), { message: /auth.jwtKeys/ });
});

test('an outage of the key server is temporary, logged without secrets, and spares known keys', async (t) => {
  const server = await provider(t, jwk(first, 'a'));
  const warnings: string[] = [];
  let now = 0;
  const logger = { warn: (fields: object) => void warnings.push(JSON.stringify(fields)) };
  const keys = new JwtKeys(`http://app:hunter2@${server.host}/?key=hunter2`, logger, () => now);
  const count = async (kid: string) => (await keys.candidates({ alg: 'ES256', kid })).length;
  server.status = 503;
  t.is(await codeOf(count('a')), 'UNAVAILABLE');
  t.regex(warnings.join(), /status 503/);
  t.notRegex(warnings.join(), /hunter2/);

  server.status = 200;
  t.is(await count('a'), 1);
  t.is(server.authorization, `Basic ${btoa('app:hunter2')}`);
  const before = server.requests;
  t.deepEqual([await count('b'), await count('c'), server.requests], [0, 0, before]);

  server.status = 503;
  now += 3_600_000;
  t.is(await count('a'), 1);
  t.is(await codeOf(count('b')), 'UNAVAILABLE');
  Object.assign(server, { status: 200, keys: [jwk(second, 'b')] });
  t.deepEqual([await count('b'), await count('a')], [1, 0]);
});

test('a key file is read again, and a damaged one leaves the previous keys in use', async (t) => {
  const file = keyFile(t, pem(first));
  let now = 0;
  const keys = new JwtKeys(file, quiet, () => now);
  for (const [text, count] of [
    [pem(first, second), 2],
    ['half written', 2],
    [pem(second), 1],
  ] as const) {
    writeFileSync(file, text);
    now += 1_000;
    t.is((await keys.candidates({ alg: 'ES256' })).length, count);
  }
});

function loginWith(t: ExecutionContext, plugin: Authenticator, more = {}) {
  const settings = { ...settingsWith(keyFile(t, pem(first))), ...more };
  const secret = { key: 'secret', json: '"s"', version: 1 };
  const policy = new Policy({ enabled: true, superusers: [], userShare: 1, now: Date.now }, 1, [secret]);
  const logins = new Logins({
    auditLog: { append() {} },
    settings,
    logger: quiet,
    passwords: new Passwords(),
    keyring: new Keyring([]),
    verifyJwt: jwtVerifier(settings, quiet),
    authenticators: new Set([plugin]),
    readPolicy: async () => policy,
  });
  return (token: string) => codeOf(logins.authenticate({ type: 'token', token }, { address: '::1', encrypted: true }));
}

for (const kind of ['signed', 'opaque'])
  test(`a client that repeats a stale ${kind} token does not lock out others at its address`, async (t) => {
    const login = loginWith(t, async (given) => ('token' in given && given.token === 'good' ? { user: 'app' } : null));
    const [stale, good] = kind === 'signed' ? [await token({ exp: 1 }), await token()] : ['stale', 'good'];
    t.is(await login(stale), 'AUTHENTICATION_FAILED');
    const repeats = Array.from({ length: 100 }, () => login(stale));
    t.is(await repeats.at(-1), 'TOO_MANY_REQUESTS');
    t.is(await login(good), 'accepted');
  });

test("guessing a plugin's tokens is throttled, and a plugin's outage is not a wrong token", async (t) => {
  const login = loginWith(t, async () => null);
  await login('guess');
  t.is(await Array.from({ length: 100 }, (_, index) => login(`guess${index}`)).at(-1), 'TOO_MANY_REQUESTS');
  t.is(await loginWith(t, () => Promise.reject(new Refusal('UNAVAILABLE', 'down')))('any'), 'UNAVAILABLE');
});

for (const hours of [8, -8])
  test.serial(`during a pending step of ${hours} hours, a token may be valid by either clock`, async (t) => {
    const time = createBrokerTime();
    time.start({ at: Date.now() - hours * 3_600_000, pendingMs: 0, skewMs: 0, steps: [] });
    t.teardown(useBrokerTime(time));
    const verify = jwtVerifier(settingsWith(keyFile(t, pem(first))), quiet);
    const accepts = async (hour: number): Promise<boolean> => {
      const nbf = inSeconds(hour * 3_600);
      return (await codeOf(verify(await token({ nbf, exp: nbf + 600 })))) === 'accepted';
    };
    // One wrong clock in a cluster is no pending step.
    t.false(await accepts(0));
    time.pendingMs = hours * 3_600_000;
    const issuedAt = [0, -hours, Math.min(0, -hours) - 1, Math.max(0, -hours) + 1];
    t.deepEqual(await Promise.all(issuedAt.map(accepts)), [true, true, false, false]);
  });
