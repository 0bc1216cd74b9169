/**
 * The lives of partitions as their journal sees them: each stores in an era of its own. What still comes of one that was
 * broken is refused: it would leave a hole behind what was given up.
 */
import type { PartitionId } from '../../model/ids.ts';

export class WriteEpochs {
  /** The last ones that something was to be stored in. */
  readonly #last = new Map<PartitionId, number>();
  /** The last ones that were told that they failed: perhaps before anything was stored in them. */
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

  /** Breaks what there was. @returns the era that the partition's next life begins with. */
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
