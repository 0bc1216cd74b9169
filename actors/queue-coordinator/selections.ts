/**
 * Lets routing skip the records that cannot concern this coordinator. If an extension is the only follower of a topic, its
 * selector may supply selections of the topic's records (src/core/delivery/selection.ts).
 *
 * Whatever no selection covers is read from the partition and matched, so a selection can be dropped at any time. Nothing
 * about selections is logged, and a recovery needs none.
 *
 * The shard's cache of records keeps each coordinator's selections separate, because another coordinator would take the
 * skipped offsets for gaps in the log.
 */
import type { QueueState } from '../../src/core/delivery/queue-state.ts';
import type { CachedRecords, Lookup, RecordCache, Span } from '../../src/core/delivery/record-cache.ts';
import { decodeSelection, type Selection } from '../../src/core/delivery/selection.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import type { StoredMessage } from '../../src/model/message.ts';
import { FIRST_QUEUE_PARTITION } from '../../src/model/queues/queue.ts';
import type { BrokerClient } from '../delivery/broker-client.ts';
import type { RecordReader, Waiter } from '../delivery/record-reader.ts';

/** Obtains selections for the topics that only its extension follows. */
export interface Selector {
  /**
   * Called when routing has no selection for an offset. Returns the offset up to which all records are to be read. If it
   * returns `loading` or `end` (of the log) instead, it must accept or drop a selection later.
   */
  select(log: PartitionId, offset: number): 'loading' | 'end' | number;
  /** Routing has to reach {@link Selections.demandedIn} without delay. Also called for the logs of other followers. */
  demanded(log: PartitionId): void;
  /** A barrier is looking up the log's end, which it will then demand. */
  expectDemand?(log: PartitionId): void;
  /** The log's routed offset has moved back, or the log is no longer followed. */
  reset?(log: PartitionId): void;
}

/** The parts of the coordinator's engine that selections need. */
interface Owner {
  readonly log: PartitionId;
  readonly client: BrokerClient;
  readonly state: QueueState;
  readonly reader: RecordReader;
  readonly init: { readonly recordCache: RecordCache };
  readonly extensions: ReadonlyMap<string, { readonly selector?: Selector }>;
}

/** A selection that routing has yet to pass. */
interface Held {
  readonly first: number;
  readonly next: number;
  /** Identifies its span in the cache. Null if it has no copies of records. */
  readonly readAt: number | null;
  readonly runs: readonly number[];
  /** The index of the first run that routing has not passed. */
  run: number;
}

/** Where routing finds a log's next record: in a selection, or else in the partition, up to the returned offset. */
export type Selected = Span | Exclude<Lookup, StoredMessage> | number;

const EVERYTHING = Number.POSITIVE_INFINITY;
const NO_RUNS: readonly number[] = [];

function findInRuns(held: Held, offset: number): Selected {
  const { runs } = held;
  while (held.run < runs.length && (runs[held.run + 1] as number) <= offset) held.run += 2;
  const start = runs[held.run] ?? held.next;
  return offset < start ? { next: start, lost: false } : (runs[held.run + 1] as number);
}

export class Selections {
  /** Makes routing look at the log again. */
  wake: (log: PartitionId) => void = () => {};
  readonly #engine: Owner;
  readonly #cache: CachedRecords;
  /** In the order of their offsets. A selector's credit bounds their number. */
  readonly #held = new Map<PartitionId, Held[]>();
  /** The offsets that somebody waits for routing to reach. */
  readonly #demanded = new Map<PartitionId, number>();

  constructor(engine: Owner) {
    this.#engine = engine;
    this.#cache = engine.init.recordCache.selectedFor(engine.log - FIRST_QUEUE_PARTITION);
  }

  /** The epoch in which the log's offsets are valid. It stays 0 for a log that never loses records. */
  epochOf(log: PartitionId): number {
    return this.#engine.state.epochs.get(log) ?? 0;
  }

  find(log: PartitionId, offset: number, waiter: Waiter): Selected {
    const selector = this.#selectorOf(log);
    if (selector === undefined) return EVERYTHING;
    if (!this.#engine.reader.mayRead(log, waiter)) return 'loading';
    const all = this.#held.get(log) ?? [];
    while (all.length > 0 && (all[0] as Held).next <= offset) all.shift();
    const held = all[0];
    if (held !== undefined && held.first <= offset) {
      if (held.readAt === null) return findInRuns(held, offset);
      const span = this.#cache.spanAt(log, offset);
      if (span?.readAt === held.readAt) {
        const found = this.#cache.get(log, offset) as Exclude<Lookup, string>;
        return 'next' in found ? found : span;
      }
    }
    return selector.select(log, offset);
  }

  /** Saves a queue the read of a record that came in a selection. Such a message has no batch. */
  messageAt(log: PartitionId, offset: number, waiter: Waiter): StoredMessage | undefined {
    const found = this.#cache.get(log, offset);
    if (found === undefined || 'next' in found) return undefined;
    const { client, reader } = this.#engine;
    return client.topics.ownerOf(log) !== undefined && reader.mayRead(log, waiter) ? found : undefined;
  }

  /** A selection replaces those of its log, unless it follows them. */
  accept(selection: Selection): void {
    const { log, epoch, first, next, bytes, runs = NO_RUNS, ticket: topicSequence } = selection;
    const { client, reader } = this.#engine;
    const owner = client.topics.ownerOf(log);
    const isCurrent = owner !== undefined && epoch === this.epochOf(log);
    let all = this.#held.get(log);
    if (all === undefined || !isCurrent || first < (all.at(-1)?.next ?? 0)) {
      all = [];
      this.#held.set(log, all);
    }
    this.wake(log);
    reader.noteWidth(log, topicSequence);
    if (!isCurrent || next <= first) return;
    if (bytes.length > 0) {
      // A selection that was dropped may overlap this one.
      this.#cache.discardFrom(log, first);
      const decoded = decodeSelection(selection, owner.topic.id, owner.index);
      this.#cache.add(decoded, true, topicSequence);
      client.context.count('queue_records_decoded', decoded.messages.length);
    }
    all.push({ first, next, readAt: bytes.length > 0 ? this.#cache.reads : null, runs, run: 0 });
  }

  drop(log: PartitionId): void {
    this.#held.delete(log);
    this.wake(log);
  }

  /** Call when a log's routed offset has moved back, or the log is no longer followed. */
  reset(log: PartitionId): void {
    this.#held.delete(log);
    this.#demanded.delete(log);
    for (const { selector } of this.#engine.extensions.values()) selector?.reset?.(log);
  }

  /** Routing must reach this offset soon, even if no record before it concerns the coordinator. */
  demand(log: PartitionId, offset: number): void {
    const routed = this.#engine.state.routed.get(log) ?? offset;
    if (offset <= routed || offset <= (this.#demanded.get(log) ?? 0)) return;
    this.#demanded.set(log, offset);
    for (const { selector } of this.#engine.extensions.values()) selector?.demanded(log);
  }

  expectDemand(log: PartitionId): void {
    this.#selectorOf(log)?.expectDemand?.(log);
  }

  /** Undefined once routing has reached it. */
  demandedIn(log: PartitionId): number | undefined {
    const demanded = this.#demanded.get(log) ?? 0;
    return demanded > (this.#engine.state.routed.get(log) ?? EVERYTHING) ? demanded : undefined;
  }

  /** Whether the topic has another follower than this extension. */
  isShared(topic: TopicId, extension: string): boolean {
    const followers = this.#engine.state.followers.get(topic);
    return followers !== undefined && followers.size > (followers.has(extension) ? 1 : 0);
  }

  #selectorOf(log: PartitionId): Selector | undefined {
    const { client, state, extensions } = this.#engine;
    const followers = state.followers.get(client.topics.ownerOf(log)?.topic.id as TopicId);
    const [only] = followers?.size === 1 ? followers : [];
    return typeof only === 'string' ? extensions.get(only)?.selector : undefined;
  }
}
