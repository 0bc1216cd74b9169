/** Measures a history of deliveries, for comparison with the limits of a whole queue. */

/** From `start` until just before `end`. */
export interface Span {
  readonly start: number;
  readonly end: number;
}

/** The most spans that overlap. */
export function peakOf(spans: readonly Span[]): number {
  const edges = spans.flatMap(({ start, end }) =>
    end > start
      ? [
          { at: start, step: 1 },
          { at: end, step: -1 },
        ]
      : [],
  );
  let peak = 0;
  let open = 0;
  for (const { step } of edges.sort((a, b) => a.at - b.at || a.step - b.step)) {
    open += step;
    peak = Math.max(peak, open);
  }
  return peak;
}

export function peakPerKey(spans: readonly (Span & { readonly key: unknown })[]): number {
  const keys = [...new Set(spans.map(({ key }) => key))];
  return Math.max(0, ...keys.map((key) => peakOf(spans.filter((span) => span.key === key))));
}

/** The most times that lie in one period. */
export const peakRate = (times: readonly number[], periodMs: number): number =>
  peakOf(times.map((start) => ({ start, end: start + periodMs })));
