/**
 * A simulated transactional producer, using transaction version 1 or 2 (KIP-890). It reinitializes after any error, and
 * sometimes sends stale requests from a fenced instance or an abandoned connection.
 */
import { addOffsetsToTxn } from '../../src/protocols/kafka/calls/add-offsets-to-txn.ts';
import { addPartitionsToTxn } from '../../src/protocols/kafka/calls/add-partitions-to-txn.ts';
import { endTxn } from '../../src/protocols/kafka/calls/end-txn.ts';
import { initProducerId } from '../../src/protocols/kafka/calls/init-producer-id.ts';
import { produce } from '../../src/protocols/kafka/calls/produce.ts';
import { txnOffsetCommit } from '../../src/protocols/kafka/calls/txn-offset-commit.ts';
import { NO_UUID } from '../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../src/protocols/kafka/faults.ts';
import type { PartitionHistory } from './checker.ts';
import type { KafkaClient } from './kafka-client.ts';
import { KafkaWorkload, RESPONSE_MS_MAX } from './kafka-workload.ts';
import type { Transaction, TransactionChecker } from './transaction-checker.ts';
import { CALL_MS_MAX, transactionalBatchOf, type WorkloadContext } from './workload.ts';

const TIMEOUT_MS = 30_000;
const PAUSE_MS = [1_000, 12_000] as const;
const RETRY_MS = [50, 1_500] as const;
/** Number of keys that the producer reuses, so that compaction has records to remove. */
const KEYS = 6;
const ATTEMPTS_MAX = 3;
/** API versions for each transaction version. */
const VERSIONS = { 1: { produce: 11, offsets: 4, end: 4 }, 2: { produce: 12, offsets: 5, end: 5 } } as const;
/** Errors with which the broker asks for a retry of a possibly stale request. */
const RETRIABLE: readonly (number | undefined)[] = [
  errors.CONCURRENT_TRANSACTIONS,
  errors.COORDINATOR_LOAD_IN_PROGRESS,
];

/** One instance of the producer, in one epoch. */
interface Writer {
  readonly producerId: number;
  readonly producerEpoch: number;
  /** Next sequence of each partition. */
  readonly sequences: Map<PartitionHistory, number>;
}

export class TransactionalProducer extends KafkaWorkload {
  readonly #transactionChecker: TransactionChecker;
  /** Transaction version. In version 1, partitions and groups are added explicitly and EndTxn keeps the epoch. */
  readonly #protocol: 1 | 2;
  /** An abandoned connection, used to deliver a delayed request. */
  #old: KafkaClient | null = null;
  /** The producer has retried, which may have disabled the broker's stale connection check. */
  #hasRetried = false;
  /** Partitions added to the current transaction. */
  #joined = new Set<PartitionHistory>();
  #writer: Writer | null = null;
  /** The state of a fenced instance. */
  #zombie: Writer | null = null;
  readonly #group: string;
  #number = 0;
  #records = 0;
  /** Records stored in the partition for which offsets are committed. */
  #written = 0;
  #idle = false;

  constructor(name: string, context: WorkloadContext, ledger: TransactionChecker) {
    super(name, context);
    this.#transactionChecker = ledger;
    this.#group = `group-${name}`;
    this.#protocol = this.random.chance(0.5) ? 1 : 2;
  }

  get idle(): boolean {
    return this.#idle;
  }

  /** Goes idle only after InitProducerId or EndTxn, so that no transaction stays open. */
  begin(): void {
    this.later(...PAUSE_MS, () => {
      if (this.#writer === null) this.#open();
      else if (this.ending) this.#idle = true;
      else this.#transact(this.#writer);
    });
  }

  #open(): void {
    const asked = { transactionalId: this.name, transactionTimeoutMs: TIMEOUT_MS, producerId: -1, producerEpoch: -1 };
    this.ask(initProducerId, 5, asked, RESPONSE_MS_MAX, (response) => {
      if (response?.errorCode === errors.NONE) {
        this.checker.acked += 1;
        const { producerId, producerEpoch } = response;
        this.#writer = { producerId, producerEpoch, sequences: new Map() };
        this.#hasRetried = false;
      }
      this.later(...RETRY_MS, () => this.begin());
    });
  }

  #transact(writer: Writer): void {
    const transaction = this.#transactionChecker.begin(`${this.name}!${++this.#number}`, this.#group);
    this.#joined = new Set();
    if (this.#protocol === 1 && this.random.chance(0.3)) this.#move();
    this.#write(writer, transaction, 1 + this.random.below(4));
  }

  /** Switches to a new connection and leaves the old one open. */
  #move(): void {
    this.#old?.leave();
    this.#old = this.kafka;
    this.kafka = this.connect();
  }

  #write(writer: Writer, transaction: Transaction, batches: number): void {
    if (batches === 0) {
      this.#commitOffset(writer, transaction);
      return;
    }
    const place = this.#randomPartition();
    this.#addPartition(writer, place, (joined) => {
      if (!joined) this.#abandon(writer, transaction);
      else
        this.#send(writer, transaction, place, (stored) => {
          if (!stored) this.#abandon(writer, transaction);
          else
            this.#sendStaleRequest(writer, () =>
              this.later(0, 500, () => this.#write(writer, transaction, batches - 1)),
            );
        });
    });
  }

  #randomPartition(): PartitionHistory {
    return this.#transactionChecker.places[
      this.random.below(this.#transactionChecker.places.length)
    ] as PartitionHistory;
  }

  #addPartition({ producerId, producerEpoch }: Writer, place: PartitionHistory, done: (joined: boolean) => void): void {
    if (this.#protocol === 2 || this.#joined.has(place)) {
      done(true);
      return;
    }
    const request = {
      v3AndBelowTransactionalId: this.name,
      v3AndBelowProducerId: producerId,
      v3AndBelowProducerEpoch: producerEpoch,
      v3AndBelowTopics: [{ name: place.topic.name, partitions: [place.partition] }],
      transactions: [],
    };
    const join = (attempts: number): void =>
      this.ask(addPartitionsToTxn, 3, request, RESPONSE_MS_MAX, (response) => {
        const error = response?.resultsByTopicV3AndBelow[0]?.resultsByPartition[0]?.partitionErrorCode;
        this.#again(error, attempts, join, () => {
          if (error === errors.NONE) this.#joined.add(place);
          done(error === errors.NONE);
        });
      });
    join(ATTEMPTS_MAX);
  }

  /** Retries a retriable error while attempts remain; otherwise continues. */
  #again(error: number | undefined, attempts: number, ask: (attempts: number) => void, otherwise: () => void): void {
    if (!RETRIABLE.includes(error) || attempts <= 1) {
      otherwise();
      return;
    }
    this.#hasRetried = true;
    this.later(...RETRY_MS, () => ask(attempts - 1));
  }

  #send(writer: Writer, transaction: Transaction, place: PartitionHistory, done: (stored: boolean) => void): void {
    const records = Array.from({ length: 1 + this.random.below(3) }, () => {
      this.#records += 1;
      const key = this.random.chance(0.5) ? ` @${this.name}-${this.random.below(KEYS)}` : '';
      return `${place.name} ${transaction.name}#${this.#records}${key} ~${this.random.below(300)}`;
    });
    for (const record of records) this.#transactionChecker.writes(transaction, place, record);
    const baseSequence = writer.sequences.get(place) ?? 0;
    writer.sequences.set(place, baseSequence + records.length);
    const { producerId, producerEpoch } = writer;
    const bytes = transactionalBatchOf(records, this.date(), { producerId, producerEpoch, baseSequence } as never);
    const partitionData = [{ index: place.partition, records: bytes }];
    const topicData = [{ name: place.topic.name, topicId: NO_UUID, partitionData }];
    const request = { transactionalId: this.name, acks: -1, timeoutMs: CALL_MS_MAX, topicData };
    this.ask(produce, VERSIONS[this.#protocol].produce, request, RESPONSE_MS_MAX, (response) => {
      const stored = response?.responses[0]?.partitionResponses[0]?.errorCode === errors.NONE;
      if (stored) this.checker.acked += 1;
      if (stored && place === this.#transactionChecker.places[0]) this.#written += records.length;
      done(stored);
    });
  }

  #commitOffset(writer: Writer, transaction: Transaction): void {
    const [place] = this.#transactionChecker.places;
    // Never commit beyond the log end: recovery would take that as a sign of lost records.
    if (place === undefined || this.#number > this.#written || !this.random.chance(0.5)) {
      this.#end(writer, transaction);
      return;
    }
    transaction.offset = this.#number;
    const { producerId, producerEpoch } = writer;
    const partition = { partitionIndex: place.partition, committedOffset: this.#number, committedMetadata: null };
    const topics = [{ name: place.topic.name, topicId: NO_UUID, partitions: [partition] }];
    const who = { transactionalId: this.name, groupId: this.#group, producerId, producerEpoch };
    const settle = (error: number | undefined): void => {
      if (error === errors.NONE) this.#end(writer, transaction);
      else this.#abandon(writer, transaction);
    };
    const commit = (attempts: number): void =>
      this.ask(txnOffsetCommit, VERSIONS[this.#protocol].offsets, { ...who, topics }, RESPONSE_MS_MAX, (response) => {
        const error = response?.topics[0]?.partitions[0]?.errorCode;
        this.#again(error, attempts, commit, () => settle(error));
      });
    const join = (attempts: number): void =>
      this.ask(addOffsetsToTxn, 3, who, RESPONSE_MS_MAX, (response) =>
        this.#again(response?.errorCode, attempts, join, () => {
          if (response?.errorCode === errors.NONE) commit(ATTEMPTS_MAX);
          else settle(response?.errorCode);
        }),
      );
    if (this.#protocol === 1) join(ATTEMPTS_MAX);
    else commit(ATTEMPTS_MAX);
  }

  #end(writer: Writer, transaction: Transaction): void {
    const commits = this.random.chance(0.75);
    transaction.outcome = commits ? 'doubtful' : 'aborted';
    this.#askEnd(writer, commits, ATTEMPTS_MAX, (next) => {
      if (next === null) this.#abandon(writer, transaction);
      else {
        if (commits) this.#transactionChecker.ends(transaction);
        this.checker.acked += 1;
        this.#writer = next;
        this.begin();
      }
    });
  }

  #askEnd(writer: Writer, committed: boolean, attempts: number, done: (next: Writer | null) => void): void {
    const { producerId, producerEpoch } = writer;
    const request = { transactionalId: this.name, producerId, producerEpoch, committed };
    this.ask(endTxn, VERSIONS[this.#protocol].end, request, RESPONSE_MS_MAX, (response) => {
      if (RETRIABLE.includes(response?.errorCode)) this.#hasRetried = true;
      if (response?.errorCode === errors.NONE)
        done(
          this.#protocol === 1
            ? writer
            : { producerId: response.producerId, producerEpoch: response.producerEpoch, sequences: new Map() },
        );
      else if (attempts > 1) this.later(...RETRY_MS, () => this.#askEnd(writer, committed, attempts - 1, done));
      else done(null);
    });
  }

  /** Abandons this instance after an error. The next InitProducerId aborts the open transaction. */
  #abandon(writer: Writer, transaction: Transaction): void {
    if (transaction.outcome === 'open') transaction.outcome = 'aborted';
    this.#zombie = writer;
    this.#writer = null;
    this.begin();
  }

  /** Sometimes sends a stale Produce or EndTxn, which must have no effect. */
  #sendStaleRequest(writer: Writer, done: () => void): void {
    const zombie = this.#zombie;
    if (this.random.chance(0.3) && this.#mayComeLate) this.#endLate(writer, done);
    else if (zombie === null || !this.random.chance(0.3)) done();
    else if (this.random.chance(0.5)) {
      const late = this.#transactionChecker.begin(`${this.name}!${this.#number}-late`, this.#group);
      late.outcome = 'aborted';
      this.#send(zombie, late, this.#randomPartition(), (stored) => {
        if (stored) this.#transactionChecker.fencedWriteAccepted(late);
        done();
      });
    } else this.#askEnd(zombie, true, 1, done);
  }

  /** The broker detects a delayed request by its connection's age, which fails after a clock jump or a retry. */
  get #mayComeLate(): boolean {
    return this.#old?.connected === true && !this.#hasRetried && !this.checker.jumped;
  }

  /** Sends a delayed duplicate of the previous EndTxn, which is identical to one for the current transaction. */
  #endLate({ producerId, producerEpoch }: Writer, done: () => void): void {
    const old = this.#old;
    this.#old = null;
    const request = { transactionalId: this.name, producerId, producerEpoch, committed: true };
    old?.ask(endTxn, VERSIONS[1].end, request, CALL_MS_MAX, (response) => {
      this.trace(`${this.name}: late EndTxn ${JSON.stringify(response)}`);
      if (response?.errorCode === errors.COORDINATOR_LOAD_IN_PROGRESS)
        this.mark('transaction: a delayed EndTxn was rejected');
      old.leave();
      done();
    });
  }
}
