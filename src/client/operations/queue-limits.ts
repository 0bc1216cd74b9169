/** Changes a queue's settings, and counts the messages that its stricter limits remove at once. */

import { printable } from '../../base/printable.ts';
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { keepLimitsOf } from '../../model/queues/kept-jobs.ts';
import type { QueueSettings } from '../../model/queues/queue.ts';
import type { Client } from '../client.ts';
import type { CallOptions } from '../network/call.ts';
import { type MatchCount, NO_MATCHES } from '../queue/match-count.ts';
import type { QueueDescription } from '../queue/queue-admin.ts';
import { type QueueSettingsChange, queueSettingsOf } from '../settings.ts';
import { type Run, tryImpact } from './operation.ts';
import { boundNotes } from './queue-messages.ts';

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

export async function alterQueue(
  client: Client,
  name: string,
  change: QueueSettingsChange,
  run: Run,
): Promise<{ settings: QueueSettings; impact: Impact }> {
  const { queues } = client.admin();
  const given = queueSettingsOf(change);
  const impact = Object.keys(given).some((setting) => REMOVING_SETTINGS.includes(setting))
    ? await tryImpact(run, async (limits) => {
        const queue = await queues.describe(name, limits);
        const values = Object.entries(given).filter(([, value]) => value !== null);
        return impactOf(client, queue, { ...queue.settings, ...Object.fromEntries(values) }, limits);
      })
    : NO_IMPACT;
  return { settings: await queues.alter(name, change, { ...run.limits, dryRun: run.dryRun }), impact };
}

async function impactOf(
  client: Client,
  { name, ready, partitions, settings: before }: QueueDescription,
  after: QueueSettings,
  limits: CallOptions,
): Promise<Impact> {
  const { messages } = client.admin().queues;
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
