/** The rights that an MQTT topic name or filter requires. */
import { denyIndirect, denyMapping, onTopic } from '../../src/core/access/indirect.ts';
import type { Principal, Right, Security } from '../../src/model/access/access.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { type Mapping, mappingOf } from '../../src/model/mqtt/mapping.ts';
import { isReadOnlyName, type ParsedFilter } from '../../src/model/mqtt/topics.ts';
import type { ConnectCommand } from './contract.ts';

/** A topic that holds a message. A mapped one needs an allow rule, and the broker's own do not. */
export interface Holder {
  readonly topicName: string | undefined;
  readonly isMapped: boolean;
}

export function holderOf(mappings: readonly Mapping[], name: string): Holder | undefined {
  const mapping = mappingOf(mappings, name);
  return mapping && { topicName: mapping.topicName, isMapped: mapping.prefix !== '' };
}

export function rightsOn(action: 'read' | 'write', name: string, holder: Holder | undefined, partly = false): Right[] {
  const own: Right = { action, type: 'mqtt', name, ...(partly && { partly }) };
  return holder === undefined ? [own] : [own, onTopic(action, holder.topicName, !holder.isMapped)];
}

/**
 * @param principal undefined for a will that an earlier release has stored.
 * @param partly for a filter: the right to any of its names suffices.
 */
export function authorizeName(
  security: Security,
  principal: Principal | undefined,
  action: 'read' | 'write',
  name: string,
  holder: Holder | undefined,
  partly = false,
): Fault | null {
  const denial = denyIndirect(security, principal, rightsOn(action, name, holder, partly));
  if (denial !== null || !security.enabled || !holder?.isMapped) return denial;
  return denyMapping(security, security.topic(holder.topicName ?? ''), action === 'write' ? 'store' : 'publish', {
    type: 'mqtt',
    name,
  });
}

/** Whether a delivery waits for others: the topic is write-only, or only the user who has mapped the name lacks a right. */
export const isWithheld = (security: Security, principal: Principal, name: string, holder: Holder): boolean =>
  denyIndirect(security, undefined, [onTopic('read', holder.topicName, true)]) !== null ||
  (holder.isMapped &&
    denyMapping(security, security.topic(holder.topicName ?? ''), 'publish', { type: 'mqtt', name }) !== null &&
    denyIndirect(security, principal, rightsOn('read', name, holder)) === null);

export function authorizePublish(
  security: Security,
  principal: Principal | undefined,
  name: string,
  mappings: readonly Mapping[],
): Fault | null {
  if (isReadOnlyName(name)) return fault('ACCESS_DENIED', '$SYS is read-only');
  return authorizeName(security, principal, 'write', name, holderOf(mappings, name));
}

/**
 * Checks a message again that has waited since its topic was chosen. If that topic is gone, storing it fails anyway.
 * @param ownTopic the name of the broker's own topic.
 */
export function authorizeWaiting(
  security: Security,
  principal: Principal,
  name: string,
  topic: TopicId,
  ownTopic: string,
): Fault | null {
  const topicName = security.topic(topic)?.name;
  const holder = topicName === undefined ? undefined : { topicName, isMapped: topicName !== ownTopic };
  return authorizeName(security, principal, 'write', name, holder);
}

export function authorizeFilter(
  security: Security,
  principal: Principal,
  { kind, filter }: ParsedFilter,
  mappings: readonly Mapping[],
): Fault | null {
  // Outside a mapped prefix, a filter can match the records of several topics. Each delivery is checked anyway.
  const holder = holderOf(mappings, filter);
  // A shared or exclusive subscriber takes messages from others, so it must be allowed to read all of them.
  return authorizeName(security, principal, 'read', filter, holder?.isMapped ? holder : undefined, kind === 'plain');
}

/** A client needs the right to its assigned id in order to resume the session. So the id gets the user's name in front, if that helps. */
export function assignedId(security: Security, principal: Principal, fresh: string): string {
  const isAllowed = (name: string): boolean =>
    security.authorize({ ...principal, client: name }, 'read', { type: 'mqttClient', name }) === null;
  return [fresh, `${principal.user}.${fresh}`, `${principal.user}-${fresh}`].find(isAllowed) ?? fresh;
}

export function authorizeConnect(
  security: Security,
  { principal, clientId, isIdChosen }: ConnectCommand,
): Fault | null {
  return isIdChosen
    ? security.authorize(principal, 'read', { type: 'mqttClient', name: clientId })
    : security.revoked(principal);
}

/** A check stays valid, on any node, while this value is the same. It equals no value once the login is revoked. */
export const rightsVersionOf = (security: Security, principal: Principal): number =>
  security.revoked(principal) === null ? security.version : Number.NaN;

/** This node lacks rules that a command was checked under, so its own check could refuse a right that was just granted. */
export const lagsBehind = (security: Security, checkedUnder = 0): boolean => security.version < checkedUnder;
