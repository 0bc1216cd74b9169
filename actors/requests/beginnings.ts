/**
 * Which producers have begun at a partition over one connection, and have nothing stored there yet as far as it has heard. A
 * partition that does not know a producer takes it up at any sequence: so it is told of what is sent behind a first batch,
 * which may have been lost with an incarnation of the partition, or refused for a moment. Holds nothing back itself.
 */
import { NO_PRODUCER, readBaseSequence, readProducerId } from '../../src/model/batch.ts';
import type { PartitionId } from '../../src/model/ids.ts';

/** Beyond, all are forgotten: what follows them is taken as it comes. */
const BEGINNINGS_MAX = 1_024;

export class NewProducerTracker {
  /** Made for the first one: most connections idle, or only read. */
  #producers: Map<PartitionId, number> | null = null;

  /** A batch is about to be sent. @returns its producer where that has only begun, else NO_PRODUCER. */
  sending(partition: PartitionId, batch: Uint8Array): number {
    if (readBaseSequence(batch) === 0) return this.#begin(partition, readProducerId(batch));
    const beginner = this.#producers?.get(partition);
    return beginner !== undefined && beginner === readProducerId(batch) ? beginner : NO_PRODUCER;
  }

  #begin(partition: PartitionId, producer: number): number {
    if (producer === NO_PRODUCER) return NO_PRODUCER;
    this.#producers ??= new Map();
    if (this.#producers.size >= BEGINNINGS_MAX) this.#producers.clear();
    this.#producers.set(partition, producer);
    return producer;
  }

  /** A batch of one that had only begun was stored: the partition knows it. */
  stored(partition: PartitionId, producer: number): void {
    if (this.#producers?.get(partition) === producer) this.#producers.delete(partition);
  }
}
