/**
 * Deletes the records that a source key has left behind in keyed topics. Each record names its source key, its owner,
 * in a header, and each node reads the owners from the topics themselves. So there is no other state to commit, back
 * up or move with a partition.
 *
 * Another writer may take a key between the decision to delete it and the tombstone. The transaction therefore reads
 * the log up to its tombstones before it commits, and is aborted and repeated in that case.
 */
import { setTimeout } from 'node:timers/promises';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { textHeader } from '../../model/properties.ts';
import type { Topic } from '../../model/topic.ts';
import type { Broker } from '../broker.ts';
import type { Draft } from './publisher.ts';
import { committedMessages } from './records.ts';

const OWNER_HEADER = 'callboard.key-owner';
const OWNER_CHARS_MAX = 32;
const BYTES_MAX = 256 * MIB;
const ENTRY_OVERHEAD_BYTES = 240;
/** A longer read continues in the next call, so that other partitions get their turn. */
const CALL_MS_MAX = 500;
const OPEN_TRANSACTION_WAIT_MS = 5;

export interface Targets {
  /** A topic, or a prefix followed by `*`. */
  readonly name: string;
  /** Default: whether a topic is compacted. */
  readonly keyed: boolean | undefined;
}

/** A topic and a key, as a flat string. */
type Place = string;

const placeOf = (topic: string, key: Uint8Array): Place =>
  Buffer.concat([Buffer.from(`${topic} `), key]).toString('latin1');
const topicOf = (place: Place): string => place.slice(0, place.indexOf(' '));

interface Log {
  readonly id: PartitionId;
  readonly topic: string;
  /** The owners of all committed records before this offset are known. */
  next: Offset;
}

const endOf = async (broker: Broker, id: PartitionId): Promise<Offset> =>
  (await broker.partition<'found'>(id, { type: 'confirm', barrier: true })).offset;

export class KeyOwners {
  readonly #broker: Broker;
  readonly #warn: (problem: string) => void;
  readonly #owners = new Map<Place, string>();
  readonly #places = new Map<string, Place[]>();
  readonly #logs = new Map<PartitionId, Log>();
  #bytesLeft = BYTES_MAX;
  #hasWarned = false;
  #tail: Promise<unknown> = Promise.resolve();

  constructor(broker: Broker, warn: (problem: string) => void) {
    this.#broker = broker;
    this.#warn = warn;
  }

  /** Reads the targets to their ends, and lets `fill` add the versions. Returns undefined if the time was not enough. */
  plan(targets: Targets, fill: (changes: KeyChanges) => void): Promise<KeyChanges | undefined> {
    const result = this.#tail.then(async () => {
      await this.#findLogs(targets);
      const endAt = performance.now() + CALL_MS_MAX;
      const logs = [...this.#logs.values()];
      const ends = await Promise.all(logs.map(({ id }) => endOf(this.#broker, id)));
      for (const [index, log] of logs.entries())
        if (!(await this.#read(log, ends[index] as Offset, endAt))) return undefined;
      const changes = new KeyChanges(this.#broker, structuredClone(logs), this.#owners, this.#places);
      fill(changes);
      return changes;
    });
    this.#tail = result.then(
      () => undefined,
      () => undefined,
    );
    return result;
  }

  async #findLogs({ name, keyed }: Targets): Promise<void> {
    const topics: readonly Topic[] = name.endsWith('*')
      ? (await this.#broker.topics()).filter((topic) => topic.name.startsWith(name.slice(0, -1)))
      : [await this.#broker.topic(name)];
    const current = new Map<PartitionId, string>();
    for (const topic of topics)
      if (keyed ?? topic.settings.cleanup.includes('compact'))
        for (const id of topic.partitions) current.set(id, topic.name);
    const gone = new Set<string>();
    for (const { id, topic } of this.#logs.values()) if (!current.has(id) && this.#logs.delete(id)) gone.add(topic);
    if (gone.size > 0)
      for (const place of this.#owners.keys()) if (gone.has(topicOf(place))) this.#set(place, undefined);
    for (const [id, topic] of current) if (!this.#logs.has(id)) this.#logs.set(id, { id, topic, next: 0 as Offset });
  }

  async #read(log: Log, end: Offset, endAt: number): Promise<boolean> {
    if (log.next >= end) return true;
    const begin = await this.#broker.partition<'found'>(log.id, { type: 'find', at: 'begin' });
    log.next = Math.max(log.next, begin.offset) as Offset;
    while (log.next < end) {
      const read = await this.#broker.partition<'records'>(log.id, { type: 'read', offset: log.next, bytesMax: MIB });
      for (const message of committedMessages(read, log.topic, 0, log.next))
        if (message.key !== null)
          this.#set(placeOf(log.topic, message.key), message.value === null ? undefined : ownerOf(message));
      if (read.next > log.next) log.next = read.next;
      else await setTimeout(OPEN_TRANSACTION_WAIT_MS);
      if (log.next < end && performance.now() > endAt) return false;
    }
    return true;
  }

  #set(place: Place, owner: string | undefined): void {
    const former = this.#owners.get(place);
    if (former === owner) return;
    const bytes = ENTRY_OVERHEAD_BYTES + place.length;
    if (former !== undefined) {
      const places = this.#places.get(former) as Place[];
      places.splice(places.indexOf(place), 1);
      if (places.length === 0) this.#places.delete(former);
      this.#owners.delete(place);
      this.#bytesLeft += bytes;
    }
    if (owner === undefined) return;
    if (bytes <= this.#bytesLeft) {
      this.#bytesLeft -= bytes;
      this.#owners.set(place, owner);
      if (this.#places.get(owner)?.push(place) === undefined) this.#places.set(owner, [place]);
    } else if (!this.#hasWarned) {
      this.#hasWarned = true;
      this.#warn(
        `the target has more than ${this.#owners.size} keys; further ones stay when their source maps to another key`,
      );
    }
  }
}

/** Any client may write the header. */
function ownerOf(message: ReceivedMessage): string | undefined {
  const owner = message.header(OWNER_HEADER);
  return owner && owner.length <= OWNER_CHARS_MAX ? owner : undefined;
}

export const withOwner = (draft: Draft, owner: string): Draft => ({
  ...draft,
  headers: [...draft.headers, textHeader(OWNER_HEADER, owner)],
});

/** The changes of one transaction, on top of the committed owners. */
export class KeyChanges {
  readonly #broker: Broker;
  readonly #logs: readonly Log[];
  readonly #topics: ReadonlySet<string>;
  readonly #committedOwners: ReadonlyMap<Place, string>;
  readonly #committedPlaces: ReadonlyMap<string, readonly Place[]>;
  readonly #owners = new Map<Place, string | undefined>();
  readonly #places = new Map<string, ReadonlySet<Place>>();
  readonly #deleted = new Set<Place>();

  constructor(
    broker: Broker,
    logs: readonly Log[],
    owners: ReadonlyMap<Place, string>,
    places: ReadonlyMap<string, readonly Place[]>,
  ) {
    this.#broker = broker;
    this.#logs = logs;
    this.#topics = new Set(logs.map(({ topic }) => topic));
    this.#committedOwners = owners;
    this.#committedPlaces = places;
  }

  /** Returns what makes `drafts` the owner's only records. It leaves out a tombstone for another owner's record. */
  replace(owner: string, drafts: readonly Draft[], tombstoneOf: (topic: string, key: Buffer) => Draft): Draft[] {
    const current = new Set<Place>();
    const kept = drafts.flatMap((draft) => {
      if (draft.key === null || !this.#topics.has(draft.topic)) return draft;
      const place = placeOf(draft.topic, draft.key);
      if (draft.value === null && (this.#ownerOf(place) ?? owner) !== owner) return [];
      current.add(place);
      return this.#write(place, draft, owner);
    });
    const tombstones = [...(this.#places.get(owner) ?? this.#committedPlaces.get(owner) ?? [])]
      .filter((place) => !current.has(place) && this.#ownerOf(place) === owner)
      .map((place) => {
        const topic = topicOf(place);
        return this.#write(place, tombstoneOf(topic, Buffer.from(place.slice(topic.length + 1), 'latin1')), owner);
      });
    this.#places.set(owner, current);
    return [...tombstones, ...kept];
  }

  /** Once the records are appended: whether no tombstone follows a record that another writer has added meanwhile. */
  async areSafe(): Promise<boolean> {
    const topics = new Set(Array.from(this.#deleted, topicOf));
    for (const log of this.#logs) if (topics.has(log.topic) && (await this.#hasConflict(log))) return false;
    return true;
  }

  async #hasConflict({ id, topic, next }: Log): Promise<boolean> {
    const taken = new Set<Place>();
    for (let [offset, end] = [next, await endOf(this.#broker, id)]; offset < end; ) {
      const read = await this.#broker.partition<'records'>(id, {
        type: 'read',
        offset,
        bytesMax: MIB,
        uncommitted: true,
      });
      if (read.next <= offset) return true;
      for (const message of committedMessages({ bytes: read.bytes }, topic, 0, offset)) {
        const place = message.key && placeOf(topic, message.key);
        if (place === null || !this.#deleted.has(place)) continue;
        const isOwn = this.#places.has(ownerOf(message) ?? '');
        if (message.value !== null) taken[isOwn ? 'delete' : 'add'](place);
        else if (isOwn && taken.has(place)) return true;
      }
      offset = read.next;
    }
    return false;
  }

  #ownerOf(place: Place): string | undefined {
    return (this.#owners.has(place) ? this.#owners : this.#committedOwners).get(place);
  }

  #write(place: Place, draft: Draft, owner: string): Draft {
    this.#owners.set(place, draft.value === null ? undefined : owner);
    if (draft.value === null) this.#deleted.add(place);
    return withOwner(draft, owner);
  }
}
