/**
 * A coordinator's in-memory classic groups. An entry is created by a join or a replay, and removed with its last
 * member.
 */
import type { Group } from '../group.ts';
import type { Shared } from './classic-group.ts';
import { ClassicGroup } from './classic-group.ts';
import type { Effect } from './member.ts';

export class ClassicGroups {
  readonly #groups = new Map<string, ClassicGroup>();
  readonly #shared: Shared;

  /** @param initialRebalanceMs how long the first rebalance of an empty group waits for more members. */
  constructor(initialRebalanceMs: number) {
    this.#shared = { bytes: 0, initialRebalanceMs };
  }

  get size(): number {
    return this.#groups.size;
  }

  /** Memory used by all members' metadata and assignments. */
  get bytes(): number {
    return this.#shared.bytes;
  }

  get(group: string): ClassicGroup | undefined {
    return this.#groups.get(group);
  }

  all(): IterableIterator<ClassicGroup> {
    return this.#groups.values();
  }

  /** True if the group is a classic group with members. */
  occupied(group: string): boolean {
    return (this.#groups.get(group)?.members.size ?? 0) > 0;
  }

  /** Gets or creates a classic group. `group` is its persisted state, if any. */
  open(name: string, group: Group | undefined): ClassicGroup {
    const classicGroup = this.#groups.get(name) ?? new ClassicGroup(name, 0, this.#shared);
    this.#groups.set(name, classicGroup);
    // KIP-848 members may have advanced the epoch in the meantime.
    classicGroup.skipTo(group?.epoch ?? 0);
    return classicGroup;
  }

  /** Rebuilds classic groups from their persisted generations, with fresh session deadlines. */
  restore(groups: Iterable<Group>, now: number): void {
    for (const { name, generation, epoch } of groups) {
      if (generation === null || generation.members.size === 0 || this.#groups.has(name)) continue;
      this.#groups.set(name, ClassicGroup.restore(name, generation, epoch, this.#shared, now));
    }
  }

  /** Takes a group's accumulated effects, and discards the entry if it is idle. */
  take(name: string): readonly Effect[] {
    const classicGroup = this.#groups.get(name);
    if (classicGroup?.idle === true) this.#groups.delete(name);
    return classicGroup?.take() ?? [];
  }
}
