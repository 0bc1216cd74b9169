/**
 * Follows the source's record deletions. The source deletes records that its consumers have finished, while the offsets
 * and the state that a promotion would use may be older. So a deletion waits until those are from after it.
 */
import type { PartitionId } from '../../../src/model/ids.ts';
import { type Mirror, mirrorKeys, stopOf } from '../../../src/model/mirror/documents.ts';
import { type Topic, waitsFor } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import type { OffsetsCopy } from '../consistency/offsets.ts';
import { type MirrorHost, sourceError } from '../host.ts';
import { isSameTopic, type Source, type SourceTopic } from '../kafka/source.ts';
import { trimTo } from '../local-log.ts';
import type { StateCopy } from '../state/copy.ts';
import type { Lags } from './lag.ts';
import type { Shortenings } from './shortenings.ts';

/** A topic that stays stopped must not fill the disk with the records of the others. */
const WAIT_MS_MAX = 86_400_000;

interface Copies {
  readonly mirror: Mirror;
  readonly lags: Lags;
  readonly shortenings: Shortenings;
  readonly state: StateCopy;
  readonly offsets: OffsetsCopy;
}

/** Returns, for a topic, the time up to which the source's deletions may be applied. */
function settledTimes({ state, offsets }: Copies, now: number): (topic: Topic) => number {
  const offsetsAt = offsets.timesByTopic();
  const held = new Map(state.held.map(({ topic, at }) => [topic.id, at]));
  const { at: oldest, latestAt } = state;
  return ({ id, name, settings }) => {
    // The queues of such a topic may go back to the cut of another, which they also use.
    const stateAt = waitsFor(settings) !== 'none' ? oldest : (held.get(id) ?? latestAt);
    return Math.max(now - WAIT_MS_MAX, Math.min(offsetsAt(name), stateAt ?? Number.POSITIVE_INFINITY));
  };
}

/**
 * A partition that has stopped keeps its records.
 * @param planned the topics of a planned promotion, whose last offsets and state are about to be copied.
 */
export function* followLogStarts(
  host: MirrorHost,
  source: Source,
  copies: Copies,
  described: ReadonlyMap<string, SourceTopic>,
  planned: readonly Topic[] = [],
): Task<undefined> {
  const { mirror, lags, shortenings } = copies;
  const topics = host.topicsOf(mirror).filter((topic) => {
    const isSame = isSameTopic(described.get(topic.name)?.id ?? '', topic);
    return topic.mirror?.state === 'copying' && isSame && shortenings.isKnown(topic);
  });
  const current = topics.flatMap((topic) =>
    topic.partitions.flatMap((log, index) => {
      const { isFresh, begin, end, sourceEnd } = lags.of(log);
      const place = described.get(topic.name)?.partitions[index];
      if (!place || !isFresh || end === null) return [];
      const stopKey = mirrorKeys.stop(mirror.id, topic.id, index);
      const stop = stopOf(host.metadata.documents, mirror.id, topic.id, index)?.cause;
      const follows = stop === undefined && begin < end && end <= (sourceEnd ?? 0);
      const isAsked = follows || stop === 'overtaken' || topic.shortened !== undefined;
      return isAsked ? { topic, log, place, begin, end, stop, stopKey, follows } : [];
    }),
  );
  const starts = yield* source.offsets(
    current.map(({ place }) => place),
    'begin',
  );
  const known = new Map<PartitionId, number>();
  for (const [index, { log }] of current.entries())
    if (typeof starts[index] === 'number') known.set(log, starts[index]);
  const now = host.context.now();
  const settledAt = settledTimes(copies, now);
  const atOnce = new Set(planned.map(({ id }) => id));
  const due = current.flatMap(({ topic, log, begin, end, follows }) => {
    const [start, lag] = [known.get(log), lags.of(log)];
    if (start !== undefined && start <= begin) delete lag.seenStart;
    if (!follows || start === undefined || start <= begin || start > end) return [];
    if (atOnce.has(topic.id)) return { topic, log, start };
    const seen = lag.seenStart;
    const isWaiting = seen !== undefined && seen.offset > begin && seen.offset <= start;
    const isDue = isWaiting && seen.at < settledAt(topic);
    if (!isWaiting || isDue) lag.seenStart = { offset: start, at: now };
    return isDue ? { topic, log, start: seen.offset } : [];
  });
  const trims = due.filter(({ topic }) => !shortenings.isKeeping(topic));
  const raised = new Map(
    due.flatMap(({ topic, log, start }) => (shortenings.isKeeping(topic) ? [[log, start] as const] : [])),
  );
  yield* host.map(trims, ({ log, start }) => trimTo(host, log, mirror.id, start));
  yield* host.map(
    topics.filter(({ shortened }) => shortened !== undefined),
    (topic) =>
      shortenings.follow(
        mirror,
        topic,
        topic.partitions.map((log) => known.get(log)),
        raised,
      ),
  );
  // After an undo, the source has the records again that a stopped partition lacks.
  const resumed = current.filter(({ log, end, stop }) => stop === 'overtaken' && (known.get(log) ?? Infinity) <= end);
  if (resumed.length > 0) yield* host.write(resumed.map(({ stopKey }) => ({ key: stopKey, json: null })));
  const failure = starts.find((start) => typeof start === 'string');
  if (failure !== undefined) throw sourceError(`cannot read the source's start offsets: ${failure}`);
}
