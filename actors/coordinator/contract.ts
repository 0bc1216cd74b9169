/** Requests and responses of the group coordinator actor. */

import type { Address } from '../../runtime/actor.ts';
import type { Allowance, Principal } from '../../src/model/access/access.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { Epoch, PartitionId } from '../../src/model/ids.ts';
import type {
  GroupReply,
  GroupRequest,
  SettleOffsetsRequest,
  StoreOffsetsRequest,
} from '../../src/requests/calls/groups.ts';
import type { PartitionRequest } from '../partition/contract.ts';

export type { GroupReply, GroupRequest };

/**
 * `groups` and `alteredGroups` go to every coordinator, other calls to `coordinatorOf(group)`. The sender validates
 * names.
 */
export type CoordinatorRequest = {
  readonly type: 'ask';
  readonly request: number;
  /** Client id and host, for display. */
  readonly client: string;
  readonly host: string;
  readonly principal?: Principal;
  /** Set if the request may create its group. */
  readonly allowance?: Allowance;
  /** When the client's connection was opened, in Unix ms. */
  readonly openedAt: number;
  /** Identifies the transaction coordinator that sent a marker. */
  readonly sender?: { readonly log: PartitionId; readonly epoch: Epoch };
  /** → `answered` or `refused`. */
  readonly ask: GroupRequest | SettleOffsetsRequest | StoreOffsetsRequest;
};

/** Reads the coordinator's partition of `__consumer_offsets`. The responses are those of a partition. */
export type OffsetsTopicRequest = Extract<PartitionRequest, { readonly type: 'read' | 'watch' | 'find' | 'epochEnd' }>;

export type CoordinatorResponse =
  | { readonly type: 'answered'; readonly request: number; readonly reply: GroupReply }
  /** Tells the transaction coordinator that the pending offsets were committed or aborted. */
  | { readonly type: 'settled'; readonly request: number }
  | { readonly type: 'refused'; readonly request: number; readonly fault: Fault };

export const coordinatorAddress = (node: Address['node'], key: number): Address<CoordinatorRequest> => ({
  node,
  name: `coordinator/${key}`,
  incarnation: 0,
});
