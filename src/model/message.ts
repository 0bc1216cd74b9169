/** Single messages, as the queue protocols publish and receive them. */

import { BATCH_HEADER_BYTES, readProducerId } from '../records/batch.ts';
import type { RecordHeader } from '../records/record.ts';
import type { Delegation } from './access/access.ts';
import type { RecordOrigin } from './components/plugins.ts';
import type { Fault } from './faults.ts';
import type { Offset, PartitionId, PartitionIndex, TopicId } from './ids.ts';

export interface MessageContent {
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
}

/** Its byte arrays must not be views of a frame or other leased memory. */
export interface NewMessage extends MessageContent {
  readonly topic: TopicId;
  /** By default the key chooses the partition, as in Kafka's Java client. */
  readonly partition?: PartitionIndex;
  /** Defaults to the broker's clock. */
  readonly timestamp?: number;
  /** Delays the message until this time, in Unix ms. */
  readonly deliverAt?: number;
  /** The client has given `deliverAt` as a date rather than as a delay, so a step of the clock does not move it. */
  readonly isDate?: boolean;
  /** The sender of a delayed message, and the rights that it needs when the message is due. */
  readonly delegation?: Delegation | undefined;
  /** A delay of up to this many ms is accepted even if `scheduler.delayMsMax` is lower. */
  readonly delayMsAllowed?: number;
  /** A delayed message with the token of a recent one is not scheduled again. */
  readonly token?: string;
  /** For interceptors, if the messages of one request have several publishers. Set only if a plugin may ask. */
  readonly origin?: RecordOrigin;
  /** The topic from which the broker has copied the message, whose interceptors have therefore seen it. */
  readonly copiedFrom?: string | undefined;
}

export type PublishOutcome =
  | { readonly partition: PartitionIndex; readonly offset: Offset }
  /** A delayed message. */
  | { readonly handle: string }
  | { readonly fault: Fault };

/** A committed record, with the place to which it was published. */
export interface PublishedMessage extends MessageContent {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly offset: Offset;
  readonly timestamp: number;
}

/** Where a record is stored now. After relocation this differs from where it was published. */
export interface RecordLocation {
  readonly log: PartitionId;
  readonly logOffset: number;
}

/** A topic sequence number, which orders a batch among those of its topic's other partitions. See src/core/delivery/order.ts. */
export interface TopicSequence {
  readonly epoch: number;
  /** The serial at which the sequencer started. With the epoch, it identifies one life of the sequencer. */
  readonly since: number;
  readonly serial: number;
  /** For each partition, the end of the batches that were reported in this life. For partition 0, its high watermark. */
  readonly ends: readonly number[];
}

/** A decoded record. One object is shared by the actors of a shard, so it must not be modified. */
export interface StoredMessage extends PublishedMessage, RecordLocation {
  /** The batch that contains the record, as stored. A copy may have only its header, or nothing: see {@link hasBatch}. */
  readonly batch: Uint8Array;
  /** The batch's producer id, in a copy that has no batch. */
  readonly producer?: number;
  /** When the record was appended at the latest, in Unix ms. Set only if that is after its timestamp. */
  readonly appendedAt?: number;
  readonly topicSequence: TopicSequence | null;
}

export const hasBatch = ({ batch }: StoredMessage): boolean => batch.length > BATCH_HEADER_BYTES;

export const producerOf = ({ batch, producer }: Pick<StoredMessage, 'batch' | 'producer'>): number | undefined =>
  producer ?? (batch.length > 0 ? readProducerId(batch) : undefined);

/** The bytes that a message counts against credit and response limits. */
export function contentBytes({ key, value, headers }: MessageContent): number {
  let bytes = (key?.length ?? 0) + (value?.length ?? 0);
  for (const header of headers) bytes += header.key.length + (header.value?.length ?? 0);
  return bytes;
}

export const valueBytes = (messages: readonly { readonly value?: Uint8Array | null }[]): number =>
  messages.reduce((sum, { value }) => sum + (value?.length ?? 0), 0);
