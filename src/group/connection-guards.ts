/**
 * On which connection each member speaks (see {@link Voice}): one that says late what it holds, that it joins or leaves, would
 * lose what it reads by now. Memory alone.
 */
import { type Connection, Voice } from '../model/stale-connection-guard.ts';
import type { Member } from './group.ts';

export class MemberVoices {
  readonly #voices = new WeakMap<Member, Voice>();

  hear(member: Member, openedAt: number): void {
    const voice = this.#voices.get(member);
    if (voice === undefined) this.#voices.set(member, new Voice(openedAt));
    else voice.hear(openedAt);
  }

  /** Is it to ask again before this is done? */
  doubts(member: Member, by: Connection): boolean {
    return this.#voices.get(member)?.doubts(by) ?? false;
  }
}
