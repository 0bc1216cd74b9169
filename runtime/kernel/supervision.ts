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

  /** Records a crash at `now` (monotonic, ms). Exceeding `crashesMax` escalates, unless the directive is `stop` or `elect`. */
  record(supervision: Supervision, now: number): Verdict {
    const { directive, crashesMax, windowMs, backoffMs } = supervision;
    this.#times = this.#times.filter((time) => now - time < windowMs);
    this.#times.push(now);
    const isRepeated = this.#times.length > crashesMax;
    const [first, most] = backoffMs;
    const waitMs = Math.min(most, first * 2 ** (this.#times.length - 1));
    if (directive === 'elect') return { directive: isRepeated ? 'elect' : 'restart', waitMs };
    if (directive !== 'stop' && isRepeated) return { directive: 'escalate', waitMs: 0 };
    return { directive, waitMs: directive === 'restart' ? waitMs : 0 };
  }
}
