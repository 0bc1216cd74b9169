/** Group types shared by the coordinator and the request API. Their property names appear on the wire and on disk. */
import type { Fault } from '../faults.ts';
import type { Offset, PartitionIndex, TopicId } from '../ids.ts';

/** Partitions by topic id. */
export interface TopicPartitions {
  readonly topic: TopicId;
  readonly partitions: readonly PartitionIndex[];
}

/** Partitions by topic name, as in the classic protocol. */
export interface NamedPartitions {
  readonly topic: string;
  readonly partitions: readonly number[];
}

/** `consumer`: the coordinator assigns partitions (KIP-848). `classic`: the group leader does. */
export type GroupKind = 'consumer' | 'classic';

export type Phase = 'empty' | 'preparing' | 'completing' | 'stable';

/** A protocol (for consumers, an assignor) offered in JoinGroup. */
export interface Protocol {
  readonly name: string;
  readonly metadata: Uint8Array;
  /** Subscribed topics, if the metadata could be decoded. */
  readonly topics: readonly string[];
  /** Owned partitions according to the metadata; null if it could not be decoded. */
  readonly owned: readonly NamedPartitions[] | null;
}

/** Identifies the member and its generation in every request after JoinGroup. */
export interface InGeneration {
  readonly group: string;
  readonly member: string;
  readonly instance?: string;
  readonly generation: number;
}

export interface Join {
  readonly group: string;
  /** Empty for a new member; the coordinator assigns the id. */
  readonly member: string;
  readonly instance?: string;
  /** For example `consumer` or `connect`. Must be the same for all members. */
  readonly protocolType: string;
  /** In order of preference. */
  readonly protocols: readonly Protocol[];
  readonly sessionMs: number;
  readonly rebalanceMs: number;
  /** A new dynamic member first gets MEMBER_ID_REQUIRED and must rejoin with the assigned id (KIP-394). */
  readonly twoSteps: boolean;
  /** The client supports SkipAssignment (KIP-814). */
  readonly maySkip: boolean;
}

export interface Joined {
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

export interface Sync extends InGeneration {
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

export interface Synced {
  readonly protocolType: string;
  readonly protocol: string;
  readonly assignment: Uint8Array;
  /** Replaces `assignment` when the coordinator computed the assignment. */
  readonly places?: readonly NamedPartitions[];
}

export interface KafkaCommit extends InGeneration {
  /** Other commits without a member are refused while the group has RocketMQ consumers. */
  readonly isRocketmq?: true;
  /** A Kafka client sent it, and not the broker for a mirror or an undo. */
  readonly isKafka?: true;
  readonly offsets: readonly {
    readonly topic: TopicId;
    readonly partition: PartitionIndex;
    readonly offset: Offset;
    /** The offset in decimal, if it is not a safe integer. `offset` is then the nearest one. */
    readonly exact?: string;
    /** Leader epoch of the last consumed record; -1 if unknown. */
    readonly leaderEpoch: number;
    readonly metadata: string;
  }[];
}

/**
 * `assigning` and `reconciling` are the KIP-848 states. `preparing` and `completing` are the join and sync phases of a
 * classic rebalance.
 */
export type GroupState = 'empty' | 'assigning' | 'reconciling' | 'preparing' | 'completing' | 'stable';

export interface GroupSummary {
  readonly group: string;
  readonly state: GroupState;
  readonly members: number;
  readonly kind: GroupKind;
  /** Empty if the group has never had members. */
  readonly protocolType: string;
}

export interface MemberReport {
  readonly member: string;
  readonly instance?: string;
  readonly client: string;
  /** The address from which it has joined. */
  readonly host?: string;
  /** Absent without authentication, and until its first heartbeat after a failover. */
  readonly user?: string;
  readonly epoch: number;
  readonly topics: readonly string[];
  readonly owned: readonly TopicPartitions[];
  readonly target: readonly TopicPartitions[];
}

/** Unknown lag is reported as `unknown`, never as 0 or -1. */
export type Lag = { readonly messages: number; readonly bytes: number; readonly seconds: number } | 'unknown';

export interface ClassicReport {
  readonly kind: 'classic';
  readonly state: Phase;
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

export interface InspectedPartitions extends TopicPartitions {
  readonly name: string;
}

export interface InspectedMember {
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
}

export interface ConsumerReport {
  readonly kind: 'consumer';
  readonly state: Exclude<GroupState, 'preparing' | 'completing'>;
  readonly epoch: number;
  /** Epoch of the target assignment. */
  readonly targetEpoch: number;
  readonly assignor: string;
  readonly members: readonly InspectedMember[];
}

export type PackedOffset = readonly [topic: number, index: number, offset: number];

/** The offsets of logged commits. Part of the storage format. */
export interface GroupOffsets {
  readonly group: string;
  readonly offsets: readonly PackedOffset[];
}
