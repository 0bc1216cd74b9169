/** The messages of the actors that hold the mailboxes for direct replies. */

import type { Address } from '../../runtime/actor.ts';
import { coordinatorOf } from '../../src/core/group/hash.ts';
import type { NodeId, PartitionId } from '../../src/model/ids.ts';
import type { DirectReply } from '../../src/model/replies.ts';

/** → `repliesDelivered`, also if a reply had to be dropped. A refusal means that the sender should try again. */
export interface DeliverReplies {
  readonly type: 'deliverReplies';
  readonly request: number;
  /** All have the actor's {@link replyLogOf}. */
  readonly replies: readonly DirectReply[];
}

export type RepliesRequest = DeliverReplies;
export type RepliesResponse = { readonly type: 'repliesDelivered'; readonly request: number };

/** A mailbox is on the node that leads this log, and so fails over with it. Nothing is written to the log. */
export const replyLogOf = (mailbox: string): PartitionId => coordinatorOf(mailbox) as PartitionId;

export const repliesAddress = (node: NodeId, log: PartitionId): Address<RepliesRequest> => ({
  node,
  name: `replies/${log}`,
  incarnation: 0,
});
