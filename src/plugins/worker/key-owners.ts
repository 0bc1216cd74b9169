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
}

/** A topic and a key, as Latin-1. */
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
  readonly #bytesMax: number;
  readonly #logs = new Map<PartitionId, Log>();
  #table: OwnerTable;
  #hasWarned = false;
  #tail: Promise<unknown> = Promise.resolve();

  constructor(broker: Broker, bytesMax: number, warn: (problem: string) => void) {
    this.#broker = broker;
    this.#warn = warn;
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
    const current = new Map<PartitionId, string>();
    for (const topic of topics)
      if (keyed ?? topic.settings.cleanup.includes('compact'))
        for (const id of topic.partitions) current.set(id, topic.name);
    // The keys of a deleted topic must not be deleted again, which would create it.
    if ([...this.#logs.keys()].some((id) => !current.has(id))) {
      this.#logs.clear();
      this.#table = new OwnerTable(this.#bytesMax);
    }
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
    if (this.#table.set(place, owner) || this.#hasWarned) return;
    this.#hasWarned = true;
    this.#warn(
      `the target's keys need more than ${this.#bytesMax / MIB} MiB, so further ones are not deleted as former keys; raise plugin.memory`,
    );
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
  readonly #topics: ReadonlySet<string>;
  readonly #committed: OwnerTable;
  readonly #owners = new Map<Place, string | undefined>();
  readonly #places = new Map<string, ReadonlySet<Place>>();
  readonly #deleted = new Set<Place>();

  constructor(broker: Broker, logs: readonly Log[], committed: OwnerTable) {
    this.#broker = broker;
    this.#logs = logs;
    this.#topics = new Set(logs.map(({ topic }) => topic));
    this.#committed = committed;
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
    const tombstones = [...(this.#places.get(owner) ?? this.#committed.placesOf(owner))]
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
    return this.#owners.has(place) ? this.#owners.get(place) : this.#committed.ownerOf(place);
  }

  #write(place: Place, draft: Draft, owner: string): Draft {
    this.#owners.set(place, draft.value === null ? undefined : owner);
    if (draft.value === null) this.#deleted.add(place);
    return withOwner(draft, owner);
  }
}
