/** Decides what follows a crash, from the supervision policy and recent crashes. cell.ts applies the decision. */
import type { Directive, Supervision } from '../actor.ts';

export interface Verdict {
  readonly directive: Directive;
  /** Wait before a restart, ms. */
  readonly waitMs: number;
}

/** The crashes of one actor name, over all its incarnations. */
export class CrashHistory {
  #times: number[] = [];

  /** The number of crashes in the window that ends at the latest crash. */
  get recent(): number {
    return this.#times.length;
  }

  /** Records a crash at `now` (monotonic, ms). Exceeding `crashesMax` escalates, unless the directive is `stop`. */
  record(supervision: Supervision, now: number): Verdict {
    const { directive, crashesMax, windowMs, backoffMs } = supervision;
    this.#times = this.#times.filter((time) => now - time < windowMs);
    this.#times.push(now);
    if (directive !== 'stop' && this.#times.length > crashesMax) return { directive: 'escalate', waitMs: 0 };
    if (directive !== 'restart') return { directive, waitMs: 0 };
    const [first, most] = backoffMs;
    return { directive, waitMs: Math.min(most, first * 2 ** (this.#times.length - 1)) };
  }
}
