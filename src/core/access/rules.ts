/** Validates ACL rules and evaluates them with the semantics of Kafka's authorizer. */

import { parseRange } from '../../base/address-range.ts';
import {
  ACTIONS,
  type AclRule,
  type Action,
  ANONYMOUS,
  type LoginRule,
  type Principal,
  RESOURCE_TYPES,
  type Resource,
  type WildcardClients,
} from '../../model/access/access.ts';
import { vhostPrefix } from '../../model/amqp/mapping.ts';
import { intersection } from '../../model/mqtt/overlap.ts';

/** Allowing any of the listed actions also allows the key. Denying them does not deny it. */
const IMPLIED_BY: Partial<Record<Action, readonly string[]>> = {
  describe: ['read', 'write', 'delete', 'alter'],
  describeConfigs: ['alterConfigs'],
};

/** What rules need to know of a principal. */
export type Subject = Pick<Principal, 'user' | 'client' | 'rules'>;

/** The rules to try for a resource. They include all that cover it, or for `partly` a part of it, in their order. */
export interface Candidates {
  /** Of those that apply to the user and the address. */
  stored(resource: Resource): readonly LoginRule[];
  ofLogin(resource: Resource): readonly LoginRule[];
}

/** Mosquitto's placeholders, and EMQX's names for them. */
export const PLACEHOLDER = /%[uc]|\$\{(?:username|clientid)\}/g;
export const ROOT_VHOST = vhostPrefix('/');
/** A level that no rule can name. */
const OTHER_LEVEL = '\0';
/** In a filled deny rule, makes its level stand for one or more levels. */
const ANY_LEVELS = '\x01';
/** What `#` can stand for: no level, a few, and more than any rule has. */
const TAILS = [0, 1, 2, 130].map((levels) => `/${OTHER_LEVEL}`.repeat(levels));

/** What the placeholders stand for. */
export const valuesOf = ({ user, client }: Subject) => ({ user: user === ANONYMOUS ? undefined : user, client });

/** Decides by trying every rule. @param rules those that apply to the user and the address. */
export const permits = (
  rules: readonly LoginRule[],
  subject: Subject,
  action: Action,
  resource: Resource,
  implied = false,
): boolean => decide({ stored: () => rules, ofLogin: () => subject.rules ?? [] }, subject, action, resource, implied);

/** @param implied whether the action is allowed if no rule covers it. */
export function decide(
  rules: Candidates,
  subject: Subject,
  action: Action,
  resource: Resource,
  implied = false,
): boolean {
  if (resource.partly) return permitsPart(rules, subject, action, resource.name);
  let allowed = implied;
  for (const rule of rules.stored(resource)) {
    if (!covers(rule, subject, action, resource)) continue;
    if (rule.effect === 'deny') return false;
    allowed = true;
  }
  const first = rules.ofLogin(resource).find((rule) => covers(rule, subject, action, resource));
  return first === undefined ? allowed : first.effect === 'allow';
}

/** Mosquitto grants no `pattern` to a client with a wildcard character in its id or user name. */
export function isWithheld(
  rule: AclRule,
  { user, client = '' }: Subject,
  mode: WildcardClients = 'all-rules',
): boolean {
  if (mode === 'all-rules' || rule.type !== 'mqtt' || rule.effect === 'deny') return false;
  return rule.user === '*' ? /[+#]/.test(user + client) : mode === 'plain-ids' && /[+#]/.test(client);
}

/** Looks for a name that the filter matches and that is allowed, among the most general ones of each allow rule. */
function permitsPart(rules: Candidates, subject: Subject, action: Action, filter: string): boolean {
  const asked = { type: 'mqtt', name: filter, partly: true } as const;
  return [...rules.stored(asked), ...rules.ofLogin(asked)].some((rule) => {
    const own = rule.type === 'mqtt' && rule.effect === 'allow' && coversAction(rule, action) && filled(rule, subject);
    if (typeof own !== 'string') return false;
    const common = intersection(asFilter(own, rule.prefix, filter), filter)?.replaceAll('+', OTHER_LEVEL);
    const names = common?.endsWith('#') ? TAILS.map((tail) => `/${common}`.replace(/\/#$/, tail).slice(1)) : [common];
    return names.some((name) => name && decide(rules, subject, action, { type: 'mqtt', name }));
  });
}

/** For a prefix that ends inside a level, the result keeps that level of `asked` if it has the prefix. */
function asFilter(name: string, isPrefix: boolean, asked: string): string {
  if (!isPrefix) return name === '*' ? asked : name;
  const levels = name.split('/');
  const last = levels.pop() as string;
  const level = asked.split('/', levels.length + 1)[levels.length];
  if (isWildcard(last)) return name;
  return [...levels, level?.startsWith(last) && !isWildcard(level) ? level : last + OTHER_LEVEL, '#'].join('/');
}

export const denyingRule = (
  rules: readonly LoginRule[],
  subject: Subject,
  action: Action,
  resource: Resource,
): LoginRule | undefined => rules.find((rule) => rule.effect === 'deny' && covers(rule, subject, action, resource));

const covers = (rule: LoginRule, subject: Subject, action: Action, { type, name }: Resource): boolean =>
  rule.type === type && coversAction(rule, action) && coversName(rule, subject, name);

const coversAction = (rule: LoginRule, action: Action): boolean =>
  rule.action === action ||
  rule.action === 'all' ||
  (rule.effect === 'allow' && IMPLIED_BY[action]?.includes(rule.action) === true);

/**
 * The rule's name with its placeholders filled, or else whether the rule covers everything. A rule does not apply to a
 * subject without such a value. A value that would add levels or wildcards gets no right from it; in a deny rule it
 * becomes {@link ANY_LEVELS}.
 */
function filled({ type, name, effect }: LoginRule, subject: Subject): string | boolean {
  if ((type !== 'mqtt' && type !== 'mqttClient') || !/[%{]/.test(name)) return name;
  let verdict: boolean | undefined;
  const result = name.replace(PLACEHOLDER, (placeholder) => {
    const value = valuesOf(subject)[placeholder.includes('u') ? 'user' : 'client'];
    if (value === undefined) verdict = false;
    else if (type === 'mqtt' && /[+#/]|^\*$/.test(value)) {
      if (effect === 'deny') return value[0] === '$' ? `$${ANY_LEVELS}` : ANY_LEVELS;
      verdict = false;
    }
    return value ?? '';
  });
  // Nor may a value turn a rule into one for `$SYS`.
  return verdict ?? (type === 'mqtt' && result[0] === '$' && !/^\$[^{]/.test(name) ? effect === 'deny' : result);
}

function coversName(rule: LoginRule, subject: Subject, name: string): boolean {
  if (rule.type === 'cluster' || (rule.name === '*' && !rule.prefix)) return true;
  const own = filled(rule, subject);
  if (typeof own === 'boolean') return own;
  if (rule.type === 'mqtt')
    return coversFilter(rule, rule.effect === 'deny' ? stretched(own, rule.prefix, name) : own, name);
  // Names in the virtual host / have no prefix, so a rule for all of them needs this spelling.
  const isAmqp = rule.type === 'queue' || rule.type === 'exchange';
  const asked = isAmqp && own.startsWith(ROOT_VHOST) && name[0] !== '/' ? ROOT_VHOST + name : name;
  return rule.prefix ? asked.startsWith(own) : asked === own;
}

/** Replaces the levels from the first to the last {@link ANY_LEVELS} with wildcards that fit the length of `asked`. */
function stretched(own: string, isPrefix: boolean, asked: string): string {
  if (!own.includes(ANY_LEVELS)) return own;
  const levels = own.split('/');
  const head = levels.slice(
    0,
    levels.findIndex((level) => level.includes(ANY_LEVELS)),
  );
  const tail = levels.slice(levels.findLastIndex((level) => level.includes(ANY_LEVELS)) + 1);
  if (isPrefix || own.endsWith('#') || asked.endsWith('#')) return [...head, '#'].join('/');
  const count = Math.max(1, asked.split('/').length - head.length - tail.length);
  return [...head, ...new Array<string>(count).fill('+'), ...tail].join('/');
}

/** An allow rule must cover every topic that the filter matches. A deny rule applies if it covers any. */
function coversFilter(rule: LoginRule, own: string, filter: string): boolean {
  const denies = rule.effect === 'deny';
  const levels = own.split('/');
  const asked = filter.split('/', levels.length + 1);
  // [MQTT-4.7.2-1] A leading wildcard does not match topics that start with $.
  if (/^(\$[+#]|[+#]\$)$/.test(`${own[0]}${filter[0]}`)) return false;
  for (const [index, level] of levels.entries()) {
    const part = asked[index];
    if (level === '#') return true;
    if (part === undefined) return false;
    if (rule.prefix && index === levels.length - 1) return part.startsWith(level) || (denies && isWildcard(part));
    if (part === '#') return denies;
    if (level !== '+' && level !== part && !(denies && part === '+')) return false;
  }
  return asked.length === levels.length || (denies && asked[levels.length] === '#');
}

const isWildcard = (level: string): boolean => level === '+' || level === '#';

const isName = (name: unknown): boolean => typeof name === 'string' && /^\P{Cc}{1,255}$/u.test(name);

export const isUserName = (name: unknown): name is string => isName(name) && name !== '*';

export const USER_NAME_RULE = 'a user name must have 1 to 255 characters, no control characters, and must not be *';

/** Returns an error message, or null if the rule is valid. */
export function checkRule({ effect, user, address, action, type, name, prefix }: AclRule): string | null {
  if (effect !== 'allow' && effect !== 'deny') return `effect must be allow or deny, got ${effect}`;
  if (!isName(user) || !isName(name)) return 'user and name must have 1 to 255 characters and no control characters';
  if (address !== '*' && parseRange(address) === null)
    return `address must be an IP address, a CIDR range or *, got ${address}`;
  if (action !== 'all' && !ACTIONS.includes(action))
    return `action must be all or one of ${ACTIONS.join(', ')}, got ${action}`;
  if (!RESOURCE_TYPES.includes(type)) return `type must be one of ${RESOURCE_TYPES.join(', ')}, got ${type}`;
  if (type === 'mqtt' && /[^/][+#]|\+[^/]|#./.test(name)) return `name must be an MQTT topic filter, got ${name}`;
  return typeof prefix === 'boolean' ? null : 'prefix must be true or false';
}
