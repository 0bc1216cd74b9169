/** Issues tickets on the leader of an ordered topic's partition 0. See src/delivery/order.ts. */
import type { Context } from '../../../runtime/actor.ts';
import type { PartitionLog } from '../../../src/log/partition/partition-log.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { Ticket } from '../../../src/model/message.ts';
import { isOrdered } from '../../../src/model/ordered-topics.ts';
import type { StorageInit } from '../../journal/contract.ts';

export class Sequencer {
  readonly #context: Context<never>;
  readonly #log: PartitionLog;
  readonly #topic: TopicId;
  readonly #init: StorageInit;
  #serial = 0;

  constructor(context: Context<never>, log: PartitionLog, topic: TopicId, init: StorageInit) {
    this.#context = context;
    this.#log = log;
    this.#topic = topic;
    this.#init = init;
  }

  get isActive(): boolean {
    return isOrdered(this.#log.settings);
  }

  /** The number of partitions that share an order. Tickets are valid only for these. */
  get width(): number {
    return this.isActive ? (this.#init.metadata?.topic(this.#topic)?.partitions.length ?? 1) : 1;
  }

  /**
   * In a cluster, a leader that restarts has a new epoch. A standalone node counts its starts instead, and the serial
   * follows the process's monotonic clock, so that it also rises across a restart of this actor or its shard.
   */
  issue(): Ticket {
    const { replicated, epoch, highWatermark } = this.#log;
    this.#serial = Math.max(this.#serial + 1, Math.floor(1_000 * this.#context.monotonic()));
    return { epoch: replicated ? epoch : this.#init.memoryEpoch, serial: this.#serial, offset: highWatermark };
  }
}
