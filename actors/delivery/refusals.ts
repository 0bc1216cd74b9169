/** Makes refused indirect access visible, since no client is there to receive an error. */
import type { Context } from '../../runtime/actor.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { INDIRECT_KINDS } from './counters.ts';

type Kind = (typeof INDIRECT_KINDS)[number];
type Reporter = Pick<Context, 'count' | 'log' | 'monotonic'>;

const WARN_INTERVAL_MS = 10_000;
const warnedAt = new WeakMap<Reporter, Partial<Record<Kind, number>>>();

/** Counts every refusal. Each actor logs one of a kind per interval. */
export function noteRefusal(context: Reporter, kind: Kind, name: string, { code, message }: Fault): void {
  context.count(`indirect_access_refused.${kind}`, 1);
  const times = warnedAt.get(context) ?? {};
  const now = context.monotonic();
  if (now < (times[kind] ?? Number.NEGATIVE_INFINITY) + WARN_INTERVAL_MS) return;
  warnedAt.set(context, { ...times, [kind]: now });
  context.log.warn({ kind, name, fault: code }, `indirect access refused: ${message}`);
}
