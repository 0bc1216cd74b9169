/**
 * Tracks in-flight journal writes and their buffers. Writes may finish in any order but take effect in submission
 * order.
 */
import { assert } from '../../../base/assert.ts';
import type { Crc32c } from '../../../base/crc.ts';
import { type GroupHeader, GroupWriter } from '../format/write-group.ts';
import type { JournalError, Store } from './effect.ts';

/** Concurrent journal writes. With only one, the disk idles between completion and the next submission. */
export const GROUPS_IN_FLIGHT = 2;

/**
 * How a group becomes durable. `write` is a synchronous write, and the others go through the page cache: `later` is covered
 * by the next fsync, `sync` by an fsync that must end before the next group is written, and `next` together with the next group.
 */
export type SyncMode = 'write' | 'sync' | 'later' | 'next';

export interface InFlightGroup<Client> {
  readonly requests: readonly Store<Client>[];
  readonly bytes: number;
  readonly syncMode: SyncMode;
}
type GroupPlace = Omit<GroupHeader, 'count' | 'bodyBytes' | 'continued'>;
interface PendingGroup<Client> extends InFlightGroup<Client> {
  readonly writer: GroupWriter;
  /** Undefined while in flight; null on success. */
  outcome: JournalError | null | undefined;
}

export class GroupsInFlight<Client> {
  readonly #writers: GroupWriter[];
  #groups: PendingGroup<Client>[] = [];

  /** @param memories one buffer per concurrent write. */
  constructor(memories: readonly Uint8Array[], crc32c: Crc32c) {
    this.#writers = memories.map((memory) => new GroupWriter(memory, crc32c));
  }

  get count(): number {
    return this.#groups.length;
  }

  get bytes(): number {
    return this.#groups.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** True if a buffer is free and no in-flight write has failed. */
  get admits(): boolean {
    return this.#writers.length > 0 && this.#groups.every(({ outcome }) => outcome === undefined || outcome === null);
  }

  /** Whether a group with this mode may start now. Only synchronous writes run concurrently, as the others share pages. */
  suits(syncMode: SyncMode): boolean {
    return this.#groups.every((before) => before.syncMode === 'write' && syncMode === 'write');
  }

  /** Builds a group and returns the bytes to write. */
  begin(requests: readonly Store<Client>[], syncMode: SyncMode, place: GroupPlace): Uint8Array {
    const writer = this.#writers.pop();
    assert(writer !== undefined, 'no free buffer for the write group');
    writer.begin(requests.length);
    for (const request of requests) writer.copyIntoGroup(request.entry, request.body);
    const bytes = writer.finish({ ...place, continued: syncMode === 'next' });
    this.#groups.push({ writer, requests, bytes: bytes.length, syncMode, outcome: undefined });
    return place.denseAt === undefined ? bytes : writer.withNewBlockFilled(bytes, place.denseAt);
  }

  /** Records the completion of the write at `index`. */
  complete(index: number, error: JournalError | null): void {
    const group = this.#groups[index];
    assert(group !== undefined && group.outcome === undefined, 'the group was being written');
    group.outcome = error;
  }

  /** Removes and returns the oldest group if it was written successfully. */
  takeWritten(): InFlightGroup<Client> | undefined {
    const first = this.#groups[0];
    if (first?.outcome !== null) return undefined;
    this.#groups.shift();
    this.#writers.push(first.writer);
    return first;
  }

  /** The oldest group's error, once all in-flight writes have finished; otherwise null. */
  get failure(): JournalError | null {
    if (this.#groups.some(({ outcome }) => outcome === undefined)) return null;
    return this.#groups[0]?.outcome ?? null;
  }

  /** Discards all groups and returns their requests. */
  discard(): readonly Store<Client>[] {
    const groups = this.#groups;
    this.#groups = [];
    this.#writers.push(...groups.map(({ writer }) => writer));
    return groups.flatMap(({ requests }) => requests);
  }
}
