/**
 * Decides what a nearly full disk still stores. Clients' new records are refused. Consuming needs writes too, so state
 * logs and transaction markers always pass, and the messages that queues move get about half of the remaining space.
 */

import { type Fault, fault } from '../../model/faults.ts';
import { holdsPayloads, id, type NodeId, type PartitionId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { writeQuorum } from '../../model/metadata/cluster.ts';
import { isUsable } from '../../model/metadata/health.ts';
import { isAlive } from '../../model/metadata/replicas.ts';
import type { ShardMetadata } from '../../model/metadata/shared-metadata.ts';
import { FIRST_QUEUE_PARTITION, QUEUE_PARTITIONS } from '../../model/queues/queue.ts';
import { brokerProducerId } from '../../model/topics/broker-producer.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { readProducerId } from '../../records/batch.ts';
import { isControl } from '../../records/control.ts';
import type { PartitionLog } from './partition/partition-log.ts';

/** Each restart of a full node halves the remaining space again, but never below this. */
const FLOOR_BYTES_MIN = 4 * MIB;
/** A moved message is written to a state log and to its topic, each time to the journal and to a segment. */
const COPIES = 4;

export const REPLICAS_FULL: Fault = fault('DISK_FULL', 'too many replicas of the partition have nearly full disks');

/** Whether a full disk refuses the log's appends. */
export const needsSpace = ({ partition, inMemory }: PartitionLog): boolean => !inMemory && holdsPayloads(partition);

/** A transaction marker, or a batch of a queue coordinator's mover, such as dead letters or the results of jobs. */
export function servesConsumers(batch: Uint8Array): boolean {
  const coordinator = readProducerId(batch) - brokerProducerId(id(FIRST_QUEUE_PARTITION));
  return isControl(batch) || (coordinator >= 0 && coordinator < QUEUE_PARTITIONS);
}

/** A shard's view of the disk, which its janitor updates. It outlives the shard's actors. */
export class FreeSpace {
  /** What can be written before undo entries are given up. Negative during a shortage. */
  roomBytes = Number.POSITIVE_INFINITY;
  readonly #metadata: ShardMetadata;
  #refusal: Fault | null = null;
  /** Moves stop when the free space is down to this. */
  #floorBytes = 0;
  /** What the shard may still append before the next measurement. */
  #allowedBytes = 0;

  private constructor(metadata: ShardMetadata) {
    this.#metadata = metadata;
  }

  static readonly #byShard = new WeakMap<ShardMetadata, FreeSpace>();

  static of(metadata: ShardMetadata): FreeSpace {
    const space = FreeSpace.#byShard.get(metadata) ?? new FreeSpace(metadata);
    FreeSpace.#byShard.set(metadata, space);
    return space;
  }

  /** Set while the free space is below the limit. */
  get refusal(): Fault | null {
    return this.#refusal;
  }

  measured(refusal: Fault | null, freeBytes: number, shards: number): void {
    if (this.#refusal === null) this.#floorBytes = Math.max(FLOOR_BYTES_MIN, freeBytes / 2);
    this.#refusal = refusal;
    this.#allowedBytes = (freeBytes - this.#floorBytes) / shards / COPIES;
  }

  /** Counts bytes against the space above the floor. Returns false if that is used up. */
  take(bytes: number): boolean {
    if (this.#allowedBytes <= 0) return false;
    this.#allowedBytes -= bytes;
    return true;
  }

  /** Whether a batch may be appended to a log of client payloads. If it needs the remaining space, it takes its part. */
  admit(batch: Uint8Array, isDecided = false): Fault | null {
    if (this.#refusal === null || isControl(batch)) return null;
    return (isDecided || servesConsumers(batch)) && this.take(batch.length) ? null : this.#refusal;
  }

  /** Whether the controller has recorded the node's disk as full. */
  isFull(node: NodeId): boolean {
    return this.#metadata.cluster.nodes.get(node)?.impaired === 'disk-full';
  }

  /** A leader with a full disk soon hands over to a replica that has room. Devices rarely retry a refused message. */
  mayFindRoom(log: PartitionId): boolean {
    const { cluster } = this.#metadata;
    const members = cluster.groupOf(log)?.members ?? [];
    return (
      members.length > 1 &&
      members.some((node) => isAlive(cluster, node) && isUsable(cluster.nodes.get(node)?.impaired))
    );
  }

  /** Code that stores a client's new message through a mover must ask this first, because its batches pass. */
  refusalOf(topic: Topic | undefined): Fault | null {
    if (topic === undefined || topic.settings.engine === 'memory') return null;
    if (!this.#metadata.clustered) return this.#refusal;
    const lacksRoom = (log: PartitionId): boolean => {
      const { leader = null, members = [] } = this.#metadata.cluster.groupOf(log) ?? {};
      const withRoom = members.filter((node) => !this.isFull(node));
      return leader !== null && (this.isFull(leader) || withRoom.length < writeQuorum(members.length));
    };
    return topic.partitions.some(lacksRoom) ? REPLICAS_FULL : null;
  }
}
