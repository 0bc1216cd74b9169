/** Follows the source's record deletions. A fetch reports them only if it also returns records. */
import { type Mirror, mirrorKeys, readMirrorDocument } from '../../../src/model/mirror/documents.ts';
import { trimsAfterCut } from '../../../src/model/mirror/state.ts';
import type { Task } from '../../messaging/task.ts';
import { type MirrorHost, sourceError } from '../host.ts';
import type { Source, SourceTopic } from '../kafka/source.ts';
import { trimTo } from '../local-log.ts';
import type { StateCopy } from '../state/copy.ts';
import type { Lags } from './lag.ts';

/** A partition that lags is left to its fetcher, unless it waits for a cut, and one that has stopped keeps its records. */
export function* followLogStarts(
  host: MirrorHost,
  source: Source,
  { mirror, lags, state }: { readonly mirror: Mirror; readonly lags: Lags; readonly state: StateCopy },
  described: ReadonlyMap<string, SourceTopic>,
  isFinal: boolean,
): Task<object> {
  const { documents } = host.metadata;
  const current = host.topicsOf(mirror).flatMap(({ id, name, partitions, mirror: link }) =>
    partitions.flatMap((log, index) => {
      const { isFresh, begin, end, sourceEnd } = lags.of(log);
      const place = described.get(name)?.partitions[index];
      const waits = trimsAfterCut(documents, host.metadata.topic(id));
      if (link?.state !== 'copying' || !place || !isFresh || end === null || begin >= end) return [];
      if (waits ? end > (sourceEnd ?? 0) : end !== sourceEnd) return [];
      return readMirrorDocument(documents, mirrorKeys.stop(mirror.id, id, index))
        ? []
        : { log, place, begin, end, waits };
    }),
  );
  const starts = yield* source.offsets(
    current.map(({ place }) => place),
    'begin',
  );
  const trims = current.flatMap(({ log, begin, end, waits }, index) => {
    const start = starts[index];
    if (typeof start !== 'number' || start <= begin || start > end) return [];
    if (!waits || isFinal) return { log, start };
    const lag = lags.of(log);
    if (lag.seenStart === undefined || lag.seenStart.offset <= begin)
      lag.seenStart = { offset: start, at: host.context.now() };
    return lag.seenStart.at < (state.at ?? 0) ? { log, start: lag.seenStart.offset } : [];
  });
  yield* host.map(trims, ({ log, start }) => trimTo(host, log, mirror.id, start));
  const failure = starts.find((start) => typeof start === 'string');
  if (failure !== undefined) throw sourceError(`cannot read the source's start offsets: ${failure}`);
  return {};
}
