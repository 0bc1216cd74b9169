/** Validates the rules that an outside authenticator grants for one login. */
import type { LoginRule } from '../../model/access/access.ts';
import { checkRule } from './rules.ts';

/** The rules are stored with each will and binding of the login, and must fit a service token. */
export const LOGIN_RULES_CHARS_MAX = 12_000;
const FIELDS = ['effect', 'action', 'type', 'name', 'prefix'];

/** Fills in the defaults. @throws Error that names the first invalid rule. */
export function loginRulesOf(given: unknown): LoginRule[] {
  if (!Array.isArray(given)) throw new Error('rules must be a list');
  const rules = given.map((one, index): LoginRule => {
    const unknown = Object.keys(one ?? {}).find((key) => !FIELDS.includes(key));
    const rule = { effect: 'allow', type: 'topic', prefix: false, ...one };
    const problem =
      unknown === undefined
        ? checkRule({ ...rule, user: '*', address: '*' })
        : `it may have ${FIELDS.join(', ')}, but not ${unknown}`;
    if (problem !== null) throw new Error(`rule ${index + 1}: ${problem}`);
    return rule;
  });
  if (JSON.stringify(rules).length > LOGIN_RULES_CHARS_MAX)
    throw new Error(`the rules exceed ${LOGIN_RULES_CHARS_MAX} characters of JSON`);
  return rules;
}
