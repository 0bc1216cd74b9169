/**
 * Serves classic-protocol members of a KIP-848 group by mapping JoinGroup, SyncGroup and Heartbeat onto reconciliation.
 * The member epoch acts as the generation, and REBALANCE_IN_PROGRESS makes the member rejoin for its next
 * reconciliation step.
 */
import { type Fault, failed, fault, ok, type Result } from '../../../model/faults.ts';
import type { InGeneration, Join, Joined, Sync, Synced } from '../../../model/groups/group.ts';
import { CLIENT_ID_CHARS_MAX, GROUP_MEMBERS_MAX } from '../../../model/limits.ts';
import { refreshGroup, type Steps } from '../consumer/heartbeat.ts';
import { isBehind, reconcile } from '../consumer/reconcile.ts';
import { type Group, isClassicMember, type Member } from '../group.ts';
import type { Groups, Topics } from '../groups.ts';
import type { PartitionKey } from '../partition-sets.ts';
import { resolvePartitions, subscriptionOf, toNamedPartitions } from './conversion.ts';
import { CONSUMER, type MemberIdentity, NO_BYTES, sameProtocols } from './member.ts';
import { checkJoin } from './requests.ts';

/** Pending member ids are not tracked here, so only their length is checked: a client id, a hyphen and a UUID. */
const MEMBER_ID_CHARS_MAX = CLIENT_ID_CHARS_MAX + 37;

/** The joining client, with its existing or newly generated member id. */
export interface JoiningClient {
  readonly id: string;
  readonly client: string;
  readonly host: string;
}

/**
 * Handles JoinGroup. If only classic members remain, this downgrades the group, and the caller must repeat the join
 * there.
 */
export function* joinMixedGroup(
  groups: Groups,
  topics: Topics,
  request: Join,
  { id, client, host }: JoiningClient,
): Steps {
  const group = groups.get(request.group);
  if (group === undefined) return fault('UNKNOWN_MEMBER', `group ${request.group} does not exist`);
  const existing = group.members.get(id);
  const holder = request.instance === undefined ? undefined : group.holder(request.instance);
  const refused =
    checkJoin(request) ?? checkProtocols(group, request) ?? checkMembership(groups, group, request, existing, holder);
  if (refused !== null) return refused;
  const { protocols, sessionMs, rebalanceMs } = request;
  const subscription = subscriptionOf({
    protocols,
    sessionMs,
    rebalanceMs,
    client,
    host,
    instance: request.instance ?? null,
  });
  const replaces = holder !== undefined && holder !== existing ? holder.id : null;
  if (existing === undefined || !sameJoinParameters(existing, request))
    yield { group: request.group, type: 'member', member: id, subscription, replaces };
  yield* refreshGroup(groups, topics, request.group);
  const classicMember = group.members.get(id);
  if (classicMember !== undefined)
    yield* reconcileOnJoin(group, classicMember, resolvePartitions(protocols[0]?.owned ?? [], topics));
  return null;
}

/** Reconciles twice if the member has already released the partitions that the first step revokes. */
function* reconcileOnJoin(group: Group, classicMember: Member, owned: ReadonlySet<PartitionKey>): Steps {
  const first = reconcile(group, classicMember, owned);
  if (first === null) return null;
  yield first;
  const second = first.revoke.length === 0 ? null : reconcile(group, classicMember, owned);
  if (second !== null) yield second;
  return null;
}

/** The member must be a consumer with decodable metadata that shares a protocol with the other classic members. */
function checkProtocols(group: Group, { protocolType, protocols }: Join): Fault | null {
  const classicMembers = [...group.members.values()].filter(isClassicMember);
  const common = protocols.some(({ name }) =>
    classicMembers.every(({ subscription }) => subscription.classic?.some((one) => one.name === name)),
  );
  if (group.members.values().next().value?.subscription.filterHash !== undefined)
    return fault(
      'INCONSISTENT_PROTOCOL',
      `the members of ${group.name} use a filter, which Kafka consumers cannot apply`,
    );
  if (protocolType === CONSUMER && common && protocols.every(({ owned }) => owned !== null)) return null;
  return fault(
    'INCONSISTENT_PROTOCOL',
    `group ${group.name} accepts only consumers that share an assignor with its classic members`,
  );
}

function checkMembership(
  groups: Groups,
  group: Group,
  request: Join,
  existing: Member | undefined,
  holder: Member | undefined,
): Fault | null {
  if (holder !== undefined && request.member !== '' && holder.id !== request.member)
    return fault('FENCED_INSTANCE', `${holder.id} holds instance id ${request.instance} in ${group.name}`);
  if (
    existing !== undefined &&
    (!isClassicMember(existing) || existing.subscription.instance !== (request.instance ?? null))
  )
    return fault('UNKNOWN_MEMBER', `member id ${existing.id} is used by another member of ${group.name}`);
  if (holder !== undefined && !isClassicMember(holder) && !holder.away)
    return fault('MEMBER_EXISTS', `${holder.id} holds instance id ${request.instance} in ${group.name}`);
  if (existing !== undefined || holder !== undefined) return null;
  if (request.member !== '' && (request.instance !== undefined || request.member.length > MEMBER_ID_CHARS_MAX))
    return fault('UNKNOWN_MEMBER', `group ${group.name} has no member ${request.member}`);
  if (group.members.size >= GROUP_MEMBERS_MAX)
    return fault('GROUP_FULL', `group ${group.name} has ${GROUP_MEMBERS_MAX} members`);
  return groups.checkMemory(group.name);
}

function sameJoinParameters({ subscription }: Member, { protocols, sessionMs, rebalanceMs }: Join): boolean {
  const { classic } = subscription;
  if (sessionMs !== subscription.sessionMs || rebalanceMs !== subscription.rebalanceMs) return false;
  return classic !== null && sameProtocols(classic, protocols);
}

/** The JoinGroup response. It names no leader, so no client computes an assignment. */
export function mixedJoinResponse({ id, epoch, subscription }: Member): Joined {
  const protocol = subscription.classic?.[0]?.name ?? '';
  return { member: id, generation: epoch, protocolType: CONSUMER, protocol, leader: '', skip: false, members: [] };
}

/** Handles SyncGroup: returns the member's assignment, unless it must rejoin first. */
export function syncMixedGroup(group: Group, topics: Topics, request: Sync): Result<Synced> {
  const found = findInGeneration(group, request);
  if (!found.ok) return found;
  const classicMember = found.value;
  const { protocol } = mixedJoinResponse(classicMember);
  const { protocolType = CONSUMER } = request;
  if (protocolType !== CONSUMER || (request.protocol ?? protocol) !== protocol)
    return failed(
      'INCONSISTENT_PROTOCOL',
      `${classicMember.id} joined with protocol type ${CONSUMER} and protocol ${protocol}`,
    );
  // A member that must revoke partitions learns so from this response, even though its epoch is behind.
  if (classicMember.epoch < group.epoch && classicMember.revoking.size === 0)
    return failed('REBALANCE_IN_PROGRESS', `group ${group.name} is being rebalanced`);
  return ok({
    protocolType,
    protocol,
    assignment: NO_BYTES,
    places: toNamedPartitions(classicMember.assigned, topics),
  });
}

/** Handles Heartbeat. An `ok` result renews the session, even if its value is REBALANCE_IN_PROGRESS. */
export function heartbeatMixedGroup(group: Group, request: InGeneration): Result<Fault | null> {
  const found = findInGeneration(group, request);
  if (!found.ok) return found;
  return ok(
    isBehind(group, found.value) ? fault('REBALANCE_IN_PROGRESS', `group ${group.name} is being rebalanced`) : null,
  );
}

/** Finds the member, of either protocol, that a LeaveGroup entry names by member id or instance id. */
export function leaving(group: Group, named: MemberIdentity): Result<Member> {
  if (named.member !== '') return memberOf(group, named);
  const holder = named.instance === undefined ? undefined : group.holder(named.instance);
  if (holder !== undefined) return ok(holder);
  return failed('UNKNOWN_MEMBER', `${group.name} has no member with instance id ${named.instance}`);
}

function memberOf(group: Group, { member: id, instance }: MemberIdentity): Result<Member> {
  const holder = instance === undefined ? undefined : group.holder(instance);
  if (holder !== undefined && holder.id !== id)
    return failed('FENCED_INSTANCE', `${holder.id} holds instance id ${instance} in ${group.name}`);
  const member = group.members.get(id);
  if (member === undefined || (instance !== undefined && holder === undefined))
    return failed('UNKNOWN_MEMBER', `group ${group.name} has no member ${id}`);
  return ok(member);
}

function findInGeneration(group: Group, request: InGeneration): Result<Member> {
  const found = memberOf(group, request);
  if (found.ok && !isClassicMember(found.value))
    return failed('UNKNOWN_MEMBER', `group ${group.name} has no classic member ${request.member}`);
  if (!found.ok || found.value.epoch === request.generation) return found;
  return failed(
    'ILLEGAL_GENERATION',
    `${request.member} is in generation ${found.value.epoch}, not ${request.generation}`,
  );
}
