/**
 * The rule for indirect access. Whatever makes the broker read or write for a user later records that user, and needs
 * the user's rights on its source and target, both when it is configured and when it happens. Every such feature
 * decides with {@link denyIndirect}.
 */
import {
  type Authorizer,
  CLUSTER,
  type Delegation,
  type Principal,
  type Resource,
  type Right,
  type Security,
} from '../../model/access/access.ts';
import { mapsExchange, qualifiedName, vhostOf } from '../../model/amqp/mapping.ts';
import type { Fault } from '../../model/faults.ts';
import { isPrefix } from '../../model/mqtt/mapping.ts';
import { deadLetterTopicOf, ROCKETMQ_RETRY_PREFIX } from '../../model/queues/named-queue.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';

/** Stands for the user of an object that has none. Only topic modes apply to it. */
const UNRECORDED: Principal = { user: '(unrecorded)', address: '', internal: true };

/** The stored form of a principal. It outlives the login and the password, but not the account. */
export function recordedUser(principal: Principal): Principal {
  const { user, address, stamp, account, internal, client, rules, groups, otherGroups } = principal;
  return {
    user,
    address,
    ...((account || stamp !== undefined) && { account: true }),
    ...(internal && { internal }),
    ...(client !== undefined && { client }),
    ...(rules && { rules }),
    ...(groups && { groups }),
    ...(otherGroups && { otherGroups }),
  };
}

/** Without authentication there is no user to record. */
export const runAsOf = (security: Authorizer, principal: Principal | undefined): Principal | undefined =>
  security.enabled && principal !== undefined ? recordedUser(principal) : undefined;

export function delegationOf(
  security: Authorizer,
  principal: Principal | undefined,
  rights: readonly Right[],
): Delegation | undefined {
  const runAs = runAsOf(security, principal);
  return runAs && { runAs, rights };
}

/**
 * Returns null if the broker may use all of these rights for the user now.
 * @param runAs undefined for an object from an earlier release, or from a time without authentication.
 */
export function denyIndirect(
  security: Authorizer,
  runAs: Principal | undefined,
  rights: readonly Right[],
): Fault | null {
  const denied = denyUser(security, runAs ?? UNRECORDED, rights);
  if (denied === null) return null;
  return runAs?.coDeclarers?.some((other) => denyUser(security, other, rights) === null) ? null : denied;
}

function denyUser(security: Authorizer, user: Principal, rights: readonly Right[]): Fault | null {
  for (const right of rights) {
    const denied = security.authorize(user, right.action, right, right.implied);
    if (denied !== null) return denied;
  }
  return null;
}

/** Enough for the old and new credentials of two services. */
const DECLARERS_MAX = 4;

export const declarersOf = ({ coDeclarers = [], ...first }: Principal): Principal[] => [first, ...coDeclarers];

/**
 * Adds a user who declares an existing object again, so that the object survives a rotation of credentials. The first
 * user stays first while it has the rights. Beyond the limit, users without them go, and then the oldest of the others.
 * @returns the user to record, or undefined if nothing changes.
 */
export function addDeclarer(
  security: Authorizer,
  current: Principal | undefined,
  next: Principal | undefined,
  rights: readonly Right[],
): Principal | undefined {
  const isAllowed = (user: Principal): boolean => denyUser(security, user, rights) === null;
  if (current === undefined || next === undefined || rights.length === 0 || !isAllowed(next)) return undefined;
  const known = declarersOf(current);
  if (known.some((other) => other.user === next.user && isAllowed(other))) return undefined;
  const others = known.filter(({ user }) => user !== next.user);
  const [first = next, ...allowed] = others.filter(isAllowed);
  const rest = [...(first === next ? [] : [next]), ...allowed, ...others.filter((other) => !isAllowed(other))];
  return rest.length === 0 ? first : { ...first, coDeclarers: rest.slice(0, DECLARERS_MAX - 1) };
}

/** {@link denyIndirect} for objects that are checked for every message, and whose rights never vary. */
export class RepeatedChecks<Subject extends object> {
  readonly #security: Authorizer;
  readonly #rightsOf: (subject: Subject) => readonly Right[];
  /** A refusal is not kept, because a ban can end without a new version of the rules. */
  readonly #allowed = new WeakMap<Subject, { readonly version: number; readonly runAs: Principal }>();

  constructor(security: Authorizer, rightsOf: (subject: Subject) => readonly Right[]) {
    this.#security = security;
    this.#rightsOf = rightsOf;
  }

  deny(subject: Subject, runAs = UNRECORDED): Fault | null {
    const { version } = this.#security;
    const known = this.#allowed.get(subject);
    if (known?.version === version && known.runAs === runAs) return null;
    const denied = denyIndirect(this.#security, runAs, this.#rightsOf(subject));
    if (denied === null) this.#allowed.set(subject, { version, runAs });
    return denied;
  }
}

/** @param name undefined for a deleted topic, which only a rule for all topics covers. */
export const onTopic = (action: Right['action'], name: string | undefined, implied = false): Right => ({
  action,
  type: 'topic',
  name: name ?? '',
  ...(implied && { implied }),
});

/** A mirror creates and writes any topic, and may write group offsets, schemas and ACL rules. */
export const MIRROR_RIGHTS: readonly Right[] = [{ ...CLUSTER, action: 'alter' }];

/** A mapping stores what others publish to its names, and publishes the topic's records under them. */
export function mappingRights(settings: Partial<TopicSettings>): Right[] {
  const { mqttPrefix = '', amqpExchange = '' } = settings;
  const mapped: Resource[] = [];
  if (isPrefix(mqttPrefix)) mapped.push({ type: 'mqtt', name: `${mqttPrefix}/#` });
  if (mapsExchange(settings)) mapped.push({ type: 'exchange', name: qualifiedName(vhostOf(settings), amqpExchange) });
  return mapped.flatMap(readAndWrite);
}

const readAndWrite = (resource: Resource): Right[] => [
  { ...resource, action: 'read' },
  { ...resource, action: 'write' },
];

/**
 * Whether a message may pass between a mapped name and its topic. Storing one needs both rights, because the name's
 * queues and subscribers receive it from the topic.
 */
export const denyMapping = (
  security: Authorizer,
  topic: Topic | undefined,
  direction: 'store' | 'publish',
  name: Resource,
): Fault | null =>
  topic?.mappedBy === undefined
    ? null
    : denyIndirect(
        security,
        topic.mappedBy,
        direction === 'store' ? readAndWrite(name) : [{ ...name, action: 'write' }],
      );

/** A group's own topics need no rule beyond `read` on the group. */
export const onGroupTopic = (action: Right['action'], group: string, topic: string): Right[] => [
  { action: action === 'write' ? 'read' : action, type: 'group', name: group },
  onTopic(action, topic, true),
];

/** The dead-letter topics that the broker creates for a group: the native one and RocketMQ's. */
function isOwnDeadLetterTopic(security: Security, group: string, topic: string): boolean {
  return topic === `.DLQ.${group}` || (topic === deadLetterTopicOf(group) && !security.topic(topic)?.claimed);
}

/** What it takes to move messages of a native queue from their topics to another, which is created if necessary. */
export function moveRights(
  security: Security,
  group: string,
  sources: readonly (string | undefined)[],
  target: string,
): Right[] {
  return [
    ...sources.map((source) =>
      onTopic('read', source, source === ROCKETMQ_RETRY_PREFIX + group && target === `.DLQ.${group}`),
    ),
    ...(isOwnDeadLetterTopic(security, group, target)
      ? onGroupTopic('write', group, target)
      : [onTopic('write', target)]),
    ...(security.topic(target) === undefined ? [onTopic('create', target, true)] : []),
  ];
}
