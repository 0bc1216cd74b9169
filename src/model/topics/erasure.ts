/** Decides which records are erased from the middle of a log, and when. See docs/contributing/retention.md. */
import { type Fault, fault } from '../faults.ts';
import type { ShardMetadata } from '../metadata/shared-metadata.ts';
import { RESULT_PARTITIONS, resultsTopicOf } from '../queues/job.ts';
import { deadLetterTopicOf, definitionOf, retryTopicOf } from '../queues/named-queue.ts';
import { ERASE_WITHIN_MS_MIN, TOPIC_DEFAULTS, type Topic, type TopicSettings, usesRemoteStore } from './topic.ts';

/** No copy needs more than five rounds to leave the disk. The sixth is for the work itself. */
const ROUNDS_PER_BOUND = 6;
export const ROUND_MS_MIN = ERASE_WITHIN_MS_MIN / ROUNDS_PER_BOUND;
const ROUND_MS_MAX = 3_600_000;

export const roundMsOf = (boundMs: number): number =>
  Math.min(ROUND_MS_MAX, Math.max(ROUND_MS_MIN, Math.floor(boundMs / ROUNDS_PER_BOUND)));

/** Rounds start at checks that are {@link ROUND_MS_MIN} apart. This is true at the last check that is in time. */
export const isRoundDue = (sinceMs: number, boundMs: number): boolean => sinceMs + ROUND_MS_MIN > roundMsOf(boundMs);

/** The queues that decide whether a record is finished. */
export interface Holders {
  /** Nothing is finished unless this queue consumes the records. Null stands for any native queue. */
  readonly queue: string | null;
  /** Whether other queues and consumer groups keep records too. */
  readonly includesOthers: boolean;
  /** The records are reports, which are finished when their job is. */
  readonly ofReports?: true;
}

export interface ErasurePolicy {
  /** The user's bound. Without one, only finished records are erased, and the active segment is left alone. */
  readonly withinMs: number | undefined;
  /** Null if only deleted records are erased. */
  readonly holders: Holders | null;
  /** A finished record stays until its segment has this age. */
  readonly finishedMs: number;
  /** A record is erased at this age, unless retention waits for it; -1 is unlimited. */
  readonly retentionMs: number;
}

type Named = Pick<Topic, 'name' | 'settings'>;

const DERIVED = /\.(retry|results|dlq)$/;
const sourceNameOf = (name: string): string => name.replace(DERIVED, '');
export const derivedNamesOf = (name: string): string[] => [
  retryTopicOf(name),
  resultsTopicOf(name),
  deadLetterTopicOf(name),
];

const isRewritable = (settings: TopicSettings): boolean =>
  settings.cleanup === 'delete' && settings.engine === 'local' && !usesRemoteStore(settings);

/** Whether a change of another topic or of a queue can give the topic a policy. */
export const mayBeErased = ({ name, settings }: Named): boolean =>
  settings.eraseWithinMs !== undefined ||
  DERIVED.test(name) ||
  (settings.keyIndex === true && settings.keepUnconsumed === true);

/** Whether erasure may have left gaps in the topic. This needs no queue definition, which a mirror's copy lacks. */
export const mayHaveGaps = (metadata: Pick<ShardMetadata, 'topic'>, topic: Named): boolean =>
  eraseWithinMsOf(metadata, topic) !== undefined || (topic.settings.keyIndex === true && mayBeErased(topic));

/** The topic's own bound, or that of the topic from whose name it is derived, whichever is shorter. */
export function eraseWithinMsOf(metadata: Pick<ShardMetadata, 'topic'>, topic: Named | undefined): number | undefined {
  return topic && shortestBound([topic, metadata.topic(sourceNameOf(topic.name))]);
}

export function shortestBound(topics: Iterable<Named | undefined>): number | undefined {
  let shortest = Number.POSITIVE_INFINITY;
  for (const topic of topics) shortest = Math.min(shortest, topic?.settings.eraseWithinMs ?? shortest);
  return Number.isFinite(shortest) ? shortest : undefined;
}

/** Null if only ordinary retention applies to the partition. */
export function erasurePolicyOf(metadata: ShardMetadata, topic: Topic, partition: number): ErasurePolicy | null {
  const { name, settings } = topic;
  const { retentionMs, keepUnconsumed = false } = settings;
  const source = sourceNameOf(name);
  const withinMs = eraseWithinMsOf(metadata, topic);
  const isJobs = definitionOf(metadata.documents, source).settings.jobs === true;
  if (!isRewritable(settings)) return null;
  const policy = (holders: Holders, defaultMs: number, expires = !keepUnconsumed): ErasurePolicy | null => {
    if (withinMs !== undefined) return { withinMs, holders, finishedMs: 0, retentionMs: expires ? retentionMs : -1 };
    return isJobs && defaultMs >= 0 ? { withinMs, holders, finishedMs: defaultMs, retentionMs: -1 } : null;
  };
  const jobs = { queue: isJobs ? source : null, includesOthers: true };
  if (name === source) return policy(jobs, retentionMs);
  // The broker has created these topics without a limit, so that they keep the unfinished records.
  if (name === retryTopicOf(source)) return policy(jobs, retentionMs < 0 ? TOPIC_DEFAULTS.retentionMs : retentionMs);
  if (isJobs && name === resultsTopicOf(source) && partition === RESULT_PARTITIONS.reports)
    return policy({ queue: source, includesOthers: false, ofReports: true }, keepUnconsumed ? -1 : retentionMs, false);
  // A user's queue that has taken the name of the built-in one does not decide which results are kept.
  const isTaken = name === resultsTopicOf(source) && definitionOf(metadata.documents, name).kind !== 'unused';
  return policy(
    { queue: isTaken ? '' : name, includesOthers: keepUnconsumed },
    retentionMs < 0 ? TOPIC_DEFAULTS.retentionMs : -1,
  );
}

/** Refuses a change after which `eraseWithinMs` would cover a topic that cannot honour it. */
export function checkErasure(find: (name: string) => Topic | undefined, changed: Named): Fault | null {
  const topic = (name: string): Named | undefined => (name === changed.name ? changed : find(name));
  const derived = derivedNamesOf(changed.name).map(topic);
  for (const one of [changed, ...derived]) {
    if (one === undefined || isRewritable(one.settings)) continue;
    const owner = [one, topic(sourceNameOf(one.name))].find((some) => some?.settings.eraseWithinMs !== undefined);
    if (owner === undefined) continue;
    const needed = 'engine "local", cleanup "delete", and neither tiered nor archive';
    return fault('INVALID_SETTING', `eraseWithinMs of ${owner.name} needs topic ${one.name} to have ${needed}`);
  }
  return null;
}
