/** Waits for a condition in tests that run in real time. */
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';

export interface UntilOptions<T> {
  /** Default: any truthy value. */
  readonly accept?: (value: T) => unknown;
  /** Default: 60,000, which leaves room for a busy machine. */
  readonly timeoutMs?: number;
}

const PAUSE_MS_MAX = 100;

/** Polls `read` and returns the first accepted value. On timeout, the error names `what` and the last value. */
export async function until<T>(
  what: string,
  read: () => T | Promise<T>,
  { accept = Boolean, timeoutMs = 60_000 }: UntilOptions<T> = {},
): Promise<NonNullable<T>> {
  const deadline = performance.now() + timeoutMs;
  for (let pauseMs = 2; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
    const value = await read();
    if (accept(value)) return value as NonNullable<T>;
    if (performance.now() > deadline)
      throw new Error(
        `timed out after ${timeoutMs} ms waiting until ${what}; last value: ${inspect(value, { depth: 6 })}`,
      );
    await sleep(pauseMs);
  }
}
