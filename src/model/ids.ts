/**
 * Branded integer types, so that an offset cannot be passed as an epoch. Ids are non-negative safe integers; protocols
 * validate them on input.
 */
declare const brand: unique symbol;

type Branded<Name extends string> = number & { readonly [brand]: Name };

/** Position of a record in its partition, counted from 0. */
export type Offset = Branded<'Offset'>;
/** Leader epoch of a partition: the term of its Raft group. */
export type Epoch = Branded<'Epoch'>;
/** Broker id. A standalone node has id 1. */
export type NodeId = Branded<'NodeId'>;
/** A shard (worker thread) of one node, from 0. */
export type ShardId = Branded<'ShardId'>;
/** A partition, unique in the cluster and never used again. Internal partitions are below {@link FIRST_USER_PARTITION}. */
export type PartitionId = Branded<'PartitionId'>;
/** A topic, unique in the cluster and never used again. */
export type TopicId = Branded<'TopicId'>;
/** Number of a partition inside its topic, from 0. */
export type PartitionIndex = Branded<'PartitionIndex'>;
/** Id of an idempotent producer, assigned by the catalog. */
export type ProducerId = Branded<'ProducerId'>;
/** Fences older instances of one producer, 0..32767. */
export type ProducerEpoch = Branded<'ProducerEpoch'>;
/** Milliseconds since 1970-01-01T00:00Z. */
export type Timestamp = Branded<'Timestamp'>;

type Id =
  | Offset
  | Epoch
  | NodeId
  | ShardId
  | PartitionId
  | TopicId
  | PartitionIndex
  | ProducerId
  | ProducerEpoch
  | Timestamp;

/**
 * Brands a plain number.
 * @throws RangeError if it is not a non-negative safe integer. Validate external input first.
 */
export function id<T extends Id>(value: number): T {
  if (!Number.isSafeInteger(value) || value < 0) throw new RangeError(`not a non-negative safe integer: ${value}`);
  return value as T;
}

/** Partition of the catalog's own log. */
export const CATALOG_PARTITION: PartitionId = id(0);
/** Partitions 1..16 hold consumer group state; a group's log is `1 + hash(group) % 16`. Part of the storage format. */
export const GROUP_PARTITIONS = 16;
/** Partitions 17..32 hold transaction state, by hash of the transactional id. Part of the storage format. */
export const FIRST_TRANSACTION_PARTITION = 17;
export const TRANSACTION_PARTITIONS = 16;
export const isTransactionLog = (log: number): boolean =>
  log >= FIRST_TRANSACTION_PARTITION && log < FIRST_TRANSACTION_PARTITION + TRANSACTION_PARTITIONS;
/** Partitions 49..52 hold scheduler state, and 53..56 the payloads of its messages. Part of the storage format. */
export const FIRST_SCHEDULER_PARTITION = 49;
export const SCHEDULER_PARTITIONS = 4;
/** First partition id that topics get. */
export const FIRST_USER_PARTITION: PartitionId = id(64);

/** Partitions with client payloads refuse writes when the disk is nearly full; state logs do not. */
export function holdsPayloads(partition: PartitionId): boolean {
  const index = partition - FIRST_SCHEDULER_PARTITION - SCHEDULER_PARTITIONS;
  return partition >= FIRST_USER_PARTITION || (index >= 0 && index < SCHEDULER_PARTITIONS);
}
