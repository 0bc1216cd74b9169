/** Divides work on a large collection into steps. */

/** Returns up to `count` items, and leaves the iterator open for the next step. */
export function takeNext<T>(items: Iterator<T>, count: number): T[] {
  const taken: T[] = [];
  while (taken.length < count) {
    const next = items.next();
    if (next.done) break;
    taken.push(next.value);
  }
  return taken;
}
