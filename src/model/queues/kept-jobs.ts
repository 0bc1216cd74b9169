/**
 * Which finished jobs a queue still shows. Each partition of a results or dead-letter topic has an outcome queue: a
 * built-in partition queue, named like the topic, whose unfinished offsets are the records that are kept.
 */

import type { Documents } from '../metadata/documents.ts';
import { type JobOutcome, RESULT_PARTITIONS, resultsTopicOf } from './job.ts';
import { deadLetterTopicOf, definitionOf } from './named-queue.ts';
import type { QueueRef, QueueSettings } from './queue.ts';

/** -1 disables a limit. */
export interface KeepLimits {
  readonly count: number;
  readonly ageMs: number;
}

export const KEEP_NAMES = ['keepCompletedMax', 'keepCompletedMs', 'keepFailedMax', 'keepFailedMs'] as const;

/** The name of a limit on finished jobs that the settings use. */
export const keepSettingIn = (settings: Partial<QueueSettings> | undefined): string | undefined =>
  KEEP_NAMES.find((name) => (settings?.[name] ?? -1) >= 0);

export const keepLimitsOf = (settings: Partial<QueueSettings>, state: JobOutcome['state']): KeepLimits =>
  state === 'failed'
    ? { count: settings.keepFailedMax ?? -1, ageMs: settings.keepFailedMs ?? -1 }
    : { count: settings.keepCompletedMax ?? -1, ageMs: settings.keepCompletedMs ?? -1 };

export const isLimited = ({ count, ageMs }: KeepLimits): boolean => count >= 0 || ageMs >= 0;

/** Whether a partition queue has the name of an outcome queue. A named queue may have taken that name. */
export const hasOutcomeName = (ref: QueueRef, topic: string | undefined): boolean =>
  'topic' in ref && ref.name === topic && /\.(dlq|results)$/.test(topic);

/** Whether it is the outcome queue of a results topic, whose records wait for no consumer. */
export const listsResults = (documents: Documents, ref: QueueRef, topic: string | undefined): boolean =>
  hasOutcomeName(ref, topic) &&
  ref.name.endsWith(resultsTopicOf('')) &&
  definitionOf(documents, ref.name).kind === 'unused';

/** The settings of the job queue whose finished jobs an outcome queue lists, and their state. Undefined for other queues. */
export function outcomesIn(
  documents: Documents,
  ref: QueueRef,
  topic: string | undefined,
): { readonly settings: Partial<QueueSettings>; readonly state: JobOutcome['state'] } | undefined {
  if (!('topic' in ref) || !hasOutcomeName(ref, topic)) return undefined;
  const { name, settings } = definitionOf(documents, ref.name.slice(0, ref.name.lastIndexOf('.')));
  if (!settings.jobs || definitionOf(documents, ref.name).kind !== 'unused') return undefined;
  if (topic === deadLetterTopicOf(name)) return { settings, state: 'failed' };
  const state = (['completed', 'cancelled'] as const).find((one) => RESULT_PARTITIONS[one] === ref.partition);
  return state && { settings, state };
}

/** The topics whose outcome queues the settings limit. */
export const limitedTopicsOf = (name: string, settings: Partial<QueueSettings>): string[] => [
  ...(isLimited(keepLimitsOf(settings, 'completed')) ? [resultsTopicOf(name)] : []),
  ...(isLimited(keepLimitsOf(settings, 'failed')) ? [deadLetterTopicOf(name)] : []),
];
