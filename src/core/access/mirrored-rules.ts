/**
 * Decides which of the source's ACL rules a mirror keeps here. The copy never grants more than the source, except that
 * an application keeps the rights that it had when its topics were promoted.
 */

import { quoteShort } from '../../base/text.ts';
import { type AclRule, patternOf } from '../../model/access/access.ts';
import { type MirrorSpec, matchesAny, selectsTopic } from '../../model/mirror/spec.ts';
import { documentKeys } from './policy.ts';
import { checkRule } from './rules.ts';

export interface SourceRule extends AclRule {
  /** Why the rule cannot be stored here. Its user is then `*` if it is unknown whom it applies to. */
  readonly problem?: string | null;
}

export interface RuleScope extends Pick<MirrorSpec, 'topics' | 'exclude' | 'groups'> {
  /** The names of the mirror's topics. */
  readonly following: readonly string[];
  readonly promoted: readonly string[];
  /** The rules that the mirror has added so far. */
  readonly copied: readonly AclRule[];
}

const keyOf = documentKeys.rule;
const isAllow = ({ effect }: AclRule): boolean => effect === 'allow';
const commonNameOf = (user: string): string | undefined => /(?:^|, ?)CN=([^,]+)/.exec(user)?.[1];

const covers = ({ name, prefix }: AclRule, other: string): boolean =>
  prefix ? other.startsWith(name) : name === '*' || name === other;

const shareUser = (one: AclRule, other: AclRule): boolean =>
  one.user === other.user || one.user === '*' || other.user === '*';

const overlap = (one: AclRule, other: AclRule): boolean =>
  one.type === other.type && shareUser(one, other) && (covers(one, other.name) || covers(other, one.name));

/** One literal rule for each of the topics that the rule covers. */
const narrowed = (rule: AclRule, topics: readonly string[]): AclRule[] =>
  rule.type === 'topic' ? topics.flatMap((name) => (covers(rule, name) ? { ...rule, name, prefix: false } : [])) : [];

const shown = (rule: AclRule): string =>
  `the rule to ${rule.effect} ${quoteShort(rule.user)} ${rule.action} on ${rule.type} ${quoteShort(patternOf(rule))}`;

/** Rights on the cluster are never copied, so that no user of the source becomes an administrator here. */
function concerns(scope: RuleScope, { type, name, prefix }: AclRule): boolean {
  if (type === 'group') return prefix || name === '*' || matchesAny(scope.groups ?? ['*'], name);
  if (type !== 'topic') return type !== 'cluster';
  if (!prefix) return name === '*' || selectsTopic(scope, name);
  return [scope.following, scope.promoted].some((topics) => topics.some((topic) => topic.startsWith(name)));
}

/** The rules that can be stored here, without the allow rules that would lose a limit. */
function translate(found: readonly SourceRule[], notes: Set<string>): AclRule[] {
  const lostDenials: AclRule[] = [];
  const rules = found.flatMap(({ problem, ...rule }) => {
    const invalid = checkRule(rule);
    if (problem || invalid) {
      notes.add(`not copied: ${problem ?? `the ACL of ${quoteShort(rule.user)}: ${invalid}`}`);
      if (!isAllow(rule)) lostDenials.push(rule);
      return [];
    }
    const user = commonNameOf(rule.user);
    return user === undefined || isAllow(rule) ? rule : [rule, { ...rule, user }];
  });
  return rules.filter((rule) => {
    if (!isAllow(rule) || !lostDenials.some((denial) => overlap(rule, denial))) return true;
    notes.add(`not copied: ${shown(rule)}, because a deny rule that limits it cannot be copied`);
    return false;
  });
}

/** Returns the rules by their document keys, and notes on where they differ from the source's. */
export function planRules(
  found: readonly SourceRule[],
  scope: RuleScope,
): { wanted: Map<string, AclRule>; notes: string[] } {
  const { following, promoted, copied } = scope;
  const notes = new Set<string>();
  const rules = translate(found, notes);
  const allowed = rules.filter((rule) => isAllow(rule) && concerns(scope, rule));
  const coversPromoted = (rule: AclRule): boolean =>
    rule.type === 'topic' && promoted.some((topic) => covers(rule, topic));

  // An application that has moved also needs its groups and transactional ids.
  const moved = copied.filter((rule) => isAllow(rule) && coversPromoted(rule));
  const current = new Set(allowed.map(keyOf));
  const kept = copied.filter(
    (rule) =>
      isAllow(rule) && rule.type !== 'topic' && !current.has(keyOf(rule)) && moved.some((one) => shareUser(one, rule)),
  );
  for (const rule of kept) notes.add(`kept, because its user has a promoted topic: ${shown(rule)}`);
  const limits = (rule: AclRule, grants: readonly AclRule[]): boolean => grants.some((one) => overlap(one, rule));
  const denied = [
    ...rules.filter((rule) => !isAllow(rule) && (concerns(scope, rule) || limits(rule, allowed) || limits(rule, kept))),
    ...copied.filter((rule) => !isAllow(rule) && limits(rule, kept)),
  ];

  const wanted = new Map<string, AclRule>();
  const known = new Set(copied.map(keyOf));
  for (const rule of [...allowed, ...kept, ...denied]) {
    const isLate = !known.has(keyOf(rule)) && coversPromoted(rule);
    if (isLate) notes.add(`copied only for the topics that are not promoted: ${shown(rule)}`);
    for (const one of isLate ? narrowed(rule, following) : [rule]) wanted.set(keyOf(one), one);
    if (isAllow(rule) && commonNameOf(rule.user) !== undefined)
      notes.add(
        `the ACL rules of ${quoteShort(rule.user)} do not apply to its certificate, whose user here is the common name; add them for that name`,
      );
  }
  for (const rule of copied)
    if (!wanted.has(keyOf(rule))) for (const one of narrowed(rule, promoted)) wanted.set(keyOf(one), one);
  return { wanted, notes: [...notes] };
}
