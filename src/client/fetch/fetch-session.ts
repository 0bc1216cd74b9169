/**
 * What one fetch session of the node holds, as far as this side knows: so that a request names only what changes. Asks
 * for nothing itself.
 */

import type { FetchRequest } from '../../protocols/request.ts';
import type { TopicIdPartition } from '../../protocols/topic-id-partition.ts';
import type { PartitionStream } from './partition-stream.ts';

export type PartitionKey = number;
/** Packs a topic id and a partition index, which is below 2^14, into one map key. */
export const placeKey = (place: TopicIdPartition): PartitionKey => place.topic * 16_384 + place.partition;

export class FetchSession {
  /** The session id assigned by the node, or 0 before the first response. */
  number = 0;
  #streams: ReadonlyMap<PartitionKey, PartitionStream> = new Map();

  /** Returns the additions and removals that make the session match `wanted`. Repositioned streams are added again. */
  change(wanted: ReadonlyMap<PartitionKey, PartitionStream>, bytesMax: number): Pick<FetchRequest, 'add' | 'drop'> {
    const add: FetchRequest['add'][number][] = [];
    const drop: TopicIdPartition[] = [];
    for (const [key, stream] of wanted) {
      const { topic, partition, fetchOffset, moved } = stream;
      stream.moved = false;
      if (moved || this.#streams.get(key) !== stream) add.push({ topic, partition, offset: fetchOffset, bytesMax });
    }
    for (const [key, { topic, partition }] of this.#streams) if (!wanted.has(key)) drop.push({ topic, partition });
    this.#streams = wanted;
    return { add, drop };
  }

  /** Finds the stream for a partition in a fetch response. */
  streamOf(place: TopicIdPartition): PartitionStream | undefined {
    return this.#streams.get(placeKey(place));
  }
}
