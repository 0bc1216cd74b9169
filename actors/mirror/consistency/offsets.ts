/**
 * Keeps the groups' offsets in step with the source. An application may have written its output to any topic before it
 * committed, so offsets take effect only once all copies have reached the {@link Goals} that were read after them.
 */

import { quoteShort } from '../../../src/base/text.ts';
import { mayBeOwned } from '../../../src/model/components/components.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { type Mirror, mirrorKeys, readMirrorDocument, rewindOf } from '../../../src/model/mirror/documents.ts';
import { selectsTopic } from '../../../src/model/mirror/spec.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost, sourceError } from '../host.ts';
import type { SourceOffset } from '../kafka/administration.ts';
import type { Source } from '../kafka/source.ts';
import {
  dropDeletedOffsets,
  type GroupSync,
  type LocalOffset,
  localOffsets,
  mirroredGroups,
  readGroups,
  storeOffsets,
} from '../manager/groups.ts';
import type { Lags } from '../manager/lag.ts';
import type { Goals } from './goals.ts';

interface OffsetsOwner {
  readonly mirror: Mirror;
  readonly copying: Topic[];
  readonly lags: Lags;
  readGoals(): Task<Goals>;
  /** Null while the copy's end is unknown, or its offsets mean other records than the source's. */
  endOf(log: PartitionId): number | null;
}

export interface OffsetsRound {
  readonly source: Source;
  readonly isFinal: boolean;
  readonly copiesQueues: boolean;
  /** The topics of a planned promotion. Their offsets must be stored, and do not wait for the topics that stay. */
  readonly planned?: readonly Topic[] | undefined;
}

interface Reading {
  /** Unix ms. */
  readonly at: number;
  readonly offsets: readonly SourceOffset[];
  readonly goals: Goals | undefined;
}

interface Group {
  /** When the source had the offsets that are in effect here, in Unix ms. */
  at: number;
  /** Those offsets as the source gave them. Empty if they are not known. */
  text: string;
  /** The oldest reading that is not in effect. It is kept, because under steady lag the latest one is never reached. */
  waiting: Reading | null;
  heldBy: readonly string[];
}

/** The time of the offsets is stored at most this often, and only if one has changed. */
const STORE_MS = 10_000;
/** The stores, retries and dead letters of a plugin, which no other group writes. */
const PRIVATE_TOPIC = /^(plugin\.[\w-]+)\.(dlq|repartition|(retry|state)(\..+)?)$/;

const mayWrite = (group: string, topic: string): boolean =>
  !mayBeOwned(topic) || (PRIVATE_TOPIC.exec(topic)?.[1] ?? group) === group;

export class OffsetsCopy {
  readonly #host: MirrorHost;
  readonly #owner: OffsetsOwner;
  readonly #groups = new Map<string, Group>();
  /** When the last round that has read all groups began, and when the last one did that has reached the source. */
  #readAt: number | null = null;
  #triedAt = 0;
  #changedAt = 0;

  constructor(host: MirrorHost, owner: OffsetsOwner) {
    this.#host = host;
    this.#owner = owner;
  }

  get #storedAt(): number | null {
    return readMirrorDocument<number>(this.#host.metadata.documents, mirrorKeys.offsets(this.#owner.mirror.id)) ?? null;
  }

  /** When the source had the oldest offsets that are in effect here, in Unix ms. Null if that is not known. */
  get at(): number | null {
    const readAt = this.#readAt ?? this.#storedAt;
    return readAt && [...this.#groups.values()].reduce((oldest, { at }) => Math.min(oldest, at), readAt);
  }

  /** The groups whose offsets wait, each with the topics that they wait for. */
  get held(): (readonly [group: string, topics: readonly string[]])[] {
    return [...this.#groups].flatMap(([name, { heldBy }]) => (heldBy.length > 0 ? [[name, heldBy] as const] : []));
  }

  /** Returns, for a topic's name, the time from which its readers have their offsets here. */
  timesByTopic(): (topic: string) => number {
    const times = new Map<string, number>();
    for (const { at, waiting } of this.#groups.values())
      for (const { topic } of waiting?.offsets ?? []) times.set(topic, Math.min(at, times.get(topic) ?? at));
    return (topic) => times.get(topic) ?? this.#triedAt;
  }

  #syncOf({ source, isFinal, copiesQueues }: OffsetsRound): GroupSync {
    const owner = this.#owner;
    const topics = new Map(owner.copying.map((topic) => [topic.name, topic]));
    const { mirror } = owner;
    return { host: this.#host, source, mirror, topics, isFinal, copiesQueues, endOf: (log) => owner.endOf(log) };
  }

  /** Returns notes on the groups that are left alone. If one group fails, the others are still copied. */
  *advance(round: OffsetsRound): Task<string[]> {
    const host = this.#host;
    const { mirror, copying } = this.#owner;
    const at = Math.floor(host.context.now());
    const { groups, notes, failures } = yield* readGroups(this.#syncOf(round));
    // What was read before a rewind means other records.
    const rewoundAt = rewindOf(host.metadata.documents, mirror.id)?.at ?? -1;
    if (this.#triedAt <= rewoundAt)
      for (const group of this.#groups.values()) Object.assign(group, { text: '', waiting: null });
    const names = new Set(copying.map(({ name }) => name));
    const readings = [...groups].flatMap(([name, all]) => {
      const offsets = all.filter(({ topic }) => names.has(topic) || selectsTopic(mirror, topic));
      return offsets.length > 0 ? { name, offsets, text: JSON.stringify(offsets) } : [];
    });
    const isChanged = readings.some(({ name, text }) => this.#groups.get(name)?.text !== text);
    const goals = isChanged ? yield* this.#readGoals() : undefined;
    const sync = this.#syncOf(round);
    const counts = new Map<string, number>();
    const copy = this;
    yield* host.map(readings, function* ({ name, offsets }) {
      const stored = yield* attempt(copy.#advanceGroup(sync, name, { at, offsets, goals }, round.planned));
      if (stored instanceof MirrorError) failures.push(stored);
      else {
        counts.set(name, stored.count);
        if (stored.reason)
          notes.push(`group ${quoteShort(name)}: its offsets are not copied, because ${stored.reason}`);
      }
    });
    if (groups.size > 0 || failures.length === 0) this.#triedAt = at;
    if (failures[0] !== undefined) throw failures[0];
    for (const name of this.#groups.keys()) if (!counts.has(name)) this.#groups.delete(name);
    this.#readAt = at;
    if (isChanged) this.#changedAt = at;
    yield* dropDeletedOffsets(sync, counts);
    yield* this.#storeTime();
    return notes.sort();
  }

  *#readGoals(): Task<Goals> {
    const latest = yield* this.#owner.readGoals();
    for (const goals of new Set([...this.#groups.values()].flatMap(({ waiting }) => waiting?.goals ?? []))) {
      goals.learnFrom(latest);
      yield* goals.refresh();
    }
    return latest;
  }

  *#storeTime(): Task {
    const [at, storedAt] = [this.at ?? 0, this.#storedAt ?? 0];
    if (this.#changedAt > storedAt && at - storedAt >= STORE_MS)
      yield* attempt(this.#host.write([{ key: mirrorKeys.offsets(this.#owner.mirror.id), json: String(at) }]));
  }

  *#advanceGroup(sync: GroupSync, name: string, reading: Reading, planned: readonly Topic[] | undefined) {
    const since = this.#readAt ?? this.#storedAt ?? this.#owner.mirror.createdAt;
    const group = this.#groups.get(name) ?? { at: since, text: '', waiting: null, heldBy: [] };
    this.#groups.set(name, group);
    const laggingFor = ({ goals }: Reading): string[] => goals?.lagging.filter((topic) => mayWrite(name, topic)) ?? [];
    function* apply({ at, offsets }: Reading) {
      const stored = yield* storeOffsets(sync, name, offsets);
      Object.assign(group, { at, text: JSON.stringify(offsets), waiting: null, heldBy: [] });
      return stored;
    }
    const heldBy = group.text === JSON.stringify(reading.offsets) ? [] : laggingFor(reading);
    if (heldBy.length === 0) return yield* apply(reading);
    if (group.waiting !== null && laggingFor(group.waiting).length === 0) yield* apply(group.waiting);
    const safe = yield* this.#withoutProgress(sync, name, reading.offsets, group.at);
    if (safe.every(({ offset }, index) => offset === reading.offsets[index]?.offset)) return yield* apply(reading);
    Object.assign(group, { text: '', waiting: group.waiting ?? reading, heldBy });
    const isPlanned = (topic: string): boolean => planned?.some((one) => one.name === topic) ?? false;
    const awaited = heldBy.find(isPlanned);
    if (awaited !== undefined) throw sourceError(`group ${quoteShort(name)} waits for the records of ${awaited}`);
    const offsets = reading.offsets.map((one, index) => (isPlanned(one.topic) ? one : (safe[index] as SourceOffset)));
    return yield* storeOffsets(sync, name, offsets);
  }

  /**
   * Lowers each offset to the one that is in effect here. A partition without one gets the start of its copy, because a
   * consumer that finds no offset may begin at the end.
   */
  *#withoutProgress(
    sync: GroupSync,
    group: string,
    offsets: readonly SourceOffset[],
    at: number,
  ): Task<SourceOffset[]> {
    const { lags, mirror } = this.#owner;
    const local = yield* localOffsets(sync, group);
    const rewind = rewindOf(this.#host.metadata.documents, mirror.id);
    const limits = new Map(rewind !== undefined && rewind.at >= at ? rewind.ends : []);
    return offsets.map((one) => {
      const log = sync.topics.get(one.topic)?.partitions[one.partition];
      const own = local.get(`${one.topic} ${one.partition}`);
      const valid = Math.min(own?.offset ?? 0, limits.get(one.topic)?.[one.partition] ?? Number.POSITIVE_INFINITY);
      const offset = Math.max(valid, log === undefined ? 0 : lags.of(log).begin);
      return offset >= one.offset ? one : { ...one, offset, metadata: offset === own?.offset ? own.metadata : '' };
    });
  }

  /** Compares the offsets in the topics with the source's, and changes nothing. */
  *compare(source: Source, topics: readonly Topic[]): Task<{ differences: string[]; behind: string[] }> {
    const all = this.#syncOf({ source, isFinal: false, copiesQueues: true });
    const sync = { ...all, topics: new Map(topics.map((topic) => [topic.name, topic])) };
    const locals = new Map<string, Map<string, LocalOffset>>();
    // The local offsets are read first, so that a group that advances is never ahead here.
    for (const name of (yield* mirroredGroups(sync)).keys()) locals.set(name, yield* localOffsets(sync, name));
    const { groups, failures } = yield* readGroups(sync);
    if (failures[0] !== undefined) throw failures[0];
    const [differences, behind]: [string[], string[]] = [[], []];
    for (const name of new Set([...groups.keys(), ...locals.keys()])) {
      const local = locals.get(name) ?? (yield* localOffsets(sync, name));
      const theirs = (groups.get(name) ?? []).filter(({ topic }) => sync.topics.has(topic));
      const byPlace = new Map(theirs.map(({ topic, partition, offset }) => [`${topic} ${partition}`, offset]));
      const unequal = [...new Set([...byPlace.keys(), ...local.keys()])].flatMap((place) => {
        const [own, offset] = [local.get(place), byPlace.get(place)];
        if (own?.offset === offset) return [];
        const isLag = offset !== undefined && (own === undefined || (locals.has(name) && own.offset < offset));
        const text = `group ${quoteShort(name)} is at ${own?.offset ?? 'no offset'} in ${place.replace(' ', '/')}, and at ${offset ?? 'no offset'} at the source`;
        return { isLag, text };
      });
      const first = unequal.find(({ isLag }) => !isLag) ?? unequal[0];
      if (first !== undefined) (first.isLag ? behind : differences).push(first.text);
    }
    return { differences, behind };
  }
}
