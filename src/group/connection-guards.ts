/**
 * An in-memory {@link StaleConnectionGuard} per member. A heartbeat delayed on an abandoned connection could otherwise
 * release partitions that the member has since been assigned.
 */
import { type Connection, StaleConnectionGuard } from '../model/stale-connection-guard.ts';
import type { Member } from './group.ts';

export class MemberConnectionGuards {
  readonly #voices = new WeakMap<Member, StaleConnectionGuard>();

  hear(member: Member, openedAt: number): void {
    const voice = this.#voices.get(member);
    if (voice === undefined) this.#voices.set(member, new StaleConnectionGuard(openedAt));
    else voice.hear(openedAt);
  }

  /** True if the request may be stale, so the client must send it again. */
  doubts(member: Member, by: Connection): boolean {
    return this.#voices.get(member)?.requiresRetry(by) ?? false;
  }
}
