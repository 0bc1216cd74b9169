/**
 * Limits the heap that connections, fetch sessions and requests use on a shard, based on worst-case size estimates.
 * Without it, many clients could exhaust the heap and crash the thread.
 */
import { KIB } from '../src/model/limits.ts';

/** Cost of a connection: its actor, socket, protocol session and a few in-flight requests. */
export const CONNECTION_BYTES = 10 * KIB;
/** Cost of one partition in a fetch session, including its watch at the partition actor. */
export const FETCH_PARTITION_BYTES = 2 * KIB;
/** Cost of one in-flight partition request, at both sender and receiver. */
export const PARTITION_REQUEST_BYTES = KIB;

/** Cost of keeping a watch on an actor between requests, at both ends. */
export const IDLE_WATCH_BYTES = 384;
const CACHE_SHARE = 1 / 4;

export class HeapBudget {
  readonly #bytesMax: number;
  #bytes = 0;
  #caches: HeapBudget | null = null;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** A smaller, separate budget for optional state, which therefore never causes a request to be rejected. */
  get caches(): HeapBudget {
    this.#caches ??= new HeapBudget(this.#bytesMax * CACHE_SHARE);
    return this.#caches;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Reserves `bytes`, or returns false and reserves nothing. */
  take(bytes: number): boolean {
    if (this.#bytes + bytes > this.#bytesMax) return false;
    this.#bytes += bytes;
    return true;
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
  }
}
