/** Counts the messages that a condition selects, without reading a whole backlog. */

import { messagesText } from '../../model/operations/impact-text.ts';

/** The true number is from `count` to `countMax`. They differ if there were too many messages to examine. */
export interface MatchCount {
  readonly count: number;
  readonly countMax: number;
}

export const NO_MATCHES: MatchCount = { count: 0, countMax: 0 };

/** How many messages one count reads at most. */
export const EXAMINED_MAX = 1_000;

export const addCounts = (one: MatchCount, other: MatchCount): MatchCount => ({
  count: one.count + other.count,
  countMax: one.countMax + other.countMax,
});

/** Of `present` messages at the offsets from `start` to `end`, how many are before the offset `cut`. */
export function countBefore(present: number, start: number, cut: number, end: number): MatchCount {
  const span = Math.max(0, Math.min(cut, end) - start);
  const gaps = Math.max(0, end - start - present);
  return { count: Math.max(0, span - gaps), countMax: Math.min(present, span) };
}

const NOT_EXAMINED = 'more may be affected; they were not examined.';

export const exactly = (count: number): MatchCount => ({ count, countMax: count });

export function boundNotes(...counts: readonly MatchCount[]): string[] {
  const unexamined = counts.reduce((sum, { count, countMax }) => sum + countMax - count, 0);
  return unexamined > 0 ? [`Up to ${messagesText(unexamined)} ${NOT_EXAMINED}`] : [];
}

export const isLowerBound = (notes: readonly string[]): boolean => notes.some((note) => note.endsWith(NOT_EXAMINED));
