/** Waits for a condition in tests that run in real time. */
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';

export interface UntilOptions<T> {
  /** Default: any truthy value. */
  readonly accept?: (value: T) => unknown;
  /** Treats an exception from `read` as "not yet". Default: it ends the wait. */
  readonly retryErrors?: boolean;
  /** Default: 60,000, which leaves room for a busy machine. */
  readonly timeoutMs?: number;
}

type Read<T> = () => T | Promise<T>;
type Described<T> = [what: string, read: Read<T>, options?: UntilOptions<T> | undefined];
type Undescribed<T> = [read: Read<T>, options?: UntilOptions<T> | undefined];

const PAUSE_MS_MAX = 100;

/**
 * Polls `read` and returns the first accepted value. On timeout, the error names the last value and `what`, which
 * defaults to the source text of `read`.
 */
export function until<T>(...given: Described<T>): Promise<NonNullable<T>>;
export function until<T>(...given: Undescribed<T>): Promise<NonNullable<T>>;
export async function until<T>(...given: Described<T> | Undescribed<T>): Promise<NonNullable<T>> {
  const [what, read, options] = (typeof given[0] === 'string' ? given : [String(given[0]), ...given]) as Described<T>;
  const { accept = Boolean, retryErrors = false, timeoutMs = 60_000 } = options ?? {};
  const deadline = performance.now() + timeoutMs;
  for (let pauseMs = 2; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
    // Only a poll that began after the deadline fails the wait, so a stalled process gets one more look.
    const isLast = performance.now() > deadline;
    let last: unknown;
    try {
      last = await read();
      if (accept(last as T)) return last as NonNullable<T>;
    } catch (error) {
      if (!retryErrors) throw error;
      last = error;
    }
    if (isLast)
      throw new Error(
        `timed out after ${timeoutMs} ms waiting for ${what}; last value: ${inspect(last, { depth: 6 })}`,
      );
    await sleep(pauseMs);
  }
}
