/** Addresses the actor that serves a partition or state log, on whichever node leads it. */
import type { Address, Message } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import type { NodeId, PartitionId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';

export interface WithMetadata {
  readonly metadata: ShardMetadata;
}

/**
 * Without a leader, returns the local actor, which rejects requests with NOT_LEADER.
 * @example leaderAddress(metadata, coordinatorOf(group), coordinatorAddress)
 */
export function leaderAddress<In extends Message>(
  metadata: ShardMetadata,
  log: number,
  addressOf: (node: NodeId, log: PartitionId) => Address<In>,
): Address<In> {
  const partition = log as PartitionId;
  return onNode(metadata.node, addressOf(metadata.leaderOf(partition) ?? metadata.node, partition));
}
