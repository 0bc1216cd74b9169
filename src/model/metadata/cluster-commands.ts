/** The changes that nodes and operators can ask of the controller. */
import type { Epoch, NodeId, PartitionId } from '../ids.ts';
import type { NodeRegistration } from './cluster.ts';

/** These commands are idempotent. An outdated one changes nothing, so senders retry until the metadata shows its effect. */
export type NodeCommand =
  | {
      readonly kind: 'register';
      readonly node: NodeRegistration;
      /** Data that was written but not fsynced may be lost. */
      readonly hostCrashed: boolean;
      /** The starts that the data folder remembers. */
      readonly starts?: readonly number[];
    }
  /** R6: the leader lost batches that it had appended in `epoch`. */
  | { readonly kind: 'newEpoch'; readonly partition: PartitionId; readonly epoch: Epoch }
  /** The leader cannot serve the group and asks for another live member to be appointed. */
  | { readonly kind: 'elect'; readonly group: number; readonly epoch: Epoch }
  /** R9: a running replica found that it has lost acknowledged data. */
  | { readonly kind: 'dataLost'; readonly group: number; readonly node: NodeId }
  /**
   * From the leader. `caughtUp` names the replicas, including the leader, that have stored every partition's whole log
   * as it was once the leader had recovered and learned of `version`. It completes R7, R9 and unclean recovery.
   */
  | {
      readonly kind: 'groupProgress';
      readonly group: number;
      readonly version: number;
      readonly inSync: readonly NodeId[];
      readonly caughtUp: readonly NodeId[];
    }
  /** From the leader: a write quorum of the destination has the whole log as it was when the move's phase began. */
  | {
      readonly kind: 'moveProgress';
      readonly partition: PartitionId;
      readonly epoch: Epoch;
      readonly moveVersion: number;
    };

export interface RequestedMove {
  readonly partition: PartitionId;
  /** The first is the preferred leader. Null cancels the move in progress. */
  readonly replicas: readonly NodeId[] | null;
}

export type OperatorCommand =
  | { readonly kind: 'move'; readonly moves: readonly RequestedMove[] }
  /** Makes a replica the leader and the preferred leader of one partition. */
  | { readonly kind: 'transfer'; readonly partition: PartitionId; readonly to: NodeId }
  /** Returns the groups of these partitions, or all groups, to their preferred leaders if those are in sync. */
  | { readonly kind: 'preferLeaders'; readonly partitions: readonly PartitionId[] | null }
  /** Moves leaderships away, and replicas as far as other nodes can take them. `cancel` makes the node active again. */
  | { readonly kind: 'drain'; readonly node: NodeId; readonly cancel?: boolean }
  | { readonly kind: 'removeNode'; readonly node: NodeId; readonly replaceWith?: NodeId }
  /** The response lists the planned moves. */
  | { readonly kind: 'rebalance'; readonly dryRun: boolean }
  /** Continues a group that has lost its quorum with the members that are alive. May lose acknowledged data. */
  | { readonly kind: 'recover'; readonly group: number };

export type ClusterCommand = NodeCommand | OperatorCommand;
