/**
 * Which producers have begun at a partition over one connection, and have nothing stored there yet as far as it has heard. A
 * partition that does not know a producer takes it up at any sequence: so it is told of what is sent behind a first batch,
 * which may have been lost with an incarnation of the partition, or refused for a moment. Holds nothing back itself.
 */
import { NO_PRODUCER, readBaseSequence, readProducerId } from '../../src/model/batch.ts';
import type { PartitionId } from '../../src/model/ids.ts';

/** Above this size the tracker is cleared, and later batches are sent without `follows`. */
const NEW_PRODUCERS_MAX = 1_024;

export class NewProducerTracker {
  /** Created lazily, because most connections are idle or only consume. */
  #producers: Map<PartitionId, number> | null = null;

  /** Call before sending a batch. Returns its producer id if that producer is still new, otherwise NO_PRODUCER. */
  sending(partition: PartitionId, batch: Uint8Array): number {
    if (readBaseSequence(batch) === 0) return this.#begin(partition, readProducerId(batch));
    const newProducer = this.#producers?.get(partition);
    return newProducer !== undefined && newProducer === readProducerId(batch) ? newProducer : NO_PRODUCER;
  }

  #begin(partition: PartitionId, producer: number): number {
    if (producer === NO_PRODUCER) return NO_PRODUCER;
    this.#producers ??= new Map();
    if (this.#producers.size >= NEW_PRODUCERS_MAX) this.#producers.clear();
    this.#producers.set(partition, producer);
    return producer;
  }

  /** Stops tracking a producer once the partition has stored one of its batches. */
  stored(partition: PartitionId, producer: number): void {
    if (this.#producers?.get(partition) === producer) this.#producers.delete(partition);
  }
}
