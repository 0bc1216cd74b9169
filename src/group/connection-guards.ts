/**
 * On which connection each member speaks (see {@link StaleConnectionGuard}): one that says late what it holds, that it joins or leaves, would
 * lose what it reads by now. Memory alone.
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

  /** Is it to ask again before this is done? */
  doubts(member: Member, by: Connection): boolean {
    return this.#voices.get(member)?.requiresRetry(by) ?? false;
  }
}
