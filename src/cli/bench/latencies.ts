/** Collects latencies in constant memory, to three significant digits. */
import { createHistogram } from 'node:perf_hooks';

/** In milliseconds. */
export type Percentiles = Readonly<Record<'p50' | 'p90' | 'p99' | 'p999' | 'max', number>>;

export class Latencies {
  readonly #microseconds = createHistogram();

  get count(): number {
    return this.#microseconds.count;
  }

  record(ms: number): void {
    this.#microseconds.record(Math.max(1, Math.round(ms * 1_000)));
  }

  /** Returns null if nothing was recorded. */
  percentiles(): Percentiles | null {
    if (this.count === 0) return null;
    const at = (percent: number): number => this.#microseconds.percentile(percent) / 1_000;
    return { p50: at(50), p90: at(90), p99: at(99), p999: at(99.9), max: at(100) };
  }
}
