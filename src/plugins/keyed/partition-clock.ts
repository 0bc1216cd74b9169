/** A partition's steady time: the broker's time without its steps. A step therefore rewrites one record, and not every delay. */
import { brokerTime } from '../../../runtime/platform/broker-now.ts';
import type { PartitionRecord } from '../../model/components/keyed-actors.ts';
import type { PluginClock } from '../worker/actor.ts';

export class PartitionClock {
  readonly #clock: PluginClock;
  readonly #steps: NonNullable<PluginClock['steps']>;
  /** The node counts steps from its own start. This is the partition's count less the node's. */
  readonly #baseMs: number;

  constructor(clock: PluginClock, stored: PartitionRecord | undefined) {
    this.#clock = clock;
    this.#steps = clock.steps ?? brokerTime();
    const steppedMs = stored === undefined ? 0 : stored.steppedMs + this.#steps.steppedSince(stored.at);
    this.#baseMs = steppedMs - this.#steps.steppedMs;
  }

  get steppedMs(): number {
    return Math.round(this.#baseMs + this.#steps.steppedMs);
  }

  /** The time with which delays are compared. */
  steadyNow(): number {
    return this.#clock.now() - this.steppedMs;
  }

  /** The time with which dates are compared. */
  dateNow(): number {
    return this.#clock.now() - this.#steps.dateLagMs;
  }
}
