/**
 * The requests to partitions that the queue coordinators of a shard have in common. The first reader that needs a result
 * sends the request and owns it. Others join it, and the owner wakes them.
 *
 * The records in a notice have often just been encoded on the same shard, so the batcher supplies each batch that it
 * sends, together with the original messages. If a notice has a batch with the same checksum and producer sequence, those
 * messages are used instead of decoding it. They still become visible only through the partition's notice, and so only
 * once they are committed.
 */
import type { CachedRecords } from '../../src/core/delivery/record-cache.ts';
import type { Encoded } from '../../src/core/delivery/record-decoding.ts';
import type { PartitionId } from '../../src/model/ids.ts';

export interface Waiter {
  wake(): void;
  /** How many records it is about to read, the missing one included. Default: 1. */
  readonly recordsWanted?: number;
}

/** One coordinator's reader, as the others see it. */
export interface Participant {
  /** Wakes the waiter in a turn of the participant's own actor. */
  wakeLater(waiter: Waiter): void;
}

export class SharedRequest {
  readonly owner: Participant;
  isAwaitedByOwner = false;
  readonly #waiters = new Map<Waiter, Participant>();

  constructor(owner: Participant) {
    this.owner = owner;
  }

  join(waiter: Waiter, participant: Participant): void {
    this.#waiters.set(waiter, participant);
    this.isAwaitedByOwner ||= participant === this.owner;
  }

  /** Only the owner calls this. A waiter may join again while it is woken, which changes nothing. */
  wakeAll(): void {
    for (const [waiter, participant] of this.#waiters) {
      if (participant === this.owner) waiter.wake();
      else participant.wakeLater(waiter);
    }
  }

  /** For an owner that has stopped. */
  wakeOthers(): void {
    for (const [waiter, participant] of this.#waiters) if (participant !== this.owner) participant.wakeLater(waiter);
  }
}

/** A read, or a wait at the end of a log. */
export class Load extends SharedRequest {
  readonly log: PartitionId;
  readonly offset: number;
  state: 'loading' | 'end' = 'loading';
  /** The most that one of its waiters wants. */
  recordsWanted = 1;
  /** A waiter passes on the stored batches. */
  needsBatches = false;
  /** The records are only in the remote store. */
  isRemote = false;
  /** The store has failed, or takes too long. Waiters that have other records to read should go on with those. */
  isStalled = false;

  constructor(owner: Participant, log: PartitionId, offset: number) {
    super(owner);
    this.log = log;
    this.offset = offset;
  }
}

/** A request for a partition's high watermark. */
export class EndQuery extends SharedRequest {
  /** The partition has been unavailable for too long, so readers go on without it until it responds. */
  isOverdue = false;
}

const shards = new WeakMap<CachedRecords, SharedReads>();

export class SharedReads {
  readonly endQueries = new Map<PartitionId, EndQuery>();
  /** Each reported end, with the cache's count of reads when it was requested. */
  readonly ends = new Map<PartitionId, { readonly offset: number; readonly askedAt: number }>();
  /** The number of partitions of each ordered topic, as its partition 0 reported it. */
  readonly widths = new Map<PartitionId, number>();
  /** Until this time of the monotonic clock, the store counts as failing, so a remote read is stalled from its start. */
  storeFailsUntil = 0;
  readonly #loads = new Map<PartitionId, Map<number, Load>>();
  readonly #encoded = new Map<PartitionId, Encoded>();

  static of(cache: CachedRecords): SharedReads {
    const shared = shards.get(cache) ?? new SharedReads();
    shards.set(cache, shared);
    return shared;
  }

  loadAt(log: PartitionId, offset: number): Load | undefined {
    return this.#loads.get(log)?.get(offset);
  }

  add(load: Load): void {
    const loads = this.#loads.get(load.log);
    if (loads === undefined) this.#loads.set(load.log, new Map([[load.offset, load]]));
    else loads.set(load.offset, load);
  }

  remove({ log, offset }: Load): void {
    const loads = this.#loads.get(log);
    loads?.delete(offset);
    if (loads?.size !== 0) return;
    this.#loads.delete(log);
    this.#encoded.delete(log);
  }

  /** From the batcher. A reader that waits for the log will probably get this batch next, and then need not decode it. */
  offerEncoded(log: PartitionId, encoded: Encoded): void {
    if (this.#loads.has(log)) this.#encoded.set(log, encoded);
  }

  takeEncoded(log: PartitionId): Encoded | undefined {
    const encoded = this.#encoded.get(log);
    this.#encoded.delete(log);
    return encoded;
  }

  /** Cancels the requests of a stopped owner. Readers that shared them then send their own. */
  abandon(owner: Participant): void {
    for (const loads of this.#loads.values())
      for (const load of loads.values()) {
        if (load.owner !== owner) continue;
        this.remove(load);
        load.wakeOthers();
      }
    for (const [log, query] of this.endQueries) {
      if (query.owner !== owner) continue;
      this.endQueries.delete(log);
      query.wakeOthers();
    }
  }
}
