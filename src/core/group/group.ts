/**
 * The state of one group: members, current and target assignments, and committed offsets. Persisted state changes only
 * through `apply`, which asserts that no partition has two owners.
 */

import { assert, unreachable } from '../../base/assert.ts';
import type { Principal } from '../../model/access/access.ts';
import type { GroupKind } from '../../model/groups/group.ts';
import type { Offset, TopicId } from '../../model/ids.ts';
import { Generation } from './generation.ts';
import { offsetBytes, PendingOffsets } from './offsets/pending.ts';
import {
  type PartitionKey,
  packPartitions,
  partitionKey,
  partitionOf,
  topicOf,
  unpackPartitions,
} from './partition-sets.ts';
import type { Assignor, CommittedEntry, GroupRecord, Subscription } from './record.ts';

export interface Member {
  readonly id: string;
  subscription: Subscription;
  /** The member epoch; 0 until the first reconciliation step. */
  epoch: number;
  /** The previous epoch, still accepted in case a response was lost. */
  previous: number;
  /** Partitions that the member may consume. */
  readonly assigned: Set<PartitionKey>;
  /** Revoked partitions whose release the member has not acknowledged yet. */
  readonly revoking: Set<PartitionKey>;
  /** The member's share of the target assignment. */
  target: ReadonlySet<PartitionKey>;
  /** A static member that has left temporarily. It owns nothing but keeps its target. */
  away: boolean;
  /** Number of changes to {@link assigned}. Not persisted. */
  moves: number;
  /** Session deadline in ms; 0 until first set after a replay. Not persisted. */
  dueAt: number;
  /** When the rebalance timeout started, in ms; 0 if it is not running. Not persisted. */
  revokingSince: number;
  /** A classic member has sent JoinGroup but not yet SyncGroup. Not persisted. */
  unsynced: boolean;
}

export interface Committed {
  readonly offset: Offset;
  readonly metadata: string;
  /** Leader epoch of the last consumed record; -1 if unknown. */
  readonly leaderEpoch: number;
  /** Commit time, in Unix ms. */
  readonly at: number;
  /** When the offset was first committed, if it has been committed again since. */
  readonly movedAt?: number;
  /** The offset in decimal, if it is not a safe integer. */
  readonly exact?: string | undefined;
}

export function committedOf([, , offset, metadata, leaderEpoch, at, exact]: CommittedEntry): Committed {
  const committed = { offset: offset as Offset, metadata, leaderEpoch, at };
  return exact === undefined ? committed : { ...committed, exact };
}

export function entryOf(
  topic: number,
  partition: number,
  committed: Omit<Committed, 'at'>,
  at: number,
): CommittedEntry {
  const entry = [topic, partition, committed.offset, committed.metadata, committed.leaderEpoch, at] as const;
  return committed.exact === undefined ? entry : [...entry, committed.exact];
}

/** A partition's owner, and the member epoch at which it was assigned. */
export interface Owner {
  readonly member: string;
  readonly since: number;
}

const NOTHING: ReadonlySet<PartitionKey> = new Set();
const NO_TOPICS: ReadonlyMap<TopicId, number> = new Map();

/** A group's members and the indexes over them. */
class Membership {
  readonly members = new Map<string, Member>();
  /** Number of subscribers per topic name. */
  readonly wanted = new Map<string, number>();
  /** Number of subscribers per pattern. */
  readonly patterns = new Map<string, number>();
  readonly instances = new Map<string, string>();
  readonly owners = new Map<PartitionKey, Owner>();
}
/**
 * Shared by all empty groups to save memory, since most groups are used once and then only hold offsets. Never
 * modified.
 */
const NO_MEMBERS = new Membership();

/** True for a classic-protocol member of a KIP-848 group. */
export const isClassicMember = ({ subscription }: Member): boolean => subscription.classic !== null;

/** Kafka's KIP-848 members cannot choose their session timeout, and the JavaScript client always does. */
const isNative = ({ sessionMs, classic }: Subscription): boolean => sessionMs !== null && classic === null;

const FORGOTTEN_MAX = 16;
const NONE_FORGOTTEN: readonly TopicId[] = [];

export class Group {
  readonly name: string;
  #epoch = 0;
  #stale = false;
  /** The protocol of the current or last members. A group that only stores offsets counts as classic. */
  #kind: GroupKind = 'classic';
  #generation: Generation | null = null;
  #assignor: Assignor = 'sticky';
  #membership = NO_MEMBERS;
  readonly #offsets = new Map<PartitionKey, Committed>();
  readonly pending = new PendingOffsets();
  #emptiedAt: number | null = null;
  #forgotten = NONE_FORGOTTEN;
  #bytes = 0;
  #topics = NO_TOPICS;
  #assignmentBytes = 0;
  #nativeTopics: Map<TopicId, number> | null = null;
  #isKafka = false;

  constructor(name: string) {
    this.name = name;
  }

  get kind(): GroupKind {
    return this.#kind;
  }

  /** The last completed generation; null for a KIP-848 group. */
  get generation(): Generation | null {
    return this.#generation;
  }

  /** Increases with each target assignment or classic generation. */
  get epoch(): number {
    return this.#epoch;
  }

  /** Membership or subscriptions have changed since the target assignment was computed. */
  get stale(): boolean {
    return this.#stale;
  }

  get assignor(): Assignor {
    return this.#assignor;
  }

  get members(): ReadonlyMap<string, Member> {
    return this.#membership.members;
  }

  /** The deleted topics in which the group last had offsets. A restore of one of them would make it repeat its work. */
  get forgotten(): readonly TopicId[] {
    return this.#forgotten;
  }

  get offsets(): ReadonlyMap<PartitionKey, Committed> {
    return this.#offsets;
  }

  hasCommitted(topic: TopicId): boolean {
    for (const key of this.#offsets.keys()) if (topicOf(key) === topic) return true;
    return false;
  }

  /** The partition counts that the target assignment was computed from. */
  get topics(): ReadonlyMap<TopicId, number> {
    return this.#topics;
  }

  /**
   * Null unless the group is one of the JavaScript client, which it stays until a Kafka client joins it while it is empty.
   * For each topic that it reads or has offsets in, the partitions from this index on were added since, and have no offset.
   */
  get nativeTopics(): ReadonlyMap<TopicId, number> | null {
    return this.#nativeTopics;
  }

  /**
   * A Kafka client has created the group or joined it while it was empty, and no JavaScript or RocketMQ client has used it
   * since. False if the client is unknown, as for offsets that a mirror, a restore or an undo has stored.
   */
  get isKafka(): boolean {
    return this.#isKafka;
  }

  /** Subscribed topic names, including topics that do not exist. */
  wanted(): IterableIterator<string> {
    return this.#membership.wanted.keys();
  }

  wants(topic: string): boolean {
    return this.#membership.wanted.has(topic);
  }

  /** The members' distinct subscription patterns. */
  patterns(): IterableIterator<string> {
    return this.#membership.patterns.keys();
  }

  /** True if the group has members and all use the classic protocol. */
  get onlyClassicMembers(): boolean {
    for (const member of this.#membership.members.values()) if (!isClassicMember(member)) return false;
    return this.#membership.members.size > 0;
  }

  /** The member that holds an instance id. */
  holder(instance: string): Member | undefined {
    return this.#membership.members.get(this.#membership.instances.get(instance) ?? '');
  }

  /** The member that is assigned the partition or is still revoking it. */
  owner(key: PartitionKey): Owner | undefined {
    return this.#membership.owners.get(key);
  }

  /** When the expiry scan first found the group empty, in Unix ms; null if it has not. */
  get emptiedAt(): number | null {
    return this.#emptiedAt;
  }

  /** True if the persisted state has no members and no offsets. A classic join may still be in progress. */
  get forgettable(): boolean {
    const classic = this.#generation?.members.size ?? 0;
    return this.#membership.members.size === 0 && classic === 0 && this.#offsets.size === 0 && this.pending.size === 0;
  }

  /** Estimated memory used by members and offsets. */
  get bytes(): number {
    return this.#bytes + this.pending.bytes;
  }

  /** Estimated memory beyond {@link bytes}, which only the shard's budget limits. */
  get overheadBytes(): number {
    const { protocolType = '', protocol = '' } = this.#generation ?? {};
    const generation = this.#generation === null ? 0 : GENERATION_BYTES + 2 * (protocolType.length + protocol.length);
    const members = this.#membership === NO_MEMBERS ? 0 : MEMBERSHIP_BYTES + this.#assignmentBytes;
    const topics = this.#topics.size + (this.#nativeTopics === null ? 0 : 2 + this.#nativeTopics.size);
    return generation + members + TOPIC_BYTES * topics + PENDING_BYTES * this.pending.size;
  }

  apply(record: Exclude<GroupRecord, { readonly type: 'settings' }>): void {
    switch (record.type) {
      case 'member':
        this.#putMember(record.member, record.subscription, record.replaces);
        break;
      case 'gone':
        this.#remove(this.#known(record.member));
        this.#stale = true;
        break;
      case 'away':
        this.#releaseAll(this.#known(record.member));
        break;
      case 'target':
        this.#setTarget(record);
        break;
      case 'step':
        this.#step(record);
        break;
      case 'offsets':
        this.#isKafka = record.isKafka ?? this.#isKafka;
        for (const entry of record.offsets) {
          this.#commit(entry);
          if (record.overtakes !== undefined) this.pending.overtake(entry, record.overtakes);
        }
        break;
      case 'pending':
        this.pending.add(record);
        break;
      case 'settled':
        for (const entry of this.pending.settle(record.producer, record.commit)) this.#commit(entry);
        break;
      case 'forget':
        this.#forget(new Set(record.topics));
        break;
      case 'emptied':
        this.#emptiedAt = record.at;
        break;
      case 'dropped':
        for (const key of unpackPartitions(record.places)) {
          this.#dropOffset(key);
          this.pending.drop(key);
        }
        break;
      case 'generation':
        this.#begin(record);
        break;
      case 'assigned':
        assert(this.#generation !== null, `group ${this.name} has no generation`);
        this.#generation.apply(record);
        break;
      case 'epoch':
        assert(record.epoch > this.#epoch, `epoch ${record.epoch} of group ${this.name} comes after ${this.#epoch}`);
        this.#epoch = record.epoch;
        break;
      case 'group':
        this.#epoch = record.epoch;
        this.#stale = record.stale;
        this.#kind = record.kind;
        this.#forgotten = record.forgotten ?? NONE_FORGOTTEN;
        if (record.nativeTopics !== undefined) this.#nativeTopics = new Map(record.nativeTopics);
        this.#isKafka = record.isKafka ?? this.#isKafka;
        break;
      case 'deleted':
        assert(this.#membership.members.size === 0, `group ${this.name} is deleted with members`);
        break;
      default:
        unreachable(record);
    }
  }

  *snapshot(): Generator<GroupRecord> {
    const group = this.name;
    for (const { id: member, subscription } of this.#membership.members.values())
      yield { group, type: 'member', member, subscription, replaces: null };
    const targets = [...this.#membership.members.values()].map(
      ({ id, target }) => [id, packPartitions(target)] as const,
    );
    yield { group, type: 'target', epoch: this.#epoch, assignor: this.#assignor, topics: [...this.#topics], targets };
    for (const member of this.#membership.members.values()) yield* this.#memberSnapshot(member);
    if (this.#generation !== null) yield* this.#generation.snapshot(group);
    const offsets: CommittedEntry[] = [];
    // A repeated offset is written with its first and its last time, from which the replay derives `movedAt` again.
    for (const [key, one] of this.#offsets)
      for (const at of one.movedAt === undefined ? [one.at] : [one.movedAt, one.at])
        offsets.push(entryOf(topicOf(key), partitionOf(key), one, at));
    yield* this.pending.snapshot(group, offsets);
    if (this.#emptiedAt !== null) yield { group, type: 'emptied', at: this.#emptiedAt };
    const forgotten = this.#forgotten.length > 0 && { forgotten: this.#forgotten };
    const native = this.#nativeTopics !== null && { nativeTopics: [...this.#nativeTopics] };
    const optional = { ...forgotten, ...native, isKafka: this.#isKafka };
    yield { group, type: 'group', epoch: this.#epoch, stale: this.#stale, kind: this.#kind, ...optional };
  }

  *#memberSnapshot(member: Member): Generator<GroupRecord> {
    const step = { group: this.name, type: 'step', member: member.id, epoch: member.epoch } as const;
    const { previous } = member;
    const give = packPartitions([...member.assigned, ...member.revoking]);
    yield { ...step, previous, released: false, revoke: [], give };
    if (member.revoking.size > 0)
      yield { ...step, previous, released: false, revoke: packPartitions(member.revoking), give: [] };
    if (member.away) yield { group: this.name, type: 'away', member: member.id };
  }

  #begin(record: Extract<GroupRecord, { readonly type: 'generation' }>): void {
    assert(
      this.#membership.members.size === 0,
      `group ${this.name} starts a classic generation while it has KIP-848 members`,
    );
    this.#kind = 'classic';
    this.#nativeTopics = null;
    this.#isKafka = true;
    this.#generation = new Generation(record);
    this.#epoch = Math.max(this.#epoch, record.generation);
    this.#emptiedAt = null;
  }

  #known(id: string): Member {
    const member = this.#membership.members.get(id);
    assert(member !== undefined, `group ${this.name} has no member ${id}`);
    return member;
  }

  #putMember(id: string, subscription: Subscription, replaces: string | null): void {
    this.#kind = 'consumer';
    this.#generation = null;
    this.#emptiedAt = null;
    if (isNative(subscription)) this.#nativeTopics ??= new Map();
    else if (this.#membership.members.size === 0) this.#nativeTopics = null;
    this.#isKafka = this.#nativeTopics === null;
    const before = this.#membership.members.get(replaces ?? id);
    if (before === undefined || !sameAssignorInput(before.subscription, subscription)) this.#stale = true;
    if (before !== undefined && replaces === null) {
      this.#countSubscription(before.subscription, -1);
      this.#countSubscription(subscription, 1);
      before.subscription = subscription;
      return;
    }
    if (before !== undefined) this.#remove(before);
    assert(!this.#membership.members.has(id), `${id} is a member of ${this.name} already`);
    if (this.#membership === NO_MEMBERS) this.#membership = new Membership();
    const fresh = { epoch: 0, previous: 0, away: false, moves: 0, dueAt: 0, revokingSince: 0, unsynced: false };
    const target = before?.target ?? NOTHING;
    this.#membership.members.set(id, { id, subscription, assigned: new Set(), revoking: new Set(), target, ...fresh });
    this.#countSubscription(subscription, 1);
    if (subscription.instance !== null) this.#membership.instances.set(subscription.instance, id);
  }

  #countSubscription(subscription: Subscription, by: 1 | -1): void {
    this.#bytes += by * bytesOf(subscription);
    const { topics, pattern } = subscription;
    for (const topic of topics) count(this.#membership.wanted, topic, by);
    if (pattern !== '') count(this.#membership.patterns, pattern, by);
  }

  #remove(member: Member): void {
    this.#releaseAll(member);
    this.#membership.members.delete(member.id);
    this.#countSubscription(member.subscription, -1);
    if (member.subscription.instance !== null) this.#membership.instances.delete(member.subscription.instance);
    if (this.#membership.members.size === 0) this.#membership = NO_MEMBERS;
  }

  #releaseAll(member: Member): void {
    for (const key of member.assigned) this.#membership.owners.delete(key);
    for (const key of member.revoking) this.#membership.owners.delete(key);
    member.assigned.clear();
    member.revoking.clear();
    member.away = true;
  }

  #setTarget(record: Extract<GroupRecord, { readonly type: 'target' }>): void {
    assert(record.epoch >= this.#epoch, `epoch ${record.epoch} of group ${this.name} comes after ${this.#epoch}`);
    this.#epoch = record.epoch;
    this.#stale = false;
    this.#assignor = record.assignor;
    this.#topics = record.topics.length === 0 ? NO_TOPICS : new Map(record.topics);
    this.#assignmentBytes = record.topics.reduce((sum, [, partitions]) => sum + PARTITION_BYTES * partitions, 0);
    for (const [member, places] of record.targets) this.#known(member).target = new Set(unpackPartitions(places));
    const native = this.#nativeTopics;
    if (native === null) return;
    for (const [topic, partitions] of record.topics) if (!native.has(topic)) native.set(topic, partitions);
    const committed = new Set([...this.#offsets.keys()].map(topicOf));
    for (const topic of native.keys()) if (!this.#topics.has(topic) && !committed.has(topic)) native.delete(topic);
  }

  #step(record: Extract<GroupRecord, { readonly type: 'step' }>): void {
    const member = this.#known(record.member);
    if (record.released) {
      for (const key of member.revoking) this.#membership.owners.delete(key);
      member.revoking.clear();
    }
    for (const key of unpackPartitions(record.revoke)) {
      assert(member.assigned.delete(key), `cannot revoke a partition that ${member.id} does not own`);
      member.revoking.add(key);
    }
    const owner = { member: member.id, since: record.epoch };
    for (const key of unpackPartitions(record.give)) {
      const before = this.owner(key)?.member;
      assert(before === undefined, `a partition of group ${this.name} is given to ${member.id} and owned by ${before}`);
      this.#membership.owners.set(key, owner);
      member.assigned.add(key);
    }
    if (record.revoke.length > 0 || record.give.length > 0) member.moves++;
    member.epoch = record.epoch;
    member.previous = record.previous;
  }

  #commit(entry: CommittedEntry): void {
    const key = partitionKey(entry[0], entry[1]);
    const committed = committedOf(entry);
    const before = this.#offsets.get(key);
    const movedAt = before?.offset === committed.offset ? (before.movedAt ?? before.at) : committed.at;
    this.#dropOffset(key);
    this.#offsets.set(key, movedAt < committed.at ? { ...committed, movedAt } : committed);
    this.#bytes += offsetBytes(committed.metadata);
    if (entry[1] >= (this.#nativeTopics?.get(topicOf(key)) ?? Infinity))
      this.#nativeTopics?.set(topicOf(key), entry[1] + 1);
  }

  #forget(topics: ReadonlySet<TopicId>): void {
    this.#forgotten = [...this.#forgotten, ...topics].slice(-FORGOTTEN_MAX);
    this.pending.forget(topics);
    for (const topic of topics) this.#nativeTopics?.delete(topic);
    for (const key of this.#offsets.keys()) if (topics.has(topicOf(key))) this.#dropOffset(key);
  }

  #dropOffset(key: PartitionKey): void {
    const before = this.#offsets.get(key);
    if (before === undefined) return;
    this.#offsets.delete(key);
    this.#bytes -= offsetBytes(before.metadata);
  }
}

/** Estimated heap size of a member, excluding its subscription. */
const MEMBER_BYTES = 1_024;
const MEMBERSHIP_BYTES = 1_600;
const GENERATION_BYTES = 150;
const PENDING_BYTES = 500;
const TOPIC_BYTES = 100;
/** A partition's entries in the target, the assignment and the owners. */
const PARTITION_BYTES = 180;

/** Estimated heap size of subscribed topic names, including their list and index entries. */
export const topicsBytes = (topics: readonly string[]): number =>
  topics.reduce((sum, topic) => sum + 64 + 2 * topic.length, 0);

function bytesOf({ topics, pattern, client, rack, host, instance, classic }: Subscription): number {
  let bytes =
    MEMBER_BYTES +
    topicsBytes(topics) +
    2 * (pattern.length + client.length + rack.length + host.length + (instance?.length ?? 0));
  for (const { name, metadata } of classic ?? []) bytes += 64 + 2 * name.length + metadata.length;
  return bytes;
}

function count(counts: Map<string, number>, name: string, by: 1 | -1): void {
  const now = (counts.get(name) ?? 0) + by;
  if (now > 0) counts.set(name, now);
  else counts.delete(name);
}

export const samePrincipal = (a: Principal | undefined, b: Principal | undefined): boolean =>
  a?.user === b?.user && a?.address === b?.address && a?.stamp === b?.stamp;

/** True if two subscriptions lead to the same target assignment. */
function sameAssignorInput(a: Subscription, b: Subscription): boolean {
  if (!samePrincipal(a.principal, b.principal)) return false;
  if (a.assignor !== b.assignor || a.pattern !== b.pattern || a.topics.length !== b.topics.length) return false;
  const topics = new Set(a.topics);
  return b.topics.every((topic) => topics.has(topic));
}
