/**
 * Tracks journal data that is written but not fsynced. `interval` topics have already acknowledged some of it. If the
 * file fails, their partitions hold the only copy and must store it again in the next file.
 */

import { NumberMap } from '../../../base/number-map.ts';
import type { Offset, PartitionId } from '../../../model/ids.ts';
import { readEntryNext } from '../format/entry.ts';
import type { Store } from './effect.ts';

export type BatchOwner<Client> = Pick<Store<Client>, 'client' | 'partition' | 'era'>;
/** Also serves as the effect that reports the batches as durable. */
export interface Written<Client> extends BatchOwner<Client> {
  readonly kind: 'stored';
  readonly durable: true;
  /** End offset of the written batches. */
  upTo: Offset;
  /** End offset of the acknowledged batches, or 0. */
  acked: Offset;
}

/** Reminder ticks after which the journal stops waiting for a partition to resubmit lost data. */
const REMINDERS_MAX = 2;

export class JournalUnsynced<Client> {
  /** The data that the running fsync covers, and the data that was written after it began. */
  #covered: readonly Written<Client>[] = [];
  readonly #written = new NumberMap<Written<Client>>();
  /** End offset of each partition's acknowledged data that was lost with a file and is not yet durable again. */
  readonly #lost = new Map<PartitionId, Offset>();
  /** Partitions that have yet to resubmit that data. */
  readonly #awaited = new Set<PartitionId>();
  #reminders = 0;

  /** True while acknowledged data from a failed file is not durable. */
  get anyLost(): boolean {
    return this.#lost.size > 0;
  }
  /** True while writes must wait: a new group would supersede lost data that has not been resubmitted. */
  get isAwaiting(): boolean {
    return this.#awaited.size > 0;
  }

  wrote({ client, partition, era, entry }: Store<Client>): void {
    const upTo = readEntryNext(entry, 0);
    const noted = this.#written.get(partition);
    if (noted?.era === era) noted.upTo = upTo;
    else
      this.#written.set(partition, { kind: 'stored', durable: true, client, partition, era, upTo, acked: 0 as Offset });
  }

  /** Marks the `interval` batches of a written group as acknowledged, and returns the partitions to notify. */
  ack(requests: readonly Store<Client>[]): Iterable<Written<Client>> {
    const acknowledged = new Set<Written<Client>>();
    for (const { partition, flushIntervalMs } of requests) {
      const noted = this.#written.get(partition);
      if (noted === undefined || flushIntervalMs === 0) continue;
      noted.acked = noted.upTo;
      acknowledged.add(noted);
    }
    return acknowledged;
  }

  beginSync(): void {
    this.#covered = this.#written.values();
    this.#written.clear();
  }

  /** Handles a successful fsync and returns the data that became durable. */
  settle(): readonly Written<Client>[] {
    const settled = this.#covered;
    this.#covered = [];
    if (this.anyLost) for (const { partition, upTo } of settled) this.clearLost(partition, upTo);
    return settled;
  }

  /** Handles a file failure and returns the data that was lost. */
  lose(): readonly Written<Client>[] {
    const lost = [...this.#covered, ...this.#written.values()];
    this.#covered = [];
    this.#written.clear();
    for (const { partition, acked } of lost)
      if (acked > (this.#lost.get(partition) ?? 0)) this.#lost.set(partition, acked);
    this.#reminders = 0;
    return lost;
  }

  /** Waits for the partition to resubmit its lost data. Returns that data's end offset, or 0 if there is none. */
  awaitResubmission(partition: PartitionId): Offset {
    const owed = this.#lost.get(partition);
    if (owed === undefined) return 0 as Offset;
    if (this.#awaited.size === 0) this.#reminders = 0;
    this.#awaited.add(partition);
    return owed;
  }

  /** Waits for all lost data again, with a fresh timeout, after the queue was dropped for lack of a file. */
  awaitAll(): void {
    this.#reminders = 0;
    for (const partition of this.#lost.keys()) this.#awaited.add(partition);
  }

  /**
   * Whether the partition has lost data pending. Rejecting one of its batches would discard the resubmitted ones too.
   */
  hasLostData(partition: PartitionId): boolean {
    return this.anyLost && this.#lost.has(partition);
  }

  /**
   * Lowers the expected offset. Only the partition knows whether a pending direct write held back later
   * acknowledgements.
   */
  limit(partition: PartitionId, upTo: number): void {
    if (upTo === 0) this.clearLost(partition);
    else if (upTo < (this.#lost.get(partition) ?? 0)) this.#lost.set(partition, upTo as Offset);
  }

  /** Records a submitted batch and returns whether it is a resubmission of lost data. */
  returned({ partition, entry }: Store<Client>): boolean {
    if (!this.isAwaiting || !this.#awaited.has(partition)) return false;
    if (readEntryNext(entry, 0) >= (this.#lost.get(partition) ?? 0)) this.#awaited.delete(partition);
    return true;
  }

  /** Stops tracking the partition's lost data if `upTo` covers it: it is durable now, or will never be resubmitted. */
  clearLost(partition: PartitionId, upTo = Number.POSITIVE_INFINITY): void {
    if (upTo < (this.#lost.get(partition) ?? 0)) return;
    this.#lost.delete(partition);
    this.#awaited.delete(partition);
  }

  remind(): void {
    this.#reminders++;
    if (this.#reminders < REMINDERS_MAX) return;
    for (const partition of this.#awaited) this.clearLost(partition);
  }
}
