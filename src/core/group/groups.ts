/** A coordinator's groups, whose persisted state changes only through `apply`, and its index of existing topics. */

import type { Allowance, Principal } from '../../model/access/access.ts';
import { Creators } from '../../model/budgets/creators.ts';
import { HeapBudget } from '../../model/budgets/heap-account.ts';
import { HeapCharge } from '../../model/budgets/heap-charge.ts';
import { Usage } from '../../model/budgets/usage.ts';
import { type Fault, type FaultCode, fault, ok, type Result } from '../../model/faults.ts';
import {
  GROUP_BOUNDS,
  type GroupBounds,
  type GroupSettings,
  type GroupTimes,
  timesInForce,
} from '../../model/groups/group-settings.ts';
import type { TopicId } from '../../model/ids.ts';
import {
  GROUP_BYTES_PER_COORDINATOR_MAX,
  GROUPS_PER_COORDINATOR_MAX,
  PATTERNS_PER_GROUP_MAX,
} from '../../model/limits.ts';
import { ClassicGroups } from './classic/classic-groups.ts';
import { Group } from './group.ts';
import { PATTERN_TOO_COSTLY, Pattern } from './pattern.ts';
import { type GroupRecord, splitRecord } from './record.ts';

/** Returned for requests that would add state beyond the coordinator's memory limit. */
const MEMORY_LIMIT_REACHED: Fault = fault(
  'OVERLOADED',
  'the coordinator has reached its memory limit for members and offsets; delete unused groups',
);

/** Allowed directions of online migration between the classic and KIP-848 protocols. */
export type Migration = 'bidirectional' | 'upgrade' | 'downgrade' | 'disabled';

const NO_SETTINGS: GroupSettings = {};

/** Heap size of an empty group with the record of its creator, excluding its name. */
const GROUP_BYTES = 560;
const SETTINGS_BYTES = 200;

const bytesOf = (group: Group): number => GROUP_BYTES + 2 * group.name.length + group.bytes;

export class Groups {
  readonly #groups = new Map<string, Group>();
  readonly #settings = new Map<string, GroupSettings>();
  /** Who last changed each group's settings, if that was after the coordinator started. */
  readonly #configuredBy = new Map<string, string>();
  readonly settingsByUser = new Usage();
  readonly #occupied = new Set<Group>();
  readonly #unused = new Set<Group>();
  #bytes = 0;
  /** In-memory rebalance state of the classic groups. */
  readonly classicGroups: ClassicGroups;
  readonly creators: Creators;
  /** Also covers the coordinator's state that is not persisted. */
  readonly charge: HeapCharge;

  #migration: Migration;
  readonly #budget: HeapBudget;
  /** Defaults and limits for per-group timeouts. */
  readonly bounds: GroupBounds;

  /** @param initialRebalanceMs how long the first rebalance of an empty classic group waits for more members. */
  constructor(
    initialRebalanceMs = 0,
    migration: Migration = 'bidirectional',
    bounds = GROUP_BOUNDS,
    budget = new HeapBudget(),
  ) {
    this.charge = new HeapCharge(budget);
    this.classicGroups = new ClassicGroups(initialRebalanceMs, this.charge);
    this.#migration = migration;
    this.bounds = bounds;
    this.#budget = budget;
    this.creators = new Creators(budget, 'groupMemory');
  }

  /** Takes the current values of settings that can change while the node runs. */
  configure(rules: { readonly initialRebalanceMs: number; readonly migration: Migration }): void {
    this.classicGroups.initialRebalanceMs = rules.initialRebalanceMs;
    this.#migration = rules.migration;
  }

  /** Returns these groups' memory to the shared budget. Call when discarding this object. */
  dispose(): void {
    this.charge.set(0);
    this.creators.dispose();
    this.#bytes = 0;
  }

  /** A classic group with members may be converted to KIP-848. */
  get mayUpgrade(): boolean {
    return this.#migration === 'bidirectional' || this.#migration === 'upgrade';
  }

  /** A KIP-848 group with only classic members may be converted back. */
  get mayDowngrade(): boolean {
    return this.#migration === 'bidirectional' || this.#migration === 'downgrade';
  }

  get size(): number {
    return this.#groups.size;
  }

  /** The KIP-848 groups that have members. */
  get occupied(): ReadonlySet<Group> {
    return this.#occupied;
  }

  /** Groups without persisted members or offsets, oldest first. */
  get unused(): ReadonlySet<Group> {
    return this.#unused;
  }

  /** No more groups may be created. */
  get full(): boolean {
    return this.#budget.full || Math.max(this.#groups.size, this.classicGroups.size) >= GROUPS_PER_COORDINATOR_MAX;
  }

  /** Returns a fault if no group may be created. */
  checkNew(name: string): Fault | null {
    if (this.#budget.full) return this.#budget.refusal('INVALID_REQUEST', `group ${name}`);
    return this.full
      ? fault('INVALID_REQUEST', `cannot create group ${name}: too many groups; delete unused ones`)
      : null;
  }

  /** Returns a fault if the shard has no memory for existing groups to grow by so much. */
  checkGrowth(bytes: number, code: FaultCode, subject: string): Fault | null {
    return this.charge.mayGrow(bytes) ? null : this.#budget.refusal(code, subject);
  }

  /** The memory limit is reached: no members or offsets may be added. */
  get atMemoryLimit(): boolean {
    return this.#bytes >= GROUP_BYTES_PER_COORDINATOR_MAX;
  }

  /** Returns a fault if the group's creator has no room for more bytes of members and offsets. */
  checkShare(name: string, bytes: number, code: FaultCode): Fault | null {
    const budget = { name: 'groupState', size: GROUP_BYTES_PER_COORDINATOR_MAX, used: this.#bytes, code } as const;
    return this.creators.checkGrowth(name, bytes, budget);
  }

  /** Returns a fault if the group may not get another member or subscription. */
  checkMemory(name: string): Fault | null {
    if (this.atMemoryLimit) return MEMORY_LIMIT_REACHED;
    return (
      this.checkGrowth(1, 'OVERLOADED', 'another member or subscription') ?? this.checkShare(name, 1, 'GROUP_FULL')
    );
  }

  /** Call before a request that may create the group or make it grow. Only a new group can be refused. */
  admit(name: string, allowance: Allowance): Fault | null {
    const group = this.#groups.get(name);
    if (group === undefined)
      return this.creators.admit(name, allowance, {
        name: 'groups',
        size: GROUPS_PER_COORDINATOR_MAX,
        used: this.size,
      });
    this.creators.adopt(name, allowance, bytesOf(group));
    return null;
  }

  /** True if the group has no members of either protocol. */
  vacant(name: string): boolean {
    return (this.#groups.get(name)?.members.size ?? 0) === 0 && !this.classicGroups.occupied(name);
  }

  /** True if the group has no members, pending joins or offsets. */
  forgettable(name: string): boolean {
    return this.#groups.get(name)?.forgettable === true && this.classicGroups.get(name) === undefined;
  }

  get(name: string): Group | undefined {
    return this.#groups.get(name);
  }

  all(): IterableIterator<Group> {
    return this.#groups.values();
  }

  /** Per-group setting overrides, which can exist without the group. */
  get withSettings(): ReadonlyMap<string, GroupSettings> {
    return this.#settings;
  }

  attributeSettings(name: string, user: string | undefined): void {
    this.settingsByUser.add(this.#configuredBy.get(name), -1);
    this.settingsByUser.add(user, 1);
    if (user === undefined) this.#configuredBy.delete(name);
    else this.#configuredBy.set(name, user);
  }

  settingsOf(name: string): GroupSettings {
    return this.#settings.get(name) ?? NO_SETTINGS;
  }

  /** Session timeout and heartbeat interval for members that do not set their own. */
  timesOf(name: string): GroupTimes {
    return timesInForce(this.settingsOf(name), this.bounds);
  }

  /** Any record other than `settings` creates its group if necessary. */
  apply(record: GroupRecord): void {
    if (record.type === 'settings') {
      const { size } = this.#settings;
      if (Object.keys(record.settings).length === 0) this.#settings.delete(record.group);
      else this.#settings.set(record.group, record.settings);
      this.charge.add((this.#settings.size - size) * (SETTINGS_BYTES + 2 * record.group.length));
      if (!this.#settings.has(record.group)) this.attributeSettings(record.group, undefined);
      return;
    }
    const known = this.#groups.get(record.group);
    const group = known ?? new Group(record.group);
    const bytes = known === undefined ? 0 : bytesOf(known);
    const { overheadBytes } = group;
    group.apply(record);
    const more = (record.type === 'deleted' ? 0 : bytesOf(group)) - bytes;
    this.#bytes += more;
    this.charge.add(more + (record.type === 'deleted' ? 0 : group.overheadBytes) - overheadBytes);
    this.creators.resized(record.group, record.type === 'deleted' ? null : bytesOf(group));
    if (group.members.size > 0) this.#occupied.add(group);
    else this.#occupied.delete(group);
    if (group.forgettable && record.type !== 'deleted') this.#unused.add(group);
    else this.#unused.delete(group);
    if (record.type === 'deleted') this.#groups.delete(record.group);
    else if (known === undefined) this.#groups.set(record.group, group);
  }

  *snapshot(): Generator<GroupRecord> {
    for (const [group, settings] of this.#settings) yield { group, type: 'settings', settings };
    for (const group of this.#groups.values()) for (const record of group.snapshot()) yield* splitRecord(record);
  }
}

/** The topic metadata that groups need. */
export interface KnownTopic {
  readonly id: TopicId;
  readonly name: string;
  /** Partition count. */
  readonly partitions: number;
}

/** A cached pattern and its matching topics. The cache holds as many patterns as one group may use. */
interface Matches {
  readonly pattern: Pattern;
  readonly topics: Map<TopicId, KnownTopic>;
}

/** Index of existing topics, fed by the metadata cache. Not persisted. */
export class Topics {
  readonly #matches = new Map<string, Matches>();
  readonly #byId = new Map<TopicId, KnownTopic>();
  readonly #byName = new Map<string, KnownTopic>();

  /** The coordinator overrides this with the access rules. */
  mayRead(_principal: Principal, _topic: KnownTopic): boolean {
    return true;
  }

  put(topic: KnownTopic): void {
    this.#byId.set(topic.id, topic);
    this.#byName.set(topic.name, topic);
    for (const { pattern, topics } of this.#matches.values())
      if (pattern.matches(topic.name)) topics.set(topic.id, topic);
  }

  drop(id: TopicId): void {
    const topic = this.#byId.get(id);
    if (topic === undefined) return;
    this.#byId.delete(id);
    for (const { topics } of this.#matches.values()) topics.delete(id);
    // The name may already belong to a newer topic.
    if (this.#byName.get(topic.name) === topic) this.#byName.delete(topic.name);
  }

  byId(id: TopicId): KnownTopic | undefined {
    return this.#byId.get(id);
  }

  /** The topics that match a new subscription pattern. Fails if it is invalid or exceeds its work budget. */
  tryMatching(text: string): Result<ReadonlyMap<TopicId, KnownTopic>> {
    const found = this.#lookup(text);
    if (!found.ok) return found;
    return found.value.pattern.overBudget ? { ok: false, fault: PATTERN_TOO_COSTLY } : ok(found.value.topics);
  }

  /** The topics that match an already accepted pattern. If it later exceeds its budget, earlier matches are kept. */
  matching(text: string): ReadonlyMap<TopicId, KnownTopic> {
    const found = this.#lookup(text);
    return found.ok ? found.value.topics : new Map();
  }

  /** Tests one topic against a pattern without scanning the others. */
  matches(text: string, topic: KnownTopic): boolean {
    const known = this.#matches.get(text);
    if (known !== undefined) return known.topics.has(topic.id);
    return this.matchesName(text, topic.name);
  }

  /** Like {@link matches}, for a topic that need not exist. */
  matchesName(text: string, name: string): boolean {
    const cached = this.#matches.get(text)?.pattern;
    const pattern = cached === undefined ? Pattern.compile(text) : ok(cached);
    return pattern.ok && pattern.value.matches(name);
  }

  #lookup(text: string): Result<Matches> {
    const known = this.#matches.get(text);
    if (known !== undefined) return ok(known);
    const pattern = Pattern.compile(text);
    if (!pattern.ok) return pattern;
    const topics = new Map<TopicId, KnownTopic>();
    for (const topic of this.#byId.values()) if (pattern.value.matches(topic.name)) topics.set(topic.id, topic);
    const oldest = this.#matches.keys().next().value;
    if (this.#matches.size >= PATTERNS_PER_GROUP_MAX && oldest !== undefined) this.#matches.delete(oldest);
    const found = { pattern: pattern.value, topics };
    this.#matches.set(text, found);
    return ok(found);
  }

  byName(name: string): KnownTopic | undefined {
    return this.#byName.get(name);
  }
}
