/**
 * The internal request API. Every protocol translates its frames to and from these values, and actors/connection/connection.ts
 * executes them. Protocols resolve topic names to ids first, except to produce. The property names are also the native protocol's wire
 * keys.
 */

import type { Principal } from '../model/access.ts';
import type { Fault } from '../model/faults.ts';
import type {
  NodeId,
  Offset,
  PartitionId,
  PartitionIndex,
  ProducerEpoch,
  ProducerId,
  Timestamp,
  TopicId,
} from '../model/ids.ts';
import type { ListenerStatus } from '../model/listeners.ts';
import type { ReplicaReport } from '../model/metadata/replicas.ts';
import type { ConfigTextChange, Topic, TopicSettings } from '../model/topic.ts';
import type { AccessReply, AccessRequest, AuthenticateReply, AuthenticateRequest } from './access.ts';
import type { AdministrationReply, AdministrationRequest } from './administration.ts';
import type { AmqpReply, AmqpRequest } from './amqp.ts';
import type { BackupsReply, BackupsRequest } from './backups.ts';
import type { ClassicReply, ClassicRequest } from './classic.ts';
import type { ClusterReply, ClusterRequest } from './cluster.ts';
import type { ConnectorsReply, ConnectorsRequest } from './connectors.ts';
import type { DelegationsReply, DelegationsRequest } from './delegations.ts';
import type { DependentsReply, DependentsRequest, PreviewReply, PreviewRequest } from './dependents.ts';
import type {
  AlteredGroupsReply,
  AlteredGroupsRequest,
  AlterGroupReply,
  AlterGroupRequest,
  CommitInTransactionReply,
  CommitInTransactionRequest,
  CommitReply,
  CommitRequest,
  CommittedReply,
  CommittedRequest,
  DeleteGroupReply,
  DeleteGroupRequest,
  DescribeGroupReply,
  DescribeGroupRequest,
  GroupSettingsReply,
  GroupSettingsRequest,
  GroupsReply,
  GroupsRequest,
  HeartbeatReply,
  HeartbeatRequest,
  ResetGroupReply,
  ResetGroupRequest,
} from './groups.ts';
import type { FindMessagesReply, FindMessagesRequest } from './lookup.ts';
import type { MirrorReply, MirrorRequest, MirrorSourceReply, MirrorSourceRequest } from './mirrors.ts';
import type { MqttReply, MqttRequest } from './mqtt.ts';
import type { NamedQueueReply, NamedQueueRequest, ShareGroupReply, ShareGroupRequest } from './named-queues.ts';
import type { CheckActorsReply, CheckActorsRequest, PluginsReply, PluginsRequest } from './plugins.ts';
import type { QueueReply, QueueRequest } from './queues.ts';
import type { SchedulingReply, SchedulingRequest } from './scheduling.ts';
import type { AlterSettingsReply, AlterSettingsRequest, SettingsReply, SettingsRequest } from './settings.ts';
import type { OffsetAt, PartitionInEpoch, TopicIdPartition } from './topic-id-partition.ts';
import type { TransactionReply, TransactionRequest } from './transactions.ts';
import type { UndoReply, UndoRequest } from './undo.ts';

export type * from './administration.ts';
export type * from './groups.ts';

/**
 * `none`: no response. `leader`: respond once the leader meets the topic's durability setting. `all`: respond once
 * committed.
 */
export type Acks = 'none' | 'leader' | 'all';

// ---- produce: `validate → append → replicate → commit → reply`

/** A topic's id or its name. */
export type TopicKey = TopicId | string;

export interface ProduceRequest<Key extends TopicKey = TopicId> {
  readonly call: 'produce';
  readonly acks: Acks;
  /** The request fails with TIMED_OUT after this time; 1 to WAIT_MS_MAX. */
  readonly timeoutMs: number;
  /** Reply even with acks `none` if a batch is rejected, so that the protocol can signal the error. */
  readonly tellRefused?: boolean;
  /** Set for transactional batches. With `joins`, a partition's first batch adds it to the transaction (KIP-890). */
  readonly transaction?: { readonly id: string; readonly joins: boolean } | undefined;
  /** The only part has this many jobs. Once they are stored, the connection asks their queue as `confirmJobs` does. */
  readonly jobs?: { readonly queue: string; readonly count: number };
  /** At most one part for each partition. */
  readonly parts: readonly {
    readonly topic: Key;
    readonly partition: PartitionIndex;
    /** Exactly one record batch of version 2. */
    readonly batch: Uint8Array;
  }[];
}
export interface ProduceReply {
  readonly call: 'produce';
  /** How long the client must back off; absent if it is within its quota. */
  readonly throttleMs?: number;
  /** The queue's answer for a request with `jobs`. Absent if there is none, and the client then asks by itself. */
  readonly jobs?: { readonly added: readonly boolean[]; readonly tokens?: readonly string[] };
  readonly parts: readonly (TopicIdPartition &
    (
      | {
          readonly baseOffset: Offset;
          readonly beginOffset: Offset;
          /** The log append time, if the topic uses broker timestamps. */
          readonly appendedAt?: Timestamp;
        }
      | { readonly fault: Fault }
    ))[];
}

// ---- fetch: incremental sessions, so that an idle consumer of many partitions costs little

export interface FetchRequest {
  readonly call: 'fetch';
  /** 0 opens a session, whose id is returned in the reply. A session runs one fetch at a time. */
  readonly session: number;
  /** Partitions to add to the session, or to move to another offset. */
  readonly add: readonly (PartitionInEpoch & { readonly offset: Offset; readonly bytesMax: number })[];
  readonly drop: readonly TopicIdPartition[];
  /** Respond once this many bytes are available or `waitMs` has elapsed; 0 responds at once. */
  readonly bytesMin: number;
  /** Response size limit. The first batch may exceed it, so that the consumer always makes progress. */
  readonly bytesMax: number;
  readonly waitMs: number;
  /** Also report the offsets of partitions that were read but had no records: all of them, or only newly added ones. */
  readonly ends?: 'all' | 'added';
  /** Use read_uncommitted: include open transactions and omit the list of aborted ones. */
  readonly uncommitted?: boolean;
  /** Only the first batch of the response may exceed a partition's `bytesMax` (KIP-74). Otherwise that limit is soft. */
  readonly strictLimits?: boolean;
  /** An SQL92 condition, read when the session opens. Batches keep their offset range but only the matching records. */
  readonly filter?: string;
  /** For a mirror, which must not have records that a power failure can take away here. Read when the session opens. */
  readonly flushed?: boolean;
  /** The client's rack, read when the session opens. A node in that rack reads its own in-sync replicas. */
  readonly rack?: string;
  /** Closes the session and returns an empty reply. */
  readonly close?: boolean;
}
export interface FetchReply {
  readonly call: 'fetch';
  /** How long the client must back off; if set, the reply has no records. */
  readonly throttleMs?: number;
  readonly session: number;
  /**
   * Partitions with records or an error, plus those requested by `ends`. The session advances past the returned
   * batches.
   */
  readonly parts: readonly (TopicIdPartition & {
    readonly fault?: Fault;
    /** Log start offset. */
    readonly begin: Offset;
    /** High watermark. */
    readonly end: Offset;
    /** Last stable offset; equals `end` if absent. */
    readonly stable?: Offset;
    /** Aborted transactions in this range. Each extends from its first offset to the producer's next marker. */
    readonly aborted?: readonly AbortedRecords[];
    /** Complete record batches. The first may start before the requested offset; the client skips those records. */
    readonly bytes: Uint8Array;
  })[];
}

export type AbortedRecords = readonly [producerId: number, first: number];

// ---- offsets

export interface OffsetsRequest {
  readonly call: 'offsets';
  /** Use read_uncommitted. */
  readonly uncommitted?: boolean;
  /** `newest` selects the first record with the maximum timestamp, and `epoch` the end of that leader epoch. */
  readonly parts: readonly (PartitionInEpoch & { readonly at: OffsetAt | 'newest' | { readonly epoch: number } })[];
}
export interface OffsetsReply {
  readonly call: 'offsets';
  /**
   * A time lookup returns the first record at or after that time, or the end offset. `timestamp` is that record's, or
   * -1.
   */
  readonly parts: readonly (TopicIdPartition &
    ({ readonly offset: Offset; readonly timestamp: number; readonly epoch?: number } | { readonly fault: Fault }))[];
}

/** Permanently deletes the records before an offset by advancing the log start offset. */
export interface DeleteRecordsRequest {
  readonly call: 'deleteRecords';
  readonly parts: readonly (TopicIdPartition & { readonly before: Offset })[];
}
export interface DeleteRecordsReply {
  readonly call: 'deleteRecords';
  readonly parts: readonly (TopicIdPartition & ({ readonly begin: Offset } | { readonly fault: Fault }))[];
}

// ---- topics

/** Looks up topics by name or id. `create` creates missing topics if auto-creation is enabled. */
export interface ResolveRequest {
  readonly call: 'resolve';
  readonly names: readonly string[];
  /** Their results follow those of `names`. Unknown ids are never created. */
  readonly ids?: readonly TopicId[];
  readonly create: boolean;
  /** Also finds `__consumer_offsets`. */
  readonly internal?: boolean;
}
export interface ResolveReply {
  readonly call: 'resolve';
  readonly topics: readonly ({ readonly topic: Topic } | { readonly name: string; readonly fault: Fault })[];
}
export interface TopicsRequest {
  readonly call: 'topics';
  /** Only these topics, as far as they exist. */
  readonly ids?: readonly TopicId[];
}
export interface TopicsReply {
  readonly call: 'topics';
  readonly topics: readonly Topic[];
}
export interface CreateTopicRequest {
  /** For a connection that serves several users. By default the connection's user creates the topic. */
  readonly principal?: Principal;
  readonly call: 'createTopic';
  readonly name: string;
  /** Defaults to the node's setting. */
  readonly partitions?: number;
  /** The replicas of each partition. By default the controller chooses them. */
  readonly assignments?: readonly (readonly NodeId[])[];
  readonly settings: Partial<TopicSettings>;
  readonly configText?: ConfigTextChange;
  /** Validate the request and return the result without applying it. */
  readonly validateOnly?: boolean;
}
export interface AlterTopicRequest {
  /** See {@link CreateTopicRequest.principal}. */
  readonly principal?: Principal;
  readonly call: 'alterTopic';
  readonly name: string;
  /** The new partition count, which can only increase. */
  readonly partitions?: number;
  /** The replicas of each added partition. */
  readonly assignments?: readonly (readonly NodeId[])[];
  readonly settings: Partial<TopicSettings>;
  readonly configText?: ConfigTextChange;
  /** Settings to reset to their defaults. */
  readonly byDefault?: readonly (keyof TopicSettings)[];
  /** The id for the undo entry, if the change shortens the retention. */
  readonly undo?: string;
  /** Validate the request and return the result without applying it. */
  readonly validateOnly?: boolean;
}
export interface DeleteTopicRequest {
  readonly call: 'deleteTopic';
  readonly name: string;
  /** The id that the undo entry gets, if the topic is kept. */
  readonly undo?: string;
}
export interface TopicReply<C extends TopicChange = TopicChange> {
  readonly call: C;
  /** The topic after the change, or its last state if it was deleted. */
  readonly topic: Topic;
}
export type TopicChange = 'createTopic' | 'alterTopic' | 'deleteTopic';
export interface DescribeTopicRequest {
  readonly call: 'describeTopic';
  readonly name: string;
  /** Asks for {@link PartitionReport.unconsumed}. */
  readonly unconsumed?: boolean;
}
export interface PartitionReport {
  readonly partition: PartitionIndex;
  readonly id: PartitionId;
  readonly begin: Offset;
  /** Last stable offset. */
  readonly end: Offset;
  /** Records before this offset are fsynced on this node. */
  readonly durable: Offset;
  /** Log end offset. */
  readonly appended: Offset;
  /** On request, if the partition has records: the first offset that any group, queue or session still needs. */
  readonly unconsumed?: Offset;
  readonly bytes: number;
  readonly segments: number;
  /** Inclusive offset ranges that are corrupt on disk. */
  readonly damaged: readonly (readonly [Offset, Offset])[];
}
export interface DescribeTopicReply {
  readonly call: 'describeTopic';
  readonly topic: Topic;
  /** With `unconsumed`: a group or queue of the topic has a retry or dead-letter topic, and the user may not describe both. */
  readonly hasHiddenRetries?: boolean;
  /** In a cluster: the leader and replicas of each partition. */
  readonly placement?: readonly ReplicaReport[];
  readonly partitions: readonly (PartitionReport | { readonly partition: PartitionIndex; readonly fault: Fault })[];
}

// ---- producers

export interface ProducerRequest {
  readonly call: 'producer';
}
export interface ProducerReply {
  readonly call: 'producer';
  readonly producerId: ProducerId;
  readonly epoch: ProducerEpoch;
}

// ---- node

/** Generates a random client instance id. */
export interface FreshIdRequest {
  readonly call: 'freshId';
}
export interface FreshIdReply {
  readonly call: 'freshId';
  /** A UUID. */
  readonly id: string;
}

export interface NodeRequest {
  readonly call: 'node';
}
export interface NodeReply {
  readonly call: 'node';
  readonly version: string;
  readonly node: number;
  readonly cluster: string;
  readonly startedAt: Timestamp;
  readonly shards: readonly {
    readonly shard: number;
    readonly incarnation: number;
    readonly state: 'running' | 'starting';
  }[];
  readonly topics: number;
  readonly partitions: number;
  /** The listeners of all protocols. */
  readonly listeners?: readonly ListenerStatus[];
  /** Why this cluster node is out of service. */
  readonly outage?: string;
  /** Why it leads only the partitions that no other node can. */
  readonly impaired?: string;
  /** How far the machine's clock is ahead of the broker's time. Absent up to a second. */
  readonly clockSkewMs?: number;
  /** When the certificates in use expire, by the setting that names their file. Absent without TLS. */
  readonly certificates?: readonly { readonly setting: string; readonly expiresAt: number }[];
  readonly storage: {
    readonly folder: string;
    readonly direct: boolean;
    readonly freeBytes: number;
    readonly totalBytes: number;
    readonly refusingWrites: boolean;
    /** How long the latest durable writes took on the slowest shard, rounded up. Absent after a minute without one. */
    readonly writeMs?: number;
    /** How long a write has been hanging. Absent while the disk completes its writes. */
    readonly stallMs?: number;
  };
}

/** The reply to a request that failed as a whole. */
export interface RefusedReply {
  readonly call: 'refused';
  readonly fault: Fault;
}

/** Requests handled by the group coordinator. */
export type GroupRequest =
  | ClassicRequest
  | ShareGroupRequest
  | HeartbeatRequest
  | CommitInTransactionRequest
  | CommitRequest
  | CommittedRequest
  | GroupsRequest
  | DescribeGroupRequest
  | ResetGroupRequest
  | DeleteGroupRequest
  | GroupSettingsRequest
  | AlteredGroupsRequest
  | AlterGroupRequest;

export type GroupReply =
  | ClassicReply
  | ShareGroupReply
  | HeartbeatReply
  | CommitInTransactionReply
  | CommitReply
  | CommittedReply
  | GroupsReply
  | DescribeGroupReply
  | ResetGroupReply
  | DeleteGroupReply
  | GroupSettingsReply
  | AlteredGroupsReply
  | AlterGroupReply;

/** Every request but produce, which goes to the shard's produce stage. */
export type ControlRequest = Exclude<Request, ProduceRequest>;

export type Request =
  | QueueRequest
  | ConnectorsRequest
  | PluginsRequest
  | CheckActorsRequest
  | SettingsRequest
  | AlterSettingsRequest
  | AuthenticateRequest
  | AccessRequest
  | DelegationsRequest
  | MirrorRequest
  | MirrorSourceRequest
  | MqttRequest
  | AmqpRequest
  | BackupsRequest
  | ClusterRequest
  | ProduceRequest
  | FetchRequest
  | FindMessagesRequest
  | OffsetsRequest
  | DeleteRecordsRequest
  | ResolveRequest
  | TopicsRequest
  | CreateTopicRequest
  | AlterTopicRequest
  | DeleteTopicRequest
  | DescribeTopicRequest
  | DependentsRequest
  | PreviewRequest
  | UndoRequest
  | ProducerRequest
  | AdministrationRequest
  | FreshIdRequest
  | NamedQueueRequest
  | SchedulingRequest
  | GroupRequest
  | TransactionRequest
  | NodeRequest;

export type Reply =
  | QueueReply
  | ConnectorsReply
  | PluginsReply
  | CheckActorsReply
  | SettingsReply
  | AlterSettingsReply
  | AuthenticateReply
  | AccessReply
  | DelegationsReply
  | MirrorReply
  | MirrorSourceReply
  | MqttReply
  | AmqpReply
  | BackupsReply
  | ClusterReply
  | ProduceReply
  | FetchReply
  | FindMessagesReply
  | OffsetsReply
  | DeleteRecordsReply
  | ResolveReply
  | TopicsReply
  | TopicReply<'createTopic'>
  | TopicReply<'alterTopic'>
  | TopicReply<'deleteTopic'>
  | DescribeTopicReply
  | DependentsReply
  | PreviewReply
  | UndoReply
  | ProducerReply
  | AdministrationReply
  | FreshIdReply
  | NamedQueueReply
  | SchedulingReply
  | GroupReply
  | TransactionReply
  | NodeReply
  | RefusedReply;

export type CallName = Request['call'];
/** The calls that the native protocol exposes. */
export type NativeCallName = Exclude<
  CallName,
  | ClassicRequest['call']
  | ShareGroupRequest['call']
  | 'shareSession'
  | 'acquire'
  | 'cancelAcquire'
  | 'bind'
  | 'unbind'
  | 'describeQueue'
  | 'deleteQueue'
  | 'queueCommand'
  | 'mirrorSource'
  | AdministrationRequest['call']
  | Exclude<TransactionRequest['call'], 'openProducer' | 'endTransaction'>
  | 'groupSettings'
  | 'alteredGroups'
  | 'alterGroup'
  | 'deleteRecords'
  | 'alterScram'
  | 'freshId'
>;
export type RequestOf<C extends CallName> = Extract<Request, { readonly call: C }>;
/** The successful reply type of call `C`. */
export type ReplyOf<C extends CallName> = Extract<Reply, { readonly call: C }>;
