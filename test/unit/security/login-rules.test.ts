/** Placeholders, partly readable filters, the rules of a login, and the parsers of outside answers and hashes. */
import test from 'ava';
import fc from 'fast-check';
import { loginRulesOf } from '../../../src/core/access/login-rules.ts';
import { permits } from '../../../src/core/access/rules.ts';
import type { LoginRule } from '../../../src/model/access/access.ts';
import { parseForeignHash } from '../../../src/model/access/password-hash.ts';
import { includes, intersection } from '../../../src/model/mqtt/overlap.ts';
import { identityIn } from '../../../src/node/security/http-answer.ts';
import { seedOf } from '../../support/seeds.ts';

const SEED = { seed: seedOf(1), numRuns: 1_500 };
const rule = (name: string, more: Partial<LoginRule> = {}): LoginRule => ({
  effect: 'allow',
  action: 'read',
  type: 'mqtt',
  name,
  prefix: false,
  ...more,
});
const deny = (name: string) => rule(name, { effect: 'deny' });
const reads = (rules: LoginRule[], subject: Parameters<typeof permits>[1], name: string, partly = false) =>
  permits(rules, subject, 'read', { type: 'mqtt', name, partly });

const filter = fc
  .tuple(fc.array(fc.constantFrom('a', 'b', '+'), { maxLength: 2 }), fc.constantFrom('a', 'b', '+', '#'))
  .map((parts) => parts.flat().join('/'));
const matches = (pattern: string, topic: string) =>
  new RegExp(`^${`/${pattern}`.replaceAll('+', '[^/]*').replace('/#', '(/.*)?')}$`).test(`/${topic}`);
const extend = (topics: string[]) => [
  ...new Set(topics.flatMap((topic) => [topic, `${topic}/a`, `${topic}/b`, `${topic}/c`])),
];
const NAMES = extend(extend(extend(['a', 'b', 'c'])));

test('the intersection of two filters matches the names that both match', (t) => {
  const check = fc.property(filter, filter, (one, other) => {
    const common = intersection(one, other);
    return NAMES.every(
      (name) => (matches(one, name) && matches(other, name)) === (common !== null && matches(common, name)),
    );
  });
  fc.assert(check, SEED);
  t.is(intersection('#', '$SYS/#'), null);
  t.deepEqual([includes('a/#', 'a/+/b'), includes('a/+', 'a/#')], [true, false]);
});

test('a filter is partly allowed exactly if one of its names is allowed', (t) => {
  const check = fc.property(filter, filter, filter, (allowed, denied, asked) => {
    const isReadable = NAMES.some((name) => matches(asked, name) && matches(allowed, name) && !matches(denied, name));
    return reads([rule(allowed), deny(denied)], { user: 'u' }, asked, true) === isReadable;
  });
  fc.assert(check, SEED);
  const partly = (rules: LoginRule[], asked: string) => reads(rules, { user: 'u' }, asked, true);
  t.deepEqual(
    ['#', 'home/+/temp', 'home/room1/#', 'home/hall', 'garden/#'].map((asked) =>
      partly([rule('home/room', { prefix: true })], asked),
    ),
    [true, true, true, false, false],
  );
  t.deepEqual(
    [partly([rule('*')], '$SYS/#'), partly([rule('#')], '$SYS/#'), partly([rule('$SYS/#')], '#')],
    [true, false, false],
  );
});

test('%c is the client id, and no value widens a rule', (t) => {
  const own = (client: string | undefined, name = 'fleet/d1/x', pattern = 'fleet/%c/#') =>
    reads([rule(pattern)], { user: 'u', ...(client !== undefined && { client }) }, name);
  t.deepEqual(
    ['d1', 'd2', '+', '#', 'd1/x', undefined].map((client) => own(client)),
    [true, false, false, false, false, false],
  );
  t.false(own('%c', 'fleet/d1/x'));
  t.false(own('$SYS', '$SYS/broker', '%c/#'));
  t.true(own('d1', 'u/d1', ['$', '{username}/$', '{clientid}'].join('')));
  t.false(reads([rule('#'), deny('fleet/%c/secret')], { user: 'u', client: 'a/b' }, 'fleet/a/b/secret'));
  for (const client of ['a/b', '+', '#']) {
    const allowed = (pattern: string) =>
      ['cfg/a/key', 'cfg/a/b/key', 'cfg/+/+', 'cfg/#', 'cfg/a/other', 'tele/a/key'].filter((name) =>
        reads([rule('#'), deny(pattern)], { user: 'u', client }, name),
      );
    t.deepEqual(allowed('cfg/%c/key'), ['cfg/a/other', 'tele/a/key']);
    t.deepEqual(allowed('cfg/%c/#'), ['tele/a/key']);
  }
  t.false(reads([rule('$SYS/#'), deny('%c/key')], { user: 'u', client: '$SYS/a' }, '$SYS/a/key'));
  t.false(reads([rule('users/%u')], { user: 'ANONYMOUS' }, 'users/ANONYMOUS'));
  const connects = (name: string) =>
    permits([rule('%u-', { type: 'mqttClient', prefix: true })], { user: 'u' }, 'read', { type: 'mqttClient', name });
  t.deepEqual(['u-1', 'v-1'].map(connects), [true, false]);
});

test('the first rule of a login decides, unless a stored rule denies', (t) => {
  const subject = { user: 'u', rules: [rule('a/#'), deny('#')] };
  t.deepEqual(
    ['a/1', 'a/secret', 'b'].map((name) => reads([deny('a/secret'), rule('b')], subject, name)),
    [true, false, false],
  );
  t.true(reads([], subject, '#', true));
});

test('invalid rules and answers are refused with the reason', (t) => {
  for (const [rules, message] of [
    [{}, /must be a list/],
    [[null], /rule 1: .*name/],
    [[{ action: 'publish', name: 'a' }], /action must be/],
    [[{ action: 'read', name: 'a', qos: 0 }], /but not qos/],
    [Array(200).fill({ action: 'read', name: 'a' }), /exceed/],
  ] as const)
    t.throws(() => loginRulesOf(rules), { message });
  const acl = (entry: object) =>
    JSON.stringify({ result: 'allow', acl: [{ permission: 'allow', action: 'all', topic: 'a', ...entry }] });
  for (const [status, body, message] of [
    [500, '', /status is 500/],
    [200, 'null', /result must be/],
    [200, '{"result":"allow","expire_at":"soon"}', /expiry/],
    [200, acl({ retain: false }), /retain is not supported/],
    [200, acl({ topic: 'eq a/#' }), /topic must be/],
    [200, acl({ action: 'toString' }), /action must be/],
  ] as const)
    t.throws(() => identityIn(status, body, 'u'), { message });
  t.like(identityIn(200, '\uFEFF{"result":"allow","expire_at":5}', 'u'), { user: 'u', expiresAt: 5_000 });
});

test('a damaged or costly password hash is refused', (t) => {
  const valid = `$7$101$${'A'.repeat(16)}$${'A'.repeat(86)}==`;
  t.like(parseForeignHash(valid), { type: 'pbkdf2', iterations: 101 });
  t.is(parseForeignHash(valid.replace('101', '9999999')), null);
  t.is(parseForeignHash(`$argon2id$v=19$m=999999,t=2,p=1$${'A'.repeat(22)}$${'A'.repeat(43)}`), null);
  const check = fc.property(fc.nat(valid.length), fc.nat(3), fc.string({ maxLength: 3 }), (at, cut, inserted) => {
    const parsed = parseForeignHash(valid.slice(0, at) + inserted + valid.slice(at + cut));
    return parsed === null || parsed.hash.length === 64;
  });
  fc.assert(check, SEED);
});
