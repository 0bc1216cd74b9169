/**
 * Records of a group coordinator's log, stored as msgpack. Each holds the result of a decision, so applying it needs
 * neither validation nor a clock.
 */

import type { Principal } from '../../model/access/access.ts';
import type { GroupKind, NamedPartitions } from '../../model/groups/group.ts';
import type { GroupSettings } from '../../model/groups/group-settings.ts';
import type { TopicId } from '../../model/ids.ts';
import type { PackedPartitions } from './partition-sets.ts';

export const ASSIGNORS = ['sticky', 'range', 'roundrobin'] as const;
export type Assignor = (typeof ASSIGNORS)[number];

/** A member's subscription and client details. */
export interface Subscription {
  /** Group instance id; null for a dynamic member. */
  readonly instance: string | null;
  /** Client id, for display only. */
  readonly client: string;
  readonly topics: readonly string[];
  /** A regular expression matched against whole topic names; empty if none. */
  readonly pattern: string;
  /** If present, the pattern matches only the topics that this user may read. */
  readonly principal?: Principal;
  /** For display only; empty if not given. */
  readonly rack: string;
  /** Identifies the member's message filter; absent if it has none. */
  readonly filterHash?: number;
  readonly host: string;
  /** Null if the member has no preference. */
  readonly assignor: Assignor | null;
  /** Null to use the group's session timeout. */
  readonly sessionMs: number | null;
  readonly rebalanceMs: number;
  /** The protocols offered by a classic member; null for a KIP-848 member. */
  readonly classic: readonly ClassicProtocol[] | null;
}
export interface ClassicProtocol {
  readonly name: string;
  readonly metadata: Uint8Array;
}

export type GroupRecord = { readonly group: string } & (
  | {
      /**
       * Adds a member or updates its subscription. `replaces` names the static member that it takes over from, which
       * may have the same id.
       */
      readonly type: 'member';
      readonly member: string;
      readonly subscription: Subscription;
      readonly replaces: string | null;
    }
  /** A member left, timed out or was removed. */
  | { readonly type: 'gone'; readonly member: string }
  /** A static member left temporarily and released its partitions. */
  | { readonly type: 'away'; readonly member: string }
  | {
      /** A new group epoch and target assignment. Unlisted members keep their target. */
      readonly type: 'target';
      readonly epoch: number;
      readonly assignor: Assignor;
      /** The topics assigned. Names are omitted because they could exceed the log's batch size limit. */
      readonly topics: readonly (readonly [id: TopicId, partitions: number])[];
      readonly targets: readonly (readonly [member: string, places: PackedPartitions])[];
    }
  | {
      /** One reconciliation step of a member. */
      readonly type: 'step';
      readonly member: string;
      readonly epoch: number;
      readonly previous: number;
      /** The member has released all previously revoked partitions. */
      readonly released: boolean;
      /** Partitions that the member must release. */
      readonly revoke: PackedPartitions;
      /** Partitions newly assigned to the member. */
      readonly give: PackedPartitions;
    }
  | {
      readonly type: 'offsets';
      readonly offsets: readonly CommittedEntry[];
      /**
       * The pending offsets of these partitions that no longer take effect. A native commit never moves an offset
       * backwards, so it overtakes only lower ones.
       */
      readonly overtakes?: 'all' | 'lower';
      /** Present if the commit changes `Group.isKafka`. Earlier releases ignore it. */
      readonly isKafka?: boolean;
    }
  /** Offsets that take effect if the producer's transaction commits, unless a later write overtakes them. */
  | {
      readonly type: 'pending';
      readonly producer: number;
      readonly epoch: number;
      readonly offsets: readonly CommittedEntry[];
    }
  /** Commits or aborts a producer's pending offsets. */
  | { readonly type: 'settled'; readonly producer: number; readonly commit: boolean }
  /** Drops the offsets of deleted topics. */
  | { readonly type: 'forget'; readonly topics: readonly TopicId[] }
  /** The group was found empty. Offset retention counts from `at`. */
  | { readonly type: 'emptied'; readonly at: number }
  /** Drops offsets that expired or were deleted by an administrator. */
  | { readonly type: 'dropped'; readonly places: PackedPartitions }
  | {
      /** A classic generation, followed by one `assigned` record per member. */
      readonly type: 'generation';
      readonly generation: number;
      readonly protocolType: string;
      readonly protocol: string;
      /** Empty after a downgrade from KIP-848, until a leader is elected. */
      readonly leader: string;
    }
  | {
      readonly type: 'assigned';
      readonly member: string;
      readonly instance: string | null;
      readonly client: string;
      readonly host: string;
      readonly sessionMs: number;
      readonly rebalanceMs: number;
      readonly metadata: Uint8Array;
      readonly topics: readonly string[];
      readonly assignment: Uint8Array;
      /** The decoded assignment; null if it could not be decoded. */
      readonly places: readonly NamedPartitions[] | null;
      /** Partitions reported as owned in JoinGroup. A cooperative member may still have to revoke some. */
      readonly owned: readonly NamedPartitions[];
    }
  /** Reserves a generation number, even if that generation never completes. */
  | { readonly type: 'epoch'; readonly epoch: number }
  | { readonly type: 'deleted' }
  /** Replaces the group's setting overrides. They do not create the group, and they outlive its deletion. */
  | { readonly type: 'settings'; readonly settings: GroupSettings }
  /** Ends a group in a snapshot, with the fields that the preceding records do not restore. */
  | {
      readonly type: 'group';
      readonly epoch: number;
      readonly stale: boolean;
      readonly kind: GroupKind;
      readonly forgotten?: readonly TopicId[];
      /** See `Group.nativeTopics` and `Group.isKafka`. Earlier releases ignore both. */
      readonly nativeTopics?: readonly (readonly [id: TopicId, partitions: number])[];
      readonly isKafka?: boolean;
    }
);
/**
 * `leaderEpoch` is that of the last consumed record, or -1. `at` is the commit time in Unix ms. `exact` is the offset in
 * decimal if it is not a safe integer.
 */
export type CommittedEntry = readonly [
  topic: number,
  partition: number,
  offset: number,
  metadata: string,
  leaderEpoch: number,
  at: number,
  exact?: string,
];

const TYPES: readonly string[] = [
  'member',
  'gone',
  'away',
  'target',
  'step',
  'offsets',
  'pending',
  'settled',
  'forget',
  'emptied',
  'dropped',
  'generation',
  'assigned',
  'epoch',
  'deleted',
  'settings',
  'group',
] satisfies GroupRecord['type'][];

/** Returns null for an unknown record type. Fields are not validated, because the batch checksum covers them. */
export function decodeGroupRecord(value: unknown): GroupRecord | null {
  if (typeof value !== 'object' || value === null || !('type' in value)) return null;
  return typeof value.type === 'string' && TYPES.includes(value.type) ? (value as GroupRecord) : null;
}

/** This many offsets fit one log batch even with metadata of maximum length. */
const OFFSETS_PER_RECORD_MAX = 256;

/** Splits a large offsets record into records that each fit a log batch. */
export function* splitRecord(record: GroupRecord): Generator<GroupRecord, void, undefined> {
  if ((record.type !== 'offsets' && record.type !== 'pending') || record.offsets.length <= OFFSETS_PER_RECORD_MAX)
    yield record;
  else
    for (let at = 0; at < record.offsets.length; at += OFFSETS_PER_RECORD_MAX)
      yield { ...record, offsets: record.offsets.slice(at, at + OFFSETS_PER_RECORD_MAX) };
}
