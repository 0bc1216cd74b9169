/** Turns Mosquitto's password and ACL files into accounts and rules. Where the two brokers differ, it grants less. */
import { type AclRule, ANONYMOUS, type WildcardClients } from '../../model/access/access.ts';
import { parseForeignHash } from '../../model/access/password-hash.ts';
import { includes, intersection } from '../../model/mqtt/overlap.ts';
import { isFilter } from '../../model/mqtt/topics.ts';
import { usage } from '../exit.ts';
import { BYTE_ORDER_MARK, type Directive, directiveOf, type Line, trimBlanks } from './mosquitto-files.ts';
import type { ImportedUser, Report } from './plan.ts';

const ACCESS: Readonly<Record<string, Pick<AclRule, 'effect' | 'action'>>> = {
  read: { effect: 'allow', action: 'read' },
  write: { effect: 'allow', action: 'write' },
  readwrite: { effect: 'allow', action: 'all' },
  deny: { effect: 'deny', action: 'all' },
};
const NAME = /^\P{Cc}{1,255}$/u;
const USER_RULE = `a user name must have 1 to 255 characters, no control characters, and must not be * or ${ANONYMOUS}`;
/** Mosquitto drops an entry with a salt of another length, or without padding. The long salt and Argon2 are those of 2.1. */
const HASH = /^\$(6|7\$\d+)\$([^$=]{16}|[^$=]{86}==)\$[^$=]{86}==$|^\$argon2id\$/;
const HASH_RULE =
  'the hash must be one of mosquitto_passwd ($6$, $7$ with at most 1,000,000 iterations, or $argon2id$ with at most 64 MiB and 10 passes), with nothing after it';
/** Of a user's entries, Mosquitto finds the last. In a larger file its hash table may grow, which reverses their order. */
const ORDERED_ENTRIES_MAX = 32;

const isUser = (name: string): boolean => NAME.test(name) && name !== '*' && name !== ANONYMOUS;

export const ruleFor = (user: string, type: AclRule['type'], name: string, access = 'readwrite'): AclRule => ({
  ...(ACCESS[access] as Pick<AclRule, 'effect' | 'action'>),
  user,
  address: '*',
  type,
  name,
  prefix: false,
});

export function usersOf(lines: readonly Line[], report: Report): ImportedUser[] {
  const users = new Map<string, ImportedUser>();
  const seen = new Map<string, string>();
  for (const { at, text } of lines) {
    const [name = '', passwordHash] = text.split(':').filter(Boolean).map(trimBlanks);
    // The line may hold a password, so no note quotes it.
    if (passwordHash === undefined) report(at, 'skipped: the line must be USER:HASH');
    else if (!isUser(name)) report(at, `skipped: ${USER_RULE}`);
    else if (name.startsWith(BYTE_ORDER_MARK))
      report(at, 'skipped: Mosquitto takes the byte order mark as part of the name; save the file without it');
    else if (users.get(name)?.passwordHash !== passwordHash) take({ at, name, passwordHash });
  }
  return [...users.values()];

  function take({ at, name, passwordHash }: ImportedUser): void {
    const earlier = seen.get(name);
    seen.set(name, at);
    users.delete(name);
    if (!HASH.test(passwordHash) || parseForeignHash(passwordHash) === null)
      report(at, `skipped user ${name}: ${HASH_RULE}; "mosquitto_passwd -U" hashes a file of plain passwords`);
    else if (earlier && lines.length > ORDERED_ENTRIES_MAX)
      report(at, `skipped user ${name}: it is also at ${earlier}, and Mosquitto may use either password`);
    else {
      if (earlier) report(at, `replaces the password of user ${name} at ${earlier}`);
      users.set(name, { at, name, passwordHash });
    }
  }
}

/** Refuses a line that keeps Mosquitto from starting. Skipping it could lose a denial, or give a user the rights of the next. */
function parseTopicLine({ at, name, value }: Directive): { access: string; filter: string } {
  // After a tab, the first word is part of the filter.
  const space = value.indexOf(' ');
  const [access, filter] = space < 0 ? ['readwrite', value] : [value.slice(0, space), trimBlanks(value.slice(space))];
  if ((name !== 'topic' && name !== 'pattern') || !Object.hasOwn(ACCESS, access) || filter === '')
    throw usage(`${at}: the line must be user NAME, or topic or pattern [read|write|readwrite|deny] FILTER`);
  if (/[^/][+#]|\+[^/]|#./s.test(filter))
    throw usage(`${at}: ${JSON.stringify(filter)} is not a topic filter`, 'A comment needs a line of its own.');
  return { access, filter };
}

/** Returns why a rule with this filter would mean something else here, or null. */
function problemOf(filter: string, isPattern: boolean): string | null {
  if (!isFilter(filter) || !NAME.test(filter)) return 'it is not a topic filter of up to 255 characters';
  if (filter === '*') return 'the name * stands for every name here';
  const placeholder = (isPattern ? /\$\{(username|clientid)\}/ : /%[uc]|\$\{(username|clientid)\}/).exec(filter);
  return placeholder && `${placeholder[0]} would be a placeholder here`;
}

/** A filter that includes every name that the given one can stand for, in either broker. */
function widened(filter: string): string {
  const levels = filter.slice(0, 253).split('/');
  const end = levels.findIndex((level) => /[%{*#\p{Cc}]|.\+|\+./u.test(level));
  return [...levels.slice(0, end < 0 ? -1 : end), '#'].join('/');
}

/**
 * @param users all user names, or null if certificate logins make the list incomplete.
 * @param known the only users who get rights of their own, if the password file decides who may log in.
 */
export function rulesOf(
  lines: readonly Line[],
  users: readonly string[] | null,
  report: Report,
  known?: ReadonlySet<string>,
): { rules: AclRule[]; wildcardClients?: WildcardClients } {
  const rules: (AclRule & { at: string })[] = [];
  // Mosquitto admits no such user, but an account of that name may exist here.
  const isStranger = (name: string): boolean => isUser(name) && known?.has(name) === false;
  // Rules before the first `user` line are for anonymous clients.
  let user: string | null = ANONYMOUS;
  for (const directive of lines.map(directiveOf)) {
    const { at, name, value } = directive;
    if (name === 'user' && value !== '') {
      user = isUser(value) ? value : null;
      if (user === null) report(at, `skipped with its topic lines: ${USER_RULE}`);
      else if (isStranger(user))
        report(at, `skipped the rights of user ${user}, who is not imported from the password file`);
      continue;
    }
    const { access, filter } = parseTopicLine(directive);
    const owner = name === 'pattern' ? '*' : user;
    const problem = problemOf(filter, name === 'pattern');
    if (owner === null || (access !== 'deny' && isStranger(owner))) continue;
    if (problem === null) rules.push({ ...ruleFor(owner, 'mqtt', filter, access), at });
    else if (access !== 'deny') report(at, `skipped: ${problem}`);
    else {
      report(at, `denied ${widened(filter)} instead, because ${problem}`);
      rules.push({ ...ruleFor(owner, 'mqtt', widened(filter), access), at });
    }
  }
  const patterns = rules.filter((rule) => rule.user === '*');
  const nested = users?.find((name) => name.includes('/'));
  for (const { at, name, effect } of patterns)
    if (nested !== undefined && name.includes('%u'))
      report(at, `${effect === 'deny' ? 'denies more' : 'grants nothing'} to a user name with /, such as ${nested}`);
  const denies = new Map(
    patterns
      .filter(({ effect }) => effect === 'deny')
      .map((deny) => [deny, withExceptions(deny, rules, users, report)]),
  );
  const perUser = [...denies].flatMap(([deny, stored]) => (stored[0] === deny ? [] : [deny]));
  const grants = new Map(
    patterns
      .filter(({ effect }) => effect === 'allow')
      .map((allow) => [allow, withoutStrangers(allow, perUser, users, report)]),
  );
  // A user's copy of a pattern cannot be told from its own rules.
  const [copied] = [...grants].find(([allow, stored]) => stored[0] !== allow && !allow.name.includes('%c')) ?? [];
  if (copied)
    report(copied.at, 'client ids with + or # get no rights, because this pattern would otherwise reach them');
  return {
    rules: rules.flatMap((rule) => denies.get(rule) ?? grants.get(rule) ?? [rule]).map(({ at: _, ...rule }) => rule),
    wildcardClients: copied ? 'plain-ids' : 'own-rules',
  };
}

/** Stores a `pattern` grant for each known user if, as a rule for all, it would reach a user that Mosquitto denies. */
function withoutStrangers<Rule extends AclRule & { at: string }>(
  allow: Rule,
  perUserDenies: readonly Rule[],
  users: readonly string[] | null,
  report: Report,
): Rule[] {
  // Without its `$`, a name also meets the placeholders that could stand for it.
  const general = ({ name }: Rule): string => name.replace(/[^/]*%[uc][^/]*/g, '+').replace(/^\$/, '_');
  const deny = perUserDenies.find((rule) => intersection(general(rule), general(allow)) !== null);
  const isPlain = (user: string): boolean => !/[+#]/.test(user);
  if (users === null || deny === undefined) return [allow];
  const reason = `the pattern deny at ${deny.at} exempts a user`;
  report(allow.at, `stored for each imported user, because ${reason}; accounts that you add later do not get it`);
  return [...users.filter(isPlain), ANONYMOUS].map((user) => ({ ...allow, user }));
}

/** In Mosquitto a user's own rule beats a `pattern deny`. Here every deny rule wins, so it goes to the other users only. */
function withExceptions<Rule extends AclRule & { at: string }>(
  deny: Rule,
  rules: readonly Rule[],
  users: readonly string[] | null,
  report: Report,
): Rule[] {
  const deniedTo = (user: string): string => deny.name.replaceAll('%u', () => user).replace(/[^/]*%c[^/]*/g, '+');
  const conflicts = rules.filter(
    ({ user, effect, name }) => user !== '*' && effect === 'allow' && intersection(name, deniedTo(user)) !== null,
  );
  const covering = conflicts.filter(({ user, name }) => users !== null && includes(name, deniedTo(user)));
  const isExempt = (user: string, action: AclRule['action']): boolean =>
    covering.some((rule) => rule.user === user && (rule.action === 'all' || rule.action === action));
  for (const { at, user, action } of conflicts)
    if (!isExempt(user, action)) report(at, `the pattern deny at ${deny.at} overrides this rule here`);
  if (users === null || covering.length === 0) return [deny];
  return [...users, ANONYMOUS].flatMap((user) => {
    const actions = (['read', 'write'] as const).filter((action) => !isExempt(user, action));
    return (actions.length === 2 ? (['all'] as const) : actions).map((action) => ({ ...deny, user, action }));
  });
}
