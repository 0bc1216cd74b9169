/**
 * Deletes the records that a source key has left behind in keyed topics. Each record names its source key, its owner,
 * in a header, and each node reads the owners from the topics themselves. So there is no other state to commit, back
 * up or move with a partition.
 *
 * Another writer may take a key between the decision to delete it and the tombstone. The transaction therefore reads
 * the log up to its tombstones before it commits, and is aborted and repeated in that case.
 *
 * Once a topic has gained partitions, a key can have a record in several. Their order is unknown, so the key is deleted
 * only if they have the same owner.
 */
import { setTimeout } from 'node:timers/promises';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Offset, PartitionId, PartitionIndex } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { textHeader } from '../../model/properties.ts';
import type { Topic } from '../../model/topic.ts';
import type { Broker } from '../broker.ts';
import { OWNER_CHARS, OwnerTable } from './owner-table.ts';
import type { Draft } from './publisher.ts';
import { committedMessages } from './records.ts';

const OWNER_HEADER = 'callboard.key-owner';
const VALID_OWNER = new RegExp(`^[\\w-]{${OWNER_CHARS}}$`);
/** A longer read continues in the next call, so that other partitions get their turn. */
const CALL_MS_MAX = 500;
const OPEN_TRANSACTION_WAIT_MS = 5;

export interface Targets {
  /** A topic, or a prefix followed by `*`. */
  readonly name: string;
  /** Default: whether a topic is compacted. */
  readonly keyed: boolean | undefined;
  /** The memory for their keys, in whole MiB. */
  readonly bytesMax: number;
  /** Called before each write once that memory has run out. It may throw to prevent the write. */
  onFull(): void;
}

/** A topic and a key, as Latin-1. */
type Place = string;

const placeOf = (topic: string, key: Uint8Array): Place =>
  Buffer.concat([Buffer.from(`${topic} `), key]).toString('latin1');
const topicOf = (place: Place): string => place.slice(0, place.indexOf(' '));
/** A place in one partition, which is what has an owner. */
const slotOf = (place: Place, partition = 0): string => `${place} ${partition}`;

interface Log {
  readonly id: PartitionId;
  readonly topic: string;
  readonly partition: PartitionIndex;
  /** The owners of all committed records before this offset are known. */
  next: Offset;
}

const endOf = async (broker: Broker, id: PartitionId): Promise<Offset> =>
  (await broker.partition<'found'>(id, { type: 'confirm', barrier: true })).offset;

export class KeyOwners {
  readonly #broker: Broker;
  readonly #bytesMax: number;
  readonly #logs = new Map<PartitionId, Log>();
  #table: OwnerTable;
  #isFull = false;
  #tail: Promise<unknown> = Promise.resolve();

  constructor(broker: Broker, bytesMax: number) {
    this.#broker = broker;
    this.#bytesMax = bytesMax;
    this.#table = new OwnerTable(bytesMax);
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
      if (this.#isFull) targets.onFull();
      const changes = new KeyChanges(this.#broker, structuredClone(logs), this.#table);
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
    const current = new Map<PartitionId, Log>();
    for (const topic of topics)
      if (keyed ?? topic.settings.cleanup.includes('compact'))
        for (const [index, id] of topic.partitions.entries())
          current.set(id, { id, topic: topic.name, partition: index as PartitionIndex, next: 0 as Offset });
    // The keys of a deleted topic must not be deleted again, which would create it.
    if ([...this.#logs.keys()].some((id) => !current.has(id))) {
      this.#logs.clear();
      this.#isFull = false;
      this.#table = new OwnerTable(this.#bytesMax);
    }
    for (const [id, log] of current) if (!this.#logs.has(id)) this.#logs.set(id, log);
  }

  async #read(log: Log, end: Offset, endAt: number): Promise<boolean> {
    if (log.next >= end) return true;
    const begin = await this.#broker.partition<'found'>(log.id, { type: 'find', at: 'begin' });
    log.next = Math.max(log.next, begin.offset) as Offset;
    while (log.next < end) {
      const read = await this.#broker.partition<'records'>(log.id, { type: 'read', offset: log.next, bytesMax: MIB });
      for (const message of committedMessages(read, log.topic, 0, log.next)) {
        if (message.key === null) continue;
        const slot = slotOf(placeOf(log.topic, message.key), log.partition);
        if (!this.#table.set(slot, message.value === null ? undefined : ownerOf(message))) this.#isFull = true;
      }
      if (read.next > log.next) log.next = read.next;
      else await setTimeout(OPEN_TRANSACTION_WAIT_MS);
      if (log.next < end && performance.now() > endAt) return false;
    }
    return true;
  }
}

/** Any client may write the header. */
function ownerOf(message: ReceivedMessage): string | undefined {
  const owner = message.header(OWNER_HEADER);
  return owner && VALID_OWNER.test(owner) ? owner : undefined;
}

export const withOwner = (draft: Draft, owner: string): Draft => ({
  ...draft,
  headers: [...draft.headers, textHeader(OWNER_HEADER, owner)],
});

/** The changes of one transaction, on top of the committed owners. */
export class KeyChanges {
  readonly #broker: Broker;
  readonly #logs: readonly Log[];
  readonly #partitions = new Map<string, PartitionIndex[]>();
  readonly #committed: OwnerTable;
  readonly #owners = new Map<string, string | undefined>();
  readonly #places = new Map<string, ReadonlySet<Place>>();
  readonly #deleted = new Set<Place>();

  constructor(broker: Broker, logs: readonly Log[], committed: OwnerTable) {
    this.#broker = broker;
    this.#logs = logs;
    for (const { topic, partition } of logs)
      if (!this.#partitions.get(topic)?.push(partition)) this.#partitions.set(topic, [partition]);
    this.#committed = committed;
  }

  /** Returns what makes `drafts` the owner's only records. It leaves out a tombstone for another owner's record. */
  replace(owner: string, drafts: readonly Draft[], tombstoneOf: (topic: string, key: Buffer) => Draft): Draft[] {
    const current = new Set<Place>();
    const kept = drafts.flatMap((draft) => {
      if (draft.key === null || !this.#partitions.has(draft.topic)) return draft;
      const place = placeOf(draft.topic, draft.key);
      current.add(place);
      return draft.value === null ? this.#delete(place, draft, owner) : this.#write(place, draft, owner);
    });
    const former =
      this.#places.get(owner) ?? this.#committed.placesOf(owner).map((slot) => slot.slice(0, slot.lastIndexOf(' ')));
    const tombstones = [...former]
      .filter((place) => !current.has(place))
      .flatMap((place) => {
        const topic = topicOf(place);
        return this.#delete(place, tombstoneOf(topic, Buffer.from(place.slice(topic.length + 1), 'latin1')), owner);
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

  async #hasConflict({ id, topic, partition, next }: Log): Promise<boolean> {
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
    // A record in another partition than the tombstone has no order with it.
    return [...taken].some((place) => !this.#owners.has(slotOf(place, partition)));
  }

  /** Returns the tombstone for each partition that has the key, and for the one that it names. */
  #delete(place: Place, tombstone: Draft, owner: string): Draft[] {
    const partitions: PartitionIndex[] = [];
    for (const partition of this.#partitions.get(tombstone.topic) ?? []) {
      const slot = slotOf(place, partition);
      const found = this.#owners.has(slot) ? this.#owners.get(slot) : this.#committed.ownerOf(slot);
      if (found !== undefined && found !== owner) return [];
      if (found === owner || partition === tombstone.partition) partitions.push(partition);
    }
    return partitions.map((partition) => this.#write(place, { ...tombstone, partition }, owner));
  }

  #write(place: Place, draft: Draft, owner: string): Draft {
    this.#owners.set(slotOf(place, draft.partition), draft.value === null ? undefined : owner);
    if (draft.value === null) this.#deleted.add(place);
    return withOwner(draft, owner);
  }
}
