/**
 * A coordinator's in-memory classic groups. An entry is created by a join or a replay, and removed with its last
 * member.
 */
import type { Allowance } from '../../../model/access/access.ts';
import type { HeapCharge } from '../../../model/budgets/heap-charge.ts';
import { Usage } from '../../../model/budgets/usage.ts';
import type { Fault } from '../../../model/faults.ts';
import { GROUP_BYTES_MAX } from '../../../model/limits.ts';
import type { Group } from '../group.ts';
import type { Shared } from './classic-group.ts';
import { ClassicGroup } from './classic-group.ts';
import type { Effect } from './member.ts';

/** The memory of one group's members, and the user whose share it counts against. */
interface Charged {
  bytes: number;
  allowance: Allowance | undefined;
}

const groupBytesOf = (name: string): number => 2_200 + 6 * name.length;

export class ClassicGroups {
  readonly #groups = new Map<string, ClassicGroup>();
  readonly #charged = new Map<string, Charged>();
  readonly #heap: HeapCharge;
  readonly #users = new Usage();
  /** How long the first rebalance of an empty group waits for more members. */
  initialRebalanceMs: number;
  #bytes = 0;

  constructor(initialRebalanceMs: number, heap: HeapCharge) {
    this.#heap = heap;
    this.initialRebalanceMs = initialRebalanceMs;
  }

  get size(): number {
    return this.#groups.size;
  }

  /** Memory used by all members' metadata and assignments. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Returns a fault if the share of the group's creator has no room for these bytes. */
  checkShare(name: string, creator: Allowance | undefined, bytes: number): Fault | null {
    const budget = { name: 'memberMetadata', size: GROUP_BYTES_MAX, used: this.#bytes } as const;
    return this.#users.check(this.#charged.get(name)?.allowance ?? creator, bytes, budget);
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
  open(name: string, group: Group | undefined, creator?: Allowance): ClassicGroup {
    const classicGroup = this.#groups.get(name) ?? new ClassicGroup(name, 0, this.#sharedFor(name));
    this.#groups.set(name, classicGroup);
    const charged = this.#charged.get(name) as Charged;
    if (charged.allowance === undefined) {
      charged.allowance = creator;
      this.#users.add(creator?.user, charged.bytes);
    }
    // KIP-848 members may have advanced the epoch in the meantime.
    classicGroup.skipTo(group?.epoch ?? 0);
    return classicGroup;
  }

  /** Rebuilds classic groups from their persisted generations, with fresh session deadlines. */
  restore(groups: Iterable<Group>, now: number): void {
    for (const { name, generation, epoch } of groups) {
      if (generation === null || generation.members.size === 0 || this.#groups.has(name)) continue;
      this.#groups.set(name, ClassicGroup.restore(name, generation, epoch, this.#sharedFor(name), now));
    }
  }

  /** Takes a group's accumulated effects, and discards the entry if it is idle. */
  take(name: string): readonly Effect[] {
    const classicGroup = this.#groups.get(name);
    if (classicGroup?.idle === true) {
      this.#groups.delete(name);
      this.#charged.delete(name);
      this.#heap.add(-groupBytesOf(name));
    }
    return classicGroup?.take() ?? [];
  }

  checkInvariants(): void {
    for (const classicGroup of this.#groups.values()) classicGroup.checkInvariants();
  }

  #sharedFor(name: string): Shared {
    const charged: Charged = { bytes: 0, allowance: undefined };
    this.#charged.set(name, charged);
    this.#heap.add(groupBytesOf(name));
    return {
      initialRebalanceMs: () => this.initialRebalanceMs,
      charge: (bytes, overheadBytes = 0) => {
        this.#heap.add(bytes + overheadBytes);
        this.#bytes += bytes;
        charged.bytes += bytes;
        this.#users.add(charged.allowance?.user, bytes);
      },
    };
  }
}
