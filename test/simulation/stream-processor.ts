/**
 * A simulated consume-transform-produce application. It writes one output record per input record and commits the input
 * offset in the same transaction. After any error, a new instance resumes from the committed offset.
 */

import { KIB } from '../../src/model/limits.ts';
import { LEADER_EPOCH } from '../../src/protocols/kafka/broker-constants.ts';
import { endTxn } from '../../src/protocols/kafka/calls/end-txn.ts';
import { fetch } from '../../src/protocols/kafka/calls/fetch.ts';
import { initProducerId } from '../../src/protocols/kafka/calls/init-producer-id.ts';
import { offsetFetch } from '../../src/protocols/kafka/calls/offset-fetch.ts';
import { produce } from '../../src/protocols/kafka/calls/produce.ts';
import { txnOffsetCommit } from '../../src/protocols/kafka/calls/txn-offset-commit.ts';
import { NO_UUID } from '../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../src/protocols/kafka/faults.ts';
import { batchesIn, readBaseOffset, readNextOffset } from '../../src/records/batch.ts';
import type { PartitionHistory } from './checker.ts';
import { breachOfEpoch } from './fetches/epoch-rule.ts';
import { KafkaWorkload, RESPONSE_MS_MAX } from './kafka-workload.ts';
import type { Transaction, TransactionChecker } from './transaction-checker.ts';
import { CALL_MS_MAX, transactionalBatchOf, type WorkloadContext } from './workload.ts';

const TIMEOUT_MS = 30_000;
const PAUSE_MS = [1_000, 10_000] as const;
const GROUP = 'movers';

/** A producer epoch and its next input offset. */
interface Instance {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly position: number;
}

export class StreamProcessor extends KafkaWorkload {
  readonly #transactionChecker: TransactionChecker;
  readonly #from: PartitionHistory;
  #instance: Instance | null = null;
  #number = 0;
  #idle = false;

  constructor(name: string, context: WorkloadContext, from: PartitionHistory, ledger: TransactionChecker) {
    super(name, context);
    this.#transactionChecker = ledger;
    this.#from = from;
  }

  get idle(): boolean {
    return this.#idle;
  }

  begin(): void {
    this.later(...PAUSE_MS, () => {
      if (this.#instance === null) this.#open();
      else if (this.ending) this.#idle = true;
      else this.#fetch(this.#instance);
    });
  }

  /** InitProducerId ends the previous instance's transaction, so it must complete before offsets are fetched. */
  #open(): void {
    const asked = { transactionalId: this.name, transactionTimeoutMs: TIMEOUT_MS, producerId: -1, producerEpoch: -1 };
    this.ask(initProducerId, 5, asked, RESPONSE_MS_MAX, (opened) => {
      if (opened?.errorCode !== errors.NONE) {
        this.begin();
        return;
      }
      const { producerId, producerEpoch } = opened;
      const topics = [{ name: this.#from.topic.name, topicId: NO_UUID, partitionIndexes: [this.#from.partition] }];
      const place = { groups: [{ groupId: GROUP, topics }], requireStable: true };
      this.ask(offsetFetch, 9, place, RESPONSE_MS_MAX, (response) => {
        const part = response?.groups[0]?.topics[0]?.partitions[0];
        if (part?.errorCode === errors.NONE)
          this.#instance = { producerId, producerEpoch, position: Math.max(0, Number(part.committedOffset)) };
        this.begin();
      });
    });
  }

  #fetch(instance: Instance): void {
    const { topic, partition } = this.#from;
    const asked = { partition, fetchOffset: instance.position, partitionMaxBytes: 16 * KIB };
    const topics = [
      { topic: topic.name, topicId: NO_UUID, partitions: [{ ...asked, currentLeaderEpoch: LEADER_EPOCH }] },
    ];
    const request = { maxWaitMs: 0, minBytes: 1, maxBytes: 16 * KIB, isolationLevel: 1, topics };
    this.ask(fetch, 12, { ...request, forgottenTopicsData: [] }, RESPONSE_MS_MAX, (response) => {
      const records = response?.responses[0]?.partitions[0]?.records ?? new Uint8Array(0);
      const breach = breachOfEpoch(LEADER_EPOCH, records);
      if (breach !== null) this.checker.violate(breach);
      const offsets: number[] = [];
      for (const batch of batchesIn(records))
        for (let offset = readBaseOffset(batch) as number; offset < readNextOffset(batch); offset++)
          if (offset >= instance.position) offsets.push(offset);
      if (offsets.length === 0) this.begin();
      else this.#write(instance, offsets);
    });
  }

  #write(instance: Instance, offsets: readonly number[]): void {
    const [place] = this.#transactionChecker.places as [PartitionHistory];
    const transaction = this.#transactionChecker.begin(`${this.name}!${++this.#number}`, GROUP);
    transaction.offset = Math.max(...offsets) + 1;
    const records = offsets.map((offset) => `${offset} by ${transaction.name} ~0`);
    for (const record of records) this.#transactionChecker.writes(transaction, place, record);
    const { producerId, producerEpoch } = instance;
    const bytes = transactionalBatchOf(records, this.date(), { producerId, producerEpoch, baseSequence: 0 } as never);
    const partitionData = [{ index: place.partition, records: bytes }];
    const topicData = [{ name: place.topic.name, topicId: NO_UUID, partitionData }];
    const request = { transactionalId: this.name, acks: -1, timeoutMs: CALL_MS_MAX, topicData };
    this.ask(produce, 12, request, RESPONSE_MS_MAX, (response) => {
      if (response?.responses[0]?.partitionResponses[0]?.errorCode === errors.NONE) this.#commit(instance, transaction);
      else this.#abandon(transaction);
    });
  }

  #commit({ producerId, producerEpoch }: Instance, transaction: Transaction): void {
    const { topic, partition: partitionIndex } = this.#from;
    const partitions = [{ partitionIndex, committedOffset: transaction.offset, committedMetadata: null }];
    const who = { transactionalId: this.name, producerId, producerEpoch };
    const request = { ...who, groupId: GROUP, topics: [{ name: topic.name, topicId: NO_UUID, partitions }] };
    this.ask(txnOffsetCommit, 5, request, RESPONSE_MS_MAX, (response) => {
      if (response?.topics[0]?.partitions[0]?.errorCode !== errors.NONE) {
        this.#abandon(transaction);
        return;
      }
      transaction.outcome = 'doubtful';
      this.ask(endTxn, 5, { ...who, committed: true }, RESPONSE_MS_MAX, (ended) => {
        if (ended?.errorCode !== errors.NONE) {
          this.#abandon(transaction);
          return;
        }
        this.#transactionChecker.ends(transaction);
        this.checker.acked += 1;
        const { producerId, producerEpoch } = ended;
        this.#instance = { producerId, producerEpoch, position: transaction.offset };
        this.begin();
      });
    });
  }

  /** Abandons the instance. If a commit was already requested, its outcome stays unknown. */
  #abandon(transaction: Transaction): void {
    if (transaction.outcome === 'open') transaction.outcome = 'aborted';
    this.#instance = null;
    this.begin();
  }
}
