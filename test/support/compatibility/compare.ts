/** Compares current behaviour with a recording. Additions are compatible; removals and changes are not. */

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null;

/** Lists where `actual` departs from `recorded`. Objects may gain keys; arrays must keep their length and order. */
export function differences(recorded: unknown, actual: unknown, path = ''): string[] {
  if (!isObject(recorded) || !isObject(actual))
    return recorded === actual ? [] : [`${path}: ${JSON.stringify(recorded)} became ${JSON.stringify(actual)}`];
  if (Array.isArray(recorded) && recorded.length !== actual.length)
    return [`${path}: length ${recorded.length} became ${actual.length}`];
  return Object.entries(recorded).flatMap(([key, value]) => differences(value, actual[key], `${path}.${key}`));
}

/** Converts a value to plain JSON with bytes as hex. Values under a `volatile` key are replaced by their type. */
export function toJson(value: unknown, volatile: readonly string[] = []): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('hex');
  if (Array.isArray(value)) return value.map((item) => toJson(item, volatile));
  if (!isObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [key, volatile.includes(key) ? typeof item : toJson(item, volatile)]),
  );
}
