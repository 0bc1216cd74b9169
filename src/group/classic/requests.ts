/**
 * JoinGroup, SyncGroup, Heartbeat and LeaveGroup for classic groups, including required member ids (KIP-394) and static
 * membership (KIP-345, KIP-814).
 */
import { assert } from '../../model/assert.ts';
import { type Fault, failed, fault, ok, type Result } from '../../model/faults.ts';
import {
  CLIENT_ID_CHARS_MAX,
  GROUP_BYTES_MAX,
  GROUP_MEMBERS_MAX,
  MEMBER_BYTES_MAX,
  MEMBER_PROTOCOLS_MAX,
} from '../../model/limits.ts';
import type { Groups } from '../groups.ts';
import type { NamedPartitions } from '../partition-sets.ts';
import type { ClassicGroup } from './classic-group.ts';
import {
  bytesOf,
  type ClassicMember,
  type InGeneration,
  type Join,
  type Joiner,
  type Named,
  NOTHING,
  type Sync,
  sameProtocols,
} from './member.ts';

const SESSION_MS_LEAST = 6_000;
const SESSION_MS_MOST = 1_800_000;
/** Timeout for a member's first join, during which it cannot send heartbeats. */
const FIRST_JOIN_MS_MAX = 300_000;

/** Handles JoinGroup. Returns null if accepted; the response then arrives as an effect, possibly later. */
export function join(groups: Groups, ask: Join, joiner: Joiner, now: number): Fault | null {
  const wrong = checkJoin(ask) ?? fits(groups, ask);
  if (wrong !== null) return wrong;
  const known = groups.barriers.get(ask.group);
  if (known === undefined && ask.member !== '')
    return fault('UNKNOWN_MEMBER', `group ${ask.group} has no member ${ask.member}`);
  const barrier = groups.barriers.open(ask.group, groups.get(ask.group));
  return ask.member === '' ? welcome(barrier, ask, joiner, now) : again(barrier, ask, joiner, now);
}

/** JoinGroup validation common to classic and KIP-848 groups. */
export function checkJoin(ask: Join): Fault | null {
  if (ask.group === '') return fault('INVALID_NAME', 'the group id must not be empty');
  if (ask.sessionMs < SESSION_MS_LEAST || ask.sessionMs > SESSION_MS_MOST)
    return fault(
      'INVALID_SESSION',
      `session timeout must be from ${SESSION_MS_LEAST} to ${SESSION_MS_MOST} ms, got ${ask.sessionMs}`,
    );
  if (ask.instance !== undefined && (ask.instance === '' || ask.instance.length > CLIENT_ID_CHARS_MAX))
    return fault('INVALID_REQUEST', `instance id must have 1 to ${CLIENT_ID_CHARS_MAX} characters`);
  if (ask.protocolType === '' || ask.protocols.length === 0)
    return fault('INCONSISTENT_PROTOCOL', 'a protocol type and at least one protocol are required');
  if (ask.protocols.length > MEMBER_PROTOCOLS_MAX || bytesOf({ ...ask, ...NOTHING }) > MEMBER_BYTES_MAX)
    return fault(
      'INVALID_REQUEST',
      `a member may have at most ${MEMBER_PROTOCOLS_MAX} protocols and ${MEMBER_BYTES_MAX} bytes of metadata`,
    );
  return null;
}

/** Checks protocol compatibility and the limits on groups, members and memory. */
function fits(groups: Groups, ask: Join): Fault | null {
  const group = groups.get(ask.group);
  assert((group?.members.size ?? 0) === 0, `${ask.group} is not a classic group`);
  const barrier = groups.barriers.get(ask.group);
  if (barrier === undefined && group === undefined && groups.full)
    return fault('INVALID_REQUEST', `cannot create group ${ask.group}: too many groups; delete unused ones`);
  if (barrier !== undefined && barrier.members.size > 0) {
    if (ask.protocolType !== barrier.protocolType || !barrier.agrees(ask.protocols))
      return fault(
        'INCONSISTENT_PROTOCOL',
        `group ${ask.group} requires protocol type ${barrier.protocolType} and a protocol that all members support`,
      );
    const known = barrier.members.has(ask.member) || barrier.pending.has(ask.member);
    const crowd = barrier.members.size + barrier.pending.size;
    if (!known && crowd >= GROUP_MEMBERS_MAX) return fault('GROUP_FULL', `group ${ask.group} has ${crowd} members`);
  }
  const before = barrier?.members.get(ask.member);
  const more = bytesOf({ ...ask, ...NOTHING }) - (before === undefined ? 0 : bytesOf(before));
  if (groups.barriers.bytes + more > GROUP_BYTES_MAX)
    return fault('GROUP_FULL', `group metadata would exceed the limit of ${GROUP_BYTES_MAX} bytes`);
  return null;
}

// ---- new members

function welcome(barrier: ClassicGroup, ask: Join, joiner: Joiner, now: number): Fault | null {
  const { freshId, request } = joiner;
  const holder = barrier.members.get(barrier.holder(ask.instance ?? '') ?? '');
  if (holder !== undefined) replace(barrier, holder, ask, joiner, now);
  else if (ask.instance === undefined && ask.twoSteps) {
    barrier.expect(freshId, now + ask.sessionMs);
    barrier.name(request, freshId, fault('MEMBER_ID_REQUIRED', `join again as ${freshId}`));
  } else admit(barrier, freshId, ask, joiner, now);
  return null;
}

function admit(barrier: ClassicGroup, id: string, ask: Join, joiner: Joiner, now: number): void {
  const member = made(id, ask, joiner, now + FIRST_JOIN_MS_MAX);
  barrier.admit({ ...member, joining: joiner.request, fresh: true }, ask.protocolType, now);
}

function made(id: string, ask: Join, { client, host }: Joiner, dueAt: number): ClassicMember {
  const { sessionMs, rebalanceMs, protocols } = ask;
  const waits = { ...NOTHING, joining: null, syncing: null, fresh: false, dueAt };
  return { id, instance: ask.instance ?? null, client, host, sessionMs, rebalanceMs, protocols, ...waits };
}

// ---- restarted static members

/**
 * A restarted static member inherits its assignment without a rebalance if the group is stable and keeps its protocol.
 * An unfinished cooperative revocation also forces a rebalance, because only the old instance would have triggered the
 * follow-up round.
 */
function replace(barrier: ClassicGroup, old: ClassicMember, ask: Join, joiner: Joiner, now: number): void {
  const { request, freshId } = joiner;
  const leaderBefore = barrier.leader;
  const { assignment, places } = old;
  const givesUp = isToGiveUp(old, barrier.protocolOf(old)?.owned ?? []);
  const successor = { ...made(freshId, ask, joiner, now + ask.sessionMs), assignment, places };
  barrier.succeed(old, successor);
  if (barrier.phase !== 'stable' || barrier.protocol !== barrier.voted || givesUp) {
    barrier.wait(successor, request);
    barrier.rebalance(now);
    return;
  }
  barrier.persist();
  // A client without SkipAssignment (KIP-814) must not learn that it is the leader, or it would reassign.
  if (ask.maySkip) barrier.welcome(successor, request, { skip: barrier.leader === freshId });
  else barrier.welcome(successor, request, { leader: leaderBefore, members: [] });
}

/** True if the member reported owning a partition that is not in its assignment. */
function isToGiveUp({ places }: ClassicMember, said: readonly NamedPartitions[]): boolean {
  if (places === null) return false;
  const given = new Set(places.flatMap(({ topic, partitions }) => partitions.map((one) => `${topic}/${one}`)));
  return said.some(({ topic, partitions }) => partitions.some((one) => !given.has(`${topic}/${one}`)));
}

// ---- known members

function again(barrier: ClassicGroup, ask: Join, joiner: Joiner, now: number): Fault | null {
  if (barrier.pending.has(ask.member)) {
    admit(barrier, ask.member, ask, joiner, now);
    return null;
  }
  const found = whoIs(barrier, ask);
  if (!found.ok) return found.fault;
  const member = found.value;
  if (standsAsIs(barrier, member, ask)) {
    member.dueAt = now + member.sessionMs;
    barrier.welcome(member, joiner.request);
    return null;
  }
  const { protocols, sessionMs, rebalanceMs } = ask;
  barrier.update(member, { protocols, sessionMs, rebalanceMs });
  barrier.wait(member, joiner.request);
  barrier.rebalance(now);
  return null;
}

/**
 * True if a repeated join can get the current generation without a rebalance, as after a lost response. A join by the
 * leader of a stable group is a request to reassign.
 */
function standsAsIs(barrier: ClassicGroup, member: ClassicMember, ask: Join): boolean {
  if (!sameProtocols(member.protocols, ask.protocols)) return false;
  return barrier.phase === 'completing' || (barrier.phase === 'stable' && barrier.leader !== member.id);
}

// ---- SyncGroup, Heartbeat and LeaveGroup

/** Finds a request's member, fencing it if another member has taken over its instance id. */
function whoIs(barrier: ClassicGroup, { member: id, instance }: Named): Result<ClassicMember> {
  if (instance !== undefined) {
    const holder = barrier.holder(instance);
    if (holder !== undefined && holder !== id)
      return failed('FENCED_INSTANCE', `${holder} holds instance id ${instance} in ${barrier.group}`);
  }
  const member = barrier.members.get(id);
  if (member === undefined || (instance !== undefined && member.instance !== instance))
    return failed('UNKNOWN_MEMBER', `group ${barrier.group} has no member ${id}`);
  return ok(member);
}

/** Finds a request's member and validates its generation. */
export function inGeneration(
  groups: Groups,
  ask: InGeneration,
): Result<{ readonly barrier: ClassicGroup; readonly member: ClassicMember }> {
  const barrier = groups.barriers.get(ask.group);
  if (barrier === undefined) return failed('UNKNOWN_MEMBER', `group ${ask.group} has no member ${ask.member}`);
  const found = whoIs(barrier, ask);
  if (!found.ok) return found;
  if (ask.generation !== barrier.generation)
    return failed('ILLEGAL_GENERATION', `${ask.group} is in generation ${barrier.generation}, not ${ask.generation}`);
  return ok({ barrier, member: found.value });
}

/** Handles SyncGroup. Returns null if accepted; the response then arrives as an effect, possibly later. */
export function sync(groups: Groups, ask: Sync, request: number, now: number): Fault | null {
  const found = inGeneration(groups, ask);
  if (!found.ok) return found.fault;
  const { barrier, member } = found.value;
  const { protocolType = barrier.protocolType, protocol = barrier.protocol } = ask;
  if (protocolType !== barrier.protocolType || protocol !== barrier.protocol)
    return fault(
      'INCONSISTENT_PROTOCOL',
      `group ${ask.group} uses protocol type ${barrier.protocolType} and protocol ${barrier.protocol}`,
    );
  if (barrier.phase === 'preparing') return fault('REBALANCE_IN_PROGRESS', `group ${ask.group} is being rebalanced`);
  if (barrier.phase === 'completing' && barrier.leader === member.id && tooMuch(groups, ask))
    return fault(
      'INVALID_REQUEST',
      `assignments exceed ${MEMBER_BYTES_MAX} bytes per member or ${GROUP_BYTES_MAX} bytes in total`,
    );
  member.dueAt = now + member.sessionMs;
  barrier.synced(member);
  if (barrier.phase === 'stable') {
    barrier.give(member, request);
    return null;
  }
  if (member.syncing !== null)
    barrier.refuse(member.syncing, 'REBALANCE_IN_PROGRESS', 'superseded by a newer SyncGroup request');
  member.syncing = request;
  if (barrier.leader === member.id)
    barrier.settle(new Map(ask.assignments.map(({ member: id, ...given }) => [id, given])), now);
  return null;
}

function tooMuch({ barriers }: Groups, { assignments }: Sync): boolean {
  let bytes = barriers.bytes;
  for (const { assignment } of assignments) bytes += assignment.length;
  return bytes > GROUP_BYTES_MAX || assignments.some(({ assignment }) => assignment.length > MEMBER_BYTES_MAX);
}

/** Handles Heartbeat. The session is renewed even if the result is REBALANCE_IN_PROGRESS. */
export function keepAlive(groups: Groups, ask: InGeneration, now: number): Fault | null {
  const found = inGeneration(groups, ask);
  if (!found.ok) return found.fault;
  const { barrier, member } = found.value;
  member.dueAt = now + member.sessionMs;
  if (barrier.phase !== 'preparing') return null;
  return fault('REBALANCE_IN_PROGRESS', `group ${ask.group} is being rebalanced`);
}

export interface Left extends Named {
  readonly fault?: Fault;
}

/** Handles LeaveGroup. An entry with an empty member id is resolved by its instance id. */
export function leave(groups: Groups, group: string, members: readonly Named[], now: number): Result<readonly Left[]> {
  const barrier = groups.barriers.get(group);
  if (barrier === undefined) return failed('UNKNOWN_MEMBER', `group ${group} has no members`);
  const left = members.map((named): Left => {
    const member = named.member === '' ? (barrier.holder(named.instance ?? '') ?? '') : named.member;
    const found = barrier.pending.has(member) ? null : whoIs(barrier, { ...named, member });
    if (found?.ok === false) return { ...named, fault: found.fault };
    barrier.drop(member, now);
    return named;
  });
  return ok(left);
}
