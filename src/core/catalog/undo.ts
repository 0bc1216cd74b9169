/** Decides the catalog records that store and give up the entries of what can be undone. */
import { failed, ok, type Result } from '../../model/faults.ts';
import { supports } from '../../model/features.ts';
import { MIB } from '../../model/limits.ts';
import type { DocumentWrite } from '../../model/metadata/documents.ts';
import {
  GIVEN_UP_DOCUMENTS,
  type GivenUp,
  givenUpEntries,
  inOrderOfLoss,
  type QueueShare,
  type QueueUndo,
  UNDO_DOCUMENTS,
  UNDO_ENTRIES_MAX,
  type UndoEntry,
  undoEntries,
  undoEntry,
} from '../../model/operations/undo.ts';
import type { Catalog } from './catalog.ts';
import type { CatalogRecord } from './record.ts';

/** Half of the entries' pool, so that the pool never refuses an entry that fits a document. */
const ENTRIES_CHARS_MAX = 4 * MIB;
/** How many entries stay listed after they were given up. */
const GIVEN_UP_MAX = 100;

export type UndoStep =
  /** Stores an entry. A repeat leaves the stored one as it is. */
  | { readonly action: 'keep'; readonly entry: UndoEntry }
  /** Replaces an entry, and fails with UNKNOWN_UNDO if it has been given up. */
  | { readonly action: 'update'; readonly entry: UndoEntry }
  /** Adds to a queue coordinator's share of an entry. A missing entry is `entry`, or else the step fails with UNKNOWN_UNDO. */
  | {
      readonly action: 'share';
      readonly id: string;
      readonly entry?: QueueUndo;
      readonly coordinator: number;
      readonly share: QueueShare;
    }
  /** Deletes the entry of a queue's undo that has asked this many coordinators. It fails if another has joined since. */
  | { readonly action: 'finish'; readonly id: string; readonly shares: number }
  /**
   * Gives entries up, and ignores unknown ids. Only `force` removes one that is being applied. With a `reason`, they stay
   * listed as given up. Without one, that listing ends too.
   */
  | { readonly action: 'forget'; readonly ids: readonly string[]; readonly force?: boolean; readonly reason?: string };

export function decideUndoStep(catalog: Catalog, step: UndoStep): Result<CatalogRecord[]> {
  const { documents } = catalog.shared;
  if (step.action === 'forget') {
    const ids = step.ids.filter((id) => step.force || !undoEntry(documents, id)?.isApplying);
    const listed = step.reason === undefined ? ids.filter((id) => documents.get(GIVEN_UP_DOCUMENTS, id)) : [];
    return ok([...giveUp(catalog, ids, step.reason), ...writeGivenUp(catalog, listed.map(deletionOf))]);
  }
  if (step.action === 'finish') {
    const entry = undoEntry(documents, step.id);
    return entry?.kind === 'queue' && Object.keys(entry.shares).length > step.shares
      ? failed('UNAVAILABLE', 'the command was still under way; repeat the undo')
      : ok(giveUp(catalog, [step.id]));
  }
  if (step.action === 'share') return decideShare(catalog, step);
  const isStored = undoEntry(documents, step.entry.id) !== undefined;
  if (step.action === 'keep') return isStored ? ok([]) : keepForUndo(catalog, step.entry);
  return isStored ? keepForUndo(catalog, step.entry) : failed('UNKNOWN_UNDO', `${step.entry.id} is no longer kept`);
}

function decideShare(
  catalog: Catalog,
  { id, entry, coordinator, share }: UndoStep & { action: 'share' },
): Result<CatalogRecord[]> {
  const stored = undoEntry(catalog.shared.documents, id);
  const before = stored ?? entry;
  if (before?.kind !== 'queue') return failed('UNKNOWN_UNDO', `${id} is no longer kept`);
  const own = before.shares[coordinator];
  const union = <T>(known: readonly T[] = [], added: readonly T[]): T[] => [...new Set([...known, ...added])];
  const names = { queues: union(own?.queues, share.queues), topics: union(own?.topics, share.topics) };
  const shares = { ...before.shares, [coordinator]: { ...own, ...share, ...names } };
  const sum = (field: 'messages' | 'bytes'): number =>
    Object.values(shares).reduce((total, one) => total + (one[field] ?? 0), 0);
  const after = { ...before, shares, messages: sum('messages'), bytes: sum('bytes') };
  return JSON.stringify(after) === JSON.stringify(stored) ? ok([]) : keepForUndo(catalog, after);
}

/**
 * The records that store an entry, and that give up the entries beyond the bounds. A decision may have
 * only one record of the namespace, so do not combine them with those of {@link giveUp}.
 */
export function keepForUndo(catalog: Catalog, entry: UndoEntry): Result<CatalogRecord[]> {
  const { documents } = catalog.shared;
  const json = JSON.stringify(entry);
  const ids = beyondBounds(catalog, entry.id, json.length);
  const stored = documents.decide(UNDO_DOCUMENTS, [...ids.map(deletionOf), { key: entry.id, json }]);
  if (!stored.ok) return stored;
  return ok([stored.value, ...listGivenUp(catalog, ids, 'there were too many entries'), ...releasesOf(catalog, ids)]);
}

/**
 * The records that delete entries, and release what the catalog keeps for them.
 * @param reason why the broker gives them up before their time.
 */
export function giveUp(catalog: Catalog, ids: readonly string[], reason?: string): CatalogRecord[] {
  const { documents } = catalog.shared;
  const stored = [...new Set(ids)].filter((id) => undoEntry(documents, id) !== undefined);
  const deleted = documents.decide(UNDO_DOCUMENTS, stored.map(deletionOf));
  if (stored.length === 0 || !deleted.ok) return [];
  return [deleted.value, ...(reason ? listGivenUp(catalog, stored, reason) : []), ...releasesOf(catalog, stored)];
}

function listGivenUp(catalog: Catalog, ids: readonly string[], reason: string): CatalogRecord[] {
  const { documents, cluster } = catalog.shared;
  if (ids.length === 0 || !supports(cluster, 'safeDefaults')) return [];
  const added = ids.map((id): GivenUp => {
    const { action, subject, at, user, messages, bytes } = undoEntry(documents, id) as UndoEntry;
    return { id, action, subject, at, ...(user !== undefined && { user }), messages, bytes, reason };
  });
  const all = [...givenUpEntries(documents), ...added];
  const excess = [...inOrderOfLoss(all, () => 1)].slice(0, Math.max(0, all.length - GIVEN_UP_MAX));
  const written = added
    .filter((one) => !excess.includes(one))
    .map((one) => ({ key: one.id, json: JSON.stringify(one) }));
  return writeGivenUp(catalog, [
    ...written,
    ...excess.filter((one) => !added.includes(one)).map(({ id }) => deletionOf(id)),
  ]);
}

function writeGivenUp({ shared: { documents } }: Catalog, writes: readonly DocumentWrite[]): CatalogRecord[] {
  const record = documents.decide(GIVEN_UP_DOCUMENTS, writes);
  return writes.length > 0 && record.ok ? [record.value] : [];
}

const deletionOf = (key: string): DocumentWrite => ({ key, json: null });

function releasesOf(catalog: Catalog, ids: readonly string[]): CatalogRecord[] {
  return ids.flatMap((id): CatalogRecord[] => {
    const entry = undoEntry(catalog.shared.documents, id);
    return entry?.kind === 'topic' && catalog.storedTopic(entry.topic)?.kept === id
      ? [{ type: 'topicGone', id: entry.topic }]
      : [];
  });
}

/** The entries that have to go before one of this size is stored. */
function beyondBounds({ shared: { documents } }: Catalog, id: string, chars: number): string[] {
  const entries = undoEntries(documents);
  const charsOf = (key: string): number => documents.get(UNDO_DOCUMENTS, key)?.json.length ?? 0;
  let count = entries.size + (entries.has(id) ? 0 : 1);
  let size = documents.charsOfPool('undo') + chars - charsOf(id);
  const isBeyond = (): boolean => count > UNDO_ENTRIES_MAX || size > ENTRIES_CHARS_MAX;
  if (!isBeyond()) return [];
  const given: string[] = [];
  for (const oldest of inOrderOfLoss(entries.values(), (entry) => Number(entry.id !== id))) {
    if (!isBeyond()) break;
    given.push(oldest.id);
    count--;
    size -= charsOf(oldest.id);
  }
  return given;
}
