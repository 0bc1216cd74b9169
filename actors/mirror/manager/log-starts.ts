/**
 * Follows the source's record deletions. The source deletes records that its consumers have finished, while the offsets
 * and the state that a promotion would use may be older. So a deletion waits until those are from after it.
 */
import { type Mirror, mirrorKeys, readMirrorDocument } from '../../../src/model/mirror/documents.ts';
import type { Topic } from '../../../src/model/topic.ts';
import type { Task } from '../../messaging/task.ts';
import type { OffsetsCopy } from '../consistency/offsets.ts';
import { type MirrorHost, sourceError } from '../host.ts';
import type { Source, SourceTopic } from '../kafka/source.ts';
import { trimTo } from '../local-log.ts';
import type { StateCopy } from '../state/copy.ts';
import type { Lags } from './lag.ts';

/** A topic that stays stopped must not fill the disk with the records of the others. */
const WAIT_MS_MAX = 86_400_000;

interface Copies {
  readonly mirror: Mirror;
  readonly lags: Lags;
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
    const stateAt = settings.keepUnconsumed ? oldest : (held.get(id) ?? latestAt);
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
): Task<object> {
  const { mirror, lags } = copies;
  const current = host.topicsOf(mirror).flatMap((topic) =>
    topic.partitions.flatMap((log, index) => {
      const { isFresh, begin, end, sourceEnd } = lags.of(log);
      const place = described.get(topic.name)?.partitions[index];
      if (topic.mirror?.state !== 'copying' || !place || !isFresh || end === null) return [];
      const isStopped = readMirrorDocument(host.metadata.documents, mirrorKeys.stop(mirror.id, topic.id, index));
      return isStopped || begin >= end || end > (sourceEnd ?? 0) ? [] : { topic, log, place, begin, end };
    }),
  );
  const starts = yield* source.offsets(
    current.map(({ place }) => place),
    'begin',
  );
  const now = host.context.now();
  const settledAt = settledTimes(copies, now);
  const atOnce = new Set(planned.map(({ id }) => id));
  const trims = current.flatMap(({ topic, log, begin, end }, index) => {
    const start = starts[index];
    if (typeof start !== 'number' || start <= begin || start > end) return [];
    if (atOnce.has(topic.id)) return { log, start };
    const lag = lags.of(log);
    const seen = lag.seenStart;
    const isWaiting = seen !== undefined && seen.offset > begin && seen.offset <= start;
    const isDue = isWaiting && seen.at < settledAt(topic);
    if (!isWaiting || isDue) lag.seenStart = { offset: start, at: now };
    return isDue ? { log, start: seen.offset } : [];
  });
  yield* host.map(trims, ({ log, start }) => trimTo(host, log, mirror.id, start));
  const failure = starts.find((start) => typeof start === 'string');
  if (failure !== undefined) throw sourceError(`cannot read the source's start offsets: ${failure}`);
  return {};
}
