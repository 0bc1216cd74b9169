/** Access decisions, address ranges, SASL parsing and the login hooks, without a node. */
import { createHmac, pbkdf2Sync } from 'node:crypto';
import { BlockList } from 'node:net';
import test from 'ava';
import fc from 'fast-check';
import { inRange, parseAddress, parseRange, UNKNOWN_ADDRESS } from '../../../src/base/address-range.ts';
import { addDeclarer, declarersOf, denyIndirect, onTopic } from '../../../src/core/access/indirect.ts';
import { LoginThrottle } from '../../../src/core/access/login-throttle.ts';
import { documentKeys, Policy } from '../../../src/core/access/policy.ts';
import { permits } from '../../../src/core/access/rules.ts';
import type { AclRule, Authenticator, Authorizer, Principal } from '../../../src/model/access/access.ts';
import { type DocumentChanges, Documents } from '../../../src/model/metadata/documents.ts';
import { Refusal } from '../../../src/model/refusal.ts';
import { Logins } from '../../../src/node/security/logins.ts';
import { credentialOf, Passwords } from '../../../src/node/security/passwords.ts';
import { finishScram, parseBearer, parsePlain, startScram } from '../../../src/node/security/sasl.ts';
import { checkTransports } from '../../../src/node/security/transports.ts';
import { effectiveSettings, resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { Keyring } from '../../../src/settings/keyring.ts';
import { NO_SECURITY } from '../../../src/testing/simulation/no-security.ts';
import { seedOf } from '../../support/seeds.ts';

const SEED = { seed: seedOf(1), numRuns: 500 };
const resolve = (flags: object) =>
  resolveSettings({ flags: { 'auth.enabled': true, ...flags }, machine: thisMachine() });
const rule = (fields: Partial<AclRule>): AclRule => ({
  effect: 'allow',
  user: 'app',
  address: '*',
  action: 'read',
  type: 'topic',
  name: '*',
  prefix: false,
  ...fields,
});
const policyOf = (documents: Record<string, unknown>, now = () => 0): Policy =>
  new Policy(
    { enabled: true, superusers: [], userShare: 0.5, now },
    1,
    Object.entries(documents).map(([key, value]) => ({ key, json: JSON.stringify(value), version: 1 })),
  );

test('a deny rule overrides an allow rule, and both respect prefix, user and address', (t) => {
  const policy = policyOf({
    'rule/1': rule({ name: 'ord', prefix: true, address: '10.0.0.0/8' }),
    'rule/2': rule({ effect: 'deny', user: '*', name: 'orders.secret' }),
  });
  const allowed = (name: string, address = '10.1.2.3', user = 'app') =>
    policy.authorize({ user, address }, 'read', { type: 'topic', name }) === null;
  t.true(allowed('orders') && allowed('orders', '::ffff:10.1.2.3'));
  t.false(
    allowed('orders.secret') ||
      allowed('or') ||
      allowed('orders', '11.0.0.1') ||
      allowed('orders', '10.1.2.3', 'other'),
  );
});

test('a policy that follows the changes equals one that parses everything, and leaves its base alone', (t) => {
  const options = { enabled: true, superusers: [], userShare: 0.5, now: () => 0 };
  const name = fc.constantFrom('a', 'b', 'c/d');
  const entry = fc.oneof(
    fc
      .tuple(name, name)
      .map(([user, name]) => rule({ user, name }))
      .map((one) => [documentKeys.rule(one), one] as const),
    fc.tuple(name, fc.boolean()).map(([name, admin]) => [documentKeys.user(name), { name, admin }] as const),
    name.map((name) => [documentKeys.ban({ type: 'user', name }), { type: 'user', name }] as const),
    name.map((name) => [documentKeys.topic(name), 'read-only'] as const),
  );
  const contents = ({ rules, bans, accounts, topicModes }: Policy) =>
    [rules, bans, [...accounts], [...topicModes]].map((items) => items.map((item) => JSON.stringify(item)).sort());
  const property = fc.property(fc.array(fc.tuple(entry, fc.boolean(), fc.boolean())), (steps) => {
    const documents = new Documents();
    let policy = new Policy(options);
    for (const [[key, value], isDeleted, isRead] of steps) {
      const record = documents.decide('auth', [{ key, json: isDeleted ? null : JSON.stringify(value) }]);
      if (record.ok) documents.apply(record.value);
      if (!isRead) continue;
      const [base, before] = [policy, contents(policy)];
      const { written, deleted } = documents.changesSince('auth', base.version) as DocumentChanges;
      policy = new Policy(options, documents.version('auth'), written, { policy: base, deleted });
      t.deepEqual(contents(policy), contents(new Policy(options, 1, documents.list('auth'))));
      t.deepEqual(contents(base), before);
    }
  });
  fc.assert(property, SEED);
});

test('bans and logins end at their time', (t) => {
  let now = 0;
  const policy = policyOf({ 'ban/1': { type: 'address', name: '192.0.2.0/24', until: 10 } }, () => now);
  const principal = { user: 'app', address: '192.0.2.7', expiresAt: 20 };
  const codes = [];
  for (now of [9, 10, 20]) codes.push(policy.revoked(principal)?.code);
  t.deepEqual(codes, ['BANNED', undefined, 'AUTHENTICATION_REQUIRED']);
});

test('an unknown address meets every ban and deny rule of an address, and no such allow rule', (t) => {
  const principal = { user: 'app', address: UNKNOWN_ADDRESS };
  const mayRead = (...rules: Partial<AclRule>[]): boolean =>
    policyOf(Object.fromEntries(rules.map(rule).map((one) => [documentKeys.rule(one), one]))).authorize(
      principal,
      'read',
      { type: 'topic', name: 'a' },
    ) === null;
  t.true(mayRead({}));
  t.false(mayRead({ address: '::/0' }));
  t.false(mayRead({}, { effect: 'deny', address: '192.0.2.7' }));
  const banning = (type: string, name: string) => policyOf({ 'ban/1': { type, name } });
  t.is(banning('address', '2001:db8::1').revoked(principal)?.code, 'BANNED');
  t.is(banning('user', 'other').revoked(principal), null);
  // Work that the broker does for a user has no address at all.
  t.is(banning('address', '::/0').revoked({ user: 'app', address: '' }), null);
});

test('address ranges agree with node:net', (t) => {
  for (const [family, addresses] of [
    ['ipv4', fc.ipV4()],
    ['ipv6', fc.ipV6()],
  ] as const)
    fc.assert(
      fc.property(addresses, addresses, fc.nat(8), (network, address, bits) => {
        const list = new BlockList();
        list.addSubnet(network, bits, family);
        return inRange(parseRange(`${network}/${bits}`), parseAddress(address)) === list.check(address, family);
      }),
      SEED,
    );
  for (const text of ['', 'abcd', '1.2.3', '256.0.0.1', '1.2.3.4/33', '0x1.2.3.4', '1::2::3', '::1/'])
    t.is(parseRange(text), null, text);
  for (const [text, address] of [
    ['010.0.0.1', 0xffff_0a00_0001n],
    ['::1.2.3.4', 0x0102_0304n],
    ['::1%br-a.1', 1n],
  ] as const)
    t.is(parseAddress(text), address, text);
});

test('an allowed MQTT filter never matches a topic that is not allowed', (t) => {
  const filter = fc
    .tuple(fc.array(fc.constantFrom('a', 'b', '+'), { maxLength: 2 }), fc.constantFrom('a', 'b', '+', '#'))
    .map((parts) => parts.flat().join('/'));
  const matches = (pattern: string, topic: string) =>
    new RegExp(`^${`/${pattern}`.replaceAll('+', '[^/]*').replace('/#', '(/.*)?')}$`).test(`/${topic}`);
  const extend = (topics: string[]) => topics.flatMap((topic) => [topic, `${topic}/a`, `${topic}/b`, `${topic}/c`]);
  const topics = extend(extend(extend(['a', 'b', 'c'])));
  fc.assert(
    fc.property(filter, filter, filter, (allow, deny, name) => {
      const rules = [rule({ type: 'mqtt', name: allow }), rule({ type: 'mqtt', name: deny, effect: 'deny' })];
      return (
        !permits(rules, { user: 'app' }, 'read', { type: 'mqtt', name }) ||
        topics.every((topic) => !matches(name, topic) || (matches(allow, topic) && !matches(deny, topic)))
      );
    }),
    { ...SEED, numRuns: 3_000 },
  );
  const own = (user: string) =>
    permits([rule({ type: 'mqtt', name: 'users/%u/#' })], { user }, 'read', { type: 'mqtt', name: 'users/app/x/+' });
  t.deepEqual(['app', 'other', '+', '#', 'app/x'].map(own), [true, false, false, false, false]);
});

const salt = Buffer.from('W22ZaJ0SNY7soEsUEjb6gQ==', 'base64');
const stored = credentialOf('SCRAM-SHA-256', {
  iterations: 4_096,
  salt,
  saltedPassword: pbkdf2Sync('pencil', salt, 4_096, 32, 'sha256'),
});
const start = (message: string, nonce = '%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0') => startScram(message, nonce, () => stored);
const CLIENT_FIRST = 'n,,n=user,r=rOprNGfwEbeRWgbNEkqO';

test('SCRAM reproduces the example of RFC 7677, and refuses a replay and another authorization id', (t) => {
  const exchange = start(CLIENT_FIRST);
  const final = `c=biws,r=${exchange.nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=`;
  t.is(finishScram('SCRAM-SHA-256', exchange, final, stored), 'v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=');
  t.throws(() => finishScram('SCRAM-SHA-256', start(CLIENT_FIRST, 'fresh'), final, stored), { message: /nonce/ });
  t.throws(() => start('n,a=admin,n=user,r=x'), { message: /authorization id/ });
});

test('malformed SASL messages cause only refusals', (t) => {
  const unit = fc.constantFrom('n,,', 'n=', ',r=', 'c=biws', ',p=', ',', '\0', '\x01', 'auth=Bearer ', 'x', '=', '\n');
  for (const message of fc.sample(fc.string({ unit }), SEED)) {
    t.throws(() => finishScram('SCRAM-SHA-256', start(CLIENT_FIRST), message, stored), { instanceOf: Refusal });
    for (const parse of [parsePlain, parseBearer, start])
      try {
        parse(message);
      } catch (error) {
        t.true(error instanceof Refusal);
      }
  }
});

test('attempts after failed logins are spaced out until one succeeds', (t) => {
  const throttle = new LoginThrottle();
  for (let failure = 0; failure < 6; failure++) throttle.failed('key', 0);
  t.deepEqual(
    ['key', 'key', 'key', 'other'].map((key) => throttle.reserve(key, 0)),
    [2_000, 4_000, null, 0],
  );
  throttle.succeeded('key');
  t.is(throttle.reserve('key', 0), 0);
});

test('signatures and plugins authenticate, and passwords from other machines need TLS', async (t) => {
  const passwords = new Passwords();
  t.teardown(() => passwords.close());
  const plugin: Authenticator = async (credentials) =>
    credentials.type === 'password' ? { user: credentials.user, internal: true } : Promise.reject(new Error('broken'));
  const policy = policyOf({
    secret: 's',
    'user/user': { name: 'user', stamp: '1', scram: { 'SCRAM-SHA-256': stored }, signingKey: 'key' },
  });
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const logins = new Logins({
    auditLog: { append() {} },
    ...resolve({}),
    logger,
    passwords,
    verifyJwt: null,
    keyring: new Keyring([]),
    authenticators: new Set([plugin]),
    readPolicy: async () => policy,
  });
  const origin = { address: '192.0.2.1', encrypted: true };
  const plain = (message: string, encrypted = true) =>
    logins.sasl({ mechanism: 'PLAIN', message }, { ...origin, encrypted });
  const signed = (key: string, encoding: 'hex' | 'base64') =>
    logins.authenticate(
      {
        type: 'signature',
        user: 'user',
        content: salt,
        signature: createHmac('sha1', key).update(salt).digest(encoding),
      },
      origin,
    );
  for (const encoding of ['hex', 'base64'] as const) t.like(await signed('key', encoding), { user: 'user' });
  t.deepEqual((await plain('\0guest\0any')).principal, { user: 'guest', address: origin.address });
  await t.throwsAsync(signed('wrong', 'hex'), { message: /invalid/ });
  await t.throwsAsync(plain('\0user\0any'), { message: /invalid/ }, 'a plugin cannot override an account');
  await t.throwsAsync(logins.authenticate({ type: 'token', token: 'x' }, origin), { message: /invalid/ });
  await t.throwsAsync(plain('admin\0user\0pencil'), { message: /authorization id/ });
  await t.throwsAsync(plain('\0user\0pencil', false), { message: /need TLS/ });
});

test('unusable security settings are refused, and secrets are not shown', async (t) => {
  t.throws(() => resolve({ 'tls.cert': 'cert.pem' }), { message: /tls.key/ });
  t.throws(() => resolve({ 'auth.jwtSecret': 'short' }), { message: /at least 32/ });
  await t.throwsAsync(checkTransports(resolve({ 'tls.cert': 'missing.pem', 'tls.key': 'missing.pem' }).settings), {
    message: /missing.pem/,
  });
  await t.throwsAsync(checkTransports(resolve({ 'native.quicPort': 1 }).settings), { message: /needs tls.cert/ });
  const secret = 'swordfish'.repeat(4);
  t.notRegex(
    JSON.stringify(
      effectiveSettings(resolve({ 'kafka.host': '0.0.0.0', 'admin.password': secret, 'auth.jwtSecret': secret })),
    ),
    /swordfish/,
  );
});

test('a refusal tells a deleted user from a changed password, and names the deny rule within a filter', (t) => {
  const policy = policyOf({
    'user/app': { name: 'app', stamp: 'new', scram: {} },
    'rule/1': rule({ type: 'mqtt', name: 'kim/#' }),
    'rule/2': rule({ type: 'mqtt', name: 'kim/sec/#', effect: 'deny' }),
  });
  const refusal = (user: string, stamp: string) =>
    policy.authorize({ user, address: '', stamp }, 'read', { type: 'mqtt', name: 'kim/#' })?.message;
  t.is(refusal('dora', 'old'), 'user dora was deleted');
  t.is(refusal('app', 'old'), 'the credentials of app were changed');
  t.is(refusal('app', 'new'), 'user app has no read right on mqtt kim/#, because of the deny rule on kim/sec/#');
});

test('an object records a bounded list of the declarers who have its rights', (t) => {
  const names = ['a', 'b', 'c', 'd', 'e'];
  const rights = [onTopic('read', 't')];
  const allowing = (...users: string[]): Authorizer => {
    const policy = policyOf(Object.fromEntries(users.map((user) => [`rule/${user}`, rule({ user })])));
    return { ...NO_SECURITY, authorize: (...args) => policy.authorize(...args) };
  };
  const declare = (security: Authorizer, current: Principal, user: string) =>
    addDeclarer(security, current, { user, address: '' }, rights) ?? current;
  const usersOf = (runAs: Principal) => declarersOf(runAs).map(({ user }) => user);
  const all = allowing(...names);
  const runAs = names.reduce<Principal>((current, user) => declare(all, current, user), { user: 'a', address: '' });
  t.deepEqual(usersOf(runAs), ['a', 'e', 'd', 'c']);
  t.is(declare(all, runAs, 'd'), runAs);
  t.is(declare(all, runAs, 'stranger'), runAs);
  t.deepEqual(usersOf(declare(allowing('b', 'c'), runAs, 'b')), ['c', 'b', 'a', 'e']);
  t.is(denyIndirect(allowing('c'), runAs, rights), null);
  t.not(denyIndirect(allowing('b'), runAs, rights), null);
});
