/** All groups of one coordinator, by name, and the topics that exist. State changes by `apply` alone. */

import { CoordinatorStateBudget } from '../model/coordinator-state-budget.ts';
import { type Fault, fault, ok, type Result } from '../model/faults.ts';
import {
  GROUP_BOUNDS,
  type GroupBounds,
  type GroupSettings,
  type GroupTimes,
  timesInForce,
} from '../model/group-settings.ts';
import type { TopicId } from '../model/ids.ts';
import {
  GROUP_BYTES_PER_COORDINATOR_MAX,
  GROUPS_PER_COORDINATOR_MAX,
  PATTERNS_PER_GROUP_MAX,
} from '../model/limits.ts';
import { ClassicGroups } from './classic/classic-groups.ts';
import { Group } from './group.ts';
import { Pattern, TOO_MUCH } from './pattern.ts';
import { type GroupRecord, portions } from './record.ts';

/** For whoever would add to groups that are heavy. */
export const TOO_HEAVY: Fault = fault(
  'OVERLOADED',
  'members and offsets of the groups here take all the memory they may; delete groups that are not used',
);

/** Which way groups may change while members are in them. */
export type Migration = 'bidirectional' | 'upgrade' | 'downgrade' | 'disabled';

const NO_SETTINGS: GroupSettings = {};

/** Of a group without members and offsets, beside its name. Measured: 380. */
const GROUP_BYTES = 384;

const bytesOf = (group: Group): number => GROUP_BYTES + 2 * group.name.length + group.bytes;

export class Groups {
  readonly #groups = new Map<string, Group>();
  readonly #settings = new Map<string, GroupSettings>();
  readonly #occupied = new Set<Group>();
  #bytes = 0;
  /** Memory: who waits for whom in groups whose members assign by themselves. */
  readonly barriers: ClassicGroups;

  readonly #migration: Migration;
  readonly #room: CoordinatorStateBudget;
  /** Of the times that groups may be given. */
  readonly bounds: GroupBounds;

  /** @param initialRebalanceMs how long a group that was empty waits for more members who assign by themselves. */
  constructor(
    initialRebalanceMs = 0,
    migration: Migration = 'bidirectional',
    bounds = GROUP_BOUNDS,
    room = new CoordinatorStateBudget(),
  ) {
    this.barriers = new ClassicGroups(initialRebalanceMs);
    this.#migration = migration;
    this.bounds = bounds;
    this.#room = room;
  }

  /** They are not used any more, and hold nothing of the room that they share with others. */
  leave(): void {
    this.#room.note(-this.#bytes);
    this.#bytes = 0;
  }

  /** Members who assign by themselves may become guests of the node. */
  get mayUpgrade(): boolean {
    return this.#migration === 'bidirectional' || this.#migration === 'upgrade';
  }

  /** Guests who are left alone may assign by themselves again. */
  get mayDowngrade(): boolean {
    return this.#migration === 'bidirectional' || this.#migration === 'downgrade';
  }

  get size(): number {
    return this.#groups.size;
  }

  /** Those with members. */
  get occupied(): ReadonlySet<Group> {
    return this.#occupied;
  }

  /** No more may come. */
  get full(): boolean {
    return this.#room.full || Math.max(this.#groups.size, this.barriers.size) >= GROUPS_PER_COORDINATOR_MAX;
  }

  /** They hold as much as they may: nothing may be added, until members leave or offsets are dropped. */
  get heavy(): boolean {
    return this.#bytes >= GROUP_BYTES_PER_COORDINATOR_MAX;
  }

  /** Nobody is in the group, of whichever kind. */
  vacant(name: string): boolean {
    return (this.#groups.get(name)?.members.size ?? 0) === 0 && !this.barriers.occupied(name);
  }

  /** Nobody would miss it. */
  forgettable(name: string): boolean {
    return this.#groups.get(name)?.forgettable === true && this.barriers.get(name) === undefined;
  }

  get(name: string): Group | undefined {
    return this.#groups.get(name);
  }

  all(): IterableIterator<Group> {
    return this.#groups.values();
  }

  /** Those that were given settings of their own, whether anybody is in them or not. */
  get withSettings(): ReadonlyMap<string, GroupSettings> {
    return this.#settings;
  }

  settingsOf(name: string): GroupSettings {
    return this.#settings.get(name) ?? NO_SETTINGS;
  }

  /** Of members that leave them to their group. */
  timesOf(name: string): GroupTimes {
    return timesInForce(this.settingsOf(name), this.bounds);
  }

  /** The first record of a group makes it; its settings are none of it. */
  apply(record: GroupRecord): void {
    if (record.type === 'settings') {
      if (Object.keys(record.settings).length === 0) this.#settings.delete(record.group);
      else this.#settings.set(record.group, record.settings);
      return;
    }
    const known = this.#groups.get(record.group);
    const group = known ?? new Group(record.group);
    const bytes = known === undefined ? 0 : bytesOf(known);
    group.apply(record);
    const more = (record.type === 'deleted' ? 0 : bytesOf(group)) - bytes;
    this.#bytes += more;
    this.#room.note(more);
    if (group.members.size > 0) this.#occupied.add(group);
    else this.#occupied.delete(group);
    if (record.type === 'deleted') this.#groups.delete(record.group);
    else if (known === undefined) this.#groups.set(record.group, group);
  }

  *snapshot(): Generator<GroupRecord> {
    for (const [group, settings] of this.#settings) yield { group, type: 'settings', settings };
    for (const group of this.#groups.values()) for (const record of group.snapshot()) yield* portions(record);
  }
}

/** A topic, as far as groups care. */
export interface KnownTopic {
  readonly id: TopicId;
  readonly name: string;
  /** How many. */
  readonly partitions: number;
}

/** Of as many patterns as one group may have; the topics of others are looked for each time. */
interface Matches {
  readonly pattern: Pattern;
  readonly topics: Map<TopicId, KnownTopic>;
}

/** The topics that exist. No state: told by the directory. */
export class Topics {
  readonly #matches = new Map<string, Matches>();
  readonly #byId = new Map<TopicId, KnownTopic>();
  readonly #byName = new Map<string, KnownTopic>();

  put(topic: KnownTopic): void {
    this.#byId.set(topic.id, topic);
    this.#byName.set(topic.name, topic);
    for (const { pattern, topics } of this.#matches.values()) if (pattern.fits(topic.name)) topics.set(topic.id, topic);
  }

  drop(id: TopicId): void {
    const topic = this.#byId.get(id);
    if (topic === undefined) return;
    this.#byId.delete(id);
    for (const { topics } of this.#matches.values()) topics.delete(id);
    // Its name may belong to a newer topic by now.
    if (this.#byName.get(topic.name) === topic) this.#byName.delete(topic.name);
  }

  byId(id: TopicId): KnownTopic | undefined {
    return this.#byId.get(id);
  }

  /** Those whose whole name a pattern fits; refused where it is no pattern, or one that takes too long. */
  fitting(text: string): Result<ReadonlyMap<TopicId, KnownTopic>> {
    const found = this.#look(text);
    if (!found.ok) return found;
    return found.value.pattern.tooMuch ? { ok: false, fault: TOO_MUCH } : ok(found.value.topics);
  }

  /** For who has been let in with the pattern: what was found before it took too long stays. */
  matching(text: string): ReadonlyMap<TopicId, KnownTopic> {
    const found = this.#look(text);
    return found.ok ? found.value.topics : new Map();
  }

  /** Is a topic one of those? Does not look at all others for it. */
  isFitting(text: string, topic: KnownTopic): boolean {
    const known = this.#matches.get(text);
    if (known !== undefined) return known.topics.has(topic.id);
    const pattern = Pattern.compile(text);
    return pattern.ok && pattern.value.fits(topic.name);
  }

  #look(text: string): Result<Matches> {
    const known = this.#matches.get(text);
    if (known !== undefined) return ok(known);
    const pattern = Pattern.compile(text);
    if (!pattern.ok) return pattern;
    const topics = new Map<TopicId, KnownTopic>();
    for (const topic of this.#byId.values()) if (pattern.value.fits(topic.name)) topics.set(topic.id, topic);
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
