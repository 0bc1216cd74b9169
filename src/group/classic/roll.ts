import { assert } from '../../model/assert.ts';
import { bytesOf, type ClassicMember, type Protocol } from './member.ts';

/** State shared by all classic groups of a coordinator. */
export interface Shared {
  /** Memory used by member metadata and assignments. */
  bytes: number;
  /** How long the first rebalance of an empty group waits for more members. */
  readonly initialRebalanceMs: number;
}

export class ClassicMembers {
  readonly #shared: Shared;
  readonly #members = new Map<string, ClassicMember>();
  readonly #instances = new Map<string, string>();
  /** Number of members that support each protocol. */
  readonly #known = new Map<string, number>();
  /** Empty if there are no members. */
  leader = '';

  constructor(shared: Shared) {
    this.#shared = shared;
  }

  get members(): ReadonlyMap<string, ClassicMember> {
    return this.#members;
  }

  /** True if every member has a pending JoinGroup request. */
  get complete(): boolean {
    for (const { joining } of this.#members.values()) if (joining === null) return false;
    return true;
  }

  /** The longest rebalance timeout of any member. */
  get rebalanceMs(): number {
    let most = 0;
    for (const { rebalanceMs } of this.#members.values()) most = Math.max(most, rebalanceMs);
    return most;
  }

  /** True if `offered` includes a protocol that all members support. */
  agrees(offered: readonly Protocol[]): boolean {
    return offered.some(({ name }) => (this.#known.get(name) ?? 0) === this.#members.size);
  }

  /** Each member votes for its preferred protocol among those that all support. Ties go to the one voted for first. */
  vote(): string {
    const votes = new Map<string, number>();
    for (const { protocols } of this.#members.values()) {
      const liked = protocols.find(({ name }) => this.#known.get(name) === this.#members.size);
      if (liked !== undefined) votes.set(liked.name, (votes.get(liked.name) ?? 0) + 1);
    }
    let elected = '';
    for (const [name, count] of votes) if (count > (votes.get(elected) ?? 0)) elected = name;
    return elected;
  }

  holder(instance: string): string | undefined {
    return this.#instances.get(instance);
  }

  add(member: ClassicMember): void {
    assert(!this.#members.has(member.id), `${member.id} is a member already`);
    this.#members.set(member.id, member);
    this.#shared.bytes += bytesOf(member);
    this.#count(member.protocols, 1);
    if (member.instance !== null) this.#instances.set(member.instance, member.id);
    if (this.leader === '') this.leader = member.id;
  }

  remove(member: ClassicMember): void {
    this.#members.delete(member.id);
    this.#shared.bytes -= bytesOf(member);
    this.#count(member.protocols, -1);
    if (member.instance !== null) this.#instances.delete(member.instance);
    if (this.leader === member.id) this.leader = this.#members.keys().next().value ?? '';
  }

  change(member: ClassicMember, change: Partial<ClassicMember>): void {
    this.#shared.bytes -= bytesOf(member);
    this.#count(member.protocols, -1);
    Object.assign(member, change);
    this.#count(member.protocols, 1);
    this.#shared.bytes += bytesOf(member);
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
    if ((this.#members.get(this.leader)?.joining ?? null) !== null) return true;
    for (const { id, joining } of this.#members.values()) {
      if (joining === null) continue;
      this.leader = id;
      return true;
    }
    return false;
  }
}
