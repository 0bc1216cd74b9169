/** Selects the rules that apply to a principal. The indexes are shared, so a new login costs the same with any number of rules. */

import { inRange, parseRange, rangeKey } from '../../base/address-range.ts';
import type { AclRule, LoginRule, Resource, ResourceType, WildcardClients } from '../../model/access/access.ts';
import { EVERY_ADDRESS, type Rule, RuleIndex, type Scopes, SOME_ADDRESS } from './rule-index.ts';
import { type Candidates, isWithheld, type Subject } from './rules.ts';

/**
 * Where a principal is. Null is no address at all, as in work that the broker does for a user. An unknown address may be
 * any, so every deny rule of an address applies to it, and no such allow rule. For the most favourable, it is the reverse.
 */
export type Whereabouts = bigint | null | 'unknown' | 'most favourable';

/** A shorter list is tried in full, because its index would take more than `Documents.chargedChars` allows for it. */
export const INDEXED_RULES_MIN = 5;

/** Either the rules that apply, or an index with the scopes that do. */
type List<Listed extends Rule> =
  | { readonly index: null; readonly rules: readonly Listed[] }
  | { readonly index: RuleIndex<Listed>; readonly scopes: Scopes };

const NO_RULES: List<never> = { index: null, rules: [] };
const WITHOUT_ADDRESSES: Scopes = { allow: [EVERY_ADDRESS], deny: [EVERY_ADDRESS] };

/** A list of rules never changes. Its index is built when it is first needed, and goes with it. */
const indexes = new WeakMap<object, RuleIndex<Rule>>();

/** Whether the rules of this effect apply whatever address they name. */
const takesAll = (whereabouts: Whereabouts, effect: Rule['effect']): boolean =>
  whereabouts === (effect === 'deny' ? 'unknown' : 'most favourable');

function listOf<Listed extends Rule>(
  rules: ReadonlyMap<string, Listed> | readonly Listed[],
  whereabouts: Whereabouts,
): List<Listed> {
  const address = typeof whereabouts === 'bigint' ? whereabouts : null;
  if (('size' in rules ? rules.size : rules.length) < INDEXED_RULES_MIN) {
    const applies = ({ effect, address: range = EVERY_ADDRESS }: Listed): boolean =>
      range === EVERY_ADDRESS || takesAll(whereabouts, effect) || inRange(parseRange(range), address);
    // A filtered array has room for more, and each connection keeps this one.
    return { index: null, rules: [...rules.values()].filter(applies).slice() };
  }
  if (!indexes.has(rules)) indexes.set(rules, new RuleIndex([...rules.values()]));
  const index = indexes.get(rules) as RuleIndex<Listed>;
  if (index.hostBits.length === 0) return { index, scopes: WITHOUT_ADDRESSES };
  const own = [EVERY_ADDRESS, ...(address === null ? [] : index.hostBits.map((bits) => rangeKey(address, bits)))];
  const scopesOf = (effect: Rule['effect']) => (takesAll(whereabouts, effect) ? [EVERY_ADDRESS, SOME_ADDRESS] : own);
  return { index, scopes: { allow: scopesOf('allow'), deny: scopesOf('deny') } };
}

export class ApplicableRules implements Candidates {
  readonly #stored: readonly List<AclRule>[];
  readonly #ofLogin: List<LoginRule>;
  readonly #subject: Subject;
  readonly #wildcardClients: WildcardClients | undefined;

  /** @param stored the rules of each of the subject's names. */
  constructor(
    stored: readonly ReadonlyMap<string, AclRule>[],
    subject: Subject,
    whereabouts: Whereabouts,
    wildcardClients?: WildcardClients,
  ) {
    this.#stored = stored.map((rules) => listOf(rules, whereabouts));
    this.#ofLogin = subject.rules ? listOf(subject.rules, null) : NO_RULES;
    this.#subject = subject;
    this.#wildcardClients = wildcardClients;
  }

  stored(resource: Resource): readonly LoginRule[] {
    const found: AclRule[] = [];
    for (const list of this.#stored)
      for (const rule of this.#candidates(list, resource))
        if (!isWithheld(rule, this.#subject, this.#wildcardClients)) found.push(rule);
    return found;
  }

  ofLogin(resource: Resource): readonly LoginRule[] {
    return this.#candidates(this.#ofLogin, resource);
  }

  /** The stored rules and those of the login whose name starts with the text. */
  startingWith(type: ResourceType, text: string): LoginRule[] {
    return [...this.#stored, this.#ofLogin].flatMap((list: List<LoginRule>) =>
      list.index === null
        ? list.rules.filter((rule) => rule.type === type && rule.name.startsWith(text))
        : list.index.startingWith(list.scopes, type, text),
    );
  }

  #candidates<Listed extends Rule>(list: List<Listed>, resource: Resource): readonly Listed[] {
    return list.index === null ? list.rules : list.index.candidates(list.scopes, this.#subject, resource);
  }
}
