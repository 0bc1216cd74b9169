/** Counts the messages that stricter limits of a queue remove at once. */

import { printable } from '../../base/printable.ts';
import { impactUnknown } from '../../model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { keepLimitsOf } from '../../model/queues/kept-jobs.ts';
import type { QueueSettings } from '../../model/queues/queue.ts';
import { CallboardError } from '../errors.ts';
import type { CallOptions, DryRunOptions } from '../network/call.ts';
import { tryRead } from '../operation.ts';
import { boundNotes, type MatchCount, NO_MATCHES } from './match-count.ts';
import type { QueueMessages } from './queue-messages.ts';

interface Described {
  readonly name: string;
  readonly ready: number;
  readonly partitions: readonly unknown[];
  readonly settings: QueueSettings;
}

interface Queues {
  readonly messages: QueueMessages;
  describe(name: string, limits: CallOptions): Promise<Described>;
}

const LIMITS = [
  'messageTtlMs',
  'lengthMax',
  'lengthBytesMax',
  'keepCompletedMax',
  'keepCompletedMs',
  'keepFailedMax',
  'keepFailedMs',
] as const;
const REMOVING_SETTINGS: readonly string[] = [...LIMITS, 'overflow', 'filter'];

/** -1 is no limit. */
const isStricter = (before: number, after: number): boolean => after >= 0 && (before < 0 || after < before);
const dropsHead = ({ overflow }: QueueSettings): boolean => overflow === 'drop-head' || overflow === 'drop-unsent';

/** Both limits remove the oldest messages, so the stricter one decides. */
const withExcess = ({ count, countMax }: MatchCount, excess: number): MatchCount => ({
  count: Math.max(count, excess),
  countMax: Math.max(countMax, excess),
});

export async function impactOfLimits(
  queues: Queues,
  name: string,
  given: Partial<QueueSettings>,
  options: DryRunOptions,
): Promise<Impact> {
  if (!Object.keys(given).some((setting) => REMOVING_SETTINGS.includes(setting))) return NO_IMPACT;
  const impact = await tryRead(options, async (limits) => {
    const queue = await queues.describe(name, limits);
    return impactOf(queues.messages, queue, { ...queue.settings, ...given }, limits);
  });
  return impact instanceof CallboardError ? impactUnknown(impact) : impact;
}

async function impactOf(
  messages: QueueMessages,
  { name, ready, partitions, settings: before }: Described,
  after: QueueSettings,
  limits: CallOptions,
): Promise<Impact> {
  const beyondKeepLimits = async (state: 'completed' | 'cancelled' | 'failed'): Promise<MatchCount> => {
    const [old, next] = [keepLimitsOf(before, state), keepLimitsOf(after, state)];
    const count = (olderThanMs: number) => messages.count(name, state, { olderThanMs, ...limits });
    const aged = before.jobs && isStricter(old.ageMs, next.ageMs) ? await count(next.ageMs) : NO_MATCHES;
    return before.jobs && isStricter(old.count, next.count)
      ? withExcess(aged, (await count(0)).count - next.count)
      : aged;
  };
  const tightens = (limit: 'lengthMax' | 'lengthBytesMax'): boolean =>
    dropsHead(after) && isStricter(dropsHead(before) ? before[limit] : -1, after[limit]);

  // An indexed queue, which has no partitions, has fixed the expiry of each message on its arrival.
  const expired =
    partitions.length > 0 && isStricter(before.messageTtlMs, after.messageTtlMs)
      ? await messages.count(name, 'waiting', { olderThanMs: after.messageTtlMs, ...limits })
      : NO_MATCHES;
  const waiting = withExcess(expired, tightens('lengthMax') ? ready - after.lengthMax : 0);
  const [completed, cancelled, failed] = [
    await beyondKeepLimits('completed'),
    await beyondKeepLimits('cancelled'),
    await beyondKeepLimits('failed'),
  ];
  const dropped = waiting.count + failed.count;
  const becomeDeadLetters =
    after.deadLetterTopic !== '' && (waiting.count > expired.count || (expired.count > 0 && after.deadLetterExpired));
  const notes = [
    becomeDeadLetters && `The waiting messages among them become dead letters in ${after.deadLetterTopic}.`,
    tightens('lengthBytesMax') &&
      ready > 0 &&
      'The oldest messages beyond lengthBytesMax are dropped, and are not counted.',
    after.filter !== before.filter &&
      after.filter !== '' &&
      ready > 0 &&
      `Waiting messages that do not match ${printable(after.filter)} are skipped, and are not counted.`,
  ].filter((note) => note !== false);
  return {
    deleted: completed.count + cancelled.count,
    effects: dropped > 0 ? [{ kind: 'queue', name, dropped, repeated: 0 }] : [],
    notes: [...notes, ...boundNotes(waiting, completed, cancelled, failed)],
  };
}
