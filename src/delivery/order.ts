/**
 * One order across the partitions of a topic: a message that was committed before another was published precedes it.
 *
 * The leader of partition 0 is the sequencer. A batch for another partition carries a ticket, which its writer requests
 * after it has received the batch's messages. The records of partition 0 need none, because a ticket has that
 * partition's high watermark. So a topic with one partition has no tickets, and can gain partitions at any time.
 *
 * Tickets need not rise within a partition. If A was committed before B was published, A and everything before it in its
 * partition have lower tickets than B, so a reader that always takes the lowest next record takes A first.
 */
import { id, type PartitionId, type PartitionIndex } from '../model/ids.ts';
import type { StoredMessage, Ticket } from '../model/message.ts';
import type { ShardMetadata } from '../model/metadata/shared-metadata.ts';
import { isOrdered } from '../model/ordered-topics.ts';
import { headerText, textHeader } from '../model/properties.ts';
import type { RecordHeader } from '../model/record.ts';
import type { Topic } from '../model/topic.ts';

/** The last header of a batch's first record: `epoch.serial.offset`. Part of the storage format. */
const TICKET_HEADER = 'callboard.ticket';
const TICKET_TEXT = /^(\d{1,10})\.(\d{1,16})\.(\d{1,16})$/;
/** Upper bound on what a ticket adds to a batch. */
export const TICKET_BYTES_MAX = 72;

export type Position = Pick<StoredMessage, 'partition' | 'logOffset' | 'ticket'>;

export const needsTicket = ({ settings }: Topic, partition: number): boolean => partition > 0 && isOrdered(settings);

export const ticketHeader = ({ epoch, serial, offset }: Ticket): RecordHeader =>
  textHeader(TICKET_HEADER, `${epoch}.${serial}.${offset}`);

/** @param headers those of a batch's first record. */
export function ticketOf(headers: readonly RecordHeader[]): Ticket | null {
  if (headers.at(-1)?.key !== TICKET_HEADER) return null;
  const match = TICKET_TEXT.exec(headerText(headers, TICKET_HEADER) ?? '');
  return match && { epoch: Number(match[1]), serial: Number(match[2]), offset: Number(match[3]) };
}

/**
 * Compares records of two different partitions. A record that lacks its ticket, such as a Kafka producer's, comes first,
 * because a later message may depend on it.
 */
export function precedes(a: Position, b: Position): boolean {
  if (a.partition === 0) return b.ticket !== null && a.logOffset < b.ticket.offset;
  if (b.partition === 0) return !precedes(b, a);
  if (a.ticket === null || b.ticket === null) return b.ticket !== null;
  return (a.ticket.epoch - b.ticket.epoch || a.ticket.serial - b.ticket.serial) < 0;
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
