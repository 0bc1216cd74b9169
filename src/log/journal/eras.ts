/**
 * Tracks each partition's write epoch. After a failure the epoch is fenced: storing its remaining batches would leave a
 * hole after the discarded ones.
 */
import type { PartitionId } from '../../model/ids.ts';

export class WriteEpochs {
  /** Epoch of each partition's latest store request. */
  readonly #last = new Map<PartitionId, number>();
  /** Highest fenced epoch, which may never have stored anything. */
  readonly #broken = new Map<PartitionId, number>();

  knows(partition: PartitionId): boolean {
    return this.#last.has(partition) || this.#broken.has(partition);
  }

  note(partition: PartitionId, era: number): void {
    this.#last.set(partition, era);
  }

  isBroken(partition: PartitionId, era: number): boolean {
    return (this.#broken.get(partition) ?? 0) >= era;
  }

  break(partition: PartitionId, era: number): void {
    if (!this.isBroken(partition, era)) this.#broken.set(partition, era);
  }

  /** Fences all known epochs and returns the first epoch for the restarted partition. */
  renew(partition: PartitionId): number {
    const era = Math.max(this.#last.get(partition) ?? 0, this.#broken.get(partition) ?? 0);
    this.break(partition, era);
    return era + 1;
  }

  delete(partition: PartitionId): void {
    this.#last.delete(partition);
    this.#broken.delete(partition);
  }
}
