/** Describes thrown values. Any value can be thrown, and these functions run on failure paths, so they never throw. */

const NESTED_ERRORS_MAX = 8;

/** Even `instanceof` throws for a revoked proxy. */
export function isInstance<T>(thrown: unknown, type: abstract new (...args: never[]) => T): thrown is T {
  try {
    return thrown instanceof type;
  } catch {
    return false;
  }
}

/** The value's own message. An AggregateError without one has those of its errors. */
export const thrownMessage = (thrown: unknown): string => describe(thrown, false, new Set());

/** The message, followed by those of the causes and inner errors that it does not already quote. */
export const thrownDetails = (thrown: unknown): string => describe(thrown, true, new Set());

/** The stack, preceded by the details if it lacks them. */
export function thrownStack(error: Error): string {
  const details = thrownDetails(error);
  try {
    const { stack = details } = error;
    return stack.includes(details) ? stack : `${details}\n${stack}`;
  } catch {
    return details;
  }
}

function describe(thrown: unknown, withCauses: boolean, seen: Set<unknown>): string {
  if (seen.has(thrown) || seen.size > NESTED_ERRORS_MAX) return '';
  seen.add(thrown);
  try {
    const { name, message, errors, cause } = Object(thrown);
    if (!(thrown instanceof Error) && typeof message !== 'string') return textOf(thrown);
    const own = textOf(message ?? '');
    if (own !== '' && !withCauses) return own;
    const nested = [...(Array.isArray(errors) ? errors.slice(0, NESTED_ERRORS_MAX) : []), cause ?? '']
      .map((inner) => describe(inner, withCauses, seen))
      .filter((text) => !own.includes(text))
      .join('; ');
    return (nested.startsWith(own) ? nested : [own, nested].filter(Boolean).join(': ')) || textOf(name ?? '');
  } catch {
    return 'a thrown value that cannot be shown';
  }
}

function textOf(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value);
  if (!Array.isArray(value) && typeof value.toString === 'function' && value.toString !== Object.prototype.toString)
    return String(value);
  // Nested objects are left out: they may be circular, or hold a whole request with its credentials.
  const shallow = (key: string, member: unknown): unknown => {
    if (typeof member === 'bigint') return String(member);
    return key !== '' && typeof member === 'object' && member !== null && !Array.isArray(member) ? '…' : member;
  };
  return String(JSON.stringify(value, shallow));
}
