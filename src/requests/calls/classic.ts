/**
 * The calls of classic (JoinGroup/SyncGroup) groups, which share coordinators and offsets with KIP-848 groups. Member
 * metadata and assignments are forwarded as opaque bytes. Their parsed form travels with them, so that the coordinator can
 * migrate a group to server-side assignment.
 */
import type { Fault } from '../../model/faults.ts';
import type {
  ClassicReport,
  ConsumerReport,
  InGeneration,
  Join,
  Joined,
  KafkaCommit,
  Sync,
  Synced,
} from '../../model/groups/group.ts';
import { internalCall, internalDestructiveCall } from '../call.ts';
import { onGroup } from '../needs.ts';
import type { PartitionOutcomes } from '../shapes/common.ts';
import type { TopicIdPartition } from '../topic-id-partition.ts';

/** Identified by member id, or by instance id if the member id is empty. */
export interface LeavingMember {
  readonly member: string;
  readonly instance?: string;
}

const AS_MEMBER = { effect: 'change', audit: false, needs: onGroup('read') } as const;

export const classicCalls = {
  /** Completes when all expected members have joined or the rebalance timeout expires. */
  joinGroup: internalCall<Join, Joined>({ ...AS_MEMBER, rechecked: true, produces: null, fetches: null }),
  /** Completes when the leader has sent the assignment. */
  syncGroup: internalCall<Sync, Synced>({ ...AS_MEMBER, rechecked: true, produces: null, fetches: null }),
  /** Classic heartbeat. REBALANCE_IN_PROGRESS tells the member to rejoin. */
  keepAlive: internalCall<InGeneration>(AS_MEMBER),
  leaveGroup: internalCall<
    { group: string; members: readonly LeavingMember[] },
    { members: readonly (LeavingMember & { readonly fault?: Fault })[] }
  >(AS_MEMBER),
  /**
   * Unlike the native `commit`, this may move an offset backwards, as a consumer does after a seek. A mirror sets `mirror` to
   * its id.
   */
  commitOffsets: internalCall<KafkaCommit & { mirror?: string }, { parts: PartitionOutcomes }>({
    ...AS_MEMBER,
    each: ['offsets', 'read'],
    needsMetadata: true,
  }),
  /** Deletes committed offsets of topics that no member subscribes to. With `mirror`, only those that this mirror has copied. */
  dropOffsets: internalDestructiveCall<
    { group: string; mirror?: string; places: readonly TopicIdPartition[] },
    { parts: PartitionOutcomes }
  >({ effect: 'destroy', needs: onGroup('delete'), each: ['places', 'read'] }),
  /** Describes the members without computing lag, so no partition is queried. */
  inspectGroup: internalCall<{ group: string }, { report: ClassicReport | ConsumerReport }>({
    effect: 'read',
    needs: onGroup('describe'),
    fetches: null,
  }),
};
