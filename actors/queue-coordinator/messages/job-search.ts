/**
 * Finds a queue's jobs by their ids. The table of ids, or else the key index, tells at which offsets they may be. The
 * queue's index tells which of those records it still has, and the records confirm the ids.
 */
import { deferredKindOf } from '../../../src/core/delivery/deferred.ts';
import type { IndexEntry } from '../../../src/core/delivery/index/entry.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { addressOf, ownIdOf, parseAddress, tokenOf } from '../../../src/model/queues/job.ts';
import type { MessageState } from '../../../src/model/queues/queue.ts';
import { hashKey } from '../../../src/records/key-hash.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { type Found, IndexScan, OffsetRanges } from '../backlog/index-scan.ts';
import type { Reads } from '../roles.ts';
import { stateOf } from './held.ts';
import type { JobIds } from './job-ids.ts';
import { all, checkExists, partitionsOfQueue, searchTopic, type TopicPartition } from './steps.ts';

export interface Holder extends Found {
  readonly token: string | undefined;
  readonly state: MessageState;
}

/** The jobs with each id, the latest last. They include finished ones that have yet to leave the queue. */
export type Holders = ReadonlyMap<string, readonly Holder[]>;

const OFFSETS = 2 ** 32;
const encoder = new TextEncoder();

export const isUnfinished = ({ state }: Pick<Holder, 'state'>): boolean =>
  state !== 'completed' && state !== 'cancelled' && state !== 'failed';

export const hashOfId = (id: string): number => hashKey(encoder.encode(id));

const keyOf = ({ log, logOffset }: IndexEntry): string => `${log}:${logOffset}`;
const rankOf = ({ entry, index }: Found): number =>
  deferredKindOf(index?.shelf) === 'following' ? Number.MAX_SAFE_INTEGER : entry.logOffset;

export class JobSearch {
  readonly #engine: Reads;
  readonly #queue: Queue;
  readonly #table: JobIds;
  readonly #ids: ReadonlySet<string>;
  readonly #hashes = new Set<number>();
  readonly #ranges = new OffsetRanges();
  readonly #scan: IndexScan;
  /** Null for a record that is gone. */
  readonly #records = new Map<string, { readonly id: string; readonly token: string | undefined } | null>();
  /** The ids for which the key index must be asked. */
  #unlocated: string[] = [];

  /** Call {@link close} afterwards. */
  constructor(engine: Reads, queue: Queue, table: JobIds, ids: readonly string[]) {
    this.#engine = engine;
    this.#queue = queue;
    this.#table = table;
    this.#ids = new Set(ids);
    const ends = partitionsOfQueue(engine, queue).map(({ log }) => engine.state.routed.get(log) ?? 0);
    const end = Math.max(0, ...ends);
    for (const id of ids) {
      const hash = hashOfId(id);
      const offsets = table.offsetsOf(hash);
      const address = parseAddress(id);
      this.#hashes.add(hash);
      if (address !== null) this.#ranges.add(address.offset);
      if (offsets === undefined) this.#unlocated.push(id);
      for (const low of offsets ?? []) for (let offset = low; offset < end; offset += OFFSETS) this.#ranges.add(offset);
    }
    const addresses = new Set(ids.map((id) => parseAddress(id)?.offset));
    const matches = ({ idHash, logOffset }: IndexEntry): boolean =>
      idHash === undefined || this.#hashes.has(idHash) || addresses.has(logOffset);
    this.#scan = new IndexScan(engine, queue, this.#ranges, matches);
    table.listeners.add(this.#noteArrival);
  }

  close(): void {
    this.#table.listeners.delete(this.#noteArrival);
  }

  /** Null while something must be read. The result holds until the queue changes. */
  attempt(): Holders | null {
    const found = this.#unlocated.length > 0 ? null : this.#scan.attempt();
    return found?.every(({ entry }) => this.#records.has(keyOf(entry))) ? this.#holdersOf(found) : null;
  }

  *complete(): Task<Holders> {
    if (this.#unlocated.length > 0 && this.#queue.window.length > 0)
      yield* all(partitionsOfQueue(this.#engine, this.#queue).map((topicPartition) => this.#locate(topicPartition)));
    this.#unlocated = [];
    for (;;) {
      const found = yield* this.#scan.complete();
      checkExists(this.#engine, this.#queue);
      const unread = found.map(({ entry }) => entry).filter((entry) => !this.#records.has(keyOf(entry)));
      if (unread.length === 0) return this.#holdersOf(found);
      for (const entry of unread.sort((one, other) => one.logOffset - other.logOffset)) yield* this.#read(entry);
    }
  }

  readonly #noteArrival = (hash: number, offset: number): void => {
    if (this.#hashes.has(hash)) this.#ranges.add(offset);
  };

  *#locate(topicPartition: TopicPartition): Task {
    for (let rest = this.#unlocated; rest.length > 0; ) {
      const { hits = [], answered = 0 } = yield* searchTopic(this.#engine, topicPartition, {
        latest: rest,
        hits: true,
      });
      for (const [first = 0, last = first] of hits) this.#ranges.add(first, last);
      rest = rest.slice(answered);
    }
  }

  *#read(entry: IndexEntry): Task {
    const { reader, client } = this.#engine;
    const record = yield* wait<StoredMessage | null>((then) => reader.read(entry, then));
    const id = record && (ownIdOf(record.headers) ?? addressOf(client.topics.get(record.topic)?.name ?? '', record));
    this.#records.set(keyOf(entry), record && { id: id as string, token: tokenOf(record) });
  }

  #holdersOf(found: Found[]): Holders {
    const holders = new Map<string, Holder[]>();
    for (const one of found.sort((a, b) => rankOf(a) - rankOf(b))) {
      const record = this.#records.get(keyOf(one.entry));
      if (!record || !this.#ids.has(record.id)) continue;
      const holder = { ...one, token: record.token, state: stateOf(this.#queue, one) };
      holders.set(record.id, [...(holders.get(record.id) ?? []), holder]);
    }
    return holders;
  }
}

/** The result holds for the rest of the turn. */
export function* findHolders(engine: Reads, queue: Queue, table: JobIds, ids: readonly string[]): Task<Holders> {
  const search = new JobSearch(engine, queue, table, ids);
  try {
    return yield* search.complete();
  } finally {
    search.close();
  }
}
