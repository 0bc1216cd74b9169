/** Shares the result of a costly measurement among its readers, so that their number adds no load. */

/** A result is reused for this many times as long as it took, within the given bounds. */
const REUSE_FACTOR = 10;

export function reused<T>(measure: () => Promise<T>, msMin = 250, msMax = 5_000): () => Promise<T> {
  let latest: Promise<T> | null = null;
  let reuseUntil = 0;
  return () => {
    const startedAt = performance.now();
    if (latest !== null && startedAt < reuseUntil) return latest;
    reuseUntil = Number.POSITIVE_INFINITY;
    latest = measure().finally(() => {
      const now = performance.now();
      reuseUntil = now + Math.min(msMax, Math.max(msMin, REUSE_FACTOR * (now - startedAt)));
    });
    return latest;
  };
}

/** Concurrent callers share one measurement, and a later caller starts a new one. */
export const coalesced = <T>(measure: () => Promise<T>): (() => Promise<T>) => reused(measure, 0, 0);
