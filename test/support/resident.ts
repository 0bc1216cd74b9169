/** Tracks the peak resident memory of a process with an embedded node, excluding the test's own data. */
import type { ExecutionContext } from 'ava';
import { MIB } from '../../src/model/limits.ts';

/** The `memory` setting of the node under test. */
export const MEMORY_BYTES = 384 * MIB;
const SAMPLE_MS = 50;

export class Resident {
  /** Peak resident memory in MiB. */
  #peak = 0;
  readonly #own: () => number;
  readonly #timer: NodeJS.Timeout;

  /** @param own returns the number of bytes that the test itself holds. */
  constructor(own: () => number) {
    this.#own = own;
    this.#timer = setInterval(() => this.#sample(), SAMPLE_MS);
  }

  end(): void {
    clearInterval(this.#timer);
    this.#sample();
  }

  judge(t: ExecutionContext): void {
    t.true(this.#peak > 0 && this.#peak * MIB < MEMORY_BYTES, `${this.#peak.toFixed(0)} MiB were resident`);
    t.log(`at most ${this.#peak.toFixed(0)} MiB`);
  }

  #sample(): void {
    this.#peak = Math.max(this.#peak, (process.memoryUsage.rss() - this.#own()) / MIB);
  }
}
