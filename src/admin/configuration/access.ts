/** The sections `users`, `rules` and `quotas`. */

import { chunks } from '../../base/collections.ts';
import { type Account, AUTH_NAMESPACE, documentKeys } from '../../core/access/policy.ts';
import { checkRule, isUserName, USER_NAME_RULE } from '../../core/access/rules.ts';
import { ACTIONS, type AclRule, CLUSTER, RESOURCE_TYPES } from '../../model/access/access.ts';
import { NO_PASSWORD } from '../../model/access/password-hash.ts';
import { ownerOfQuota, QUOTAS_MAX, type Quota, USER_MARK } from '../../model/budgets/quota.ts';
import { SECRET_REFERENCES } from '../../model/operations/configuration.ts';
import { BYTE_UNITS, showBytes, showTime } from '../../model/units.ts';
import { Apps } from '../apps/apps.ts';
import { disownArchives } from '../apps/archives.ts';
import { isAppRule, isTeamGrant, type StoredRule } from '../apps/rules.ts';
import { readApps } from '../apps/storage.ts';
import type { Entry } from './entry.ts';
import { hashOf, secretOf } from './passwords.ts';
import { type Change, type Cluster, compact, differences, type Plan, type Section, sortedBy } from './plan.ts';

const RULES_PER_REQUEST = 200;

async function accountsOf({ api }: Cluster): Promise<Map<string, Account>> {
  const documents = await api.broker.readDocuments(AUTH_NAMESPACE);
  const accounts = documents.flatMap(({ key, json }): Account[] =>
    key.startsWith(documentKeys.user('')) ? [JSON.parse(json)] : [],
  );
  return new Map(sortedBy(accounts, ({ name }) => name).map((account) => [account.name, account]));
}

export const users: Section = {
  async read(cluster, withPasswords) {
    const apps = await readApps(cluster.api.broker);
    const entries = [...(await accountsOf(cluster)).values()].map((account) =>
      compact(
        { name: account.name, admin: account.admin, passwordHash: withPasswords ? hashOf(account) : undefined },
        { admin: false },
      ),
    );
    // An app's account is implied.
    return entries.filter(({ name = '', admin, passwordHash }) => admin || passwordHash || !apps.has(name));
  },

  async plan(entry, plan) {
    const { session } = plan;
    const caller = session.principal.user;
    const existing = await accountsOf(plan);
    const admins = new Set([...existing.values()].flatMap(({ name, admin }) => (admin ? name : [])));
    const hadAdmin = admins.size > 0;
    const listed = await plan.each(entry, async (item, claim) => {
      const fields = item.fields('name', 'admin', 'password', 'passwordHash', ...SECRET_REFERENCES);
      for (const reference of SECRET_REFERENCES)
        if (fields[reference].value !== undefined)
          fields[reference].refuse('is read by "callboard apply"; send the secret itself to the admin API');
      const name = fields.name.text();
      claim(name);
      if (!isUserName(name)) fields.name.refuse(USER_NAME_RULE);
      const before = existing.get(name);
      const admin = fields.admin.flag(!plan.prunes && before?.admin === true);
      if (admin && !before?.admin && plan.apps.remaining.has(name))
        item.refuse('is an app, so it cannot be an administrator');
      const isDemoted = before?.admin === true && !admin;
      if (isDemoted && name === caller) item.refuse('must keep admin: true, because this account applies the file');
      admins[admin ? 'add' : 'delete'](name);
      const secret = await secretOf(fields, plan, before);
      const details = [
        ...differences(before && { admin: before.admin }, before ? { admin } : compact({ admin }, { admin: false })),
        ...(secret ? ['new password'] : before ? [] : ['no password yet; set one with "callboard user passwd"']),
        ...(secret?.graceMs ? [`the old password stays valid for ${showTime(secret.graceMs)}`] : []),
      ];
      const request = {
        call: 'alterUser',
        name,
        create: !before,
        admin,
        ...(secret ?? (!before && { passwordHash: NO_PASSWORD })),
      } as const;
      // A new password ends the caller's login, and a demotion may need another administrator to exist.
      const step = {
        changes: [{ action: before ? 'change' : 'create', kind: 'user', name, details } as const],
        run: () => session.call(request),
      };
      if (before && details.length === 0) return;
      if (name === caller) plan.lastSteps.push(step);
      else if (isDemoted) plan.lastSteps.unshift(step);
      else plan.steps.push(step);
    });
    const pruned = [...existing.keys()].filter(
      (name) => plan.prunes && !listed.has(name) && name !== caller && !plan.apps.remaining.has(name),
    );
    if (plan.problems.length > 0) return;
    if (hadAdmin && [...admins].every((name) => pruned.includes(name))) entry.refuse('must keep an administrator');
    plan.onPrune(() => {
      for (const name of pruned) plan.add('delete', 'user', name, [], () => deleteUser(plan, name));
    });
  },
};

/** Deleting an account deletes its rules. Those that the file lists stay, for logins with a token or certificate. */
async function deleteUser({ api, session, sections, apps }: Plan, name: string): Promise<void> {
  if (apps.all.has(name)) await disownArchives(api.broker, name);
  const own = sections.has('rules')
    ? (await session.call({ call: 'acls' })).rules.filter(({ user }) => user === name)
    : [];
  await session.call({ call: 'deleteUser', name });
  for (const add of chunks(own, RULES_PER_REQUEST)) await session.call({ call: 'alterAcls', add, remove: [] });
}

/** Two sections that define the same thing would undo each other's changes. */
function refuseBesideApps(item: Entry, { apps }: Plan, app: string): void {
  if (apps.listed.has(app) || !apps.remaining.has(app))
    item.refuse(`belongs to the app ${app}; define it in the section apps`);
}

const RULE_DEFAULTS = { effect: 'allow', address: '*', prefix: false } as const;

const hasLiteralStar = (name: string): boolean => name.length > 1 && name.includes('*');

function ruleOf(item: Entry): AclRule {
  const fields = item.fields('user', 'effect', 'action', 'type', 'name', 'prefix', 'address');
  const type = fields.type.choice(RESOURCE_TYPES, 'topic');
  const pattern = type === 'cluster' ? CLUSTER.name : fields.name.text();
  // Without the field prefix, a name is read as on the command line.
  if (!fields.prefix.given && /\*./.test(pattern))
    fields.name.refuse('a * may only be the last character; add "prefix: false" if it is part of the name');
  const endsInWildcard = !fields.prefix.given && pattern.length > 1 && pattern.endsWith('*');
  const rule: AclRule = {
    user: fields.user.text(),
    effect: fields.effect.choice(['allow', 'deny'], RULE_DEFAULTS.effect),
    action: fields.action.choice([...ACTIONS, 'all']),
    type,
    name: endsInWildcard ? pattern.slice(0, -1) : pattern,
    prefix: type !== 'cluster' && fields.prefix.flag(endsInWildcard),
    address: fields.address.text(RULE_DEFAULTS.address),
  };
  const wrong = checkRule(rule);
  return wrong === null ? rule : item.refuse(wrong);
}

const describeRule = ({ effect, user, action, type, name, prefix, address }: AclRule): string =>
  `${effect} ${user} ${action} ${type}${type === 'cluster' ? '' : ` ${name}${prefix ? '*' : hasLiteralStar(name) ? ' (literal)' : ''}`}${address === '*' ? '' : ` from ${address}`}`;

export function planRules(
  plan: Plan,
  action: 'create' | 'delete',
  all: readonly AclRule[],
  alter = (add: AclRule[], remove: AclRule[]): Promise<unknown> =>
    plan.session.call({ call: 'alterAcls', add, remove }),
): void {
  // No step may grant more than the rules before or after.
  const grants = (rule: AclRule): string => String((rule.effect === 'allow') === (action === 'create'));
  for (const some of chunks(sortedBy(all, grants), RULES_PER_REQUEST)) {
    const [add, remove] = action === 'create' ? [some, []] : [[], some];
    plan.steps.push({
      changes: some.map((rule): Change => ({ action, kind: 'rule', name: describeRule(rule), details: [] })),
      run: () => alter(add, remove),
    });
  }
}

export const rules: Section = {
  async read({ api, session }) {
    const apps = await readApps(api.broker);
    const all = sortedBy(
      (await Apps.load(api, session)).rules.filter(
        (rule) => !isTeamGrant(rule) && !(apps.has(rule.user) && isAppRule(rule)),
      ),
      (rule) => `${rule.user}\0${documentKeys.rule(rule)}`,
    );
    return all.map(({ user, effect, action, type, name, prefix, address }) =>
      compact(
        { user, effect, action, type, name: type === 'cluster' ? undefined : name, prefix, address },
        { ...RULE_DEFAULTS, ...(hasLiteralStar(name) && { prefix: undefined }) },
      ),
    );
  },

  async plan(entry, plan) {
    const { rules: stored } = await Apps.load(plan.api, plan.session);
    const existing = new Map(stored.map((rule) => [documentKeys.rule(rule), rule]));
    const added: AclRule[] = [];
    const isOfApp = (rule: AclRule): boolean => plan.apps.all.has(rule.user) && isAppRule(rule);
    const listed = await plan.each(entry, (item, claim) => {
      const rule = ruleOf(item);
      claim(documentKeys.rule(rule));
      if (isOfApp(rule)) refuseBesideApps(item, plan, rule.user);
      if (!existing.has(documentKeys.rule(rule))) added.push(rule);
    });
    planRules(plan, 'create', added);
    const isKept = (rule: StoredRule): boolean =>
      isOfApp(rule) || (rule.declaredBy === 'app' && !plan.covers(rule.name));
    const pruned = [...existing].flatMap(([key, rule]) => (listed.has(key) || isKept(rule) ? [] : rule));
    plan.onPrune(() => planRules(plan, 'delete', pruned));
  },
};

const LIMITS = ['produceRate', 'fetchRate', 'requestPercentage'] as const;
type Limits = Partial<Record<(typeof LIMITS)[number], number | undefined>>;

function subjectOf(client: Quota['client']): { default: string } | { user: string } | { client: string } {
  if (client === null || client === USER_MARK) return { default: client === null ? 'client' : 'user' };
  return client.startsWith(USER_MARK) ? { user: client.slice(USER_MARK.length) } : { client };
}

const userOf = (client: Quota['client']): string =>
  client?.startsWith(USER_MARK) ? client.slice(USER_MARK.length) : '';

const nameOf = (client: Quota['client']): string => Object.entries(subjectOf(client)).flat().join(' ');

function shownLimits(limits: Limits): Record<string, unknown> {
  const entries = LIMITS.map((name) => {
    const value = limits[name];
    return [
      name,
      name === 'requestPercentage' || value === undefined || value % 1_024 !== 0 ? value : showBytes(value),
    ];
  });
  return Object.fromEntries(entries);
}

function clientOf(item: Entry, fields: Record<'client' | 'user' | 'default', Entry>): Quota['client'] {
  const [named, second] = [fields.client, fields.user, fields.default].filter(({ given }) => given);
  if (named === undefined || second !== undefined) return item.refuse('must have one of client, user and default');
  if (named === fields.default) return named.choice(['client', 'user']) === 'user' ? USER_MARK : null;
  if (!/^\P{Cc}+$/u.test(named.text())) named.refuse('must be a name without control characters');
  return (named === fields.user ? USER_MARK : '') + named.text();
}

function limitOf(name: (typeof LIMITS)[number], entry: Entry): number {
  if (typeof entry.value === 'number' && entry.value > 0) return entry.value;
  return entry.integer(1, Number.MAX_SAFE_INTEGER, name === 'requestPercentage' ? {} : BYTE_UNITS);
}

/** The native protocol has no call for quotas. */
async function alterQuota({ api, session }: Cluster, client: Quota['client'], limits: Limits): Promise<void> {
  const change = { client, ...Object.fromEntries(LIMITS.map((name) => [name, limits[name] ?? null])) };
  await api.broker.ask('catalog', { type: 'alterQuota', change, validateOnly: false });
  session.audit('alterQuota', ...ownerOfQuota(client), { change });
}

export const quotas: Section = {
  async read({ api }) {
    const all = sortedBy((await api.broker.call({ call: 'quotas' })).quotas, ({ client }) => nameOf(client));
    const apps = await readApps(api.broker);
    return all
      .filter(({ client }) => !apps.has(userOf(client)))
      .map((quota) => compact({ ...subjectOf(quota.client), ...shownLimits(quota) }));
  },

  async plan(entry, plan) {
    const { broker } = plan.api;
    const existing = new Map(
      (await broker.call({ call: 'quotas' })).quotas.map((quota) => [nameOf(quota.client), quota]),
    );
    const listed = await plan.each(entry, async (item, claim) => {
      const fields = item.fields('client', 'user', 'default', ...LIMITS);
      const client = clientOf(item, fields);
      claim(nameOf(client));
      if (plan.apps.all.has(userOf(client))) refuseBesideApps(item, plan, userOf(client));
      const given = LIMITS.flatMap((name) => (fields[name].given ? [[name, limitOf(name, fields[name])]] : []));
      if (given.length === 0) item.refuse(`must have one of ${LIMITS.join(', ')}`);
      const before = existing.get(nameOf(client));
      const limits: Limits = { ...(!plan.prunes && before), ...Object.fromEntries(given) };
      await item.check(() => broker.call({ call: 'alterQuota', change: { client }, validateOnly: true }));
      const details = differences(before && shownLimits(before), shownLimits(limits));
      plan.add(before ? 'change' : 'create', 'quota', nameOf(client), details, () => alterQuota(plan, client, limits));
    });
    if (new Set([...existing.keys(), ...listed]).size > QUOTAS_MAX)
      entry.refuse(`there would be more than ${QUOTAS_MAX} quotas`);
    plan.onPrune(() => {
      for (const [name, { client }] of existing)
        if (!listed.has(name) && !plan.apps.all.has(userOf(client)))
          plan.add('delete', 'quota', name, [], () => alterQuota(plan, client, {}));
    });
  },
};
