/**
 * JoinGroup, SyncGroup, Heartbeat and LeaveGroup for classic groups, including required member ids (KIP-394) and static
 * membership (KIP-345, KIP-814).
 */

import { assert } from '../../../base/assert.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../model/faults.ts';
import type { InGeneration, Join, NamedPartitions, Sync } from '../../../model/groups/group.ts';
import { CLASSIC_SESSION_MS } from '../../../model/groups/group-settings.ts';
import {
  CLIENT_ID_CHARS_MAX,
  GROUP_BYTES_MAX,
  GROUP_MEMBERS_MAX,
  MEMBER_BYTES_MAX,
  MEMBER_PROTOCOLS_MAX,
} from '../../../model/limits.ts';
import type { Groups } from '../groups.ts';
import type { ClassicGroup } from './classic-group.ts';
import {
  bytesOf,
  type ClassicMember,
  type Joiner,
  type MemberIdentity,
  NO_ASSIGNMENT,
  sameProtocols,
} from './member.ts';

/** Timeout for a member's first join, during which it cannot send heartbeats. */
const FIRST_JOIN_MS_MAX = 300_000;

/** Handles JoinGroup. Returns null if accepted; the response then arrives as an effect, possibly later. */
export function join(groups: Groups, params: Join, joiner: Joiner, now: number): Fault | null {
  const error = checkJoin(params) ?? checkAdmission(groups, params);
  if (error !== null) return error;
  const known = groups.classicGroups.get(params.group);
  if (known === undefined && params.member !== '')
    return fault('UNKNOWN_MEMBER', `group ${params.group} has no member ${params.member}`);
  const classicGroup = groups.classicGroups.open(
    params.group,
    groups.get(params.group),
    groups.creators.of(params.group),
  );
  return params.member === ''
    ? joinNewMember(classicGroup, params, joiner, now)
    : rejoin(classicGroup, params, joiner, now);
}

/** JoinGroup validation common to classic and KIP-848 groups. */
export function checkJoin(params: Join): Fault | null {
  if (params.group === '') return fault('INVALID_NAME', 'the group id must not be empty');
  if (params.sessionMs < CLASSIC_SESSION_MS.min || params.sessionMs > CLASSIC_SESSION_MS.max)
    return fault(
      'INVALID_SESSION',
      `session timeout must be from ${CLASSIC_SESSION_MS.min} to ${CLASSIC_SESSION_MS.max} ms, got ${params.sessionMs}`,
    );
  if (params.instance !== undefined && (params.instance === '' || params.instance.length > CLIENT_ID_CHARS_MAX))
    return fault('INVALID_REQUEST', `instance id must have 1 to ${CLIENT_ID_CHARS_MAX} characters`);
  if (params.protocolType === '' || params.protocols.length === 0)
    return fault('INCONSISTENT_PROTOCOL', 'a protocol type and at least one protocol are required');
  if (params.protocols.length > MEMBER_PROTOCOLS_MAX || bytesOf({ ...params, ...NO_ASSIGNMENT }) > MEMBER_BYTES_MAX)
    return fault(
      'INVALID_REQUEST',
      `a member may have at most ${MEMBER_PROTOCOLS_MAX} protocols and ${MEMBER_BYTES_MAX} bytes of metadata`,
    );
  return null;
}

/** Checks protocol compatibility and the limits on groups, members and memory. */
function checkAdmission(groups: Groups, params: Join): Fault | null {
  const group = groups.get(params.group);
  assert((group?.members.size ?? 0) === 0, `${params.group} is not a classic group`);
  const classicGroup = groups.classicGroups.get(params.group);
  if (classicGroup === undefined && group === undefined && groups.full) return groups.checkNew(params.group);
  if (classicGroup !== undefined && classicGroup.members.size > 0) {
    if (params.protocolType !== classicGroup.protocolType || !classicGroup.supportsAny(params.protocols))
      return fault(
        'INCONSISTENT_PROTOCOL',
        `group ${params.group} requires protocol type ${classicGroup.protocolType} and a protocol that all members support`,
      );
    const known = classicGroup.members.has(params.member) || classicGroup.pending.has(params.member);
    const size = classicGroup.members.size + classicGroup.pending.size;
    if (!known && size >= GROUP_MEMBERS_MAX) return fault('GROUP_FULL', `group ${params.group} has ${size} members`);
  }
  const before = classicGroup?.members.get(params.member);
  const more = bytesOf({ ...params, ...NO_ASSIGNMENT }) - (before === undefined ? 0 : bytesOf(before));
  if (groups.classicGroups.bytes + more > GROUP_BYTES_MAX)
    return fault('GROUP_FULL', `group metadata would exceed the limit of ${GROUP_BYTES_MAX} bytes`);
  return (
    groups.checkGrowth(more, 'OVERLOADED', 'another member or subscription') ??
    groups.classicGroups.checkShare(params.group, groups.creators.of(params.group), more)
  );
}

// ---- new members

function joinNewMember(classicGroup: ClassicGroup, params: Join, joiner: Joiner, now: number): Fault | null {
  const { freshId, request } = joiner;
  const holder = classicGroup.members.get(classicGroup.holder(params.instance ?? '') ?? '');
  if (holder !== undefined) replace(classicGroup, holder, params, joiner, now);
  else if (params.instance === undefined && params.twoSteps) {
    classicGroup.expect(freshId, now + params.sessionMs);
    classicGroup.requireMemberId(request, freshId, fault('MEMBER_ID_REQUIRED', `join again as ${freshId}`));
  } else admit(classicGroup, freshId, params, joiner, now);
  return null;
}

function admit(classicGroup: ClassicGroup, id: string, params: Join, joiner: Joiner, now: number): void {
  const member = newMember(id, params, joiner, now + FIRST_JOIN_MS_MAX);
  classicGroup.admit({ ...member, joining: joiner.request, fresh: true }, params.protocolType, now);
}

function newMember(id: string, params: Join, { client, host }: Joiner, dueAt: number): ClassicMember {
  const { sessionMs, rebalanceMs, protocols } = params;
  const waits = { ...NO_ASSIGNMENT, joining: null, syncing: null, fresh: false, dueAt };
  return { id, instance: params.instance ?? null, client, host, sessionMs, rebalanceMs, protocols, ...waits };
}

// ---- restarted static members

/**
 * A restarted static member inherits its assignment without a rebalance if the group is stable and keeps its protocol.
 * An unfinished cooperative revocation also forces a rebalance, because only the old instance would have triggered the
 * follow-up round.
 */
function replace(classicGroup: ClassicGroup, old: ClassicMember, params: Join, joiner: Joiner, now: number): void {
  const { request, freshId } = joiner;
  const leaderBefore = classicGroup.leader;
  const { assignment, places } = old;
  const givesUp = hasPendingRevocation(old, classicGroup.protocolOf(old)?.owned ?? []);
  const successor = { ...newMember(freshId, params, joiner, now + params.sessionMs), assignment, places };
  classicGroup.replaceStatic(old, successor);
  if (classicGroup.phase !== 'stable' || classicGroup.protocol !== classicGroup.voted || givesUp) {
    classicGroup.wait(successor, request);
    classicGroup.rebalance(now);
    return;
  }
  classicGroup.persist();
  // A client without SkipAssignment (KIP-814) must not learn that it is the leader, or it would reassign.
  if (params.maySkip) classicGroup.respondToJoin(successor, request, { skip: classicGroup.leader === freshId });
  else classicGroup.respondToJoin(successor, request, { leader: leaderBefore, members: [] });
}

/** True if the member reported owning a partition that is not in its assignment. */
function hasPendingRevocation({ places }: ClassicMember, owned: readonly NamedPartitions[]): boolean {
  if (places === null) return false;
  const given = new Set(places.flatMap(({ topic, partitions }) => partitions.map((one) => `${topic}/${one}`)));
  return owned.some(({ topic, partitions }) => partitions.some((one) => !given.has(`${topic}/${one}`)));
}

// ---- known members

function rejoin(classicGroup: ClassicGroup, params: Join, joiner: Joiner, now: number): Fault | null {
  // A pending id with another member's instance id is fenced below.
  if (classicGroup.pending.has(params.member) && classicGroup.holder(params.instance ?? '') === undefined) {
    admit(classicGroup, params.member, params, joiner, now);
    return null;
  }
  const found = findMember(classicGroup, params);
  if (!found.ok) return found.fault;
  const member = found.value;
  if (isUnchangedRejoin(classicGroup, member, params)) {
    member.dueAt = now + member.sessionMs;
    classicGroup.respondToJoin(member, joiner.request);
    return null;
  }
  const { protocols, sessionMs, rebalanceMs } = params;
  classicGroup.update(member, { protocols, sessionMs, rebalanceMs });
  classicGroup.wait(member, joiner.request);
  classicGroup.rebalance(now);
  return null;
}

/**
 * True if a repeated join can get the current generation without a rebalance, as after a lost response. A join by the
 * leader of a stable group is a request to reassign.
 */
function isUnchangedRejoin(classicGroup: ClassicGroup, member: ClassicMember, params: Join): boolean {
  if (!sameProtocols(member.protocols, params.protocols)) return false;
  return classicGroup.phase === 'completing' || (classicGroup.phase === 'stable' && classicGroup.leader !== member.id);
}

// ---- SyncGroup, Heartbeat and LeaveGroup

/** Finds a request's member, fencing it if another member has taken over its instance id. */
function findMember(classicGroup: ClassicGroup, { member: id, instance }: MemberIdentity): Result<ClassicMember> {
  if (instance !== undefined) {
    const holder = classicGroup.holder(instance);
    if (holder !== undefined && holder !== id)
      return failed('FENCED_INSTANCE', `${holder} holds instance id ${instance} in ${classicGroup.group}`);
  }
  const member = classicGroup.members.get(id);
  if (member === undefined || (instance !== undefined && member.instance !== instance))
    return failed('UNKNOWN_MEMBER', `group ${classicGroup.group} has no member ${id}`);
  return ok(member);
}

/** Finds a request's member and validates its generation. */
export function inGeneration(
  groups: Groups,
  params: InGeneration,
): Result<{ readonly barrier: ClassicGroup; readonly member: ClassicMember }> {
  const classicGroup = groups.classicGroups.get(params.group);
  if (classicGroup === undefined)
    return failed('UNKNOWN_MEMBER', `group ${params.group} has no member ${params.member}`);
  const found = findMember(classicGroup, params);
  if (!found.ok) return found;
  if (params.generation !== classicGroup.generation)
    return failed(
      'ILLEGAL_GENERATION',
      `${params.group} is in generation ${classicGroup.generation}, not ${params.generation}`,
    );
  return ok({ barrier: classicGroup, member: found.value });
}

/** Handles SyncGroup. Returns null if accepted; the response then arrives as an effect, possibly later. */
export function sync(groups: Groups, params: Sync, request: number, now: number): Fault | null {
  const found = inGeneration(groups, params);
  if (!found.ok) return found.fault;
  const { barrier: classicGroup, member } = found.value;
  const { protocolType = classicGroup.protocolType, protocol = classicGroup.protocol } = params;
  if (protocolType !== classicGroup.protocolType || protocol !== classicGroup.protocol)
    return fault(
      'INCONSISTENT_PROTOCOL',
      `group ${params.group} uses protocol type ${classicGroup.protocolType} and protocol ${classicGroup.protocol}`,
    );
  if (classicGroup.phase === 'preparing')
    return fault('REBALANCE_IN_PROGRESS', `group ${params.group} is being rebalanced`);
  const assigns = classicGroup.phase === 'completing' && classicGroup.leader === member.id;
  const tooLarge = assigns ? checkAssignments(groups, classicGroup, params) : null;
  if (tooLarge !== null) return tooLarge;
  member.dueAt = now + member.sessionMs;
  classicGroup.synced(member);
  if (classicGroup.phase === 'stable') {
    classicGroup.respondToSync(member, request);
    return null;
  }
  if (member.syncing !== null)
    classicGroup.refuse(member.syncing, 'REBALANCE_IN_PROGRESS', 'superseded by a newer SyncGroup request');
  member.syncing = request;
  if (classicGroup.leader === member.id)
    classicGroup.applyAssignments(new Map(params.assignments.map(({ member: id, ...given }) => [id, given])), now);
  return null;
}

function checkAssignments(groups: Groups, { members }: ClassicGroup, { group, assignments }: Sync): Fault | null {
  const { classicGroups, creators } = groups;
  let bytes = 0;
  for (const { assignment } of assignments) bytes += assignment.length;
  if (
    classicGroups.bytes + bytes > GROUP_BYTES_MAX ||
    assignments.some(({ assignment }) => assignment.length > MEMBER_BYTES_MAX)
  )
    return fault(
      'INVALID_REQUEST',
      `assignments exceed ${MEMBER_BYTES_MAX} bytes per member or ${GROUP_BYTES_MAX} bytes in total`,
    );
  for (const { assignment } of members.values()) bytes -= assignment.length;
  const exceeded = classicGroups.checkShare(group, creators.of(group), bytes);
  return exceeded === null
    ? groups.checkGrowth(bytes, 'OVERLOADED', 'the assignments')
    : fault('INVALID_REQUEST', exceeded.message);
}

/** Handles Heartbeat. The session is renewed even if the result is REBALANCE_IN_PROGRESS. */
export function keepAlive(groups: Groups, params: InGeneration, now: number): Fault | null {
  const found = inGeneration(groups, params);
  if (!found.ok) return found.fault;
  const { barrier: classicGroup, member } = found.value;
  member.dueAt = now + member.sessionMs;
  if (classicGroup.phase !== 'preparing') return null;
  return fault('REBALANCE_IN_PROGRESS', `group ${params.group} is being rebalanced`);
}

export interface Left extends MemberIdentity {
  readonly fault?: Fault;
}

/** Handles LeaveGroup. An entry with an empty member id is resolved by its instance id. */
export function leave(
  groups: Groups,
  group: string,
  members: readonly MemberIdentity[],
  now: number,
): Result<readonly Left[]> {
  const classicGroup = groups.classicGroups.get(group);
  if (classicGroup === undefined) return failed('UNKNOWN_MEMBER', `group ${group} has no members`);
  const left = members.map((named): Left => {
    const member = named.member === '' ? (classicGroup.holder(named.instance ?? '') ?? '') : named.member;
    const found = classicGroup.pending.has(member) ? null : findMember(classicGroup, { ...named, member });
    if (found?.ok === false) return { ...named, fault: found.fault };
    classicGroup.drop(member, now);
    return named;
  });
  return ok(left);
}
