/**
 * Replaces ../../consumer/callback-scope.ts. A browser cannot tell which callback is the caller, so all code counts as
 * inside one while any is running. `close` then resolves early, which is better than a deadlock.
 */
const running = new WeakMap<object, number>();

export async function runCallback<T>(
  owner: object,
  callback: (value: T) => void | Promise<void>,
  value: T,
): Promise<void> {
  running.set(owner, (running.get(owner) ?? 0) + 1);
  try {
    await callback(value);
  } finally {
    running.set(owner, (running.get(owner) ?? 1) - 1);
  }
}

export const isInCallback = (owner: object): boolean => (running.get(owner) ?? 0) > 0;

export const outsideCallback = <T>(work: () => T): T => work();
