/** Follows the source's record deletions. A fetch reports them only if it also returns records. */
import { type Mirror, mirrorKeys, readMirrorDocument } from '../../../src/model/mirror/documents.ts';
import type { Task } from '../../messaging/task.ts';
import { type MirrorHost, sourceError } from '../host.ts';
import type { Source, SourceTopic } from '../kafka/source.ts';
import { trimTo } from '../local-log.ts';
import type { Lags } from './lag.ts';

/** A partition that lags is left to its fetcher, and one that has stopped keeps its records. */
export function* followLogStarts(
  host: MirrorHost,
  source: Source,
  { mirror, lags }: { readonly mirror: Mirror; readonly lags: Lags },
  described: ReadonlyMap<string, SourceTopic>,
): Task<object> {
  const { documents } = host.metadata;
  const current = host.topicsOf(mirror).flatMap(({ id, name, partitions, mirror: link }) =>
    partitions.flatMap((log, index) => {
      const { isFresh, begin, end, sourceEnd } = lags.of(log);
      const place = described.get(name)?.partitions[index];
      if (link?.state !== 'copying' || !place || !isFresh || end === null || end !== sourceEnd || begin >= end)
        return [];
      return readMirrorDocument(documents, mirrorKeys.stop(mirror.id, id, index)) ? [] : { log, place, begin, end };
    }),
  );
  const starts = yield* source.offsets(
    current.map(({ place }) => place),
    'begin',
  );
  const trims = current.flatMap(({ log, begin, end }, index) => {
    const start = starts[index];
    return typeof start === 'number' && start > begin && start <= end ? { log, start } : [];
  });
  yield* host.map(trims, ({ log, start }) => trimTo(host, log, mirror.id, start));
  const failure = starts.find((start) => typeof start === 'string');
  if (failure !== undefined) throw sourceError(`cannot read the source's start offsets: ${failure}`);
  return {};
}
