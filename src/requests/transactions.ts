/** Internal request API for transactions. A producer is identified by its id and epoch; -1 means none. */
import type { Fault } from '../model/faults.ts';
import type { PartitionIndex, TopicId } from '../model/ids.ts';

interface TopicPartition {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
}
interface ProducerIdentity {
  readonly producer: number;
  readonly epoch: number;
}
type PartitionResult = TopicPartition & { readonly fault?: Fault };

/** Starts a producer instance: fences the previous one and aborts its open transaction. */
export interface OpenProducerRequest {
  readonly call: 'openProducer';
  readonly transaction: string;
  readonly timeoutMs: number;
  /** The current id and epoch of a producer that is recovering from an error; both -1 for a new instance. */
  readonly before: ProducerIdentity;
}
export interface OpenProducerReply extends ProducerIdentity {
  readonly call: 'openProducer';
}

/** Adds partitions or groups to a transaction. The first such request starts the transaction. */
export interface JoinTransactionRequest extends ProducerIdentity {
  readonly call: 'joinTransaction';
  readonly transaction: string;
  readonly places: readonly TopicPartition[];
  /** Groups whose offsets the transaction will commit. */
  readonly groups: readonly string[];
  /** Only check that they are already in the transaction. */
  readonly verify: boolean;
}
export interface JoinTransactionReply {
  readonly call: 'joinTransaction';
  readonly parts: readonly PartitionResult[];
}

/** Completes once all partitions and groups in the transaction have applied the outcome. */
export interface EndTransactionRequest extends ProducerIdentity {
  readonly call: 'endTransaction';
  readonly transaction: string;
  readonly commit: boolean;
  /** With protocol 2 (KIP-890), the reply carries the next epoch and possibly a new producer id. */
  readonly protocol: 1 | 2;
}
export interface EndTransactionReply extends ProducerIdentity {
  readonly call: 'endTransaction';
}

export type TransactionState = 'empty' | 'ongoing' | 'committing' | 'aborting' | 'committed' | 'aborted';
export interface TransactionSummary extends ProducerIdentity {
  readonly transaction: string;
  readonly state: TransactionState;
  /** Start time of the open transaction; -1 if none is open. */
  readonly startedAt: number;
  /** Age of the open transaction; -1 if none is open. */
  readonly openMs: number;
}
export interface InspectTransactionRequest {
  readonly call: 'inspectTransaction';
  readonly transaction: string;
}
export interface InspectTransactionReply extends TransactionSummary {
  readonly call: 'inspectTransaction';
  readonly timeoutMs: number;
  readonly places: readonly TopicPartition[];
}
export interface TransactionsRequest {
  readonly call: 'transactions';
  /** A regex that the whole transactional id must match. */
  readonly pattern?: string;
}
export interface TransactionsReply {
  readonly call: 'transactions';
  readonly transactions: readonly TransactionSummary[];
}

/** Admin request that writes transaction markers directly, bypassing the coordinator. */
export interface MarkTransactionRequest extends ProducerIdentity {
  readonly call: 'markTransaction';
  readonly commit: boolean;
  readonly coordinatorEpoch: number;
  /** Protocol 2 markers carry a bumped epoch, so a marker with the open transaction's own epoch is stale. */
  readonly protocol: 1 | 2;
  readonly places: readonly TopicPartition[];
}
export interface MarkTransactionReply {
  readonly call: 'markTransaction';
  readonly parts: readonly PartitionResult[];
}

/** Lists the active producers of partitions. */
export interface DescribeProducersRequest {
  readonly call: 'describeProducers';
  readonly places: readonly TopicPartition[];
}
export interface ProducerReport extends ProducerIdentity {
  /** -1 if the producer has written nothing since its epoch was bumped. */
  readonly lastSequence: number;
  /** Maximum timestamp of the producer's last batch or marker, in Unix ms; -1 if it had none. */
  readonly lastTimestamp: number;
  /** First offset of the producer's open transaction in this partition; -1 if none is open. */
  readonly openSince: number;
}
export interface DescribeProducersReply {
  readonly call: 'describeProducers';
  readonly parts: readonly (TopicPartition &
    ({ readonly producers: readonly ProducerReport[] } | { readonly fault: Fault }))[];
}

export type TransactionRequest =
  | OpenProducerRequest
  | JoinTransactionRequest
  | EndTransactionRequest
  | InspectTransactionRequest
  | TransactionsRequest
  | MarkTransactionRequest
  | DescribeProducersRequest;
export type TransactionReply =
  | OpenProducerReply
  | JoinTransactionReply
  | EndTransactionReply
  | InspectTransactionReply
  | TransactionsReply
  | MarkTransactionReply
  | DescribeProducersReply;
