/** The indexes of rules and bans decide as trying them all does, and do not look at those that cannot match. */
import { deepStrictEqual, strictEqual } from 'node:assert';
import test from 'ava';
import fc from 'fast-check';
import { inRange, parseAddress, parseRange, UNKNOWN_ADDRESS } from '../../../src/base/address-range.ts';
import { INDEXED_RULES_MIN } from '../../../src/core/access/applicable-rules.ts';
import { digestsOf, isNamed } from '../../../src/core/access/bans.ts';
import { documentKeys, Policy } from '../../../src/core/access/policy.ts';
import { denyingRule, isWithheld, permits } from '../../../src/core/access/rules.ts';
import {
  type AclRule,
  ANONYMOUS,
  type Ban,
  type LoginRule,
  type Principal,
  patternOf,
  type Resource,
} from '../../../src/model/access/access.ts';
import { seedOf } from '../../support/seeds.ts';

const OPTIONS = { enabled: true, superusers: [], userShare: 1, now: () => 0 };
const RUNS = Number(process.env.RUNS ?? 200);
const ADDRESSES = ['10.0.0.1', '10.0.0.0/8', '10.0.0.0/31', '::ffff:10.0.0.1', '::/0', '2001:db8::/32'];

const documentOf = (key: string, value: unknown) => ({ key, json: JSON.stringify(value), version: 1 });
const oneOf = fc.constantFrom;
const path = (levels: string[], last: string[]) =>
  fc.tuple(fc.array(oneOf(...levels), { maxLength: 2 }), oneOf(...levels, ...last)).map((all) => all.flat().join('/'));

/** Few letters, so that rules and names often meet. */
const KINDS = {
  mqtt: {
    rule: path(['a', 'a', 'ab', '+', '%u', '%c', 'a%c', '%u%c', `\${clientid}b`, '', '$a', '*'], ['#', '#']),
    asked: path(['a', 'a', 'ab', 'b', 'aa', '+', '', '$a', '*', '%u'], ['#']),
  },
  mqttClient: {
    rule: oneOf('*', 'a', '%c', '%u', '%u-', `a\${username}`, 'a/+', '%u%c'),
    asked: oneOf('a', 'ab', 'aa', 'a-1', 'a/b', 'a/+', '*', '+', ''),
  },
  queue: {
    rule: oneOf('*', 'a', 'ab', '/', '/%2F/', '/%2F/a', '/v/', '/v/a', '%u', '#'),
    asked: oneOf('a', 'ab', 'abc', '/%2F//a', '/v/', '/v/a', '', '*', '%u', '\0', 'a\x01'),
  },
  cluster: { rule: oneOf('cluster', 'a'), asked: oneOf('cluster') },
};

const principals = fc.record(
  {
    user: oneOf('a', 'a', 'a', 'ab', ANONYMOUS, 'a/b', '$a', '+'),
    client: oneOf('a', 'b', 'ab', '', 'a/b', '#', '*', '$a'),
    address: oneOf('10.0.0.1', '10.0.0.2', '2001:db8::1', '', UNKNOWN_ADDRESS),
    groups: fc.subarray(['sso-group:x', 'sso-group:y']),
  },
  { requiredKeys: ['user', 'address'] },
);

/** Makes a list long enough for an index. */
const FILLERS = Array.from(
  { length: INDEXED_RULES_MIN },
  (_, n) => ({ effect: 'allow', action: 'all', type: 'group', name: `g${n}`, prefix: false }) as const,
);

function applies(rule: AclRule, { user, groups = [], address }: Principal): boolean {
  if (![user, ...groups, '*'].includes(rule.user)) return false;
  if (rule.address === '*') return true;
  return address === UNKNOWN_ADDRESS
    ? rule.effect === 'deny'
    : inRange(parseRange(rule.address), parseAddress(address));
}

for (const type of ['mqtt', 'mqttClient', 'queue', 'cluster'] as const)
  test(`indexed ${type} rules decide as trying them all does, also after additions and removals`, (t) => {
    const fields = {
      effect: oneOf('allow', 'allow', 'deny'),
      action: oneOf('all', 'all', 'read', 'write'),
      type: oneOf(type),
      name: KINDS[type].rule.filter((name) => name !== ''),
      prefix: oneOf(false, false, true),
    };
    const user = oneOf('*', '*', '*', 'a', 'sso-group:x');
    const stored = fc.record({ ...fields, user, address: fc.oneof(oneOf('*'), oneOf('*', ...ADDRESSES)) });
    const question = fc.record({
      who: principals,
      granted: fc.option(fc.array(fc.record(fields), { maxLength: 3 }), { freq: 2 }),
      action: oneOf('read', 'describe'),
      name: KINDS[type].asked,
      partly: type === 'mqtt' ? fc.boolean() : oneOf(false),
      implied: fc.boolean(),
    });
    const steps = fc.array(fc.tuple(fc.array(stored, { maxLength: 3 }), fc.nat(2)), { minLength: 1, maxLength: 5 });
    const questions = fc.array(question, { minLength: 20, maxLength: 20 });
    const modes = oneOf('all-rules', 'all-rules', 'plain-ids');
    const verdicts = new Set<boolean>();
    const property = fc.property(
      steps,
      questions,
      modes,
      oneOf(FILLERS, FILLERS, []),
      (changes, asked, wildcardClients, fillers) => {
        const options = { ...OPTIONS, wildcardClients };
        const initial = ['*', 'a'].flatMap((user) => fillers.map((rule) => ({ ...rule, user, address: '*' })));
        let policy = new Policy(
          options,
          1,
          initial.map((rule) => documentOf(documentKeys.rule(rule), rule)),
        );
        for (const [added, removals] of changes) {
          const deleted = policy.rules
            .filter((rule) => rule.type === type)
            .slice(0, removals)
            .map(documentKeys.rule);
          const written = added.map((rule) => documentOf(documentKeys.rule(rule), rule));
          policy = new Policy(options, policy.version + 1, written, { policy, deleted });
          for (const { who, granted, action, name, partly, implied } of asked) {
            const principal: Principal = { ...who, ...(granted && { rules: [...granted, ...fillers] }) };
            const resource = { type, name, partly };
            const named = [who.user, ...(who.groups ?? []), '*'].flatMap((one) => [
              ...policy.rulesNaming(one).values(),
            ]);
            const own = named.filter((rule) => applies(rule, who) && !isWithheld(rule, who, wildcardClients));
            const refusal = policy.authorize(principal, action, resource, implied);
            strictEqual(refusal === null, permits(own, principal, action, resource, implied));
            verdicts.add(refusal === null);
            const cause = refusal && type === 'mqtt' && denyingRule(own, principal, action, resource);
            if (cause) strictEqual(refusal.message.split('deny rule on ')[1], patternOf(cause));

            const anywhere = named.filter(
              (rule) => [who.user, '*'].includes(rule.user) && (rule.effect === 'allow' || rule.address === '*'),
            );
            strictEqual(
              policy.allowsUser(who.user, action, resource),
              permits(anywhere, { user: who.user }, action, resource),
            );
            for (const prefix of type === 'queue' ? ['', '/%2F/', '/v/'] : []) {
              const grants = (rule: LoginRule): boolean =>
                permits(own, principal, action, { type, name: rule.name.startsWith(prefix) ? rule.name : prefix });
              strictEqual(
                policy.allowsAny(principal, action, type, prefix),
                [...own, ...(granted ?? [])].some((rule) => rule.type === type && grants(rule)),
              );
            }
          }
        }
      },
    );
    fc.assert(property, { seed: seedOf(1), numRuns: type === 'mqtt' ? 4 * RUNS : RUNS / 2 });
    t.is(verdicts.size, 2);
  });

test('indexed bans end when the longest that applies does, also after additions and removals', (t) => {
  const until = oneOf(undefined, 1, 2, 3);
  const ban = fc.oneof(
    fc.record({ type: oneOf('user'), name: oneOf('a', 'A', 'ab', 'sso-group:X', 'sso-group:Z', '10.0.0.1'), until }),
    fc.record({ type: oneOf('address'), name: oneOf(...ADDRESSES), until }),
  );
  const steps = fc.array(fc.tuple(fc.option(ban, { freq: 3 }), fc.nat(1)));
  const property = fc.property(steps, principals, (changes, who) => {
    let now = 0;
    const options = { ...OPTIONS, now: () => now };
    const principal = { ...who, ...(who.groups && { otherGroups: digestsOf(['sso-group:z']) }) };
    const hits = ({ type, name, until = Number.POSITIVE_INFINITY }: Ban): boolean =>
      now < until &&
      (type === 'user'
        ? isNamed(principal, name)
        : who.address === UNKNOWN_ADDRESS || inRange(parseRange(name), parseAddress(who.address)));
    let policy = new Policy(options);
    for (const [added, removals] of changes) {
      const written = added === null ? [] : [documentOf(documentKeys.ban(added as Ban), added)];
      const deleted = policy.bans.slice(0, removals).map(documentKeys.ban);
      policy = new Policy(options, policy.version + 1, written, { policy, deleted });
      for (now = 0; now < 4; now++) deepStrictEqual(policy.revoked(principal) !== null, policy.bans.some(hits));
    }
  });
  t.notThrows(() => fc.assert(property, { seed: seedOf(1), numRuns: RUNS }));
});

/** Records the rules and bans of which a field is read. */
class Watcher {
  readonly seen = new Set<object>();

  watch<Item extends object>(item: Item): Item {
    return new Proxy(item, {
      get: (target, field) => {
        this.seen.add(target);
        return Reflect.get(target, field);
      },
    });
  }

  /** A policy parses its documents itself, so the watched objects come from JSON.parse. */
  policyOf(documents: ReturnType<typeof documentOf>[]): Policy {
    const { parse } = JSON;
    JSON.parse = (text) => this.watch(parse(text));
    try {
      return new Policy(OPTIONS, 1, documents);
    } finally {
      JSON.parse = parse;
    }
  }

  /** The first call builds the indexes. */
  countIn(ask: () => unknown): number {
    ask();
    this.seen.clear();
    ask();
    return this.seen.size;
  }
}

const BASIC = { effect: 'allow', user: '*', address: '*', action: 'all', type: 'mqtt', prefix: false } as const;
const SENSOR = { user: 'u7', client: 'c7', address: '10.0.0.7', groups: ['sso-group:7'] };

/** For each kind, the rule with a number, and a name that only number 7 covers. */
const CROWDS: Record<string, [rule: (n: number) => Partial<AclRule>, asked: Partial<Resource>]> = {
  'exact names': [(n) => ({ type: 'topic', name: `t${n}` }), { type: 'topic', name: 't7' }],
  prefixes: [(n) => ({ type: 'group', name: `g${n}.`, prefix: true }), { type: 'group', name: 'g7.a' }],
  'queues of the root virtual host': [(n) => ({ type: 'queue', name: `/%2F/q${n}` }), { type: 'queue', name: 'q7' }],
  'filters that differ at the start': [(n) => ({ name: `s${n}/+/#` }), { name: 's7/a' }],
  'filters that differ after a wildcard': [(n) => ({ name: `+/+/s${n}` }), { name: 'a/b/s7' }],
  'filters that differ after placeholders': [(n) => ({ name: `%u/x-%c/${n}` }), { name: 'u7/x-c7/7' }],
  'client ids with a placeholder': [
    (n) => ({ type: 'mqttClient', name: `%u-${n}` }),
    { type: 'mqttClient', name: 'u7-7' },
  ],
  'users of one name': [(n) => ({ user: `u${n}`, name: 'a' }), { name: 'a' }],
  'groups of one name': [(n) => ({ user: `sso-group:${n}`, name: 'a' }), { name: 'a' }],
  'addresses of one name': [(n) => ({ address: `10.0.${n >> 8}.${n & 255}`, name: 'a' }), { name: 'a' }],
  'filters, for a subscription': [(n) => ({ name: `s${n}/#` }), { name: 's7/+/a/#' }],
  'names, for a part of a subscription': [(n) => ({ name: `s${n}/t${n}` }), { name: '+/t7/#', partly: true }],
};

for (const [kind, [ruleOf, asked]] of Object.entries(CROWDS))
  for (const effect of ['allow', 'deny'] as const)
    test(`a new login tries one of 1,000 ${effect} rules for ${kind}`, (t) => {
      const watcher = new Watcher();
      const rules = Array.from({ length: 1_000 }, (_, n) => ({ ...BASIC, name: '', effect, ...ruleOf(n) }));
      const policy = watcher.policyOf(rules.map((rule) => documentOf(documentKeys.rule(rule), rule)));
      const resource = { type: 'mqtt', name: '', ...asked } as const;
      const ask = () =>
        t.is(policy.authorize({ ...SENSOR }, 'read', resource, effect === 'deny') === null, effect === 'allow');
      t.is(watcher.countIn(ask), 1);
    });

test('a request tries one of the 100 rules that came with its login', (t) => {
  const watcher = new Watcher();
  const rules = Array.from({ length: 100 }, (_, n) => watcher.watch({ ...BASIC, name: `s${n}/%c/#` }));
  const policy = new Policy(OPTIONS);
  const ask = () => t.is(policy.authorize({ ...SENSOR, rules }, 'read', { type: 'mqtt', name: 's99/c7/a' }), null);
  t.is(watcher.countIn(ask), 1);
});

test('opening a virtual host tries only the rules for it', (t) => {
  const watcher = new Watcher();
  const rules = Array.from({ length: 1_000 }, (_, n) => ({ ...BASIC, type: 'queue', name: `/v${n}/q` }) as const);
  const policy = watcher.policyOf(rules.map((rule) => documentOf(documentKeys.rule(rule), rule)));
  t.is(
    watcher.countIn(() => t.true(policy.allowsAny({ ...SENSOR }, 'describe', 'queue', '/v999/'))),
    1,
  );
});

test('a new login looks at none of 2,000 bans of others', (t) => {
  const watcher = new Watcher();
  const bans = Array.from({ length: 1_000 }, (_, n): Ban[] => [
    { type: 'user', name: `other${n}` },
    { type: 'address', name: `10.1.${n >> 8}.${n & 255}` },
  ]).flat();
  const policy = watcher.policyOf(bans.map((ban) => documentOf(documentKeys.ban(ban), ban)));
  t.is(
    watcher.countIn(() => t.is(policy.revoked({ ...SENSOR }), null)),
    0,
  );
});
