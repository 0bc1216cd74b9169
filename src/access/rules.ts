/** Validates ACL rules and evaluates them with the semantics of Kafka's authorizer. */
import { ACTIONS, type AclRule, type Action, RESOURCE_TYPES, type Resource } from '../model/access.ts';
import { parseRange } from '../model/address-range.ts';

/** Allowing any of the listed actions also allows the key. Denying them does not deny it. */
const IMPLIED_BY: Partial<Record<Action, readonly string[]>> = {
  describe: ['read', 'write', 'delete', 'alter'],
  describeConfigs: ['alterConfigs'],
};

/**
 * @param rules those that apply to the user and the address.
 * @param implied whether the action is allowed if no rule covers it.
 */
export function permits(
  rules: readonly AclRule[],
  user: string,
  action: Action,
  resource: Resource,
  implied = false,
): boolean {
  let allowed = implied;
  for (const rule of rules) {
    if (!covers(rule, user, action, resource)) continue;
    if (rule.effect === 'deny') return false;
    allowed = true;
  }
  return allowed;
}

export const denyingRule = (
  rules: readonly AclRule[],
  user: string,
  action: Action,
  resource: Resource,
): AclRule | undefined => rules.find((rule) => rule.effect === 'deny' && covers(rule, user, action, resource));

const covers = (rule: AclRule, user: string, action: Action, { type, name }: Resource): boolean =>
  rule.type === type && coversAction(rule, action) && coversName(rule, user, name);

const coversAction = (rule: AclRule, action: Action): boolean =>
  rule.action === action ||
  rule.action === 'all' ||
  (rule.effect === 'allow' && IMPLIED_BY[action]?.includes(rule.action) === true);

function coversName(rule: AclRule, user: string, name: string): boolean {
  if (rule.type === 'cluster' || (rule.name === '*' && !rule.prefix)) return true;
  if (rule.type === 'mqtt') return coversFilter(rule, user, name);
  return rule.prefix ? name.startsWith(rule.name) : name === rule.name;
}

/** An allow rule must cover every topic that the filter matches. A deny rule applies if it covers any. */
function coversFilter(rule: AclRule, user: string, filter: string): boolean {
  const denies = rule.effect === 'deny';
  // Such a user name would add levels or wildcards to the rule.
  if (rule.name.includes('%u') && /[+#/]/.test(user)) return denies;
  const levels = rule.name.replaceAll('%u', () => user).split('/');
  const asked = filter.split('/', levels.length + 1);
  // [MQTT-4.7.2-1] A leading wildcard does not match topics that start with $.
  if (/^(\$[+#]|[+#]\$)$/.test(`${rule.name[0]}${filter[0]}`)) return false;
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
