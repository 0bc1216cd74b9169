/** One instance of a transactional producer, in transaction version 1 or 2 (KIP-890). It ends at its first fatal error. */

import { id } from '../../../src/model/ids.ts';
import { addOffsetsToTxn } from '../../../src/protocols/kafka/calls/add-offsets-to-txn.ts';
import { addPartitionsToTxn } from '../../../src/protocols/kafka/calls/add-partitions-to-txn.ts';
import { endTxn } from '../../../src/protocols/kafka/calls/end-txn.ts';
import { initProducerId } from '../../../src/protocols/kafka/calls/init-producer-id.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { txnOffsetCommit } from '../../../src/protocols/kafka/calls/txn-offset-commit.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import type { BatchProducer } from '../../../src/records/batch.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { transactionalBatchOf } from '../workload.ts';
import { Client, type TopicPartition } from './client.ts';

/** API versions for each transaction version. */
const VERSIONS = { 1: { produce: 11, offsets: 4, end: 4 }, 2: { produce: 12, offsets: 5, end: 5 } } as const;
/** The errors that a successor or a timeout explains. */
const FENCED = ['PRODUCER_FENCED', 'INVALID_PRODUCER_EPOCH', 'INVALID_TXN_STATE', 'TRANSACTION_ABORTABLE'];

export class Producer {
  readonly client: Client;
  readonly #run: Run;
  readonly #name: string;
  readonly #version: 1 | 2;
  readonly #coordinator: { readonly transaction: string };
  readonly #sequences = new Map<number, number>();
  #who: { readonly transactionalId: string; readonly producerId: number; readonly producerEpoch: number };

  constructor(run: Run, transactionalId: string, name: string, version: 1 | 2) {
    this.client = new Client(run, name);
    this.#run = run;
    this.#name = name;
    this.#version = version;
    this.#coordinator = { transaction: transactionalId };
    this.#who = { transactionalId, producerId: -1, producerEpoch: -1 };
  }

  /** Fences the earlier instances. */
  *init(transactionTimeoutMs: number): Task {
    const request = { ...this.#who, transactionTimeoutMs };
    const { error, response } = yield* this.client.request(this.#coordinator, [initProducerId, 5], request, codeOf);
    this.#run.check(error === 'NONE', `InitProducerId of ${this.#name} failed with ${error}`);
    this.#adopt(response);
  }

  /** All partitions must belong to one topic. */
  *send(place: TopicPartition, records: readonly string[]): Task<boolean> {
    if (this.#version === 1 && !(yield* this.#addPartition(place))) return false;
    const { transactionalId, producerId, producerEpoch } = this.#who;
    const baseSequence = this.#sequences.get(place.partition) ?? 0;
    this.#sequences.set(place.partition, baseSequence + records.length);
    const producer: BatchProducer = { producerId: id(producerId), producerEpoch: id(producerEpoch), baseSequence };
    const partitionData = [{ index: place.partition, records: transactionalBatchOf(records, this.#run.now, producer) }];
    const topicData = [{ name: place.topic, topicId: NO_UUID, partitionData }];
    return this.#succeeded(
      yield* this.client.request(
        place,
        [produce, VERSIONS[this.#version].produce],
        { transactionalId, acks: -1, timeoutMs: 2_000, topicData },
        ({ responses }) => responses[0]?.partitionResponses[0]?.errorCode,
      ),
    );
  }

  *sendOffset(groupId: string, { topic, partition }: TopicPartition, committedOffset: number): Task<boolean> {
    const who = { ...this.#who, groupId };
    if (this.#version === 1)
      if (!this.#succeeded(yield* this.client.request(this.#coordinator, [addOffsetsToTxn, 3], who, codeOf)))
        return false;
    const partitions = [{ partitionIndex: partition, committedOffset, committedMetadata: null }];
    return this.#succeeded(
      yield* this.client.request(
        { group: groupId },
        [txnOffsetCommit, VERSIONS[this.#version].offsets],
        { ...who, topics: [{ name: topic, topicId: NO_UUID, partitions }] },
        ({ topics }) => topics[0]?.partitions[0]?.errorCode,
      ),
    );
  }

  *end(committed: boolean): Task<boolean> {
    const call = [endTxn, VERSIONS[this.#version].end] as const;
    const result = yield* this.client.request(this.#coordinator, call, { ...this.#who, committed }, codeOf);
    if (!this.#succeeded(result)) return false;
    if (this.#version === 2) this.#adopt(result.response);
    return true;
  }

  *#addPartition({ topic, partition }: TopicPartition): Task<boolean> {
    const request = {
      v3AndBelowTransactionalId: this.#who.transactionalId,
      v3AndBelowProducerId: this.#who.producerId,
      v3AndBelowProducerEpoch: this.#who.producerEpoch,
      v3AndBelowTopics: [{ name: topic, partitions: [partition] }],
      transactions: [],
    };
    return this.#succeeded(
      yield* this.client.request(
        this.#coordinator,
        [addPartitionsToTxn, 3],
        request,
        ({ resultsByTopicV3AndBelow }) => resultsByTopicV3AndBelow[0]?.resultsByPartition[0]?.partitionErrorCode,
      ),
    );
  }

  #adopt({ producerId, producerEpoch }: { readonly producerId: number; readonly producerEpoch: number }): void {
    this.#who = { ...this.#who, producerId, producerEpoch };
    this.#sequences.clear();
  }

  #succeeded({ error }: { readonly error: string }): boolean {
    this.#run.check(error === 'NONE' || FENCED.includes(error), `${this.#name} received ${error}`);
    return error === 'NONE';
  }
}

const codeOf = ({ errorCode }: { readonly errorCode: number }): number => errorCode;
