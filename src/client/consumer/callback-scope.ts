/**
 * Tracks whether the current code runs inside a consumer's message handler or rebalance callback. Closing waits for those
 * callbacks, so a `close` that is awaited inside one would otherwise deadlock.
 */
import { AsyncLocalStorage } from 'node:async_hooks';

const scopes = new AsyncLocalStorage<{ owner: object | null }>();

/** Runs a user callback on behalf of the consumer `owner`. */
export async function runCallback<T>(
  owner: object,
  callback: (value: T) => void | Promise<void>,
  value: T,
): Promise<void> {
  const scope: { owner: object | null } = { owner };
  try {
    await scopes.run(scope, callback, value);
  } finally {
    // Timers started by the callback inherit its scope, but no longer block the consumer.
    scope.owner = null;
  }
}

/** True if the caller is inside an unfinished callback of `owner`. */
export const isInCallback = (owner: object): boolean => scopes.getStore()?.owner === owner;

/** Runs `work` as if it had been called from outside any callback. */
export const outsideCallback = <T>(work: () => T): T => scopes.run({ owner: null }, work);
