/**
 * A retention that was shortened and can still be taken back. The topic lists each such change, and its partitions hide
 * the records that the new retention would delete. A change counts only while its undo entry exists.
 *
 * Hidden records must not return when the retention is merely raised again, which is how Kafka's users empty a topic. So
 * each change of the settings notes in `hiddenBefore` where the partitions start.
 */

import type { Documents } from '../metadata/documents.ts';
import { nextVersion } from '../topics/mapping-starts.ts';
import {
  checkConflicts,
  mayExpire,
  type Shortening,
  type Topic,
  type TopicSettings,
  waitsForFewer,
} from '../topics/topic.ts';
import { namesOf, picked, withChanges, withDiscardMark } from '../topics/topic-defaults.ts';
import { topicLosses } from '../topics/topic-losses.ts';
import { undoEntry } from './undo.ts';

/** The settings that decide which segments leave the start of a log. */
export const RETENTION_SETTINGS = [
  'retentionMs',
  'retentionBytes',
  'cleanup',
  'keepUnconsumed',
  'unconsumedBytesMax',
  'unconsumedOverflow',
] as const;

/** Where the partitions of a topic start before a change, and after it. */
export type Starts = readonly [before: readonly number[], after: readonly number[]];

const withoutCompaction = (settings: TopicSettings): TopicSettings => ({
  ...settings,
  cleanup: mayExpire(settings) ? 'delete' : 'none',
});

export const shortens = (before: TopicSettings, after: TopicSettings): boolean =>
  topicLosses(withoutCompaction(before), withoutCompaction({ ...before, ...picked(after, RETENTION_SETTINGS) }))
    .length > 0;

/** Oldest first. */
export const shorteningsOf = (documents: Documents, { shortened = [] }: Topic): Shortening[] =>
  shortened.filter(({ undo }) => undoEntry(documents, undo) !== undefined);

const longer = (one: number, other: number): number => (one < 0 || other < 0 ? -1 : Math.max(one, other));

/** The settings by which files are deleted: the longest of the present ones and of all that an undo can bring back. */
export function keptRetention(settings: TopicSettings, shortenings: readonly Shortening[]): TopicSettings {
  let { retentionMs, retentionBytes } = settings;
  for (const shortening of shortenings) {
    const before = { ...settings, ...shortening.before };
    // The partition no longer asks some consumers what they need, so it must keep all.
    if (!mayExpire(before) || waitsForFewer(settings, shortening.before)) return { ...settings, cleanup: 'none' };
    retentionMs = longer(retentionMs, before.retentionMs);
    retentionBytes = longer(retentionBytes, before.retentionBytes);
  }
  return { ...settings, retentionMs, retentionBytes };
}

export function withShortenings(topic: Topic, shortened: readonly Shortening[], starts: readonly number[] = []): Topic {
  const { shortened: _, hiddenBefore: __, ...plain } = topic;
  return {
    ...plain,
    ...(shortened.length > 0 && { shortened }),
    ...(starts.some(Boolean) && { hiddenBefore: starts }),
  };
}

const raised = (offsets: readonly number[] = [], to: readonly number[] = []): number[] =>
  Array.from({ length: Math.max(offsets.length, to.length) }, (_, at) => Math.max(offsets[at] ?? 0, to[at] ?? 0));

/** @param undo the entry that takes the change back, if the topic is to keep its records for that. */
export function afterChange(documents: Documents, before: Topic, after: Topic, undo?: string, starts?: Starts): Topic {
  const shortened = shorteningsOf(documents, before);
  if (undo !== undefined) {
    const changed = RETENTION_SETTINGS.filter((name) => before.settings[name] !== after.settings[name]);
    const hiddenBefore = raised(before.hiddenBefore, shortened.length > 0 ? starts?.[0] : []);
    shortened.push({
      undo,
      before: picked(before.settings, RETENTION_SETTINGS),
      changed,
      inherited: changed.filter((name) => before.own?.includes(name) === false),
      ...(hiddenBefore.length > 0 && { hiddenBefore }),
    });
  }
  return withShortenings(after, shortened, raised(before.hiddenBefore, starts?.[1]));
}

/** The settings of `before` that an undo puts back. One that has meanwhile been set to keep even more stays. */
export function restorable(present: TopicSettings, before: Partial<TopicSettings>): Partial<TopicSettings> {
  const keepsLess = (name: keyof TopicSettings): boolean => {
    const [now, then] = [present[name], before[name]];
    if (typeof now === 'number' && typeof then === 'number') return longer(now, then) !== then;
    if (name === 'cleanup') return !mayExpire(present) && mayExpire({ ...present, ...before });
    if (name === 'keepUnconsumed') return waitsForFewer(before, present);
    return now !== then && now === 'refuse';
  };
  return picked(
    before,
    namesOf(before).filter((name) => !keepsLess(name)),
  );
}

/** @param defaults those in force. A topic inherits one again only if it still has the value that the topic had. */
export function afterUndo(topic: Topic, undo: string, defaults?: TopicSettings): Topic {
  const shortening = topic.shortened?.find((one) => one.undo === undo);
  if (shortening === undefined) return topic;
  const shown = withShortenings(
    topic,
    topic.shortened?.filter((one) => one !== shortening) ?? [],
    shortening.hiddenBefore,
  );
  const restored = defaults ? restorable(topic.settings, picked(shortening.before, shortening.changed)) : {};
  const settings = withChanges(topic.settings, restored);
  const names = checkConflicts(settings) === null ? namesOf(restored) : [];
  if (names.length === 0) return nextVersion(topic, shown);
  const inherits = (name: keyof TopicSettings): boolean =>
    names.includes(name) && shortening.inherited.includes(name) && defaults?.[name] === settings[name];
  const own = topic.own && { own: [...new Set([...topic.own, ...names])].filter((name) => !inherits(name)) };
  const texts = Object.entries(topic.configText ?? {}).filter(([name]) => !(name in restored));
  return nextVersion(
    topic,
    withDiscardMark({
      ...shown,
      settings,
      ...own,
      ...(topic.configText && { configText: Object.fromEntries(texts) }),
    }),
  );
}
