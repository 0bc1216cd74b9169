/** Estimates the heap that every shard needs for the metadata. */
import { KIB } from '../limits.ts';

const TOPIC_BYTES = 1.5 * KIB;
const PARTITION_BYTES = 128;
/** In a cluster, shard 0 has each placement twice. */
const PLACED_PARTITION_BYTES = 384;
/** A character may take two bytes, and some documents are also kept in parsed form. */
const BYTES_PER_DOCUMENT_CHAR = 2;

export interface MetadataSize {
  readonly topics: number;
  readonly partitions: number;
  readonly documentChars: number;
}

export const metadataBytes = ({ topics, partitions, documentChars }: MetadataSize, clustered: boolean): number =>
  topics * TOPIC_BYTES +
  partitions * (clustered ? PLACED_PARTITION_BYTES : PARTITION_BYTES) +
  documentChars * BYTES_PER_DOCUMENT_CHAR;

/** What the heap of a shard can hold beside its other state. That of a node is the least of its shards'. */
export interface HeapRoom {
  readonly replicasMax: number;
  readonly metadataBytesMax: number;
}

export const leastRoom = (rooms: readonly HeapRoom[]): HeapRoom => ({
  replicasMax: Math.min(...rooms.map(({ replicasMax }) => replicasMax)),
  metadataBytesMax: Math.min(...rooms.map(({ metadataBytesMax }) => metadataBytesMax)),
});
