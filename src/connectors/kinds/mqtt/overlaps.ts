/** A broker may send a message once for each subscription that matches it (MQTT 5, section 3.3.4). */
import { isWildcard } from '../../../model/mqtt/overlap.ts';

/** The narrowest filter that covers both, or undefined if no name matches both. */
function merge(one: string, other: string): string | undefined {
  // A filter that starts with a wildcard matches no name that starts with `$` [MQTT-4.7.2-1].
  if (one.startsWith('$') !== other.startsWith('$')) return undefined;
  const [left, right] = [one.split('/'), other.split('/')];
  const levels: string[] = [];
  for (let index = 0; index < Math.max(left.length, right.length); index++) {
    const [a, b] = [left[index], right[index]];
    if (a === '#' || b === '#') return [...levels, '#'].join('/');
    if (a === undefined || b === undefined || (a !== b && !isWildcard(a) && !isWildcard(b))) return undefined;
    levels.push(a === b ? a : '+');
  }
  return levels.join('/');
}

/** Returns filters that cover the given ones, and of which no two match the same name. */
export function withoutOverlaps(filters: readonly string[]): string[] {
  for (const [index, one] of filters.entries())
    for (const other of filters.slice(index + 1)) {
      const merged = merge(one, other);
      if (merged !== undefined)
        return withoutOverlaps([merged, ...filters.filter((rest) => rest !== one && rest !== other)]);
    }
  return [...filters];
}
