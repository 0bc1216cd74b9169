/**
 * One partition of `__consumer_offsets`: a compacted log in memory, which starts with the coordinator's present state and
 * follows its records from then on.
 *
 * Its first offset is its creation time in microseconds, and so above every offset of an earlier feed. A reader that
 * continues after a restart or failover therefore gets the whole state again, and misses no group's latest commit.
 */
import { partitionPoint } from '../../../base/collections.ts';
import type { TopicId } from '../../../model/ids.ts';
import { KIB } from '../../../model/limits.ts';
import { type Committed, committedOf, type Group } from '../group.ts';
import type { Groups, Topics } from '../groups.ts';
import { type PartitionKey, partitionKey, partitionOf, topicOf, unpackPartitions } from '../partition-sets.ts';
import type { CommittedEntry, GroupRecord } from '../record.ts';
import { offsetBytes } from './pending.ts';

/** A null `committed` or `generation` is a tombstone. */
export type Change = { readonly group: string; readonly at: number } & (
  | { readonly topic: string; readonly partition: number; readonly committed: Committed | null }
  /** The number of a classic generation, whose members are looked up when it is read. */
  | { readonly generation: number | null }
);

export interface FeedEntry {
  readonly offset: number;
  readonly change: Change;
}

/** The newest entries are not compacted, so that a reader that keeps up sees every commit and tombstone. */
const TAIL_BYTES = 256 * KIB;

const bytesOf = (change: Change): number => offsetBytes(('topic' in change && change.committed?.metadata) || '');
const isTombstone = (change: Change): boolean => ('topic' in change ? change.committed : change.generation) === null;
/** Topic names have no spaces. */
const keyOf = (change: Change): string =>
  'topic' in change ? `${change.topic} ${change.partition} ${change.group}` : ` ${change.group}`;

/** @param time Unix time in ms. */
export const offsetAt = (time: number): number => Math.floor(time) * 1_000;

export class OffsetsFeed {
  readonly begin: number;
  #end: number;
  #entries: FeedEntry[] = [];
  #bytes = 0;
  #compactsAtBytes: number;
  /** A deleted topic has left the index by the time its offsets are dropped. */
  readonly #topicNames = new Map<TopicId, string>();

  /** @param now Unix time in ms. */
  constructor(groups: Groups, topics: Topics, now: number, begin = offsetAt(now)) {
    this.begin = begin;
    this.#end = this.begin;
    const changes = [...groups.all()].flatMap(({ name: group, offsets, generation }) => [
      ...[...offsets].flatMap(([key, committed]) => this.#ofOffset(topics, group, key, committed, committed.at)),
      ...(generation === null ? [] : [{ group, generation: generation.number, at: now }]),
    ]);
    for (const change of changes.sort((a, b) => a.at - b.at)) this.#append(change);
    this.#compactsAtBytes = this.#nextCompaction();
  }

  /** Estimated memory in use. */
  get bytes(): number {
    return this.#bytes;
  }

  get end(): number {
    return this.#end;
  }

  /** Call before the record is applied to `group`. */
  follow(record: GroupRecord, group: Group | undefined, topics: Topics, now: number): void {
    for (const change of this.#changesOf(record, group, topics, now)) this.#append(change);
    if (this.#bytes > this.#compactsAtBytes) this.#compact(topics);
  }

  /** The entries from an offset on. */
  *from(offset: number): Generator<FeedEntry> {
    const entries = this.#entries;
    const first = partitionPoint(entries.length, (at) => (entries[at] as FeedEntry).offset < offset);
    for (let at = first; at < entries.length; at++) yield entries[at] as FeedEntry;
  }

  #changesOf(record: GroupRecord, state: Group | undefined, topics: Topics, at: number): Change[] {
    const { group } = record;
    const commits = (entries: readonly CommittedEntry[]): Change[] =>
      entries.flatMap((one) => this.#ofOffset(topics, group, partitionKey(one[0], one[1]), committedOf(one), at));
    const tombstones = (keys: readonly PartitionKey[]): Change[] =>
      keys.flatMap((key) => this.#ofOffset(topics, group, key, null, at));
    const keys = (): PartitionKey[] => [...(state?.offsets.keys() ?? [])];
    switch (record.type) {
      case 'offsets':
        return commits(record.offsets);
      case 'settled':
        return record.commit ? commits(state?.pending.entriesOf(record.producer) ?? []) : [];
      case 'dropped':
        return tombstones(unpackPartitions(record.places));
      case 'forget':
        return tombstones(keys().filter((key) => record.topics.includes(topicOf(key))));
      case 'generation':
        return [{ group, generation: record.generation, at }];
      case 'deleted':
        return [...tombstones(keys()), { group, generation: null, at }];
      default:
        return [];
    }
  }

  #ofOffset(topics: Topics, group: string, key: PartitionKey, committed: Committed | null, at: number): Change[] {
    const topic = this.#topicNames.get(topicOf(key)) ?? topics.byId(topicOf(key))?.name;
    if (topic === undefined) return [];
    this.#topicNames.set(topicOf(key), topic);
    return [{ group, at, topic, partition: partitionOf(key), committed }];
  }

  #append(change: Change): void {
    this.#entries.push({ offset: this.#end++, change });
    this.#bytes += bytesOf(change);
  }

  #compact(topics: Topics): void {
    const seen = new Set<string>();
    const kept: FeedEntry[] = [];
    this.#bytes = 0;
    for (const entry of this.#entries.reverse()) {
      const key = keyOf(entry.change);
      if (this.#bytes < TAIL_BYTES || !(seen.has(key) || isTombstone(entry.change))) {
        kept.push(entry);
        this.#bytes += bytesOf(entry.change);
      }
      seen.add(key);
    }
    this.#entries = kept.reverse();
    this.#compactsAtBytes = this.#nextCompaction();
    const named = new Set(kept.map(({ change }) => 'topic' in change && change.topic));
    for (const [topic, name] of this.#topicNames)
      if (!named.has(name) && topics.byId(topic) === undefined) this.#topicNames.delete(topic);
  }

  #nextCompaction(): number {
    return 1.5 * this.#bytes + TAIL_BYTES;
  }
}
