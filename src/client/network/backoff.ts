/** Exponential backoff with jitter, so that many clients do not all reconnect at the same moment. */
import type { Random } from '../ports.ts';

export interface BackoffOptions {
  /** Upper bound of the first delay in ms; default 50. */
  readonly firstMs?: number;
  /** Maximum delay in ms; default 2,000. */
  readonly mostMs?: number;
}

export class Backoff {
  readonly #random: Random;
  readonly #options: BackoffOptions;
  #failures = 0;

  constructor(random: Random, options: BackoffOptions = {}) {
    this.#random = random;
    this.#options = options;
  }

  /** Counts a failure and returns the delay before the next attempt. */
  nextMs(): number {
    return pauseMs(this.#failures++, this.#random, this.#options);
  }

  /** Returns to the initial delay after a success. */
  reset(): void {
    this.#failures = 0;
  }
}

/** Returns a random delay between 50 % and 100 % of a ceiling that doubles with each failure. */
export function pauseMs(failures: number, random: Random, { firstMs = 50, mostMs = 2_000 }: BackoffOptions): number {
  const ceiling = Math.min(mostMs, firstMs * 2 ** Math.min(failures, 30));
  return ceiling * (0.5 + 0.5 * random.next());
}
