/** Requests, responses and notifications of a shard's metadata cache. */

import type { Address } from '../../runtime/actor.ts';
import type { Allowance } from '../../src/model/access/access.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { Epoch, PartitionId, TopicId } from '../../src/model/ids.ts';
import type { MetadataDocument } from '../../src/model/metadata/documents.ts';
import type { Impairment, Outage } from '../../src/model/metadata/health.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { PartitionConfiguration } from '../partition/contract.ts';

export type MetadataRequest =
  /**
   * → {@link MetadataChanged} at once, and after each change of the cluster state or a document. The sender must watch
   * the cache and subscribe again if it goes down.
   */
  | { readonly type: 'watchMetadata' }
  /** From `membership`: sets the shard's `outage`. No reply. */
  | { readonly type: 'outage'; readonly outage: Outage | null; readonly impairment: Impairment | undefined }
  /** → `documents`. While the namespace has `knownVersion`, waits up to `waitMs` and then returns no documents. */
  | {
      readonly type: 'readDocuments';
      readonly request: number;
      readonly namespace: string;
      readonly knownVersion?: number;
      /** Allows a response with only the changes since `knownVersion`. */
      readonly changesOnly?: true;
      readonly waitMs?: number;
    }
  /** → `resolved`, once the cache is loaded. Subscribes the sender to `topicChanged` and `topicGone` for this topic. */
  | {
      readonly type: 'resolve';
      readonly request: number;
      readonly topic: string | TopicId;
      readonly create: boolean;
      readonly allowance?: Allowance | undefined;
    }
  /** → `topics` */
  | { readonly type: 'list'; readonly request: number; readonly withKept?: boolean; readonly ids?: readonly TopicId[] }
  /** → `topics`. Subscribes the sender to changes of all topics, including new ones. */
  | { readonly type: 'follow'; readonly request: number }
  /** To the partition's shard → {@link ReplicaEpoch}. */
  | { readonly type: 'readEpoch'; readonly request: number; readonly partition: PartitionId }
  /** To the partitions' shard → {@link UnusedReport}. */
  | { readonly type: 'checkUnused'; readonly request: number; readonly partitions: readonly PartitionId[] }
  /** Sent by a starting partition → `configure` or `gone`, repeated whenever its topic changes. */
  | { readonly type: 'subscribePartition'; readonly partition: PartitionId };

/** To shard 0: starts raising every node's folder to format 11. No reply. */
export type RaiseFormat = { readonly type: 'raiseFormat' };

export interface UnusedReport {
  readonly type: 'unusedReport';
  readonly request: number;
  /** None of the partitions has ever been started on this node. False also if that is not known. */
  readonly areUnused: boolean;
}

export interface ReplicaEpoch {
  readonly type: 'replicaEpoch';
  readonly request: number;
  /** This node's replica has accepted no later epoch (R1). Undefined until the shard is registered. */
  readonly epoch: Epoch | undefined;
}

export interface MetadataChanged {
  readonly type: 'metadataChanged';
  readonly shardToken: string | null;
}

/** To every connection, when the node can no longer serve its clients. */
export interface OutOfService {
  readonly type: 'outOfService';
  readonly outage: Outage;
}

export type MetadataResponse =
  | {
      readonly type: 'documents';
      readonly request: number;
      readonly version: number;
      readonly documents: readonly MetadataDocument[];
      /** Present if `documents` has only those that changed. */
      readonly deleted?: readonly string[] | undefined;
    }
  | { readonly type: 'resolved'; readonly request: number; readonly topic: Topic }
  | { readonly type: 'refused'; readonly request: number; readonly fault: Fault }
  | { readonly type: 'topics'; readonly request: number; readonly topics: readonly Topic[] }
  | { readonly type: 'topicChanged'; readonly topic: Topic }
  | { readonly type: 'topicGone'; readonly topic: TopicId; readonly name: string }
  | PartitionConfiguration;

export const metadataCacheAddress = (node: Address['node'], shard: number): Address<MetadataRequest | RaiseFormat> => ({
  node,
  name: `metadata-cache/${shard}`,
  incarnation: 0,
});
