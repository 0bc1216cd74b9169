/** Compares MQTT topic filters by the names that they match. */

export const isWildcard = (level: string | undefined): boolean => level === '+' || level === '#';

/** Returns the filter for the names that both match, or null if there are none. */
export function intersection(first: string, second: string): string | null {
  const [left, right] = [first.split('/'), second.split('/')];
  // [MQTT-4.7.2-1] A leading wildcard does not match names that start with $.
  if ((first[0] === '$' && isWildcard(right[0])) || (second[0] === '$' && isWildcard(left[0]))) return null;
  const common: string[] = [];
  for (let index = 0; index < Math.max(left.length, right.length); index++) {
    const [one, other] = [left[index], right[index]];
    if (one === '#' || other === '#') return [...common, ...(one === '#' ? right : left).slice(index)].join('/');
    if (one === undefined || other === undefined || (one !== other && one !== '+' && other !== '+')) return null;
    common.push(one === '+' ? other : one);
  }
  return common.join('/');
}

export const includes = (outer: string, inner: string): boolean => intersection(outer, inner) === inner;
