/**
 * Tracks whether the current code runs inside a consumer's message handler or rebalance callback. Closing waits for those
 * callbacks, so a `close` that is awaited inside one would otherwise deadlock.
 */
import { AsyncLocalStorage } from 'node:async_hooks';

interface Scope {
  owner: object | null;
  /** The enclosing callback, such as the handler that started a transaction. */
  outer?: Scope | undefined;
}

const scopes = new AsyncLocalStorage<Scope>();

/** Runs a user callback on behalf of the consumer `owner`. */
export async function runCallback<T>(
  owner: object,
  callback: (value: T) => void | Promise<void>,
  value: T,
): Promise<void> {
  const scope: Scope = { owner, outer: scopes.getStore() };
  try {
    await scopes.run(scope, callback, value);
  } finally {
    // Timers started by the callback inherit its scope, but no longer block the consumer.
    scope.owner = null;
    scope.outer = undefined;
  }
}

/** True if the caller is inside an unfinished callback of `owner`. */
export function isInCallback(owner: object): boolean {
  for (let scope = scopes.getStore(); scope !== undefined; scope = scope.outer) if (scope.owner === owner) return true;
  return false;
}

/** Runs `work` as if it had been called from outside any callback. */
export const outsideCallback = <T>(work: () => T): T => scopes.run({ owner: null }, work);
