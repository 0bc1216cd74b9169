/**
 * Checks that no partition has two owners in a group. A member owns a partition from assignment until revocation, and
 * at most one session past its last successful heartbeat. Among static members with one instance id only the latest
 * counts, since earlier ones may not know yet that they are fenced.
 */
import type { Checker, PartitionHistory } from './checker.ts';

interface Holding {
  /** The latest incarnation to join as this member. Reports from others are ignored. */
  readonly by: string;
  readonly places: ReadonlySet<PartitionHistory>;
  /** The earliest time at which the node may expire the session. */
  readonly until: number;
}

export class OwnershipChecker {
  readonly #checker: Checker;
  readonly #now: () => number;
  /** By group, then by member. */
  readonly #groups = new Map<string, Map<string, Holding>>();

  constructor(checker: Checker, now: () => number) {
    this.#checker = checker;
    this.#now = now;
  }

  /** Records a member's assignment after a successful heartbeat and checks for overlap. */
  holds(group: string, member: string, by: string, places: readonly PartitionHistory[], until: number): void {
    const members = this.#membersOf(group);
    if ((members.get(member)?.by ?? by) !== by) return;
    members.set(member, { by, places: new Set(places), until });
    if (until <= this.#now() || this.#checker.hadMisdirectedWrite) return;
    for (const [other, holding] of members) {
      if (other === member || holding.until <= this.#now()) continue;
      for (const place of places)
        if (holding.places.has(place))
          this.#checker.violate(`${place.name} is held by ${member} and by ${other} of ${group} at a time`);
    }
  }

  /** Records a static member's join, which supersedes any other incarnation. */
  comes(group: string, member: string, by: string): void {
    const members = this.#membersOf(group);
    if (members.get(member)?.by !== by) members.set(member, { by, places: new Set(), until: 0 });
  }

  /** Records that a member released all partitions. */
  holdsNothing(group: string, member: string, by: string): void {
    const members = this.#membersOf(group);
    if (members.get(member)?.by !== by) return;
    // For a static member, keep track of which incarnation is the latest.
    if (member === by) members.delete(member);
    else members.set(member, { by, places: new Set(), until: 0 });
  }

  #membersOf(group: string): Map<string, Holding> {
    const members = this.#groups.get(group) ?? new Map<string, Holding>();
    this.#groups.set(group, members);
    return members;
  }
}
