/**
 * Remembers when the batches with misleading timestamps were appended, so that a queue's time to live can count from the
 * append at the earliest. All other batches were appended at about their first timestamp, and need no entry.
 *
 * The list has a fixed maximum length. An entry's time is only an upper bound: merging entries, or estimating what a crash
 * has lost, lets messages expire late, but never early.
 */
import { type AppendRun, readFirstTimestamp, type SavedAppendTimes } from '../../../records/append-runs.ts';
import type { Segment } from './segment.ts';

/** Covers a producer's linger and the network. A message can expire this much before its append plus its time to live. */
const TOLERANCE_MS = 1_000;
const RUNS_MAX = 32;

export class AppendTimes {
  /** In the order of the appends. After a truncation, a later run may cover the offsets of an earlier one. */
  #runs: AppendRun[] = [];
  /** During recovery, the offset from which the runs may be incomplete. */
  #knownTo = 0;

  note(batch: Uint8Array, first: number, end: number, now: number): void {
    if (Math.abs(now - readFirstTimestamp(batch)) > TOLERANCE_MS) this.#add([first, end, now, now]);
  }

  /** The runs that overlap these offsets, if there are any. */
  within(first: number, end: number): readonly AppendRun[] | undefined {
    if (this.#runs.length === 0) return undefined;
    const runs = this.#runs.filter((run) => run[0] < end && first < run[1]);
    return runs.length > 0 ? runs : undefined;
  }

  /** @param stableTo the batches below this offset can no longer be lost or replaced. */
  save(stableTo: number): SavedAppendTimes {
    return { knownTo: Math.min(this.#knownTo, stableTo), runs: this.#runs };
  }

  restore({ knownTo, runs }: SavedAppendTimes): void {
    this.#knownTo = knownTo;
    this.#runs = [...runs];
  }

  /** Ends recovery. Any batch that the manifest does not cover may have been late, so it gets the age of its segment. */
  estimate(segments: readonly Segment[], now: number): void {
    for (const { base, end, agesFrom } of segments) {
      const first = Math.max(base, this.#knownTo);
      const at = Math.min(now, agesFrom ?? now);
      if (first < end) this.#add([first, end, at, at]);
    }
    this.#knownTo = Number.POSITIVE_INFINITY;
  }

  #add(run: AppendRun): void {
    const runs = this.#runs;
    const [, , now] = run;
    const last = runs.at(-1);
    if (last !== undefined && Math.abs(now - last[2]) < TOLERANCE_MS) runs[runs.length - 1] = merged(last, run);
    else if (runs.push(run) > RUNS_MAX) this.#shorten(now);
  }

  /** Merges the two neighbours whose span is shortest for their age, so that recent appends stay precise. */
  #shorten(now: number): void {
    const pairs = this.#runs.slice(1).map((run, index) => merged(this.#runs[index] as AppendRun, run));
    const errors = pairs.map(([, , since, until]) => (until - since) / (Math.abs(now - until) + TOLERANCE_MS));
    const index = errors.indexOf(Math.min(...errors));
    this.#runs.splice(index, 2, pairs[index] as AppendRun);
  }
}

function merged(a: AppendRun, b: AppendRun): AppendRun {
  return [Math.min(a[0], b[0]), Math.max(a[1], b[1]), Math.min(a[2], b[2]), Math.max(a[3], b[3])];
}
