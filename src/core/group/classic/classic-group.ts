/** One group of the classic protocol, and its members. */
import { assert } from '../../../base/assert.ts';
import { type Fault, type FaultCode, fault } from '../../../model/faults.ts';
import type { Joined, Phase, Protocol } from '../../../model/groups/group.ts';
import type { Generation } from '../generation.ts';
import {
  bytesOf,
  type ClassicMember,
  type Effect,
  type MemberAssignment,
  mayRead,
  NO_ASSIGNMENT,
  NO_BYTES,
  overheadOf,
  PENDING_MEMBER_BYTES,
} from './member.ts';

/**
 * The JoinGroup/SyncGroup state machine of one classic-protocol group. requests.ts validates each request and calls the
 * operations here. The class does no I/O: the group coordinator passes in the time, calls `tick`, and runs the effects
 * that `take` returns, in order. Sessions and held requests live in memory. Completed generations are persisted, so
 * members survive a coordinator restart without a rebalance.
 *
 * The phases match Kafka's Empty, PreparingRebalance, CompletingRebalance and Stable:
 * - `empty`: the first member starts `preparing`.
 * - `preparing`: JoinGroup requests are held until all members have joined or the rebalance times out. `#complete` then
 *   removes the dynamic members that have not joined, and starts the next generation, which is `completing` or `empty`.
 * - `completing`: SyncGroup requests are held until the leader's assignment makes the group `stable`.
 * - `stable`: as in `completing`, a new member, changed protocols, a leave or a missed deadline starts `preparing`
 *   again.
 *
 * Invariants:
 * - The group is `empty` exactly if it has no members. Otherwise one of its members is the leader.
 * - A JoinGroup request is held only while `preparing`, and a SyncGroup request only while `completing`. Each held
 *   request gets one response, even if its member is removed or sends another.
 * - Every wait has a deadline: `#joinUntil` exactly while `preparing`, and `#syncUntil` while a member has yet to sync.
 * - Generation numbers only rise, also across a restart. The record of a new number, or of an assignment, precedes the
 *   responses that reveal it.
 * - The members have a protocol in common. Outside of `preparing`, all of them support the selected one.
 * - A member id is either pending or a member's, and an instance id belongs to one member.
 */
export class ClassicGroup {
  readonly group: string;
  readonly #shared: Shared;
  #phase: Phase = 'empty';
  #generation: number;
  /** Highest generation or epoch that any client may have seen. */
  #last: number;
  #protocolType = '';
  #protocol = '';
  readonly #membership: ClassicMembers;
  /** Member ids issued with MEMBER_ID_REQUIRED, and the deadline for joining with each. */
  readonly #pending = new Map<string, number>();
  /** Deadline for JoinGroup in the current rebalance. */
  #joinUntil: number | null = null;
  /**
   * During the initial rebalance delay: how much longer it may be extended, and whether a member has joined since the
   * last extension.
   */
  #initial: { leftMs: number; grown: boolean } | null = null;
  /** Deadline for SyncGroup; members that miss it are removed. */
  #syncUntil: number | null = null;
  /** The members that have yet to send SyncGroup in this generation. */
  readonly #unsynced = new Set<string>();
  #effects: Effect[] = [];

  /** @param last the highest epoch or generation that the group has used. */
  constructor(group: string, last: number, shared: Shared) {
    this.group = group;
    this.#shared = shared;
    this.#membership = new ClassicMembers(shared);
    this.#generation = last;
    this.#last = last;
  }

  /** Rebuilds a group from its last persisted generation, with fresh session deadlines. */
  static restore(group: string, generation: Generation, last: number, shared: Shared, now: number): ClassicGroup {
    const classicGroup = new ClassicGroup(group, last, shared);
    classicGroup.#generation = generation.number;
    classicGroup.#protocolType = generation.protocolType;
    classicGroup.#protocol = generation.protocol;
    for (const stored of generation.members.values()) {
      const { metadata, topics, places, owned } = stored;
      const protocols = [{ name: generation.protocol, metadata, topics, owned: places === null ? null : owned }];
      const dueAt = now + stored.sessionMs;
      classicGroup.#membership.add({ ...stored, protocols, joining: null, syncing: null, fresh: false, dueAt });
    }
    if (classicGroup.members.size > 0) classicGroup.#phase = 'stable';
    // A group downgraded from KIP-848 has no leader, and must rebalance to elect one.
    if (generation.leader === '') classicGroup.rebalance(now);
    else classicGroup.#membership.leader = generation.leader;
    return classicGroup;
  }

  get phase(): Phase {
    return this.#phase;
  }
  get generation(): number {
    return this.#generation;
  }
  get protocolType(): string {
    return this.#protocolType;
  }
  get protocol(): string {
    return this.#protocol;
  }
  get leader(): string {
    return this.#membership.leader;
  }
  get members(): ReadonlyMap<string, ClassicMember> {
    return this.#membership.members;
  }
  get pending(): ReadonlyMap<string, number> {
    return this.#pending;
  }
  /** The protocol that the current members would select. */
  get voted(): string {
    return this.#membership.vote();
  }
  /** True if there are no members or pending joins, so this object can be discarded. */
  get idle(): boolean {
    return this.members.size === 0 && this.#pending.size === 0 && this.#phase === 'empty';
  }

  /** Returns and clears the accumulated effects. */
  take(): Effect[] {
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  /** True if every member supports one same protocol out of `offered`. */
  supportsAny(offered: readonly Protocol[]): boolean {
    return this.#membership.agrees(offered);
  }

  holder(instance: string): string | undefined {
    return this.#membership.instances.get(instance);
  }

  /** True if a member may be subscribed to the topic. Assumed while no protocol is selected. */
  subscribes(topic: string): boolean {
    for (const member of this.members.values()) if (mayRead(this.protocolOf(member), topic)) return true;
    return false;
  }

  protocolOf(member: ClassicMember): Protocol | undefined {
    return member.protocols.find(({ name }) => name === this.#protocol);
  }

  // ---- operations for the request handlers

  /** Ensures that future generations are greater than `last`. */
  skipTo(last: number): void {
    this.#last = Math.max(this.#last, last);
    if (this.members.size === 0) this.#generation = this.#last;
  }

  /** Adds a member and rebalances. The first member sets the group's protocol type. */
  admit(member: ClassicMember, protocolType: string, now: number): void {
    this.#removePending(member.id);
    if (this.members.size === 0) this.#protocolType = protocolType;
    if (this.#initial !== null) this.#initial.grown = true;
    this.#membership.add(member);
    this.rebalance(now);
  }

  /** Notes a member id that was issued with MEMBER_ID_REQUIRED. A rebalance waits for its join until the deadline. */
  expect(id: string, until: number): void {
    this.#shared.charge(PENDING_MEMBER_BYTES);
    this.#pending.set(id, until);
  }

  /** Replaces a static member, fencing the old member id and transferring leadership. */
  replaceStatic(old: ClassicMember, successor: ClassicMember): void {
    const led = this.leader === old.id;
    this.#remove(old, 'FENCED_INSTANCE', `${successor.id} has taken over instance id ${old.instance}`);
    this.#membership.add(successor);
    if (led) this.#membership.leader = successor.id;
  }

  update(member: ClassicMember, change: Pick<ClassicMember, 'protocols' | 'sessionMs' | 'rebalanceMs'>): void {
    this.#membership.change(member, change);
  }

  /** Holds a JoinGroup request until the join phase ends, rejecting the member's previous one. */
  wait(member: ClassicMember, request: number): void {
    if (member.joining !== null)
      this.refuse(member.joining, 'REBALANCE_IN_PROGRESS', 'superseded by a newer JoinGroup request');
    member.joining = request;
  }

  /** Starts a rebalance, or completes the current join phase if all members have joined. */
  rebalance(now: number): void {
    if (this.#phase !== 'preparing') this.#prepare(now);
    else if (this.#initial === null) this.#completeIfAll(now);
  }

  /** Removes a member or a pending member id. Returns false if the id is unknown. */
  drop(id: string, now: number): boolean {
    if (this.#removePending(id)) {
      if (this.#phase === 'preparing') this.rebalance(now);
      return true;
    }
    const member = this.members.get(id);
    if (member === undefined) return false;
    this.#remove(member, 'UNKNOWN_MEMBER', `${id} is no longer a member of ${this.group}`);
    if (this.members.size === 0) this.#complete(now);
    else this.rebalance(now);
    return true;
  }

  #removePending(id: string): boolean {
    if (!this.#pending.delete(id)) return false;
    this.#shared.charge(-PENDING_MEMBER_BYTES);
    return true;
  }

  refuse(request: number, code: FaultCode, message: string): void {
    this.#effects.push({ type: 'refused', request, fault: fault(code, message) });
  }

  /** Emits a JoinGroup response for the current generation. */
  respondToJoin(member: ClassicMember, request: number, more: Partial<Joined> = {}): void {
    const leads = this.leader === member.id;
    const { id } = member;
    const base = { member: id, generation: this.#generation, protocolType: this.#protocolType };
    const joined = { ...base, protocol: this.#protocol, leader: this.leader, skip: false };
    const members = leads && more.members === undefined ? this.memberList() : [];
    this.#effects.push({ type: 'joined', request, joined: { ...joined, members, ...more } });
  }

  /** Emits a JoinGroup error response that carries only the new member id (KIP-394). */
  requireMemberId(request: number, id: string, reason: Fault): void {
    const nothing = { generation: -1, protocolType: '', protocol: '', leader: '', skip: false, members: [] };
    this.#effects.push({ type: 'joined', request, joined: { member: id, fault: reason, ...nothing } });
  }

  /** The member list sent to the leader, with each member's metadata for the selected protocol. */
  memberList(): Joined['members'] {
    return [...this.members.values()].map((member) => {
      const metadata = this.protocolOf(member)?.metadata ?? NO_BYTES;
      const entry = { member: member.id, metadata };
      return member.instance === null ? entry : { ...entry, instance: member.instance };
    });
  }

  /** Notes that the member has sent SyncGroup. */
  synced(member: ClassicMember): void {
    this.#unsynced.delete(member.id);
    if (this.#unsynced.size === 0) this.#syncUntil = null;
  }

  /** Installs the leader's assignment and responds to the pending SyncGroup requests. */
  applyAssignments(assignments: ReadonlyMap<string, MemberAssignment>, now: number): void {
    assert(this.#phase === 'completing', 'only a completing group can take assignments');
    this.#phase = 'stable';
    for (const member of this.members.values())
      this.#membership.change(member, assignments.get(member.id) ?? NO_ASSIGNMENT);
    this.persist();
    for (const member of this.members.values()) {
      if (member.syncing === null) continue;
      this.respondToSync(member, member.syncing);
      member.syncing = null;
      member.dueAt = now + member.sessionMs;
    }
  }

  respondToSync(member: ClassicMember, request: number): void {
    const synced = { protocolType: this.#protocolType, protocol: this.#protocol, assignment: member.assignment };
    this.#effects.push({ type: 'synced', request, synced });
  }

  /** Emits the records that store the current generation. */
  persist(): void {
    const { group } = this;
    const head = { protocolType: this.#protocolType, protocol: this.#protocol, leader: this.leader };
    this.#record({ group, type: 'generation', generation: this.#generation, ...head });
    for (const member of this.members.values()) {
      const { id, instance, client, host, sessionMs, rebalanceMs, assignment, places } = member;
      const { metadata, topics, owned } = this.protocolOf(member) ?? { metadata: NO_BYTES, topics: [], owned: null };
      const told = { metadata, topics, owned: owned ?? [] };
      const stored = { instance, client, host, sessionMs, rebalanceMs, ...told, assignment, places };
      this.#record({ group, type: 'assigned', member: id, ...stored });
    }
  }

  /** The times at which {@link tick} may have work to do. */
  *deadlines(): Generator<number> {
    yield* this.#pending.values();
    for (const member of this.members.values()) yield member.dueAt;
    if (this.#joinUntil !== null) yield this.#joinUntil;
    if (this.#syncUntil !== null) yield this.#syncUntil;
  }

  /** Enforces the session, join and sync deadlines. */
  tick(now: number): void {
    for (const [id, until] of [...this.#pending]) if (now >= until) this.drop(id, now);
    for (const member of [...this.members.values()]) {
      const waits = !member.fresh && (member.joining !== null || member.syncing !== null);
      if (!waits && now >= member.dueAt) this.drop(member.id, now);
    }
    if (this.#joinUntil !== null && now >= this.#joinUntil) this.#onJoinTimeout(now);
    if (this.#syncUntil !== null && now >= this.#syncUntil) this.#onSyncTimeout(now);
  }

  /** Clears this state after an upgrade to KIP-848. Members with a pending request are told to rejoin. */
  dissolve(): void {
    for (const id of [...this.#pending.keys()]) this.#removePending(id);
    for (const member of [...this.members.values()])
      this.#remove(member, 'REBALANCE_IN_PROGRESS', `group ${this.group} has been upgraded to the consumer protocol`);
    this.#phase = 'empty';
    this.#initial = null;
    this.#joinUntil = null;
    this.#syncUntil = null;
  }

  /** Rejects all pending JoinGroup and SyncGroup requests. */
  refuseAll(reason: Fault): void {
    for (const member of this.members.values()) {
      for (const request of [member.joining, member.syncing])
        if (request !== null) this.#effects.push({ type: 'refused', request, fault: reason });
      member.joining = null;
      member.syncing = null;
    }
  }

  checkInvariants(): void {
    const { phase, members } = this;
    const isPreparing = phase === 'preparing';
    assert((phase === 'empty') === (members.size === 0), 'a group must be empty exactly if it has no members');
    assert(members.size === 0 ? this.leader === '' : members.has(this.leader), 'the leader must be a member');
    assert(isPreparing === (this.#joinUntil !== null), 'exactly the join phase must have a join deadline');
    assert(isPreparing || this.#initial === null, 'the initial delay must end with the join phase');
    assert(this.#unsynced.size === 0 || this.#syncUntil !== null, 'a missing SyncGroup must have a deadline');
    assert(this.#generation <= this.#last, 'the next generation must be higher than this one');
    for (const id of this.#unsynced) assert(members.has(id), 'only a member can owe a SyncGroup');
    for (const member of members.values()) {
      const { id, instance, joining, syncing, protocols } = member;
      assert(joining === null || isPreparing, 'a JoinGroup may be held only while preparing');
      assert(syncing === null || phase === 'completing', 'a SyncGroup may be held only while completing');
      assert(this.supportsAny(protocols), 'the members must have a protocol in common');
      assert(isPreparing || this.protocolOf(member), 'every member must support the selected protocol');
      assert(!this.#pending.has(id), 'the id of a member must not be pending');
      assert(instance === null || this.holder(instance) === id, 'an instance id must belong to one member');
    }
  }

  // ---- phases

  #prepare(now: number): void {
    for (const member of this.members.values()) {
      if (member.syncing !== null)
        this.refuse(member.syncing, 'REBALANCE_IN_PROGRESS', `group ${this.group} is being rebalanced`);
      member.syncing = null;
    }
    this.#syncUntil = null;
    this.#unsynced.clear();
    const wasEmpty = this.#phase === 'empty';
    this.#phase = 'preparing';
    const initialRebalanceMs = this.#shared.initialRebalanceMs();
    if (wasEmpty && initialRebalanceMs > 0) {
      this.#initial = { leftMs: Math.max(0, this.#membership.rebalanceMs - initialRebalanceMs), grown: false };
      this.#joinUntil = now + initialRebalanceMs;
    } else if (wasEmpty) this.#complete(now);
    else {
      this.#joinUntil = now + this.#membership.rebalanceMs;
      this.#completeIfAll(now);
    }
  }

  #onJoinTimeout(now: number): void {
    const initialRebalanceMs = this.#shared.initialRebalanceMs();
    if (this.#initial?.grown === true && this.#initial.leftMs > 0) {
      const moreMs = Math.min(initialRebalanceMs, this.#initial.leftMs);
      this.#initial = { leftMs: this.#initial.leftMs - moreMs, grown: false };
      this.#joinUntil = now + moreMs;
    } else this.#complete(now);
  }

  #completeIfAll(now: number): void {
    if (this.#pending.size > 0) return;
    if (this.#membership.complete) this.#complete(now);
  }

  /**
   * Ends the join phase. Dynamic members that did not rejoin are removed; static members stay until their session
   * expires.
   */
  #complete(now: number): void {
    this.#initial = null;
    this.#joinUntil = null;
    for (const member of [...this.members.values()])
      if (member.joining === null && member.instance === null)
        this.#remove(member, 'UNKNOWN_MEMBER', `${member.id} has not joined in time`);
    if (this.members.size > 0 && !this.#membership.elect()) {
      this.#joinUntil = now + this.#membership.rebalanceMs;
      return;
    }
    this.#generation = ++this.#last;
    if (this.members.size === 0) this.#empty();
    else this.#open(now);
  }

  #empty(): void {
    this.#phase = 'empty';
    this.#syncUntil = null;
    this.#protocol = '';
    this.persist();
  }

  /** Starts a generation. Its number is persisted before any response, so it is never reused. */
  #open(now: number): void {
    assert(this.#phase === 'preparing', 'a generation must follow a join phase');
    this.#phase = 'completing';
    this.#protocol = this.#membership.vote();
    this.#syncUntil = now + this.#membership.rebalanceMs;
    this.#record({ group: this.group, type: 'epoch', epoch: this.#generation });
    for (const member of this.members.values()) {
      this.#membership.change(member, NO_ASSIGNMENT);
      this.#unsynced.add(member.id);
      if (member.joining !== null) {
        this.respondToJoin(member, member.joining);
        member.dueAt = now + member.sessionMs;
      }
      member.joining = null;
      member.fresh = false;
    }
  }

  #onSyncTimeout(now: number): void {
    this.#syncUntil = null;
    for (const id of this.#unsynced) {
      const member = this.members.get(id);
      if (member !== undefined) this.#remove(member, 'UNKNOWN_MEMBER', `${id} did not send SyncGroup in time`);
    }
    this.#unsynced.clear();
    if (this.members.size === 0) this.#complete(now);
    else this.rebalance(now);
  }

  #remove(member: ClassicMember, code: FaultCode, message: string): void {
    this.#membership.remove(member);
    this.#unsynced.delete(member.id);
    for (const request of [member.joining, member.syncing]) if (request !== null) this.refuse(request, code, message);
  }

  #record(record: Extract<Effect, { readonly type: 'record' }>['record']): void {
    this.#effects.push({ type: 'record', record });
  }
}

/** What a classic group gets from its coordinator. */
export interface Shared {
  /** Accounts for the memory of member metadata and assignments. A negative value frees it. */
  charge(bytes: number, overheadBytes?: number): void;
  /** How long the first rebalance of an empty group waits for more members. */
  initialRebalanceMs(): number;
}

/** A classic group's members, with its leader, instance ids and supported protocols. */
class ClassicMembers {
  readonly #shared: Shared;
  readonly members = new Map<string, ClassicMember>();
  readonly instances = new Map<string, string>();
  /** Number of members that support each protocol. */
  readonly #known = new Map<string, number>();
  /** Empty if there are no members. */
  leader = '';

  constructor(shared: Shared) {
    this.#shared = shared;
  }

  /** True if every member has a pending JoinGroup request. */
  get complete(): boolean {
    for (const { joining } of this.members.values()) if (joining === null) return false;
    return true;
  }

  /** The longest rebalance timeout of any member. */
  get rebalanceMs(): number {
    let most = 0;
    for (const { rebalanceMs } of this.members.values()) most = Math.max(most, rebalanceMs);
    return most;
  }

  /** True if `offered` includes a protocol that all members support. */
  agrees(offered: readonly Protocol[]): boolean {
    return offered.some(({ name }) => (this.#known.get(name) ?? 0) === this.members.size);
  }

  /** Each member votes for its preferred protocol among those that all support. Ties go to the one voted for first. */
  vote(): string {
    const votes = new Map<string, number>();
    for (const { protocols } of this.members.values()) {
      const liked = protocols.find(({ name }) => this.#known.get(name) === this.members.size);
      if (liked !== undefined) votes.set(liked.name, (votes.get(liked.name) ?? 0) + 1);
    }
    let elected = '';
    for (const [name, count] of votes) if (count > (votes.get(elected) ?? 0)) elected = name;
    return elected;
  }

  add(member: ClassicMember): void {
    assert(!this.members.has(member.id), `${member.id} is a member already`);
    this.members.set(member.id, member);
    this.#shared.charge(bytesOf(member), overheadOf(member));
    this.#count(member.protocols, 1);
    if (member.instance !== null) this.instances.set(member.instance, member.id);
    if (this.leader === '') this.leader = member.id;
  }

  remove(member: ClassicMember): void {
    this.members.delete(member.id);
    this.#shared.charge(-bytesOf(member), -overheadOf(member));
    this.#count(member.protocols, -1);
    if (member.instance !== null) this.instances.delete(member.instance);
    if (this.leader === member.id) this.leader = this.members.keys().next().value ?? '';
  }

  change(member: ClassicMember, change: Partial<ClassicMember>): void {
    this.#shared.charge(-bytesOf(member), -overheadOf(member));
    this.#count(member.protocols, -1);
    Object.assign(member, change);
    this.#count(member.protocols, 1);
    this.#shared.charge(bytesOf(member), overheadOf(member));
  }

  #count(protocols: readonly Protocol[], by: 1 | -1): void {
    for (const name of new Set(protocols.map((one) => one.name))) {
      const count = (this.#known.get(name) ?? 0) + by;
      if (count > 0) this.#known.set(name, count);
      else this.#known.delete(name);
    }
  }

  /** Keeps the leader if it has rejoined, or else picks a member that has. Returns false if none has. */
  elect(): boolean {
    if ((this.members.get(this.leader)?.joining ?? null) !== null) return true;
    for (const { id, joining } of this.members.values()) {
      if (joining === null) continue;
      this.leader = id;
      return true;
    }
    return false;
  }
}
