/** Derives rates from growing totals. No timer takes the samples, so totals that are not watched cost nothing. */

/** Rates are averages over at least this time, once the totals are that old. */
const WINDOW_MS = 5_000;

interface Sample<Name extends string> {
  readonly at: number;
  readonly totals?: Readonly<Record<Name, number>>;
}

export class RateSampler<Name extends string> {
  /** The last two samples that were a window apart. */
  #older: Sample<Name>;
  #newer: Sample<Name>;

  /** The totals start at 0 by default. Times are monotonic, in ms. */
  constructor(start: Sample<Name>) {
    this.#older = start;
    this.#newer = start;
  }

  /** Per second. A total that has started again has the rate 0. */
  rates(totals: Readonly<Record<Name, number>>, now: number): Record<Name, number> {
    if (now - this.#newer.at >= WINDOW_MS)
      [this.#older, this.#newer] = [this.#newer, { totals: { ...totals }, at: now }];
    const seconds = Math.max(1, (now - this.#older.at) / 1_000);
    const rates: Record<Name, number> = { ...totals };
    for (const name in rates)
      rates[name] = Math.max(0, Math.round((10 * (totals[name] - (this.#older.totals?.[name] ?? 0))) / seconds) / 10);
    return rates;
  }
}
