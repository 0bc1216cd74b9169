/** Gets the tickets for one partition's batches from the topic's sequencer. See src/delivery/order.ts. */
import { needsTicket, ticketHeader } from '../../src/delivery/order.ts';
import type { PartitionId, PartitionIndex } from '../../src/model/ids.ts';
import type { RecordHeader } from '../../src/model/record.ts';
import { type BrokerClient, RETRY_MS } from '../delivery/broker-client.ts';

export class Tickets {
  readonly #client: BrokerClient;
  readonly #log: PartitionId;
  readonly #partition: PartitionIndex;
  /** The sequencer has been unavailable for too long, so batches go without a ticket until it responds. */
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
    const client = this.#client;
    const topic = client.topics.ownerOf(this.#log)?.topic;
    if (topic === undefined || !needsTicket(topic, this.#partition) || this.#absent) {
      then(null);
      return;
    }
    client.confirm(topic.partitions[0] as PartitionId, {
      answered: (found) => {
        if (this.#absent) this.#absent = false;
        // Readers learn of new partitions from the sequencer, so it must know this one first.
        else if (found?.width !== undefined && found.width <= this.#partition)
          client.after(RETRY_MS, () => this.take(then));
        else then(found?.ticket === undefined ? null : ticketHeader(found.ticket));
      },
      absent: () => {
        this.#absent = true;
        then(null);
      },
    });
  }
}
