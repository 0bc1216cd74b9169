/** Waits for conditions in a real cluster. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Admin } from '../../src/client/index.ts';

/** Polls until `accept` holds, and returns the accepted value. */
export async function eventually<T>(get: () => Promise<T>, accept: (value: T) => unknown): Promise<T> {
  for (const deadline = Date.now() + 60_000; ; await sleep(100)) {
    const value = await get();
    if (accept(value)) return value;
    if (Date.now() > deadline) throw new Error(`timed out waiting for ${accept}; last value: ${JSON.stringify(value)}`);
  }
}

/** Resolves once nothing is moving and every replica is in sync. */
export const settled = (admin: Admin) =>
  eventually(
    () => admin.describeCluster(),
    ({ groups, moves }) => moves.length === 0 && groups.every(({ health }) => health === 'healthy'),
  );
