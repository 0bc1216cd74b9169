/**
 * When a batch fails temporarily, the batches that the producer had sent behind it are out of sequence. Reporting that
 * would make librdkafka raise its epoch and resend all unacknowledged batches, of which some may already be stored. They
 * get the temporary fault instead, so that the producer simply retries them in order.
 */
import type { Fault } from '../../src/model/faults.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';

/** Kafka's idempotent producers have at most five requests in flight. A later sequence error is the producer's own. */
const BATCHES_BEHIND_MAX = 4;
const PARTITIONS_MAX = 1_024;

export class SequenceGaps {
  /** Created lazily, because most connections never see a failure. */
  #byPartition: Map<string, { readonly cause: Fault; left: number }> | null = null;

  /** Call for each refused batch of a connection. Returns the fault to report. */
  explain({ topic, partition }: TopicIdPartition, reason: Fault): Fault {
    const key = `${topic}/${partition}`;
    if (reason.retryable) {
      if (this.#byPartition === null || this.#byPartition.size >= PARTITIONS_MAX) this.#byPartition = new Map();
      this.#byPartition.set(key, { cause: reason, left: BATCHES_BEHIND_MAX });
    }
    const gap = reason.code === 'OUT_OF_ORDER_SEQUENCE' ? this.#byPartition?.get(key) : undefined;
    return gap !== undefined && gap.left-- > 0 ? gap.cause : reason;
  }
}
