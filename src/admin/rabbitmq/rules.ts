/** The access rules that stand for RabbitMQ's permissions and user tags. */
import { type AclRule, type Action, CLUSTER } from '../../model/access/access.ts';
import { policyScope, vhostPrefix } from '../../model/amqp/mapping.ts';
import { type NameSet, translate } from './patterns.ts';

export const PERMISSION_KINDS = ['configure', 'write', 'read'] as const;

interface WithheldRight {
  readonly action: 'read' | 'write';
  readonly exchange: string;
}

/** Part of the storage format. */
export interface Permission extends Readonly<Record<(typeof PERMISSION_KINDS)[number], string>> {
  readonly user: string;
  readonly vhost: string;
  /** The rights that a topic permission limited to some routing keys. */
  readonly withheld?: readonly WithheldRight[];
}

const ACTIONS_OF: Readonly<Record<(typeof PERMISSION_KINDS)[number], readonly Action[]>> = {
  configure: ['create', 'delete'],
  write: ['write'],
  read: ['read'],
};

/** An administrator may grant any right, but has those on queues and exchanges only through permissions. */
export const TAG_ACTIONS: ReadonlyMap<string, Action> = new Map([
  ['administrator', 'alter'],
  ['monitoring', 'describe'],
]);

export const clusterRule = (user: string, action: Action): AclRule => ({
  effect: 'allow',
  user,
  address: '*',
  action,
  ...CLUSTER,
  prefix: false,
});

export const policyRule = (user: string, vhost: string): AclRule => ({
  ...clusterRule(user, 'alterConfigs'),
  ...policyScope(vhost),
});

export const denialOf = (user: string, vhost: string, { action, exchange }: WithheldRight): AclRule => ({
  ...clusterRule(user, action),
  effect: 'deny',
  type: 'exchange',
  name: vhostPrefix(vhost) + exchange,
});

export function rulesOf(permission: Permission): AclRule[] {
  const { user, vhost, withheld = [] } = permission;
  const denials = withheld.map((right) => denialOf(user, vhost, right));
  const translated = PERMISSION_KINDS.flatMap((kind) => {
    const { allowed, excepted } = translate(permission[kind]);
    const rules = (effect: AclRule['effect'], sets: readonly NameSet[]): AclRule[] =>
      sets.flatMap(({ name, prefix }) =>
        ACTIONS_OF[kind].flatMap((action) =>
          (['queue', 'exchange'] as const).map((type) => ({
            effect,
            user,
            address: '*',
            action,
            type,
            name: vhostPrefix(vhost) + name,
            prefix,
          })),
        ),
      );
    return [...rules('deny', excepted), ...rules('allow', allowed)];
  });
  return [...denials, ...translated];
}

export const isInVhost = ({ type, name }: AclRule, vhost: string): boolean =>
  (type === 'queue' || type === 'exchange') && name.startsWith(vhostPrefix(vhost));

export const ruleKey = ({ effect, user, address, action, type, name, prefix }: AclRule): string =>
  JSON.stringify([effect, user, address, action, type, name, prefix]);

/** Describes each pattern that rules cover only in part. */
export function narrowings(permission: Permission): string[] {
  const shown = ({ name, prefix }: NameSet): string => (prefix ? `names that start with ${name}` : name);
  return PERMISSION_KINDS.flatMap((kind) => {
    const { allowed, isExact } = translate(permission[kind]);
    const covered = allowed.length === 0 ? 'nothing' : `only ${allowed.map(shown).join(', ')}`;
    return isExact
      ? []
      : `the ${kind} pattern '${permission[kind]}' is not a list of names and prefixes; rules cover ${covered}`;
  });
}
