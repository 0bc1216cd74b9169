/**
 * Holds long-polled heartbeats and tracks the last assignment sent to each member. This is not persisted, so
 * assignments are sent again after a restart.
 */
import type { Address } from '../../runtime/actor.ts';
import { sameKeys } from '../../src/core/group/consumer/reconcile.ts';
import { heartbeatMsOf } from '../../src/core/group/consumer/timeouts.ts';
import type { Group, Member } from '../../src/core/group/group.ts';
import type { Groups } from '../../src/core/group/groups.ts';
import { fromTopicPartitions, toTopicPartitions } from '../../src/core/group/partition-sets.ts';
import { groupLimitsOf, type MemberLimits } from '../../src/model/groups/group-limits.ts';
import { type Connection, StaleConnectionGuard } from '../../src/model/groups/stale-connection-guard.ts';
import type { SharedMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { Incoming } from './parts.ts';

export interface Held extends Incoming<RequestOf<'heartbeat'>> {
  readonly member: Member;
  /** When to respond even without an update, on the session clock. */
  readonly until: number;
}

/** The connection and assignment version of a member's last response. */
interface LastSent {
  readonly from: Address;
  readonly epoch: number;
  readonly moves: number;
  readonly limits: MemberLimits | undefined;
}

export class Heartbeats {
  readonly #held = new Map<string, Map<string, Held>>();
  readonly #lastSent = new WeakMap<Member, LastSent>();
  readonly #groups: Groups;
  readonly #metadata: SharedMetadata;
  /** A heartbeat that was delayed on an abandoned connection must not release partitions that were assigned since. */
  readonly #guards = new WeakMap<Member, StaleConnectionGuard>();

  constructor(groups: Groups, metadata: SharedMetadata) {
    this.#metadata = metadata;
    this.#groups = groups;
  }

  get size(): number {
    return this.#held.size;
  }

  hear(member: Member, openedAt: number): void {
    const guard = this.#guards.get(member);
    if (guard === undefined) this.#guards.set(member, new StaleConnectionGuard(openedAt));
    else guard.observe(openedAt);
  }

  /** True if the request may be stale, so the client must send it again. */
  requiresRetry(member: Member, by: Connection): boolean {
    return this.#guards.get(member)?.requiresRetry(by) ?? false;
  }

  /** Holds a heartbeat until there is an update, for at most one heartbeat interval so that the session stays alive. */
  hold(incoming: Incoming<RequestOf<'heartbeat'>>, member: Member, now: number): void {
    const { group } = incoming.ask;
    const held = this.#held.get(group) ?? new Map<string, Held>();
    this.#held.set(group, held);
    const waitMs = Math.min(incoming.ask.waitMs, heartbeatMsOf(this.#groups, group, member));
    held.set(member.id, { ...incoming, member, until: now + waitMs });
  }

  /** Removes and returns a member's held heartbeat. */
  take(group: string, member: string): Held | undefined {
    const held = this.#held.get(group);
    const taken = held?.get(member);
    held?.delete(member);
    if (held?.size === 0) this.#held.delete(group);
    return taken;
  }

  /** A copy of a group's held heartbeats, so that the caller can take them while iterating. */
  of(group: string): Held[] {
    return [...(this.#held.get(group)?.values() ?? [])];
  }

  all(): Held[] {
    return [...this.#held.values()].flatMap((held) => [...held.values()]);
  }

  /** True if the member may not have its current epoch or assignment. */
  hasUpdate(incoming: Incoming<RequestOf<'heartbeat'>>, member: Member): boolean {
    return incoming.ask.epoch !== member.epoch || this.#unknown(incoming, member);
  }

  /** Builds the response, including the assignment if the member may lack it, and records it as sent. */
  reply(incoming: Incoming<RequestOf<'heartbeat'>>, member: Member): ReplyOf<'heartbeat'> {
    const limits = this.#limitsOf(incoming.ask.group);
    const base = {
      call: 'heartbeat',
      member: member.id,
      epoch: member.epoch,
      heartbeatMs: heartbeatMsOf(this.#groups, incoming.ask.group, member),
      ...(limits && { limits }),
    } as const;
    const assignment = this.hasUpdate(incoming, member) ? toTopicPartitions(member.assigned) : undefined;
    this.#lastSent.set(member, { from: incoming.from, epoch: member.epoch, moves: member.moves, limits });
    return assignment === undefined ? base : { ...base, assignment };
  }

  limitsChanged({ ask, member }: Held): boolean {
    return JSON.stringify(this.#limitsOf(ask.group)) !== JSON.stringify(this.#lastSent.get(member)?.limits);
  }

  /** Members beyond the number of partitions are idle, and need no share of the rates. */
  #limitsOf(name: string): MemberLimits | undefined {
    const limits = groupLimitsOf(this.#metadata.documents, name);
    const group = this.#groups.get(name);
    if (limits === undefined || group === undefined) return undefined;
    const partitions = [...group.topics.values()].reduce((sum, count) => sum + count, 0);
    return { ...limits, members: Math.min(group.members.size, partitions) };
  }

  #unknown({ ask, from }: Incoming<RequestOf<'heartbeat'>>, member: Member): boolean {
    const sent = this.#lastSent.get(member);
    if (sent === undefined || sent.epoch !== member.epoch || sent.moves !== member.moves) return true;
    // A response sent on an earlier connection may have been lost.
    if (sent.from.name !== from.name || sent.from.incarnation !== from.incarnation) return true;
    // The client may have timed out on the last response; its owned partitions reveal that.
    return ask.owned !== undefined && !sameKeys(fromTopicPartitions(ask.owned), member.assigned);
  }
}

/** The response to a permanent or temporary leave. */
export function leaveResponse(ask: RequestOf<'heartbeat'>): ReplyOf<'heartbeat'> {
  return { call: 'heartbeat', member: ask.member, epoch: ask.epoch, heartbeatMs: 0 };
}

/** False if the heartbeat's member has since been removed or has rejoined. */
export function isMember(group: Group | undefined, held: Held): boolean {
  return group?.members.get(held.member.id) === held.member;
}
