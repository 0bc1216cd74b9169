/**
 * A simulated classic member with cooperative rebalancing (KIP-429). It keeps its partitions while joining, and rejoins
 * after it revokes any.
 */
import { parseSubscription } from '../../src/protocols/kafka/subscription.ts';
import type { PartitionHistory } from './checker.ts';
import { ClassicMember, type MemberListName, type Shares, subscriptionTo } from './classic-member.ts';

export class CooperativeMember extends ClassicMember {
  protected override get protocolName(): string {
    return 'cooperative-sticky';
  }

  protected override prepare(): void {
    this.rejoin();
  }

  protected override subscription(): Uint8Array {
    return subscriptionTo(1, this.topics, this.held);
  }

  /** A partition that moves stays unassigned until its owner has revoked it. */
  protected override assign(members: MemberListName): Shares {
    const held = members.map(({ metadata }) => parseSubscription('consumer', metadata).owned ?? []);
    const isHeld = (by: number, { topic: { name }, partition }: PartitionHistory): boolean =>
      held[by]?.some(({ topic, partitions }) => topic === name && partitions.includes(partition)) === true;
    return super
      .assign(members)
      .map((share, own) => share.filter((place) => !members.some((_, other) => other !== own && isHeld(other, place))));
  }

  protected override given(places: readonly PartitionHistory[]): void {
    const revoked = this.held.filter((place) => !places.includes(place));
    for (const place of revoked) this.positions.delete(place);
    for (const place of places) if (!this.positions.has(place)) this.positions.set(place, -1);
    if (revoked.length === 0) return;
    this.mark('group: a cooperative member gave up a partition and joined again');
    this.rejoin();
  }
}
