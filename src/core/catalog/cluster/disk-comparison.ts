/**
 * Decides whether a node's disk is so much slower than those of the other nodes that it should not lead. If most of them
 * are slow too, a quorum has to wait for one of those, and other leaders would not help.
 */
import type { NodeId } from '../../../model/ids.ts';

/** A write is slow from this duration on, if it also takes this many times as long as those of the others. */
const SLOW = { ms: 25, factor: 8 };
const VERY_SLOW_FACTOR = 3;
/** The disk is slow from this score until it is 0. */
const SCORE_MAX = 20;
const POINTS = { verySlow: 4, slow: 1, quick: -2 };
const REPORT_AGE_MS_MAX = 10_000;
/** A disk may be slow only under a leader's load. So each relapse doubles the time for which the verdict stands. */
const HOLD_MS = { first: 30_000, most: 3_600_000 };
const RELAPSE_MS = 600_000;

const upperMedian = (values: readonly number[]): number | undefined =>
  values.toSorted((a, b) => a - b)[values.length >> 1];

export class DiskComparison {
  isSlow = false;
  #recent: readonly number[] = [];
  readonly #reports = new Map<NodeId, { readonly ms: number; readonly at: number }>();
  #score = 0;
  #holdMs = 0;
  #changedAt = Number.NEGATIVE_INFINITY;

  /** What this node tells the others. */
  get writeMs(): number {
    return Math.ceil(upperMedian(this.#recent) ?? 0);
  }

  reported(node: NodeId, ms: number, now: number): void {
    this.#reports.set(node, { ms, at: now });
  }

  /** @param isVeryLong the write counts as slow even if no other node reports its disk. */
  measured(ms: number, isVeryLong: boolean, now: number): void {
    this.#recent = [...this.#recent.slice(-2), ms];
    for (const [node, { at }] of this.#reports) if (now - at > REPORT_AGE_MS_MAX) this.#reports.delete(node);
    // A slow disk must get well below the limits to recover.
    const points = this.#pointsOf(this.isSlow ? 2 * ms : ms, isVeryLong);
    this.#score = Math.max(0, Math.min(SCORE_MAX, this.#score + points));
    const sinceMs = now - this.#changedAt;
    if (this.isSlow ? this.#score > 0 || sinceMs < this.#holdMs : this.#score < SCORE_MAX) return;
    this.isSlow = !this.isSlow;
    this.#changedAt = now;
    if (this.isSlow)
      this.#holdMs = sinceMs > RELAPSE_MS ? 0 : Math.min(HOLD_MS.most, 2 * this.#holdMs || HOLD_MS.first);
  }

  #pointsOf(ms: number, isVeryLong: boolean): number {
    const others = upperMedian([...this.#reports.values()].map((report) => report.ms));
    if (isVeryLong && ms >= VERY_SLOW_FACTOR * (others ?? 0)) return POINTS.verySlow;
    return others !== undefined && ms >= Math.max(SLOW.ms, SLOW.factor * others) ? POINTS.slow : POINTS.quick;
  }
}
