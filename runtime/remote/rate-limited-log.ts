/** Logs each distinct warning at most once per interval, because a misconfigured peer retries many times a second. */
import type { Clock, Logger } from '../ports.ts';

const INTERVAL_MS = 30_000;
const DISTINCT_MAX = 100;

export type Warn = (fields: Readonly<Record<string, unknown>>, message: string) => void;

export function rateLimitedWarn(logger: Logger, clock: Clock): Warn {
  const logged = new Set<string>();
  let since = clock.monotonic();
  return (fields, message) => {
    if (clock.monotonic() - since > INTERVAL_MS) {
      logged.clear();
      since = clock.monotonic();
    }
    const key = message + JSON.stringify(fields);
    if (logged.has(key) || logged.size >= DISTINCT_MAX) return;
    logged.add(key);
    logger.warn(fields, message);
  };
}
