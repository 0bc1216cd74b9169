/** The ACL rules that an app consists of. */

import { quoteShort } from '../../base/text.ts';
import { documentKeys } from '../../core/access/policy.ts';
import { type AclRule, patternOf } from '../../model/access/access.ts';
import { vhostPrefix } from '../../model/amqp/mapping.ts';
import { type App, type Grant, topicPrefixesOf } from '../../model/budgets/app.ts';
import { checkName } from '../../model/topics/topic.ts';
import { invalid } from '../errors.ts';

/** A grant that a configuration file has made says which file that was: the platform's, or that of the topic's app. */
export type StoredRule = AclRule & { readonly declaredBy?: 'platform' | 'app' };

const ACTION_OF = { produce: 'write', consume: 'read' } as const;

function allow(user: string, action: AclRule['action'], type: AclRule['type'], pattern: string): AclRule {
  const prefix = pattern.endsWith('*');
  return { effect: 'allow', user, address: '*', action, type, name: prefix ? pattern.slice(0, -1) : pattern, prefix };
}

/** Schemas have the rights of topics, and native queues those of groups. */
export const ownRules = (app: string): AclRule[] => [
  ...topicPrefixesOf(app).map((prefix) => allow(app, 'all', 'topic', `${prefix}*`)),
  ...(['group', 'transaction', 'mqttClient'] as const).map((type) => allow(app, 'all', type, `${app}.*`)),
  allow(app, 'all', 'mqtt', `${app}/#`),
  ...(['queue', 'exchange'] as const).map((type) => allow(app, 'all', type, `${vhostPrefix(app)}*`)),
];

export function grantRule(app: string, access: Grant, topic: string): AclRule {
  const rule = allow(app, ACTION_OF[access], 'topic', topic);
  if (checkName('topic', rule.name).ok) return rule;
  throw invalid('topic', `must be the name of a topic, or a prefix and *; it is ${quoteShort(topic)}`);
}

export const isGrant = ({ effect, address, type, action, name }: AclRule): boolean =>
  effect === 'allow' &&
  address === '*' &&
  type === 'topic' &&
  (action === ACTION_OF.produce || action === ACTION_OF.consume) &&
  checkName('topic', name).ok;

/** The platform's export leaves such a grant out, or applying it would bring the grant back after the team has revoked it. */
export const isTeamGrant = ({ declaredBy }: StoredRule): boolean => declaredBy === 'app';

export function grantsIn(rules: readonly AclRule[]): App['grants'] {
  const topics = (access: Grant): string[] =>
    rules
      .filter((rule) => isGrant(rule) && rule.action === ACTION_OF[access])
      .map(patternOf)
      .sort();
  return { produce: topics('produce'), consume: topics('consume') };
}

/** Whether the definition of the app that is the rule's user covers the rule. */
export const isAppRule = (rule: AclRule): boolean =>
  isGrant(rule) || ownRules(rule.user).map(documentKeys.rule).includes(documentKeys.rule(rule));
