/** Reads committed records into the shard's cache, and waits at the end of a log. Failed reads are repeated on demand. */
import type { Lookup, RecordCache } from '../../src/delivery/record-cache.ts';
import { type BatchBodies, decodeSpan, hasCompressedBatch, type LogRead } from '../../src/delivery/record-decoding.ts';
import { FIRST_USER_PARTITION, id, type Offset, type PartitionId } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import type { RecordLocation, StoredMessage } from '../../src/model/message.ts';
import { resume } from '../messaging/continuation.ts';
import { type BrokerClient, type PartitionReply, RETRY_MS } from './broker-client.ts';

export interface Waiter {
  wake(): void;
}

interface Load {
  readonly log: PartitionId;
  readonly offset: Offset;
  readonly waiters: Set<Waiter>;
  state: 'loading' | 'end';
}

const READ_BYTES = 256 * KIB;
/** Per log, so that an unavailable partition does not hold up the others. */
const READS_MAX = 2;
const WATCH_MS = 30_000;
const GAP_BYTES = 2 * KIB;

export class RecordReader {
  /** Returns false, and wakes the waiter later, while a log must not be read. */
  mayRead: (log: PartitionId, waiter: Waiter) => boolean = () => true;
  readonly #client: BrokerClient;
  readonly #cache: RecordCache;
  readonly #loads = new Map<string, Load>();
  readonly #reads = new Map<PartitionId, { active: number; readonly queued: Load[] }>();

  constructor(client: BrokerClient, cache: RecordCache) {
    this.#client = client;
    this.#cache = cache;
  }

  lookup(log: PartitionId, offset: number, waiter: Waiter): Lookup {
    if (log >= FIRST_USER_PARTITION && this.#client.topics.ownerOf(log) === undefined)
      return { next: offset + 1, lost: true };
    if (!this.mayRead(log, waiter)) return 'loading';
    const cached = this.#cache.get(log, offset);
    if (cached !== undefined) return cached;
    const key = `${log}:${offset}`;
    const pending = this.#loads.get(key);
    pending?.waiters.add(waiter);
    if (pending !== undefined) return pending.state;
    const load: Load = { log, offset: id(offset), waiters: new Set([waiter]), state: 'loading' };
    this.#loads.set(key, load);
    this.#read(load);
    return 'loading';
  }

  /** Calls back with null if the record does not exist; synchronously if it is cached. */
  read(location: RecordLocation, then: (message: StoredMessage | null) => void): void {
    this.readAll([location], ([message]) => then(message ?? null));
  }

  readAll(locations: readonly RecordLocation[], then: (messages: (StoredMessage | null)[]) => void): void {
    const messages: (StoredMessage | null)[] = [];
    this.until((waiter) => {
      for (const { log, logOffset } of locations.slice(messages.length)) {
        const found = this.lookup(log, logOffset, waiter);
        if (found === 'loading') return false;
        messages.push(found === 'end' || 'next' in found ? null : found);
      }
      then(messages);
      return true;
    });
  }

  /** Looks up an offset, and calls back once it may be compared with the caller's own offsets. */
  find(...[log, at, then]: Parameters<BrokerClient['find']>): void {
    this.#client.find(log, at, (response) =>
      this.until((waiter) => {
        if (response.type === 'found' && !this.mayRead(log, waiter)) return false;
        then(response);
        return true;
      }),
    );
  }

  /** Runs `attempt` now, and again after each of its lookups has loaded, until it returns true. */
  until(attempt: (waiter: Waiter) => boolean): void {
    let pending: typeof attempt | null = attempt;
    const waiter = {
      wake: (): void => {
        if (pending?.(waiter)) pending = null;
      },
    };
    waiter.wake();
  }

  #read(load: Load): void {
    const { log, offset } = load;
    const reads = this.#reads.get(log) ?? { active: 0, queued: [] };
    this.#reads.set(log, reads);
    if (reads.active >= READS_MAX) {
      reads.queued.push(load);
      return;
    }
    reads.active++;
    this.#client.partition<'records'>(
      log,
      (request) => ({ type: 'read', request, offset, bytesMax: READ_BYTES }),
      (response) => {
        this.#received(load, response);
        reads.active--;
        while (reads.active < READS_MAX && reads.queued.length > 0) {
          const next = reads.queued.shift() as Load;
          if (this.#cache.get(log, next.offset) === undefined) this.#read(next);
          else this.#finish(next);
        }
        if (reads.active === 0) this.#reads.delete(log);
      },
    );
  }

  #received(load: Load, response: PartitionReply<'records'>): void {
    if (response.type === 'refused') {
      const { code } = response.fault;
      if (code === 'OFFSET_OUT_OF_RANGE' || code === 'DATA_DAMAGED') this.#skipLost(load);
      else this.#retry(load);
      return;
    }
    const { log, offset: first } = load;
    if (this.#cache.get(log, first) !== undefined) this.#finish(load);
    else if (response.bytes.length > 0) {
      const owner = this.#client.topics.ownerOf(log);
      const bytes = new Uint8Array(response.bytes);
      this.#decode(load, {
        log,
        first,
        bytes,
        topic: owner?.topic.id ?? id(0),
        partition: owner?.index ?? id(0),
        aborted: response.aborted ?? [],
      });
    } else if (response.next > first) this.#gap(load, response.next, false);
    else this.#watch(load);
    response.lease?.release();
  }

  #decode(load: Load, read: LogRead): void {
    const store = (bodies?: BatchBodies): void => {
      this.#cache.add(decodeSpan(read, bodies));
      this.#finish(load);
    };
    if (!hasCompressedBatch(read.bytes)) store();
    else
      this.#client.context.run('decompressBatches', read.bytes, (error, bodies) =>
        resume(() => (error === null ? store(bodies as BatchBodies) : this.#retry(load))),
      );
  }

  #watch(load: Load): void {
    const leader = this.#client.leaderOf(load.log);
    this.#client.ask(
      leader,
      (request) => ({ type: 'watch' as const, request, offset: load.offset }),
      (response: PartitionReply<'ready'>) => {
        if (response.type === 'ready') return this.#finish(load);
        if (response.fault.code !== 'TIMED_OUT') return this.#retry(load);
        this.#client.tracker.tell(leader, { type: 'unwatch', request: response.request });
        this.#finish(load);
      },
      WATCH_MS,
    );
    this.#reachedEnd(load);
  }

  #reachedEnd(load: Load): void {
    load.state = 'end';
    for (const waiter of [...load.waiters]) waiter.wake();
  }

  #skipLost(load: Load): void {
    const { log, offset } = load;
    this.#client.partition<'described'>(
      log,
      (request) => ({ type: 'describe', request }),
      (response) => {
        if (response.type === 'refused') return this.#retry(load);
        const damaged = response.damaged.find(([first, last]) => first <= offset && offset <= last);
        if (offset < response.begin) return this.#gap(load, response.begin, true);
        if (damaged !== undefined) {
          this.#client.context.log.error({ partition: log, offsets: damaged }, 'queues skip damaged records');
          return this.#gap(load, damaged[1] + 1, true);
        }
        if (offset > response.appended) this.#reachedEnd(load);
        this.#retry(load);
      },
    );
  }

  #gap(load: Load, next: number, lost: boolean): void {
    this.#cache.add({ log: load.log, first: load.offset, next, lost, messages: [], memoryBytes: GAP_BYTES });
    this.#finish(load);
  }

  #retry(load: Load): void {
    load.state = 'loading';
    this.#client.after(RETRY_MS, () => this.#finish(load));
  }

  #finish({ log, offset, waiters }: Load): void {
    this.#loads.delete(`${log}:${offset}`);
    for (const waiter of waiters) waiter.wake();
  }
}
