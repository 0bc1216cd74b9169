/**
 * Internal request API for classic (JoinGroup/SyncGroup) groups, which share coordinators and offsets with KIP-848
 * groups. Member metadata and assignments are forwarded as opaque bytes. Their parsed form travels with them, so that
 * the coordinator can migrate a group to server-side assignment.
 */
import type { Fault } from '../model/faults.ts';
import type { Offset, PartitionIndex, TopicId } from '../model/ids.ts';

/** Partitions identified by topic name, as in the classic consumer protocol. */
export interface NamedPartitions {
  readonly topic: string;
  readonly partitions: readonly number[];
}

/** An assignment strategy that a member supports, with its metadata for the group leader. */
export interface MemberProtocol {
  readonly name: string;
  readonly metadata: Uint8Array;
  /** Subscribed topic names, if the metadata could be parsed. */
  readonly topics: readonly string[];
  /** Partitions that the member owns; null if the metadata is not a valid consumer subscription. */
  readonly owned: readonly NamedPartitions[] | null;
}

/** Completes when all expected members have joined or the rebalance timeout expires. */
export interface JoinGroupRequest {
  readonly call: 'joinGroup';
  readonly group: string;
  /** Empty for a new member; the coordinator assigns the id. */
  readonly member: string;
  readonly instance?: string;
  /** For example `consumer` or `connect`. Must be the same for all members. */
  readonly protocolType: string;
  /** In order of preference. */
  readonly protocols: readonly MemberProtocol[];
  readonly sessionMs: number;
  readonly rebalanceMs: number;
  /** A new dynamic member first gets MEMBER_ID_REQUIRED and must rejoin with the assigned id (KIP-394). */
  readonly twoSteps: boolean;
  /** The client supports SkipAssignment (KIP-814). */
  readonly maySkip: boolean;
}
export interface JoinGroupReply {
  readonly call: 'joinGroup';
  readonly member: string;
  /** On MEMBER_ID_REQUIRED, the client must rejoin with the id in `member`. */
  readonly fault?: Fault;
  readonly generation: number;
  readonly protocolType: string;
  readonly protocol: string;
  readonly leader: string;
  /** Tells the leader that the current assignment is still valid and need not be recomputed. */
  readonly skip: boolean;
  /** All members of the group. Sent only to the leader. */
  readonly members: readonly { readonly member: string; readonly instance?: string; readonly metadata: Uint8Array }[];
}

/** Identifies the member and its generation in every request after JoinGroup. */
export interface InGeneration {
  readonly group: string;
  readonly member: string;
  readonly instance?: string;
  readonly generation: number;
}
/** Completes when the leader has sent the assignment. */
export interface SyncGroupRequest extends InGeneration {
  readonly call: 'syncGroup';
  /** If absent, it is assumed to match the group's. */
  readonly protocolType?: string;
  readonly protocol?: string;
  /** Sent by the leader. `places` is the parsed assignment, or null if it could not be parsed. */
  readonly assignments: readonly {
    readonly member: string;
    readonly assignment: Uint8Array;
    readonly places: readonly NamedPartitions[] | null;
  }[];
}
export interface SyncGroupReply {
  readonly call: 'syncGroup';
  readonly protocolType: string;
  readonly protocol: string;
  readonly assignment: Uint8Array;
  /** Replaces `assignment` when the coordinator computed the assignment. */
  readonly places?: readonly NamedPartitions[];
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
export interface CommitOffsetsRequest extends InGeneration {
  readonly call: 'commitOffsets';
  readonly offsets: readonly {
    readonly topic: TopicId;
    readonly partition: PartitionIndex;
    readonly offset: Offset;
    /** Leader epoch of the last consumed record; -1 if unknown. */
    readonly leaderEpoch: number;
    readonly metadata: string;
  }[];
}
export interface CommitOffsetsReply {
  readonly call: 'commitOffsets';
  readonly parts: readonly { readonly topic: TopicId; readonly partition: PartitionIndex; readonly fault?: Fault }[];
}

/** Deletes committed offsets of topics that no member subscribes to. */
export interface DropOffsetsRequest {
  readonly call: 'dropOffsets';
  readonly group: string;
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
/** Partitions are assigned by the coordinator in a `consumer` group, and by the group leader in a `classic` group. */
export type GroupKind = 'consumer' | 'classic';
export type ClassicState = 'preparing' | 'completing' | 'stable' | 'empty';
export interface InspectedPartitions {
  readonly topic: TopicId;
  readonly name: string;
  readonly partitions: readonly PartitionIndex[];
}
export interface ClassicReport {
  readonly kind: 'classic';
  readonly state: ClassicState;
  readonly protocolType: string;
  readonly protocol: string;
  readonly members: readonly {
    readonly member: string;
    readonly instance?: string;
    readonly client: string;
    readonly host: string;
    readonly metadata: Uint8Array;
    readonly assignment: Uint8Array;
  }[];
}
export interface ConsumerReport {
  readonly kind: 'consumer';
  readonly state: 'empty' | 'assigning' | 'reconciling' | 'stable';
  readonly epoch: number;
  /** Epoch of the target assignment. */
  readonly targetEpoch: number;
  readonly assignor: string;
  readonly members: readonly {
    readonly member: string;
    readonly instance?: string;
    readonly rack?: string;
    readonly client: string;
    readonly host: string;
    readonly epoch: number;
    readonly topics: readonly string[];
    readonly pattern?: string;
    /** The member uses the classic protocol. */
    readonly classic: boolean;
    readonly owned: readonly InspectedPartitions[];
    readonly target: readonly InspectedPartitions[];
  }[];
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
