/**
 * Detects duplicates in a request. A response has one entry per key, so handlers reject all entries of a repeated key.
 */
import { groupBy } from '../../base/collections.ts';

/** Returns the keys that occur more than once. */
export function findDuplicates<K>(keys: Iterable<K>): ReadonlySet<K> {
  const seen = new Set<K>();
  const duplicates = new Set<K>();
  for (const key of keys) (seen.has(key) ? duplicates : seen).add(key);
  return duplicates;
}

/** Keeps the first item for each key, preserving order. */
export function uniqueBy<T>(all: readonly T[], keyOf: (one: T) => unknown): readonly T[] {
  return [...groupBy(all, keyOf).values()].map(([first]) => first);
}
