/** The calls for transactions. A producer is identified by its id and epoch; -1 means none. */
import type { Fault } from '../../model/faults.ts';
import { TRANSACTIONAL_ID_CHARS_MAX } from '../../model/limits.ts';
import { call, FEW_PARTITIONS, internalCall, ROUTINE } from '../call.ts';
import { loginOnly, need, onCluster, onTopics, onTransaction } from '../needs.ts';
import { offsetOrNone, type PartitionOutcomes } from '../shapes/common.ts';
import { flag, integer, natural, structOf, text, type ValueOf } from '../shapes/shape.ts';
import type { TopicIdPartition } from '../topic-id-partition.ts';

const EPOCH_MAX = 0x7fff;
export const INT32_MAX = 0x7fff_ffff;

export const transactionalId = text(1, TRANSACTIONAL_ID_CHARS_MAX);
export const producerIdentity = { producer: natural(), epoch: integer(0, EPOCH_MAX) };
type ProducerIdentity = ValueOf<typeof producerIdentity>;

export type TransactionState = 'empty' | 'ongoing' | 'committing' | 'aborting' | 'committed' | 'aborted';
export interface TransactionSummary extends ProducerIdentity {
  readonly transaction: string;
  readonly state: TransactionState;
  /** Start time of the open transaction; -1 if none is open. */
  readonly startedAt: number;
  /** Age of the open transaction; -1 if none is open. */
  readonly openMs: number;
}

export interface ProducerReport extends ProducerIdentity {
  /** -1 if the producer has written nothing since its epoch was bumped. */
  readonly lastSequence: number;
  /** Maximum timestamp of the producer's last batch or marker, in Unix ms; -1 if it had none. */
  readonly lastTimestamp: number;
  /** First offset of the producer's open transaction in this partition; -1 if none is open. */
  readonly openSince: number;
}

export interface Joining extends ProducerIdentity {
  readonly transaction: string;
  readonly places: readonly TopicIdPartition[];
  /** Groups whose offsets the transaction will commit. */
  readonly groups: readonly string[];
  /** Only check that they are already in the transaction. */
  readonly verify: boolean;
}

export interface Marking extends ProducerIdentity {
  readonly commit: boolean;
  readonly coordinatorEpoch: number;
  /** Protocol 2 markers carry a bumped epoch, so a marker with the open transaction's own epoch is stale. */
  readonly protocol: 1 | 2;
  readonly places: readonly TopicIdPartition[];
}

export const transactionCalls = {
  /** Starts a producer instance: fences the previous one and aborts its open transaction. */
  openProducer: call({
    kind: 85,
    ...ROUTINE,
    needs: onTransaction('write'),
    request: {
      transaction: transactionalId,
      timeoutMs: integer(1, INT32_MAX),
      /** The current id and epoch of a producer that is recovering from an error; both -1 for a new instance. */
      before: structOf({ producer: offsetOrNone, epoch: integer(-1, EPOCH_MAX) }),
    },
    reply: producerIdentity,
  }),
  /** Adds partitions or groups to a transaction. The first such request starts it. Native clients join implicitly (KIP-890). */
  joinTransaction: internalCall<Joining, { parts: PartitionOutcomes }>({
    ...ROUTINE,
    needs: (r) => [
      need('write', 'transaction', r.transaction),
      ...onTopics('write', r.places),
      ...r.groups.map((group) => need('read', 'group', group)),
    ],
  }),
  /** Completes once all partitions and groups in the transaction have applied the outcome. */
  endTransaction: call({
    kind: 87,
    ...ROUTINE,
    needs: onTransaction('write'),
    request: {
      ...producerIdentity,
      transaction: transactionalId,
      commit: flag,
      /** With protocol 2 (KIP-890), the reply carries the next epoch and possibly a new producer id. Only Kafka clients have 1. */
      protocol: integer<1 | 2>(2, 2),
    },
    reply: producerIdentity,
  }),
  inspectTransaction: internalCall<
    { transaction: string },
    TransactionSummary & { timeoutMs: number; places: readonly TopicIdPartition[] }
  >({
    effect: 'read',
    needs: onTransaction('describe'),
    visible: (r, may) => ({ ...r, places: r.places.filter(({ topic }) => may('topic', topic)) }),
  }),
  /** `pattern` is a regex that the whole transactional id must match. */
  transactions: internalCall<{ pattern?: string }, { transactions: readonly TransactionSummary[] }>({
    effect: 'read',
    needs: loginOnly,
    visible: (r, may) => ({
      ...r,
      transactions: r.transactions.filter(({ transaction }) => may('transaction', transaction)),
    }),
    large: true,
  }),
  /** Writes transaction markers directly, bypassing the coordinator. */
  markTransaction: internalCall<Marking, { parts: PartitionOutcomes }>({
    effect: 'change',
    needs: onCluster('alter'),
    audited: (r, { topicName }) => ({
      subject: ['topic', r.places.map(({ topic }) => topicName(topic))],
      action: r.commit ? 'commit' : 'abort',
    }),
    large: (r) => r.places.length > FEW_PARTITIONS,
  }),
  /** Lists the active producers of partitions. */
  describeProducers: internalCall<
    { places: readonly TopicIdPartition[] },
    {
      parts: readonly (TopicIdPartition &
        ({ readonly producers: readonly ProducerReport[] } | { readonly fault: Fault }))[];
    }
  >({ effect: 'read', needs: loginOnly, each: ['places', 'read'], large: (r) => r.places.length > FEW_PARTITIONS }),
};
