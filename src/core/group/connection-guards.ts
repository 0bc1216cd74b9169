/**
 * An in-memory {@link StaleConnectionGuard} per member. A heartbeat delayed on an abandoned connection could otherwise
 * release partitions that the member has since been assigned.
 */
import { type Connection, StaleConnectionGuard } from '../../model/groups/stale-connection-guard.ts';
import type { Member } from './group.ts';

export class MemberConnectionGuards {
  readonly #guards = new WeakMap<Member, StaleConnectionGuard>();

  hear(member: Member, openedAt: number): void {
    const guard = this.#guards.get(member);
    if (guard === undefined) this.#guards.set(member, new StaleConnectionGuard(openedAt));
    else guard.observe(openedAt);
  }

  /** True if the request may be stale, so the client must send it again. */
  requiresRetry(member: Member, by: Connection): boolean {
    return this.#guards.get(member)?.requiresRetry(by) ?? false;
  }
}
