/**
 * Share group membership (KIP-932). Every member is assigned all partitions of its topics, and leases rather than
 * assignments keep members apart. Membership therefore needs no log: after a failover the members simply rejoin.
 */
import { failed, ok, type Result } from '../../model/faults.ts';
import type { InspectedPartitions } from '../../model/groups/group.ts';
import type { ShareGroupReport, ShareHeartbeat, ShareMember } from '../../model/groups/share-group.ts';
import type { PartitionIndex } from '../../model/ids.ts';
import { GROUP_MEMBERS_MAX, MIB } from '../../model/limits.ts';
import { type ClientInfo, JOIN, LEAVE } from './consumer/heartbeat.ts';
import { topicsBytes } from './group.ts';
import type { Groups, Topics } from './groups.ts';

interface Session {
  readonly member: ShareMember;
  readonly expiresAt: number;
}

interface ShareGroup {
  epoch: number;
  readonly sessions: Map<string, Session>;
}

/** Memory for the share group members of one coordinator. */
const BYTES_MAX = 2 * MIB;
const EXPIRY_INTERVAL_MS = 250;

const bytesOf = (member: ShareMember | undefined): number =>
  member === undefined
    ? 0
    : 1_024 + topicsBytes(member.topics) + 2 * (member.client.length + (member.rack?.length ?? 0));

export class ShareGroups {
  readonly #groups = new Map<string, ShareGroup>();
  #bytes = 0;
  #nextExpiry = 0;
  readonly #memory: Pick<Groups, 'charge' | 'checkGrowth'>;

  constructor(memory: Pick<Groups, 'charge' | 'checkGrowth'>) {
    this.#memory = memory;
  }

  /** Returns the member's new state. */
  heartbeat(request: ShareHeartbeat, who: ClientInfo, expiresAt: number): Result<ShareMember> {
    const { group: name, member: id, epoch } = request;
    const group = this.#groups.get(name) ?? { epoch: 0, sessions: new Map<string, Session>() };
    const known = group.sessions.get(id)?.member;
    if (epoch !== JOIN) {
      if (known === undefined) return failed('UNKNOWN_MEMBER', `share group ${name} has no member ${id}`);
      if (epoch > known.epoch) return failed('FENCED_MEMBER', `${id} sent epoch ${epoch}, expected ${known.epoch}`);
      if (epoch === LEAVE) {
        this.#remove(name, group, known);
        return ok({ ...known, epoch, topics: [] });
      }
    }
    const topics = [...new Set(request.topics ?? known?.topics)];
    const changed = known?.topics.join() !== topics.join();
    const member = {
      ...who,
      member: id,
      epoch: group.epoch + Number(changed),
      rack: request.rack ?? known?.rack ?? null,
      topics,
    };
    const bytes = this.#bytes + bytesOf(member) - bytesOf(known);
    if (bytes > BYTES_MAX || (known === undefined && group.sessions.size >= GROUP_MEMBERS_MAX))
      return failed('GROUP_FULL', `share group ${name} has no room for another member or subscription`);
    const full = this.#memory.checkGrowth(bytes - this.#bytes, 'OVERLOADED', 'another member or subscription');
    if (full !== null) return { ok: false, fault: full };
    this.#memory.charge.add(bytes - this.#bytes);
    this.#bytes = bytes;
    group.epoch = member.epoch;
    group.sessions.set(id, { member, expiresAt });
    this.#groups.set(name, group);
    return ok(member);
  }

  describe(name: string, topics: Topics): ShareGroupReport {
    const group = this.#groups.get(name);
    const sessions = [...(group?.sessions.values() ?? [])];
    return {
      epoch: group?.epoch ?? 0,
      members: sessions.map(({ member }) => ({ ...member, assignment: assignmentOf(member, topics) })),
    };
  }

  /** Removes the members whose session has ended. Call before serving a request. */
  expire(now: number): void {
    if (now < this.#nextExpiry) return;
    this.#nextExpiry = now + EXPIRY_INTERVAL_MS;
    for (const [name, group] of this.#groups)
      for (const { member, expiresAt } of group.sessions.values())
        if (expiresAt <= now) this.#remove(name, group, member);
  }

  #remove(name: string, group: ShareGroup, member: ShareMember): void {
    this.#bytes -= bytesOf(member);
    this.#memory.charge.add(-bytesOf(member));
    group.epoch++;
    group.sessions.delete(member.member);
    if (group.sessions.size === 0) this.#groups.delete(name);
  }
}

export function assignmentOf(member: ShareMember, topics: Topics): InspectedPartitions[] {
  return member.topics
    .flatMap((name) => topics.byName(name) ?? [])
    .map(({ id, name, partitions }) => ({
      topic: id,
      name,
      partitions: Array.from({ length: partitions }, (_, index) => index as PartitionIndex),
    }));
}
