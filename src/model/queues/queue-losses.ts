/** Says which messages a change of a queue's settings destroys. */

import { beyondBytes, type Limit, lowered, olderThan } from '../topics/topic-losses.ts';
import { showTime } from '../units.ts';
import type { QueueSettings } from './queue.ts';

export const beyondCount = (count: number): string => `messages beyond the newest ${count}`;

const drops = ({ overflow }: QueueSettings): boolean => overflow.startsWith('drop');
const QUEUE_LIMITS: readonly Limit<QueueSettings>[] = [
  [(one) => !(one.deadLetterExpired && one.deadLetterTopic) && one.messageTtlMs, olderThan],
  [(one) => drops(one) && one.lengthMax, beyondCount],
  [(one) => drops(one) && one.lengthBytesMax, beyondBytes],
  [(one) => one.keepCompletedMax, (count) => `completed jobs beyond the newest ${count}`],
  [(one) => one.keepCompletedMs, (ms) => `completed jobs older than ${showTime(ms)}`],
  [(one) => one.keepFailedMax, (count) => `failed jobs beyond the newest ${count}`],
  [(one) => one.keepFailedMs, (ms) => `failed jobs older than ${showTime(ms)}`],
];

export const queueLosses = (before: QueueSettings, after: QueueSettings): string[] => [
  ...lowered(QUEUE_LIMITS, before, after),
  ...(after.filter !== '' && after.filter !== before.filter ? ['messages that do not match the filter'] : []),
];
