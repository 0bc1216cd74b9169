/**
 * Groups of a journal that are on their way to its file, oldest first. One that is written counts when all before it do.
 * Keeps their memory and what they hold; when to write another, journal.ts decides.
 */
import { assert } from '../../model/assert.ts';
import type { Crc32c } from '../../model/crc.ts';
import { type GroupHeader, GroupWriter } from '../format/write-group.ts';
import type { JournalError, Store } from './effect.ts';

/** Groups that are written at a time. A disk that has one write alone to do is idle while that is asked for and told. */
export const GROUPS_IN_FLIGHT = 2;

/** What makes a group durable: its write, an fsync at once, or one in time. `next`: it counts only with the next group. */
export type SyncMode = 'write' | 'sync' | 'later' | 'next';

export interface Flight<Client> {
  readonly requests: readonly Store<Client>[];
  readonly bytes: number;
  readonly proof: SyncMode;
}
type GroupPlace = Omit<GroupHeader, 'count' | 'bodyBytes' | 'continued'>;
interface Flying<Client> extends Flight<Client> {
  readonly writer: GroupWriter;
  /** Undefined until the write is over. */
  outcome: JournalError | null | undefined;
}

export class GroupsInFlight<Client> {
  readonly #writers: GroupWriter[];
  #flying: Flying<Client>[] = [];

  /** @param memories as in {@link JournalOptions}: there are never more groups than these. */
  constructor(memories: readonly Uint8Array[], crc32c: Crc32c) {
    this.#writers = memories.map((memory) => new GroupWriter(memory, crc32c));
  }

  get count(): number {
    return this.#flying.length;
  }

  get bytes(): number {
    return this.#flying.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Another one may go: there is memory, and none has failed. */
  get admits(): boolean {
    return this.#writers.length > 0 && this.#flying.every(({ outcome }) => outcome === undefined || outcome === null);
  }

  /** Could a group with that proof go beside them? A durable write says nothing of what only an fsync proves. */
  suits(proof: SyncMode): boolean {
    return this.#flying.every((before) => before.proof === proof && proof !== 'sync');
  }

  /** Puts a group together. @returns what is to be written of it. */
  begin(requests: readonly Store<Client>[], proof: SyncMode, place: GroupPlace): Uint8Array {
    const writer = this.#writers.pop();
    assert(writer !== undefined, 'there is memory for a group that may go');
    writer.begin(requests.length);
    for (const request of requests) writer.copyIntoGroup(request.entry, request.body);
    const bytes = writer.finish({ ...place, continued: proof === 'next' });
    this.#flying.push({ writer, requests, bytes: bytes.length, proof, outcome: undefined });
    return bytes;
  }

  /** The write of the group at `index` is over. */
  over(index: number, error: JournalError | null): void {
    const group = this.#flying[index];
    assert(group !== undefined && group.outcome === undefined, 'the group was being written');
    group.outcome = error;
  }

  /** Lets go of the oldest group when it is written. */
  takeWritten(): Flight<Client> | undefined {
    const first = this.#flying[0];
    if (first?.outcome !== null) return undefined;
    this.#flying.shift();
    this.#writers.push(first.writer);
    return first;
  }

  /** Why the oldest group failed; null while it has not, and while others are still on their way to the same file. */
  get failure(): JournalError | null {
    if (this.#flying.some(({ outcome }) => outcome === undefined)) return null;
    return this.#flying[0]?.outcome ?? null;
  }

  /** Lets go of all. @returns what was in them. */
  giveUp(): readonly Store<Client>[] {
    const groups = this.#flying;
    this.#flying = [];
    this.#writers.push(...groups.map(({ writer }) => writer));
    return groups.flatMap(({ requests }) => requests);
  }
}
