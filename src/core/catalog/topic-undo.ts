/**
 * The catalog's steps in the undo of a topic's deletion. If another topic has taken the name, its records are appended
 * to the kept one, first while it takes writes and then while it is frozen. It stays whole until one decision gives the
 * name back, so an undo that is interrupted, or whose entry is given up, loses nothing of it.
 *
 * The catalog first records where the copy begins in each partition. The records are then appended in a fixed order,
 * each batch only at an expected offset, so a repeated or concurrent undo finds its place from the logs' ends. For the
 * last round the newer topic is frozen, and refuses appends with a retryable fault. One change of the metadata then
 * deletes it and gives the kept topic the name. That change is refused unless the same freeze still holds, and a freeze
 * that nobody finishes ends after 10 s.
 */

import type { Allowance } from '../../model/access/access.ts';
import { type Fault, failed, fault, ok, type Result } from '../../model/faults.ts';
import { id, type TopicId } from '../../model/ids.ts';
import { writeRefusal } from '../../model/mirror/link.ts';
import { descendsFrom, mergeRefusal, RESTORE_ACTION } from '../../model/operations/restored-topics.ts';
import { type UndoEntry, undoEntries, undoEntry } from '../../model/operations/undo.ts';
import { eraseWithinMsOf } from '../../model/topics/erasure.ts';
import { nextVersion, startingAt } from '../../model/topics/mapping-starts.ts';
import type { Absorbed, Topic } from '../../model/topics/topic.ts';
import { checkAppChange } from './apps.ts';
import { archiveCuts } from './archives.ts';
import type { Catalog } from './catalog.ts';
import { type CatalogDecision, checkReturn } from './decide.ts';
import { withoutEntry } from './kept-topics.ts';
import { checkOwnedChange } from './owned-topics.ts';
import type { CatalogRecord } from './record.ts';

interface OfKept {
  /** The kept topic. */
  readonly topic: TopicId;
  readonly allowance?: Allowance | undefined;
}

export type TopicUndoStep =
  /** Changes nothing, and fails if the topic could not return now. */
  | ({ readonly action: 'check' } & OfKept)
  /** Notes where the newer topic's records go, unless an earlier attempt has → the kept topic. */
  | ({ readonly action: 'absorb'; readonly absorbed: Absorbed } & OfKept)
  /** Makes the writes to the newer topic wait → that topic. */
  | ({ readonly action: 'freeze' } & OfKept)
  /** Ends the freeze of this version of a topic. */
  | { readonly action: 'thaw'; readonly topic: TopicId; readonly version: number }
  /**
   * Gives the name back. `ends` are where the partitions ended at the deletion. `frozenVersion` is the version
   * of the newer topic whose records have all been appended, from the offsets in `copiedFrom` on.
   */
  | ({
      readonly action: 'finish';
      readonly ends: readonly number[];
      readonly frozenVersion?: number;
      readonly copiedFrom?: readonly number[];
    } & OfKept);

const OVERTAKEN = failed('VERSION_CONFLICT', 'the topic that has the name has changed during the undo');

const recordOf = (topic: Topic): CatalogRecord => ({ type: 'topic', topic });
const stored = (topic: Topic): Result<CatalogDecision> => ok({ records: [recordOf(topic)], topic });
const unchanged = (topic: Topic): Result<CatalogDecision> => ok({ records: [], topic });

export function decideTopicUndo(catalog: Catalog, step: TopicUndoStep): Result<CatalogDecision> {
  const topic = catalog.storedTopic(step.topic);
  if (topic === undefined) return failed('UNKNOWN_UNDO', 'the topic is no longer kept');
  if (step.action === 'thaw') {
    const { frozenFor, ...thawed } = topic;
    return frozenFor && topic.version === step.version ? stored(nextVersion(topic, thawed)) : unchanged(topic);
  }
  // Another attempt has finished the undo.
  if (topic.kept === undefined) return step.action === 'finish' ? unchanged(topic) : OVERTAKEN;
  const newer = catalog.topic(topic.name);
  const refusal = checkUndo(catalog, topic, newer, step.allowance);
  if (refusal !== null) return { ok: false, fault: refusal };
  const isAbsorbing = newer !== undefined && topic.absorbed?.topic === newer.id;
  switch (step.action) {
    case 'check':
      return unchanged(topic);
    case 'absorb':
      if (newer?.id !== step.absorbed.topic) return OVERTAKEN;
      return stored(absorbing(topic, newer, isAbsorbing ? (topic.absorbed as Absorbed) : step.absorbed));
    case 'freeze':
      if (!isAbsorbing) return OVERTAKEN;
      return newer.frozenFor === topic.kept
        ? unchanged(newer)
        : stored(nextVersion(newer, { ...newer, frozenFor: topic.kept }));
    case 'finish':
      if (newer === undefined) return finish(catalog, topic, step.ends);
      return isAbsorbing && newer.frozenFor === topic.kept && newer.version === step.frozenVersion
        ? finish(catalog, topic, step.ends, newer, step.copiedFrom)
        : OVERTAKEN;
  }
}

/** The kept topic must accept every batch that the newer one has. */
function absorbing(kept: Topic, { settings: { batchBytesMax }, partitions: logs }: Topic, absorbed: Absorbed): Topic {
  const larger = batchBytesMax > kept.settings.batchBytesMax && {
    settings: { ...kept.settings, batchBytesMax },
    own: [...new Set([...(kept.own ?? []), 'batchBytesMax' as const])],
  };
  return nextVersion(kept, { ...kept, ...larger, absorbed: { ...absorbed, logs } });
}

/** The newer topic is released last, so that whatever still waits for it finds its successor. */
function finish(
  catalog: Catalog,
  kept: Topic,
  ends: readonly number[],
  newer?: Topic,
  copiedFrom: readonly number[] = [],
): Result<CatalogDecision> {
  const { kept: entry, absorbed, ...live } = kept;
  const topic = startingAt(
    nextVersion(kept, { ...live, resumedAt: ends, ...(newer && absorbed && { absorbed }) }),
    ends,
  );
  const records = [recordOf(topic), ...withoutEntry(catalog, kept)];
  if (newer === undefined) return ok({ records, topic });
  const nameless = recordOf(nextVersion(newer, { ...newer, kept: entry as string }));
  const cuts = kept.settings.archive ? archiveCuts(catalog, newer, copiedFrom) : [];
  return ok({ records: [...cuts, nameless, ...records, { type: 'topicGone', id: newer.id }], topic });
}

function checkUndo(catalog: Catalog, kept: Topic, newer: Topic | undefined, allowance?: Allowance): Fault | null {
  const { name } = kept;
  // Like any restore, that of a single topic is exempt from the limits of apps.
  const entry = undoEntry(catalog.shared.documents, kept.kept as string);
  const ignoresAppLimit = entry?.action !== 'topic delete';
  return (
    (ignoresAppLimit ? null : (checkLaterDeletion(catalog, entry) ?? checkRestored(kept, newer))) ??
    (newer && entry?.action === RESTORE_ACTION ? mergeRefusal(newer, sourceOf(kept)) : null) ??
    checkReturn(catalog, kept, newer, allowance) ??
    checkAppChange(catalog, { type: 'alter', name, settings: {}, ignoresAppLimit }, kept) ??
    (newer === undefined ? null : checkNewer(catalog, kept, newer))
  );
}

/** A restored topic with the id and the age that it has in the backup. */
const sourceOf = (restored: Topic): Topic => ({
  ...restored,
  id: restored.origin?.topic ?? restored.id,
  createdAt: id(restored.origin?.createdAt ?? restored.createdAt),
});

/** Undone afterwards, a later deletion would append this topic's whole history to its own few records. */
function checkLaterDeletion(catalog: Catalog, { action, subject, at }: UndoEntry): Fault | null {
  const later = [...undoEntries(catalog.shared.documents).values()].findLast(
    (one) => one.action === action && one.subject === subject && one.at > at,
  );
  if (later === undefined) return null;
  return fault(
    'INVALID_REQUEST',
    `topic ${subject} was deleted again; first run "callboard undo apply ${later.id}" or "callboard undo forget ${later.id}"`,
  );
}

function checkRestored(kept: Topic, newer: Topic | undefined): Fault | null {
  if (newer === undefined || !descendsFrom(newer, kept)) return null;
  return {
    ...fault('INVALID_REQUEST', `topic ${kept.name} has been restored since, so the undo would repeat its history`),
    hint: 'To go back to the deletion instead, save the newer messages, delete the topic, forget that deletion, and repeat this undo.',
  };
}

function checkNewer(catalog: Catalog, kept: Topic, newer: Topic): Fault | null {
  const boundOf = (topic: Topic): number =>
    eraseWithinMsOf({ topic: (name) => (name === topic.name ? topic : catalog.topic(name as string)) }, topic) ??
    Number.POSITIVE_INFINITY;
  if (boundOf(newer) < boundOf(kept))
    return {
      ...fault(
        'INVALID_REQUEST',
        `the new topic ${newer.name} has an eraseWithinMs that the former one would not keep`,
      ),
      hint: 'Reset that setting, undo the deletion, and set it again.',
    };
  return writeRefusal(newer) ?? checkOwnedChange(catalog, { type: 'remove' }, newer);
}
