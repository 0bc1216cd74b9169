/**
 * Handles KIP-848 heartbeats. Handlers are generators: the caller applies each yielded record before resuming, so each
 * decision sees the previous one. If the log is not writable, the caller stops at the first record and nothing changes.
 *
 * - If a heartbeat has the member's previous epoch, the response with the new epoch may have been lost. The coordinator
 *   accepts the heartbeat if the member owns only partitions that are assigned to it.
 * - A heartbeat that would release partitions may be a delayed one if it arrives on an older connection than the member
 *   last used, so the coordinator responds with `OVERLOADED`. A live client retries it.
 */
import type { Principal } from '../../../model/access/access.ts';
import { type Fault, fault } from '../../../model/faults.ts';
import type { TopicPartitions } from '../../../model/groups/group.ts';
import {
  CLIENT_ID_CHARS_MAX,
  GROUP_MEMBERS_MAX,
  MEMBER_BYTES_MAX,
  PATTERNS_PER_GROUP_MAX,
} from '../../../model/limits.ts';
import { canUpgrade, downgrade, upgrade } from '../classic/conversion.ts';
import { type Group, isClassicMember, type Member, samePrincipal, topicsBytes } from '../group.ts';
import type { Groups, Topics } from '../groups.ts';
import { fromTopicPartitions, isSubset, type PartitionKey } from '../partition-sets.ts';
import { ASSIGNORS, type Assignor, type GroupRecord, type Subscription } from '../record.ts';
import { intersects, reconcile, retarget } from './reconcile.ts';

/** Yields the records to apply, then returns a fault, or null on success. */
export type Steps = Generator<GroupRecord, Fault | null, undefined>;

export interface Heartbeat {
  readonly group: string;
  readonly member: string;
  readonly epoch: number;
  readonly instance?: string;
  readonly topics?: readonly string[];
  readonly pattern?: string;
  readonly rack?: string;
  readonly filterHash?: number;
  readonly assignor?: Assignor;
  readonly owned?: readonly TopicPartitions[];
  readonly sessionMs?: number;
  readonly rebalanceMs?: number;
}

/** Special member epochs: join, leave, and the temporary leave of a static member. */
export const JOIN = 0;
export const LEAVE = -1;
export const LEAVE_TEMPORARILY = -2;

const SESSION_MS = { least: 1_000, most: 1_800_000 };
const REBALANCE_MS = { least: 1_000, most: 3_600_000, default: 300_000 };

/** Client id and host, shown when the group is described. */
export interface ClientInfo {
  readonly client: string;
  readonly host: string;
  readonly principal?: Principal | undefined;
}

export function* handleHeartbeat(groups: Groups, topics: Topics, request: Heartbeat, clientInfo: ClientInfo): Steps {
  const error = check(request) ?? checkPattern(groups.get(request.group), topics, request);
  if (error !== null) return error;
  if (request.epoch === JOIN) return yield* join(groups, topics, request, clientInfo);
  const found = find(groups, request);
  if (!('group' in found)) return found;
  if (request.epoch === LEAVE) return yield* expel(groups, topics, found.group, [request.member]);
  if (request.epoch === LEAVE_TEMPORARILY) return yield* leaveTemporarily(groups, topics, found);
  return yield* report(groups, topics, found, request, clientInfo);
}

/** Removes members and recomputes the target assignment. */
export function* expel(groups: Groups, topics: Topics, group: Group, members: readonly string[]): Steps {
  for (const member of members) yield { group: group.name, type: 'gone', member };
  yield* refreshGroup(groups, topics, group.name);
  return null;
}

/**
 * Brings a group up to date after a change: downgrades it if only classic members remain, or recomputes a stale target
 * assignment.
 */
export function* refreshGroup(groups: Groups, topics: Topics, name: string): Steps {
  const group = groups.get(name);
  // Classic groups have no target assignment.
  if (group === undefined || (group.members.size === 0 && groups.classicGroups.occupied(name))) return null;
  if (group.onlyClassicMembers && groups.mayDowngrade) yield* downgrade(group, topics);
  else {
    const target = retarget(group, topics);
    if (target !== null) yield target;
  }
  return null;
}

/** True if the heartbeat would release partitions that the member may be consuming. */
export function releases({ epoch, owned }: Heartbeat, { assigned, revoking }: Member): boolean {
  if (epoch <= JOIN) return assigned.size + revoking.size > 0;
  return revoking.size > 0 && owned !== undefined && !intersects(fromTopicPartitions(owned), revoking);
}

/** Runs one reconciliation step for a member. */
function* advance(group: Group, member: Member, owned?: ReadonlySet<PartitionKey>): Steps {
  const step = reconcile(group, member, owned);
  if (step !== null) yield step;
  return null;
}

/**
 * Reconciles a member whose heartbeat is being long-polled. A step that only bumps the epoch is skipped, so that a join
 * does not wake every member.
 */
export function* reconcileHeld(group: Group, member: Member): Steps {
  const step = reconcile(group, member, undefined);
  if (step !== null && (step.revoke.length > 0 || step.give.length > 0)) yield step;
  return null;
}

// ---- join

function* join(groups: Groups, topics: Topics, request: Heartbeat, clientInfo: ClientInfo): Steps {
  const refused = checkAdmission(groups, request) ?? checkFilter(groups, request);
  if (refused !== null) return refused;
  const { group: name, member } = request;
  const classicGroup = groups.classicGroups.get(name);
  if (classicGroup !== undefined && groups.classicGroups.occupied(name)) yield* upgrade(groups, classicGroup, topics);
  const group = groups.get(name);
  const existing = group?.members.get(member);
  const holder = request.instance === undefined ? undefined : group?.holder(request.instance);
  const replaced = holder !== undefined && (holder.away || isClassicMember(holder)) ? holder : undefined;
  // A rejoining member starts without partitions. The new epoch fences any other client with the same member id.
  if (existing !== undefined && existing !== replaced) yield { group: name, type: 'gone', member };
  const subscription = subscribe(request, clientInfo);
  yield { group: name, type: 'member', member, subscription, replaces: replaced?.id ?? null };
  yield* refreshGroup(groups, topics, name);
  return yield* step(groups, request);
}

/** Checks limits, instance id conflicts and, for a classic group, whether it can be upgraded. */
function checkAdmission(groups: Groups, { group: name, member, instance }: Heartbeat): Fault | null {
  const group = groups.get(name);
  const classicGroup = groups.classicGroups.occupied(name) ? groups.classicGroups.get(name) : undefined;
  if (classicGroup !== undefined && !canUpgrade(classicGroup))
    return fault(
      'INCONSISTENT_PROTOCOL',
      `classic group ${name} cannot be upgraded: its members do not use the standard consumer format`,
    );
  if (classicGroup !== undefined && !groups.mayUpgrade)
    return fault('INCONSISTENT_PROTOCOL', `groups.migration does not allow upgrading ${name} while it has members`);
  if (group === undefined && classicGroup === undefined && groups.full) return groups.checkNew(name);
  const holder = instance === undefined ? undefined : group?.holder(instance);
  if (holder !== undefined && holder.id !== member && !holder.away && !isClassicMember(holder))
    return fault('MEMBER_EXISTS', `${holder.id} holds instance id ${instance} in ${name}`);
  if (holder !== undefined || (group?.members ?? classicGroup?.members)?.has(member) === true) return null;
  if ((classicGroup ?? group)?.members.size === GROUP_MEMBERS_MAX)
    return fault('GROUP_FULL', `group ${name} has ${GROUP_MEMBERS_MAX} members`);
  return groups.checkMemory(name);
}

/** Skipped records count as consumed, so members with different filters would lose each other's messages. */
function checkFilter(groups: Groups, { group, member, instance, filterHash }: Heartbeat): Fault | null {
  const conflict = (): Fault =>
    fault(
      'INCONSISTENT_PROTOCOL',
      `the members of ${group} use a different filter; stop them first, or use another group`,
    );
  if (filterHash !== undefined && groups.classicGroups.occupied(group)) return conflict();
  for (const { id, subscription } of groups.get(group)?.members.values() ?? [])
    if (id !== member && subscription.instance !== instance)
      return subscription.filterHash === filterHash ? null : conflict();
  return null;
}

function* step(groups: Groups, request: Heartbeat): Steps {
  const group = groups.get(request.group);
  const member = group?.members.get(request.member);
  if (group === undefined || member === undefined) return null;
  return yield* advance(group, member, request.owned === undefined ? undefined : fromTopicPartitions(request.owned));
}

/** A subscription outlives the token that it was made with. */
const withoutExpiry = ({ expiresAt: _, ...principal }: Principal): Principal => principal;

function subscribe(request: Heartbeat, { client, host, principal }: ClientInfo, before?: Subscription): Subscription {
  const { filterHash } = before ?? request;
  const pattern = request.pattern ?? before?.pattern ?? '';
  return {
    instance: request.instance ?? before?.instance ?? null,
    client,
    host,
    rack: request.rack ?? before?.rack ?? '',
    pattern,
    ...(pattern !== '' && principal && { principal: withoutExpiry(principal) }),
    topics: request.topics === undefined ? (before?.topics ?? []) : [...new Set(request.topics)],
    assignor: request.assignor ?? before?.assignor ?? null,
    sessionMs: request.sessionMs ?? before?.sessionMs ?? null,
    rebalanceMs: request.rebalanceMs ?? before?.rebalanceMs ?? REBALANCE_MS.default,
    classic: null,
    ...(filterHash !== undefined && { filterHash }),
  };
}

// ---- leave

function* leaveTemporarily(groups: Groups, topics: Topics, { group, member }: Found): Steps {
  if (member.subscription.instance === null)
    return fault('INVALID_REQUEST', `${member.id} is not a static member; leave with epoch ${LEAVE}`);
  if (!member.away) yield { group: group.name, type: 'away', member: member.id };
  return yield* refreshGroup(groups, topics, group.name);
}

// ---- regular heartbeats

function* report(groups: Groups, topics: Topics, { group, member }: Found, request: Heartbeat, who: ClientInfo): Steps {
  const owned = request.owned === undefined ? undefined : fromTopicPartitions(request.owned);
  const stale = checkEpoch(member, request, owned);
  if (stale !== null) return stale;
  if (changes(request, member, who)) {
    const full = groups.checkMemory(group.name);
    if (full !== null) return full;
    const subscription = subscribe(request, who, member.subscription);
    yield { group: group.name, type: 'member', member: member.id, subscription, replaces: null };
  }
  if (group.stale) yield* refreshGroup(groups, topics, group.name);
  return yield* advance(group, member, owned);
}

/** Also accepts the previous epoch, in case a response was lost, provided the member owns only assigned partitions. */
function checkEpoch(member: Member, request: Heartbeat, owned: ReadonlySet<PartitionKey> | undefined): Fault | null {
  const { epoch } = request;
  if (member.away) return fault('FENCED_MEMBER', `${member.id} has left ${request.group} and has to join again`);
  if (request.instance !== undefined && request.instance !== member.subscription.instance)
    return fault('FENCED_MEMBER', `${member.id} does not hold instance id ${request.instance}`);
  if (epoch === member.epoch) return null;
  if (epoch > 0 && epoch === member.previous && (owned === undefined || isSubset(owned, member.assigned))) return null;
  return fault('FENCED_MEMBER', `${member.id} sent epoch ${epoch}, expected ${member.epoch}`);
}

function changes(request: Heartbeat, { subscription }: Member, { principal }: ClientInfo): boolean {
  if (subscription.pattern !== '' && !samePrincipal(principal, subscription.principal)) return true;
  if (request.topics !== undefined && !isSubset(new Set(request.topics), new Set(subscription.topics))) return true;
  if (request.topics !== undefined && new Set(request.topics).size !== subscription.topics.length) return true;
  if (request.pattern !== undefined && request.pattern !== subscription.pattern) return true;
  if (request.rack !== undefined && request.rack !== subscription.rack) return true;
  if (request.assignor !== undefined && request.assignor !== subscription.assignor) return true;
  if (request.sessionMs !== undefined && request.sessionMs !== subscription.sessionMs) return true;
  return request.rebalanceMs !== undefined && request.rebalanceMs !== subscription.rebalanceMs;
}

type Found = { readonly group: Group; readonly member: Member };

function find(groups: Groups, request: Heartbeat): Found | Fault {
  const group = groups.get(request.group);
  const member = group?.members.get(request.member);
  if (group !== undefined && member !== undefined && !isClassicMember(member)) return { group, member };
  const holder = request.instance === undefined ? undefined : group?.holder(request.instance);
  if (holder !== undefined)
    return fault(
      'FENCED_INSTANCE',
      `${holder.id} has taken instance id ${request.instance} over from ${request.member}`,
    );
  return fault('UNKNOWN_MEMBER', `${request.group} has no member ${request.member}`);
}

// ---- validation

function check(request: Heartbeat): Fault | null {
  if (!Number.isSafeInteger(request.epoch) || request.epoch < LEAVE_TEMPORARILY)
    return fault('INVALID_REQUEST', `epoch must be an integer of at least ${LEAVE_TEMPORARILY}, got ${request.epoch}`);
  if (request.epoch === JOIN && request.topics === undefined && request.pattern === undefined)
    return fault('INVALID_REQUEST', 'topics or a pattern must be given with epoch 0');
  if (request.assignor !== undefined && !ASSIGNORS.includes(request.assignor))
    return fault('UNKNOWN_ASSIGNOR', `assignor ${String(request.assignor).slice(0, 40)} is not known`);
  if (topicsBytes(request.topics ?? []) > MEMBER_BYTES_MAX)
    return fault('INVALID_REQUEST', `${request.topics?.length} topics take more than ${MEMBER_BYTES_MAX} bytes`);
  return (
    checkId('member', request.member) ??
    (request.instance === undefined ? null : checkId('instance', request.instance)) ??
    checkBounds('sessionMs', request.sessionMs, SESSION_MS) ??
    checkBounds('rebalanceMs', request.rebalanceMs, REBALANCE_MS)
  );
}

function checkPattern(group: Group | undefined, topics: Topics, { pattern = '' }: Heartbeat): Fault | null {
  if (pattern === '') return null;
  const found = topics.tryMatching(pattern);
  if (!found.ok) return found.fault;
  const known = [...(group?.patterns() ?? [])];
  if (known.includes(pattern) || known.length < PATTERNS_PER_GROUP_MAX) return null;
  return fault('INVALID_REQUEST', `the members of ${group?.name} have ${PATTERNS_PER_GROUP_MAX} patterns already`);
}

function checkId(what: string, value: string): Fault | null {
  if (value.length >= 1 && value.length <= CLIENT_ID_CHARS_MAX) return null;
  return fault('INVALID_REQUEST', `${what} must have 1 to ${CLIENT_ID_CHARS_MAX} characters`);
}

function checkBounds(what: string, value: number | undefined, { least, most }: typeof SESSION_MS): Fault | null {
  if (value === undefined || (Number.isSafeInteger(value) && value >= least && value <= most)) return null;
  return fault('INVALID_REQUEST', `${what} must be a whole number from ${least} to ${most}`);
}
