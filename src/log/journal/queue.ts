/** What waits for the next groups of a journal, in the order in which it came. Decides nothing. */
import { groupBytes } from '../format/write-group.ts';
import { release, type Store } from './effect.ts';

/** Entries that wait for the next groups; whoever comes later hears OVERLOADED. */
const QUEUE_MAX = 65_536;

const bodyBytes = <Client>({ body }: Store<Client>): number => body?.length ?? 0;

export class JournalQueue<Client> {
  #waiting: Store<Client>[] = [];
  /** Bytes of the batches alone. */
  bytes = 0;
  /** The first so many count together: what a file that failed had of them was acked. */
  together = 0;

  get length(): number {
    return this.#waiting.length;
  }

  get isFull(): boolean {
    return this.#waiting.length >= QUEUE_MAX;
  }

  /** Bytes that the next group has at least; 0 when nothing waits. */
  get nextGroupBytes(): number {
    const first = this.#waiting[0];
    return first === undefined ? 0 : groupBytes(1, bodyBytes(first));
  }

  /** @param isOwed it counts together with all that came before it. */
  add(request: Store<Client>, isOwed: boolean): void {
    this.#waiting.push(request);
    if (isOwed) this.together = this.#waiting.length;
    this.bytes += bodyBytes(request);
  }

  /** How many of those that came first fit into a group of so many bytes. */
  fitting(room: number): number {
    let count = 0;
    let bodies = 0;
    for (const request of this.#waiting) {
      bodies += bodyBytes(request);
      if (groupBytes(count + 1, bodies) > room) break;
      count++;
    }
    return count;
  }

  /** Does anybody wait for an fsync of the first `count`? */
  isUrgent(count: number): boolean {
    for (let index = 0; index < count; index++) if (this.#waiting[index]?.flushIntervalMs === 0) return true;
    return false;
  }

  take(count: number): readonly Store<Client>[] {
    const taken = this.#waiting.splice(0, count);
    this.together = Math.max(0, this.together - count);
    for (const request of taken) this.bytes -= bodyBytes(request);
    return taken;
  }

  /** Lets go of whatever `isMeant`. */
  dropIf(isMeant: (request: Store<Client>) => boolean): void {
    const dropped: Store<Client>[] = [];
    const kept: Store<Client>[] = [];
    let together = 0;
    for (const [index, request] of this.#waiting.entries()) {
      (isMeant(request) ? dropped : kept).push(request);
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
