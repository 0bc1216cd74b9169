/** Counts the work of synchronous code that keeps its data in maps. */

/** Returns how often `work` calls `get` or `has` on any Map. */
export function lookupsIn(work: () => unknown): number {
  const { get, has } = Map.prototype;
  let count = 0;
  const counted = <Result>(method: (key: unknown) => Result) =>
    function (this: Map<unknown, unknown>, key: unknown): Result {
      count++;
      return method.call(this, key);
    };
  Object.assign(Map.prototype, { get: counted(get), has: counted(has) });
  try {
    work();
  } finally {
    Object.assign(Map.prototype, { get, has });
  }
  return count;
}
