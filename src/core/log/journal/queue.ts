/** FIFO queue of batches waiting for a journal write. */
import { assert } from '../../../base/assert.ts';
import { KIB } from '../../../model/limits.ts';
import { readEntryNext } from '../format/entry.ts';
import { groupBytes } from '../format/write-group.ts';
import { release, type Store } from './effect.ts';

/** Further batches are rejected with OVERLOADED. */
const QUEUE_MAX = 65_536;

const bodyBytes = <Client>({ body }: Store<Client>): number => body?.length ?? 0;

const SMALL_BYTES_MAX = 16 * KIB;

export class JournalQueue<Client> {
  #waiting: Store<Client>[] = [];
  /** Total size of the queued batch bodies. */
  bytes = 0;
  /**
   * Number of leading batches that must be stored atomically, because they replace acknowledged data from a failed
   * file.
   */
  together = 0;

  get length(): number {
    return this.#waiting.length;
  }

  get isFull(): boolean {
    return this.#waiting.length >= QUEUE_MAX;
  }

  /** Minimum size of the next write group; 0 if the queue is empty. */
  get nextGroupBytes(): number {
    const first = this.#waiting[0];
    return first === undefined ? 0 : groupBytes(1, bodyBytes(first));
  }

  /** @param isOwed the batch replaces lost data, and must be stored atomically with all those queued before it. */
  add(request: Store<Client>, isOwed: boolean): void {
    this.#waiting.push(request);
    if (isOwed) this.together = this.#waiting.length;
    this.bytes += bodyBytes(request);
  }

  /** Number of leading batches that fit in a write group of the given size. */
  fitting(bytesMax: number): number {
    let count = 0;
    let bodies = 0;
    for (const request of this.#waiting) {
      bodies += bodyBytes(request);
      if (groupBytes(count + 1, bodies) > bytesMax) break;
      count++;
    }
    return count;
  }

  /** The longest flush interval among the first `count` batches. */
  longestInterval(count: number): number {
    let ms = 0;
    for (let index = 0; index < count; index++) ms = Math.max(ms, this.#waiting[index]?.flushIntervalMs ?? 0);
    return ms;
  }

  /** There are batches, and the duration of their write hardly depends on their size. None of them bypasses the journal. */
  get isSmall(): boolean {
    return this.bytes > 0 && this.bytes <= SMALL_BYTES_MAX && this.#waiting.every(({ body }) => body !== null);
  }

  /** There are batches, but no client waits for any of them. */
  get isBackground(): boolean {
    return this.#waiting.length > 0 && this.#waiting.every(({ isBackground }) => isBackground);
  }

  take(count: number): readonly Store<Client>[] {
    const taken = this.#waiting.splice(0, count);
    this.together = Math.max(0, this.together - count);
    for (const request of taken) this.bytes -= bodyBytes(request);
    return taken;
  }

  checkInvariants(isFenced: (request: Store<Client>) => boolean): void {
    const lastByPartition = new Map<number, Store<Client>>();
    let bytes = 0;
    for (const request of this.#waiting) {
      const last = lastByPartition.get(request.partition);
      assert(!isFenced(request), 'no batch of a fenced write epoch may be queued');
      assert(
        last?.era !== request.era || readEntryNext(last.entry, 0) < readEntryNext(request.entry, 0),
        'the batches of a write epoch must be queued in offset order',
      );
      lastByPartition.set(request.partition, request);
      bytes += bodyBytes(request);
    }
    assert(bytes === this.bytes, 'the size of the queue must be the sum of its batches');
    assert(this.together <= this.length, 'an atomic chain must consist of queued batches');
  }

  /** Removes and releases the matching batches. */
  dropIf(matches: (request: Store<Client>) => boolean): void {
    const dropped: Store<Client>[] = [];
    const kept: Store<Client>[] = [];
    let together = 0;
    for (const [index, request] of this.#waiting.entries()) {
      (matches(request) ? dropped : kept).push(request);
      if (index < this.together) together = kept.length;
    }
    this.#waiting = kept;
    this.together = together;
    for (const request of dropped) {
      this.bytes -= bodyBytes(request);
      release(request);
    }
  }
}
