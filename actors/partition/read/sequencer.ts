/** Issues topic sequence numbers on the leader of an ordered topic's partition 0. See src/core/delivery/order.ts. */
import type { Context } from '../../../runtime/actor.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { TopicSequence } from '../../../src/model/message.ts';
import { isOrdered } from '../../../src/model/topics/ordered-topics.ts';
import type { StorageInit } from '../../journal/contract.ts';

export class Sequencer {
  readonly #context: Context<never>;
  readonly #log: PartitionLog;
  readonly #topic: TopicId;
  readonly #init: StorageInit;
  readonly #since: number;
  readonly #ends: number[] = [];
  #serial = 0;

  constructor(context: Context<never>, log: PartitionLog, topic: TopicId, init: StorageInit) {
    this.#context = context;
    this.#log = log;
    this.#topic = topic;
    this.#init = init;
    this.#since = this.#nextSerial();
  }

  /** Undefined unless the topic is ordered and has several partitions, so that other replies carry nothing more. */
  issueIfWide(): TopicSequence | undefined {
    return this.#width > 1 ? this.issue() : undefined;
  }

  /** Undefined unless the topic is ordered. In a cluster, a leader that restarts has a new epoch; a standalone node counts its starts. */
  issue(): TopicSequence | undefined {
    const width = this.#width;
    if (width === 0) return undefined;
    const { replicated, epoch, highWatermark } = this.#log;
    const ends = [highWatermark as number];
    while (ends.length < width) ends.push(this.#ends[ends.length] ?? 0);
    return { epoch: replicated ? epoch : this.#init.memoryEpoch, since: this.#since, serial: this.#nextSerial(), ends };
  }

  report(partition: number, end: number): void {
    this.#ends[partition] = Math.max(this.#ends[partition] ?? 0, end);
  }

  /** The number of partitions that share an order. */
  get #width(): number {
    return isOrdered(this.#log.settings) ? (this.#init.metadata.topic(this.#topic)?.partitions.length ?? 1) : 0;
  }

  /** Follows the process's monotonic clock, so that it also rises across a restart of this actor or its shard. */
  #nextSerial(): number {
    this.#serial = Math.max(this.#serial + 1, Math.floor(1_000 * this.#context.monotonic()));
    return this.#serial;
  }
}
