/** Applies a consumer's share of its group's rate limits, and holds it back while the group is paused. */
import type { MemberLimits } from '../../model/groups/group-limits.ts';
import { contentBytes } from '../../model/message.ts';
import type { Message } from '../message.ts';
import type { Clock } from '../ports.ts';

/** Unused allowance is kept for this long, so that late timers do not lower the rate. */
const BURST_MS = 100;
/** Any time will do, because a change of the limits wakes the consumer. */
const PAUSED_MS = 60_000;

export class Throttle {
  readonly #clock: Clock;
  #limits: MemberLimits | undefined;
  #nextAt = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Time until the next message may be delivered; 0 if it may be now. */
  get waitMs(): number {
    if (this.#limits === undefined) return 0;
    return this.#limits.paused ? PAUSED_MS : Math.max(0, this.#nextAt - this.#clock.monotonicMs());
  }

  /** Returns whether the limits changed. */
  update(limits: MemberLimits | undefined): boolean {
    if (JSON.stringify(limits) === JSON.stringify(this.#limits)) return false;
    this.#limits = limits;
    this.#nextAt = -Infinity;
    return true;
  }

  charge(message: Message): void {
    if (this.#limits === undefined) return;
    const { messagesPerSecondMax, bytesPerSecondMax, members } = this.#limits;
    // A disabled limit is -1 and so gives a negative cost.
    const seconds = Math.max(0, 1 / messagesPerSecondMax, contentBytes(message) / bytesPerSecondMax);
    this.#nextAt = Math.max(this.#nextAt, this.#clock.monotonicMs() - BURST_MS) + 1_000 * seconds * members;
  }
}
