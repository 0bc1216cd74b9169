/**
 * What a journal has written and not fsynced, by partition. Some of it is acked by then, which the topic promises: where
 * the file fails, its partitions have the only other copy, and owe it to the next file. Writes nothing itself.
 */
import type { Offset, PartitionId } from '../../model/ids.ts';
import { NumberMap } from '../../model/number-map.ts';
import { readEntryNext } from '../format/entry.ts';
import type { Store } from './effect.ts';

export type Whose<Client> = Pick<Store<Client>, 'client' | 'partition' | 'era'>;
export interface Written<Client> extends Whose<Client> {
  /** Behind the last batch. */
  upTo: Offset;
  /** Behind the last one that was acked; 0: none. */
  acked: Offset;
}

/** Reminders that pass before nobody waits any longer for a partition that does not store again what it owes. */
const REMINDERS_MAX = 2;

export class JournalUnsynced<Client> {
  readonly #written = new NumberMap<Written<Client>>();
  /** What was acked and lost with a file, until it is durable: behind the last batch. */
  readonly #owed = new Map<PartitionId, Offset>();
  /** Those who have not stored it again. */
  readonly #awaited = new Set<PartitionId>();
  #reminders = 0;

  /** Number of partitions. */
  get size(): number {
    return this.#written.size;
  }
  /** Something that was acked and lost is not durable yet. */
  get isOwed(): boolean {
    return this.#owed.size > 0;
  }
  /** A group that was written now would take the place of what is nowhere else. */
  get isAwaiting(): boolean {
    return this.#awaited.size > 0;
  }

  wrote({ client, partition, era, entry }: Store<Client>): void {
    const upTo = readEntryNext(entry, 0);
    const noted = this.#written.get(partition);
    if (noted?.era === era) noted.upTo = upTo;
    else this.#written.set(partition, { client, partition, era, upTo, acked: 0 as Offset });
  }

  /** Those whose batches are in a group that need not be fsynced to be acked. */
  ack(requests: readonly Store<Client>[]): Iterable<Written<Client>> {
    const told = new Set<Written<Client>>();
    for (const { partition } of requests) {
      const noted = this.#written.get(partition);
      if (noted === undefined) continue;
      noted.acked = noted.upTo;
      told.add(noted);
    }
    return told;
  }

  /** All of it is durable. */
  settle(): readonly Written<Client>[] {
    const settled = this.#written.values();
    this.#written.clear();
    for (const { partition, upTo } of settled) this.forgive(partition, upTo);
    return settled;
  }

  /** All of it is lost with its file. */
  lose(): readonly Written<Client>[] {
    const lost = this.#written.values();
    this.#written.clear();
    for (const { partition, acked } of lost)
      if (acked > (this.#owed.get(partition) ?? 0)) this.#owed.set(partition, acked);
    this.#reminders = 0;
    return lost;
  }

  /** What the partition has stored of late comes once more: there was no place for it. @returns where that ends; 0: nothing comes. */
  demand(partition: PartitionId): Offset {
    const owed = this.#owed.get(partition);
    if (owed === undefined) return 0 as Offset;
    if (this.#awaited.size === 0) this.#reminders = 0;
    this.#awaited.add(partition);
    return owed;
  }

  /** There is no file at all: who has come back in vain has as long as before. */
  demandAll(): void {
    this.#reminders = 0;
    for (const partition of this.#owed.keys()) this.#awaited.add(partition);
  }

  /** One whose next batch is refused gives up all that is not written, also what it has stored again. */
  owes(partition: PartitionId): boolean {
    return this.#owed.has(partition);
  }

  /** Small batches behind a large one are acked only once that is in its segment, which nobody here knows. */
  limit(partition: PartitionId, upTo: number): void {
    if (upTo === 0) this.forgive(partition);
    else if (upTo < (this.#owed.get(partition) ?? 0)) this.#owed.set(partition, upTo as Offset);
  }

  /** @returns whether the batch is one that was owed. */
  returned({ partition, entry }: Store<Client>): boolean {
    if (!this.#awaited.has(partition)) return false;
    if (readEntryNext(entry, 0) >= (this.#owed.get(partition) ?? 0)) this.#awaited.delete(partition);
    return true;
  }

  /** Everything of the partition below `upTo` is durable here or in its segments, or it will not come back with it. */
  forgive(partition: PartitionId, upTo = Number.POSITIVE_INFINITY): void {
    if (upTo < (this.#owed.get(partition) ?? 0)) return;
    this.#owed.delete(partition);
    this.#awaited.delete(partition);
  }

  remind(): void {
    this.#reminders++;
    if (this.#reminders < REMINDERS_MAX) return;
    for (const partition of this.#awaited) this.forgive(partition);
  }
}
