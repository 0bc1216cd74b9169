/** Recent values for the portal's charts, kept in memory. */

/** Times in Unix ms, and a value for each. Null marks a gap. */
export interface TimeSeries {
  readonly times: number[];
  readonly values: (number | null)[];
}

const POINTS_MAX = 240;
const AGE_MS_MAX = 3_600_000;
/** Apps take up to 800 of these. */
const SERIES_MAX = 2_800;

export class History {
  #series = new Map<string, TimeSeries>();

  /** Appends a point to each given series, and drops all others if `values` is complete. */
  record(at: number, values: ReadonlyMap<string, number | null>, complete: boolean): void {
    if (complete) this.#series = new Map([...this.#series].filter(([key]) => values.has(key)));
    for (const [key, value] of values) {
      if (this.#series.size >= SERIES_MAX && !this.#series.has(key)) continue;
      const series = this.get(key);
      this.#series.set(key, series);
      series.times.push(at);
      series.values.push(value);
      while (series.times.length > POINTS_MAX || (series.times[0] ?? at) < at - AGE_MS_MAX) {
        series.times.shift();
        series.values.shift();
      }
    }
  }

  get isFull(): boolean {
    return this.#series.size >= SERIES_MAX;
  }

  /** The series that have a value above 0. */
  activeKeys(): string[] {
    return [...this.#series].flatMap(([key, { values }]) => (values.some(Boolean) ? key : []));
  }

  get(key: string): TimeSeries {
    return this.#series.get(key) ?? { times: [], values: [] };
  }
}
