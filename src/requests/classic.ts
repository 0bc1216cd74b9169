/**
 * Internal request API for classic (JoinGroup/SyncGroup) groups, which share coordinators and offsets with KIP-848
 * groups. Member metadata and assignments are forwarded as opaque bytes. Their parsed form travels with them, so that
 * the coordinator can migrate a group to server-side assignment.
 */
import type { Fault } from '../model/faults.ts';
import type {
  ClassicReport,
  ConsumerReport,
  InGeneration,
  Join,
  Joined,
  KafkaCommit,
  Sync,
  Synced,
} from '../model/group.ts';
import type { PartitionIndex, TopicId } from '../model/ids.ts';

export type {
  ClassicReport,
  ConsumerReport,
  GroupKind,
  InGeneration,
  InspectedPartitions,
  NamedPartitions,
  Phase as ClassicState,
  Protocol as MemberProtocol,
} from '../model/group.ts';

/** Completes when all expected members have joined or the rebalance timeout expires. */
export interface JoinGroupRequest extends Join {
  readonly call: 'joinGroup';
}
export interface JoinGroupReply extends Joined {
  readonly call: 'joinGroup';
}

/** Completes when the leader has sent the assignment. */
export interface SyncGroupRequest extends Sync {
  readonly call: 'syncGroup';
}
export interface SyncGroupReply extends Synced {
  readonly call: 'syncGroup';
}

/** Classic heartbeat. REBALANCE_IN_PROGRESS tells the member to rejoin. */
export interface KeepAliveRequest extends InGeneration {
  readonly call: 'keepAlive';
}
export interface KeepAliveReply {
  readonly call: 'keepAlive';
}

export interface LeaveGroupRequest {
  readonly call: 'leaveGroup';
  readonly group: string;
  /** Identified by member id, or by instance id if the member id is empty. */
  readonly members: readonly { readonly member: string; readonly instance?: string }[];
}
export interface LeaveGroupReply {
  readonly call: 'leaveGroup';
  readonly members: readonly { readonly member: string; readonly instance?: string; readonly fault?: Fault }[];
}

/** Unlike the native `commit`, this may move an offset backwards, as a consumer does after a seek. */
export interface CommitOffsetsRequest extends KafkaCommit {
  readonly call: 'commitOffsets';
  /** Set by a mirror, to its id. */
  readonly mirror?: string;
}
export interface CommitOffsetsReply {
  readonly call: 'commitOffsets';
  readonly parts: readonly { readonly topic: TopicId; readonly partition: PartitionIndex; readonly fault?: Fault }[];
}

/** Deletes committed offsets of topics that no member subscribes to. */
export interface DropOffsetsRequest {
  readonly call: 'dropOffsets';
  readonly group: string;
  /** Set by a mirror, to its id. Only the offsets that it has copied are deleted. */
  readonly mirror?: string;
  readonly places: readonly { readonly topic: TopicId; readonly partition: PartitionIndex }[];
}
export interface DropOffsetsReply {
  readonly call: 'dropOffsets';
  readonly parts: readonly { readonly topic: TopicId; readonly partition: PartitionIndex; readonly fault?: Fault }[];
}

/** Describes the members without computing lag, so no partition is queried. */
export interface InspectGroupRequest {
  readonly call: 'inspectGroup';
  readonly group: string;
}
export interface InspectGroupReply {
  readonly call: 'inspectGroup';
  readonly report: ClassicReport | ConsumerReport;
}

export type ClassicRequest =
  | JoinGroupRequest
  | SyncGroupRequest
  | KeepAliveRequest
  | LeaveGroupRequest
  | CommitOffsetsRequest
  | DropOffsetsRequest
  | InspectGroupRequest;
export type ClassicReply =
  | JoinGroupReply
  | SyncGroupReply
  | KeepAliveReply
  | LeaveGroupReply
  | CommitOffsetsReply
  | DropOffsetsReply
  | InspectGroupReply;
