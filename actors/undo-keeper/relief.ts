/** Selects the entries whose loss would relieve a shortage on this node. */

import { groupBy } from '../../src/base/collections.ts';
import { yieldsConsumed } from '../../src/core/log/partition/retention.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { isStoredOn } from '../../src/model/metadata/replicas.ts';
import { shorteningsOf } from '../../src/model/operations/shortened-retention.ts';
import { inOrderOfLoss, type UndoEntry } from '../../src/model/operations/undo.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { sumOf } from '../../src/requests/shapes/messages.ts';
import type { Task } from '../messaging/task.ts';
import { type Measured, Survey } from '../requests/dependents/survey.ts';
import { allTopics, type RequestContext } from '../requests/request-context.ts';
import { SPARED_PARTITIONS } from './contract.ts';

export interface Relief {
  readonly entries: readonly UndoEntry[];
  /** No other entry would help, and the shortage will last. */
  readonly isExhausted: boolean;
}

/** Takes entries until their weights add up to `wanted`. */
function take(entries: readonly UndoEntry[], weightOf: (entry: UndoEntry) => number, wanted: number, spared = 0) {
  const taken: UndoEntry[] = [];
  let missing = wanted;
  for (const entry of inOrderOfLoss(entries, weightOf, spared)) {
    if (missing <= 0) break;
    taken.push(entry);
    missing -= weightOf(entry);
  }
  return { entries: taken, isExhausted: missing > 0 };
}

/** Only a deleted topic holds much memory. It is not known how much is missing, so a quarter goes at a time. */
export function relieveMemory({ metadata }: RequestContext, entries: readonly UndoEntry[]): Relief {
  const partitionsOf = (entry: UndoEntry): number =>
    entry.kind === 'topic' ? (metadata.storedTopic(entry.topic)?.partitions.length ?? 0) : 0;
  const relief = take(entries, partitionsOf, sumOf(entries, partitionsOf) / 4, SPARED_PARTITIONS);
  return { ...relief, isExhausted: relief.entries.length === 0 };
}

export function* relieveDisk(
  context: RequestContext,
  entries: readonly UndoEntry[],
  missingBytes: number,
): Task<Relief> {
  const { metadata, node } = context;
  const isHere = (log: PartitionId): boolean => isStoredOn(metadata.cluster, log, node);
  const listed = entries.some(({ kind }) => kind === 'retention') ? yield* allTopics(context) : undefined;
  const shortened = listed?.ok ? listed.value.filter((topic) => topic.shortened !== undefined) : [];
  const topicsOf = (entry: UndoEntry): Topic[] => {
    if (entry.kind === 'retention')
      return shortened.filter((topic) =>
        shorteningsOf(metadata.documents, topic).some(({ undo }) => undo === entry.id),
      );
    const ofGroup = entry.kind === 'offsets' ? entry.offsets.map(([topic]) => topic) : [];
    const ofQueue = entry.kind === 'queue' ? Object.values(entry.shares).flatMap(({ topics }) => topics) : [];
    return [...new Set([...ofGroup, ...ofQueue])].flatMap((topic) => metadata.topic(topic) ?? []);
  };
  // The files that an entry holds change over time, and a tiered topic may have none.
  const topicsByEntry = new Map(entries.map((entry) => [entry, topicsOf(entry)]));
  const topics = [...new Set([...topicsByEntry.values()].flat())];
  const measured = yield* new Survey(context).measure(topics, (topic) => topic.settings);
  const partitions = groupBy(
    measured.filter(({ log }) => isHere(log)),
    ({ topic }) => topic,
  );
  const bytesOf = (entry: UndoEntry): number => {
    if (entry.kind === 'topic') {
      const logs = metadata.storedTopic(entry.topic)?.partitions ?? [];
      return (entry.bytes * logs.filter(isHere).length) / (logs.length || 1);
    }
    const held = sumOf(topicsByEntry.get(entry) ?? [], (topic) =>
      sumOf(partitions.get(topic.id) ?? [], (part) =>
        entry.kind === 'retention' ? part.hiddenBytes : deletableBytes(topic, part),
      ),
    );
    return entry.kind === 'queue' ? Math.min(entry.bytes, held) : held;
  };
  const bytes = new Map(entries.map((entry) => [entry, bytesOf(entry)]));
  return take(entries, (entry) => bytes.get(entry) ?? 0, missingBytes);
}

/** The part of a partition that would be deleted if no consumer needed it. */
function deletableBytes({ settings }: Topic, { log, begin, end, sizeBytes, expiry }: Measured): number {
  const expired = Math.min(end, expiry?.segmentEnds.at(-1) ?? 0) - begin;
  return yieldsConsumed({ settings, partition: log, inMemory: false })
    ? sizeBytes
    : (sizeBytes * Math.max(0, expired)) / (end - begin || 1);
}
