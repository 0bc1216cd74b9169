/**
 * Gets topic sequence numbers for a partition's batches from the sequencer, and reports their ends. See
 * src/core/delivery/order.ts.
 *
 * One request is in flight at a time, and all batches that become ready meanwhile share the next.
 */
import { needsSequencer, topicSequenceHeader } from '../../src/core/delivery/order.ts';
import type { PartitionId, PartitionIndex } from '../../src/model/ids.ts';
import type { TopicSequence } from '../../src/model/message.ts';
import type { RecordHeader } from '../../src/records/record.ts';
import { type BrokerClient, type Confirmation, RETRY_MS } from './broker-client.ts';

export class SequencerClient {
  readonly #client: BrokerClient;
  readonly #log: PartitionId;
  readonly #partition: PartitionIndex;
  /** The sequencer has been unavailable for too long, so batches go without a topic sequence number until it responds. */
  #absent = false;

  constructor(client: BrokerClient, log: PartitionId, partition: PartitionIndex) {
    this.#client = client;
    this.#log = log;
    this.#partition = partition;
  }

  /**
   * Call after choosing a batch's messages, for one batch at a time.
   * @param then gets the header that ends the first record; at once if there is none to wait for.
   */
  take(then: (header: RecordHeader | null) => void): void {
    const sequencer = this.#sequencer;
    if (sequencer === undefined) then(null);
    else
      this.#ask(sequencer, undefined, (topicSequence) => {
        if (topicSequence === undefined) then(null);
        else if (this.#partition < topicSequence.ends.length) then(topicSequenceHeader(topicSequence));
        // Readers learn of new partitions from the sequencer, so it must know this one first.
        else this.#client.after(RETRY_MS, () => this.take(then));
      });
  }

  /** Call when a batch is committed. Its messages may be confirmed once this calls back. */
  report(end: number, then: () => void): void {
    const sequencer = this.#sequencer;
    if (sequencer === undefined) then();
    else this.#ask(sequencer, [this.#partition, end], then);
  }

  get #sequencer(): PartitionId | undefined {
    const topic = this.#client.topics.ownerOf(this.#log)?.topic;
    return topic !== undefined && needsSequencer(topic, this.#partition) && !this.#absent
      ? topic.partitions[0]
      : undefined;
  }

  #ask(
    sequencer: PartitionId,
    committed: Confirmation['committed'],
    then: (topicSequence?: TopicSequence) => void,
  ): void {
    let isWaiting = true;
    this.#client.confirm(sequencer, {
      committed,
      answered: (found) => {
        this.#absent = false;
        if (isWaiting) then(found?.ticket);
      },
      absent: () => {
        this.#absent = true;
        isWaiting = false;
        then();
      },
    });
  }
}
