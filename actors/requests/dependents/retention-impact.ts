/** Counts what a change of topic settings deletes, and for whom. */

import { appendTo } from '../../../src/base/collections.ts';
import { isReadOnly } from '../../../src/model/mirror/link.ts';
import {
  type Backlogs,
  type Dependent,
  droppedFor,
  handlesMessages,
  NAMED_MAX,
  NO_ANSWER,
  type OffsetSpan,
} from '../../../src/model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../../src/model/operations/impact.ts';
import { consumerText, messagesText } from '../../../src/model/operations/impact-text.ts';
import { deadLettersIn } from '../../../src/model/topics/holders.ts';
import { isCompacted, type Topic, type TopicSettings, waitsFor } from '../../../src/model/topics/topic.ts';
import { picked } from '../../../src/model/topics/topic-defaults.ts';
import { topicLosses } from '../../../src/model/topics/topic-losses.ts';
import type { Task } from '../../messaging/task.ts';
import { type RequestContext, together } from '../request-context.ts';
import { withTierExpiry } from './remote-expiry.ts';
import { lengthOf, type Measured, type Survey } from './survey.ts';

/** A topic as it is, and the settings that it would have. */
export type TopicChange = readonly [topic: Topic, after: TopicSettings];

export function impactOf(survey: Survey, deleted: number): Impact {
  const { dependents, notes } = survey.result();
  const isComplete = !notes.some((note) => note.includes(NO_ANSWER));
  // With an answer missing, a count of 0 may be wrong.
  const known = dependents.filter((one) => isComplete || one.unconsumed > 0 || !handlesMessages(one));
  return { deleted, effects: known.map(droppedFor), notes };
}

/** Counts the records that would go at once. The notes say what would go later, or cannot be counted. */
export function* ofRetention(context: RequestContext, survey: Survey, changes: readonly TopicChange[]): Task<Impact> {
  // A mirrored log starts where its source does.
  const lowered = new Map(
    changes.filter(([topic, after]) => !isReadOnly(topic.mirror) && topicLosses(topic.settings, after).length > 0),
  );
  if (lowered.size === 0) return NO_IMPACT;
  noteLosses(survey, lowered);
  yield* noteErasure(survey, lowered);
  const topics = [...lowered.keys()];
  const settingsById = new Map([...lowered].map(([{ id }, settings]) => [id, settings]));
  const local = yield* survey.measure(topics, (topic) => lowered.get(topic) as TopicSettings);
  const partitions = local.some(({ expiry }) => expiry?.isRemoteUnknown)
    ? yield* together(local.map((part) => withTierExpiry(context, part, settingsById.get(part.topic) as TopicSettings)))
    : local;
  // A protected queue is also safe from a change that would take its messages later.
  const exposed = topics.filter(
    (one) => survey.mayFeedProtected(one) && exposes(one, lowered.get(one) as TopicSettings),
  );
  const atRisk = partitions.filter((part) => exposed.some(({ id }) => id === part.topic));
  if (lengthOf(atRisk) > 0) yield* survey.consumers(exposed, atRisk, true);
  const topicsWith = (spans: readonly OffsetSpan[]): Topic[] => {
    const ids = new Set(spans.map(({ topic }) => topic));
    return topics.filter(({ id }) => ids.has(id));
  };

  const needed = new Map<number, number>();
  for (const consumers of ['all', 'work'] as const) {
    const keeping = topics.filter((topic) => waitsFor(lowered.get(topic) as TopicSettings) === consumers);
    const ids = new Set(keeping.map(({ id }) => id));
    const guarded = partitions.filter((part) => ids.has(part.topic) && spanToDelete(part).before > part.begin);
    for (const [log, offset] of yield* lowestNeeded(survey, topicsWith(guarded), guarded, consumers === 'work'))
      needed.set(log, Math.min(offset, needed.get(log) ?? offset));
    // Unless keepUnconsumed is true, the size limit waits for no consumer.
    for (const { log, expiry } of consumers === 'work' ? guarded : [])
      if (needed.has(log)) needed.set(log, Math.max(needed.get(log) ?? 0, expiry?.excessBefore ?? 0));
  }

  const spans = partitions.map((part) => spanToDelete(part, needed.get(part.log))).filter((s) => s.before > s.begin);
  const dependents = spans.length === 0 ? [] : yield* survey.consumers(topicsWith(spans), spans, false);
  for (const dependent of dependents) if (dependent.unconsumed > 0) survey.add(dependent);
  const later = partitions.map((part) => spanOverLimit(part, needed.get(part.log))).filter((s) => s.before > s.begin);
  if (later.length > 0) noteOverflow(survey, (yield* survey.backlogs(topicsWith(later), later, false)).dependents);
  if (partitions.some(({ expiry }) => expiry?.isRemoteUnknown))
    survey.note('Messages that only the remote store has may be deleted too, and are not counted.');
  const compacts = ([{ settings }, after]: TopicChange): boolean => isCompacted(after) && !isCompacted(settings);
  if (lengthOf(partitions) > 0 && [...lowered].some(compacts))
    survey.note('The messages that compaction will remove are not counted.');
  return impactOf(survey, lengthOf(spans));
}

/** Whether a change can delete unfinished messages. Retention by age waits for them, unless it waits for no consumer. */
function exposes({ settings }: Topic, after: TopicSettings): boolean {
  const harmless = picked(after, ['retentionMs', 'eraseWithinMs', 'archiveRetentionMs', 'archiveRetentionBytes']);
  const sizeLimit = waitsFor(after) === 'all' && { retentionBytes: after.retentionBytes };
  return waitsFor(after) === 'none' || topicLosses({ ...settings, ...harmless, ...sizeLimit }, after).length > 0;
}

/** Dead letters that have never been listed have no queue, and are all needed. */
function* lowestNeeded(
  survey: Survey,
  topics: readonly Topic[],
  spans: readonly OffsetSpan[],
  isWorkOnly: boolean,
): Task<Backlogs['lowest']> {
  if (spans.length === 0) return [];
  const { lowest, dependents } = yield* survey.backlogs(topics, spans, false, isWorkOnly);
  const unlisted = topics.filter((topic) => {
    const letters = deadLettersIn(survey.documents, topic.name);
    return (
      letters !== undefined && !dependents.some(({ kind, name }) => kind === letters.kind && name === letters.name)
    );
  });
  const whole = spans.filter(({ topic }) => unlisted.some(({ id }) => id === topic));
  return [...lowest, ...whole.map(({ log, begin }) => [log, begin] as const)];
}

/** `eraseWithinMs` erases finished messages only where a queue decides what is finished. */
function* noteErasure(survey: Survey, lowered: ReadonlyMap<Topic, TopicSettings>): Task {
  for (const [topic, { eraseWithinMs }] of lowered) {
    if (eraseWithinMs === topic.settings.eraseWithinMs) continue;
    const { dependents } = yield* survey.backlogs([topic], [], false);
    if (!dependents.some(({ kind }) => kind === 'queue' || kind === 'dead letters'))
      survey.note(
        `No queue reads ${topic.name}, so its messages are erased only once they have expired or were deleted. Shorten retentionMs to erase them sooner.`,
      );
  }
}

/** Retention deletes whole segments. `needed` is the lowest offset for which it waits. */
function spanToDelete({ expiry, ...span }: Measured, needed = Number.POSITIVE_INFINITY): OffsetSpan {
  const { segmentEnds = [], overflowBefore = 0 } = expiry ?? {};
  const expired = segmentEnds.findLast((end) => end <= needed) ?? 0;
  return { ...span, before: Math.max(span.begin, expired, needed < overflowBefore ? overflowBefore : 0) };
}

/** The records that exceed the limit of `drop-oldest`, but share a segment with newer ones. */
function spanOverLimit(part: Measured, needed: number | undefined): OffsetSpan {
  const span = spanToDelete(part, needed);
  return { ...span, begin: span.before, before: part.expiry?.overflowLater ?? 0 };
}

function noteOverflow(survey: Survey, dependents: readonly Dependent[]): void {
  for (const one of survey.shown(dependents.filter(({ unconsumed }) => unconsumed > 0)))
    survey.note(
      `For ${consumerText(one)}: about ${messagesText(one.unconsumed)} beyond unconsumedBytesMax, dropped once newer messages arrive.`,
    );
}

function noteLosses(survey: Survey, lowered: ReadonlyMap<Topic, TopicSettings>): void {
  const namesByLoss = new Map<string, string[]>();
  for (const [{ name, settings }, after] of lowered)
    for (const loss of topicLosses(settings, after)) appendTo(namesByLoss, loss, name);
  for (const [loss, names] of namesByLoss) {
    const isListed = names.length <= NAMED_MAX && names.every((name) => survey.mayDescribe('topic', name));
    const where = isListed ? names.sort().join(', ') : `${names.length} topic${names.length === 1 ? '' : 's'}`;
    survey.note(`In ${where}, the broker then deletes ${loss}.`);
  }
}
