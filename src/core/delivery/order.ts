/**
 * One order across the partitions of a topic: a message that was confirmed before another was published precedes it.
 *
 * The leader of partition 0 is the sequencer. A batch for another partition carries a topic sequence number, which its writer requests
 * after it has received the batch's messages. The records of partition 0 need none, because a sequence number has that
 * partition's high watermark. So a topic with one partition has no sequence numbers, and can gain partitions at any
 * time.
 *
 * Sequence numbers need not rise within a partition. If A was committed before B was published, A and everything before it in its
 * partition have lower sequence numbers than B, so a reader that always takes the lowest next record takes A first.
 *
 * A writer reports its batch's end to the sequencer before it confirms the messages, and sequence numbers list these
 * ends. They tell a reader which partitions it need not wait for. Sequence numbers alone decide the order.
 */
import { id, type PartitionId, type PartitionIndex } from '../../model/ids.ts';
import type { StoredMessage, TopicSequence } from '../../model/message.ts';
import type { ShardMetadata } from '../../model/metadata/shared-metadata.ts';
import { isOrdered } from '../../model/topics/ordered-topics.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { RecordHeader } from '../../records/record.ts';
import { VarintReader, writeVarint } from '../../records/varint.ts';

/** The last header of a batch's first record, with the fields of a TopicSequence as varints. Its name is stored. */
const TOPIC_SEQUENCE_HEADER = 'callboard.ticket';
const VARINT_BYTES_MAX = 8;

export type Position = Pick<StoredMessage, 'partition' | 'logOffset' | 'topicSequence'>;

export const needsSequencer = ({ settings }: Topic, partition: number): boolean => partition > 0 && isOrdered(settings);

/** Upper bound on what a sequence number adds to a batch. */
export const topicSequenceBytesMax = (partitions: number): number =>
  TOPIC_SEQUENCE_HEADER.length + VARINT_BYTES_MAX * (4 + partitions);

export function topicSequenceHeader({ epoch, since, serial, ends }: TopicSequence): RecordHeader {
  const bytes = Buffer.allocUnsafe(topicSequenceBytesMax(ends.length));
  let at = 0;
  for (const field of [epoch, since, serial, ...ends]) at = writeVarint(bytes, at, field);
  return { key: TOPIC_SEQUENCE_HEADER, value: bytes.subarray(0, at) };
}

/** @param headers those of a batch's first record. */
export function topicSequenceOf(headers: readonly RecordHeader[]): TopicSequence | null {
  const header = headers.at(-1);
  if (header?.key !== TOPIC_SEQUENCE_HEADER || header.value === null) return null;
  const reader = new VarintReader().over(header.value, 0, header.value.length);
  const topicSequence = {
    epoch: reader.varlong(),
    since: reader.varlong(),
    serial: reader.varlong(),
    ends: [reader.varlong()],
  };
  while (reader.position < reader.end && !reader.failed) topicSequence.ends.push(reader.varlong());
  return reader.failed ? null : topicSequence;
}

export const isSameLife = (a: TopicSequence, b: TopicSequence): boolean => a.epoch === b.epoch && a.since === b.since;

/**
 * Compares records of two different partitions. A record that lacks its sequence number, such as a Kafka producer's, comes first,
 * because a later message may depend on it.
 */
export function precedes(a: Position, b: Position): boolean {
  if (a.partition === 0) return b.topicSequence !== null && a.logOffset < (b.topicSequence.ends[0] as number);
  if (b.partition === 0) return !precedes(b, a);
  if (a.topicSequence === null || b.topicSequence === null) return b.topicSequence !== null;
  return (a.topicSequence.epoch - b.topicSequence.epoch || a.topicSequence.serial - b.topicSequence.serial) < 0;
}

/**
 * The partition to which a shard's publishers write most cheaply: one that its node leads while all nodes are up, and
 * if possible on the shard itself. A failover does not change the result.
 */
export function partitionOfShard(
  { partitions }: Topic,
  { node, clustered, cluster }: ShardMetadata,
  { shard, shards }: { readonly shard: number; readonly shards: number },
): PartitionIndex {
  if (partitions.length === 1) return id(0);
  const onNode = partitions.filter((log) => !clustered || cluster.groupOf(log)?.replicas[0] === node);
  const candidates = onNode.length > 0 ? onNode : partitions;
  const own = onNode.find((log) => log % shards === shard);
  return id(partitions.indexOf(own ?? (candidates[(node * shards + shard) % candidates.length] as PartitionId)));
}
