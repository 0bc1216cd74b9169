/** Serializes only values that JSON.parse gives back unchanged, apart from members that are undefined. */

const DEPTH_MAX = 100;
const PATH_CHARS_MAX = 40;

interface Flaw {
  readonly path: string;
  readonly found: string;
}

/** @throws TypeError that names the first part of the value that JSON cannot hold. */
export function strictJson(value: unknown, name: string): string {
  const flaw = flawOf(value, 0);
  if (flaw === undefined) return JSON.stringify(value);
  throw new TypeError(
    `${name}${flaw.path.length > PATH_CHARS_MAX ? `${flaw.path.slice(0, PATH_CHARS_MAX)}…` : flaw.path} is ${flaw.found}; expected a plain object, an array, text, a finite number, a boolean or null`,
  );
}

function flawOf(value: unknown, depth: number): Flaw | undefined {
  if (value === null || typeof value === 'string' || typeof value === 'boolean' || Number.isFinite(value))
    return undefined;
  if (typeof value === 'number' || value === undefined) return { path: '', found: String(value) };
  if (typeof value !== 'object') return { path: '', found: `a ${typeof value}` };
  if (depth === DEPTH_MAX) return { path: '', found: `circular, or more than ${DEPTH_MAX} levels deep` };
  return Array.isArray(value) ? flawOfArray(value, depth) : flawOfObject(value as Record<string, unknown>, depth);
}

function flawOfArray(items: readonly unknown[], depth: number): Flaw | undefined {
  for (let index = 0; index < items.length; index++) {
    const flaw = flawOf(items[index], depth + 1);
    if (flaw !== undefined) return { ...flaw, path: `[${index}]${flaw.path}` };
  }
  return Object.values(items).length > items.length ? { path: '', found: 'an array with named members' } : undefined;
}

function flawOfObject(members: Record<string, unknown>, depth: number): Flaw | undefined {
  const prototype = Object.getPrototypeOf(members);
  // Under Jest, plain objects have the prototype of another realm.
  if (prototype !== Object.prototype && prototype !== null && Object.getPrototypeOf(prototype) !== null)
    return { path: '', found: `an instance of ${prototype.constructor?.name || 'a class'}` };
  for (const name in members) {
    const flaw = members[name] === undefined ? undefined : flawOf(members[name], depth + 1);
    if (flaw !== undefined) return { ...flaw, path: `.${name}${flaw.path}` };
  }
  return undefined;
}

/** Text and bytes are sent as they are, and other values as JSON. */
export const payloadOf = (value: unknown, name: string): string | Uint8Array | null => {
  if (value === undefined || value === null) return null;
  return typeof value === 'string' || value instanceof Uint8Array ? value : strictJson(value, name);
};
