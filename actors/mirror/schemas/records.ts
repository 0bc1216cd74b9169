/**
 * Copies the schemas that fetched records use, before the records are stored.
 *
 * A payload has no mark that tells a schema id from other binary data. Ids far above the last one are therefore ignored,
 * and the search ends after three ids that the source does not know.
 */
import {
  type CopiedSubject,
  holdOf,
  type Mirror,
  mirrorDocumentsUnder,
  mirrorKeys,
} from '../../../src/model/mirror/documents.ts';
import type { Task } from '../../messaging/task.ts';
import { MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { SchemaCopy } from './copy.ts';
import { lastIdOf, localSchemas } from './local.ts';

/** Registries count their ids up, so a payload with a far higher one only happens to start with a zero byte. */
const IDS_AHEAD_MAX = 50_000;
/** Binary numbers look like ids too. The search ends after this many that the source does not know. */
const MISSES_MAX = 3;

/** Longer than any search or request takes. */
const WAIT_MS = 60_000;

/** Spares each fetcher a search of the mirror's documents for every response. */
const copiedIds = new WeakMap<Mirror, Set<number>>();

/** A schema that was registered here may have the same id, and does not count. */
function isCopied(host: MirrorHost, mirror: Mirror, id: number): boolean {
  if (localSchemas(host, 'schema', id) === undefined) return false;
  if (copiedIds.get(mirror)?.has(id)) return true;
  const subjects = mirrorDocumentsUnder(host.metadata.documents, mirrorKeys.subject(mirror.id));
  const ids = new Set(
    subjects.flatMap(({ json }) => (JSON.parse(json) as CopiedSubject).versions.map((one) => one.id)),
  );
  copiedIds.set(mirror, ids);
  return ids.has(id);
}

function* outcomeOf<T>(spawned: (ms: number) => Task<{ outcome: T | MirrorError } | undefined>): Task<T | MirrorError> {
  const finished = yield* spawned(WAIT_MS);
  return finished === undefined ? sourceError('the schemas of the records are still being copied') : finished.outcome;
}

/**
 * Starts to copy the schemas of several runs of batches. The returned task gives the reason why one run cannot be stored
 * yet, or null. Only the runs with an id that is unknown here wait for the source's registry.
 */
export function copySchemasOf(
  host: MirrorHost,
  mirror: Mirror,
  runs: readonly Uint8Array[],
): (run: number) => Task<MirrorError | null> {
  const lastId = lastIdOf(host);
  const isNeeded = mirror.schemasUrl !== null && runs.some(({ length }) => length > 0);
  const search = isNeeded && { runs: runs.map((bytes) => new Uint8Array(bytes)), idMax: lastId + IDS_AHEAD_MAX };
  const searching = search && host.spawn(host.callPool<number[][]>('findSchemaIds', search));
  const isUnknown = (id: number): boolean => !isCopied(host, mirror, id);
  const nearestFirst = (one: number, other: number): number => Math.abs(one - lastId) - Math.abs(other - lastId);
  let copying: ReturnType<typeof host.spawn<void>> | undefined;
  return function* (run) {
    const used = searching ? yield* outcomeOf(searching) : [];
    if (used instanceof MirrorError) return used;
    if (!used[run]?.some(isUnknown)) return null;
    copying ??= host.spawn(copyIds(host, mirror, [...new Set(used.flat())].filter(isUnknown).sort(nearestFirst)));
    const failure = yield* outcomeOf(copying);
    return failure instanceof MirrorError && used[run].some(isUnknown) ? failure : null;
  };
}

function* copyIds(host: MirrorHost, mirror: Mirror, ids: readonly number[]): Task {
  const copy = SchemaCopy.of(host, mirror);
  if (copy === null) return;
  if (holdOf(host.metadata.documents, mirror.id)) throw sourceError('the mirror is held');
  const seen = new Set<string>();
  function* copyWithReferences(schemas: SchemaCopy, subject: string): Task {
    if (seen.has(subject)) return;
    seen.add(subject);
    yield* schemas.copySubject(subject);
    for (const referenced of schemas.referencesOf(subject)) yield* copyWithReferences(schemas, referenced);
  }
  let misses = 0;
  for (const id of ids) {
    if (isCopied(host, mirror, id)) continue;
    const subjects = yield* copy.source.subjectsWith(id);
    for (const subject of subjects) yield* copyWithReferences(copy, subject);
    if (subjects.length === 0 && ++misses === MISSES_MAX) return;
  }
}
