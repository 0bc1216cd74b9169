/** The messages of the actors that hold the mailboxes for direct replies. */

import type { Address, Context } from '../../runtime/actor.ts';
import type { Refused, Unnumbered } from '../../runtime/ask.ts';
import { coordinatorOf } from '../../src/core/group/hash.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import type { NodeId, PartitionId } from '../../src/model/ids.ts';
import type { DirectReply } from '../../src/model/replies.ts';
import { leaderAddress, type WithMetadata } from '../messaging/leaders.ts';

export type RepliesInit = WithMetadata & { readonly replyBudget: HeapBudget };

/** → `repliesDelivered`, also if a reply had to be dropped. A refusal means that the sender should try again. */
export interface DeliverReplies {
  readonly type: 'deliverReplies';
  readonly request: number;
  /** All have the actor's {@link replyLogOf}. */
  readonly replies: readonly DirectReply[];
}

/** → `repliesPolled`, as soon as the mailbox has replies for the topic, or after `waitMs`. */
export interface PollReplies extends Pick<DirectReply, 'mailbox' | 'topic'> {
  readonly type: 'pollReplies';
  readonly request: number;
  /** That of the caller's previous response, whose replies are then deleted. */
  readonly receipt: number;
  readonly waitMs: number;
}

export interface RepliesPolled extends Pick<PollReplies, 'request' | 'receipt'>, Pick<DeliverReplies, 'replies'> {
  readonly type: 'repliesPolled';
}

export type RepliesRequest = DeliverReplies | PollReplies;
export type RepliesResponse = { readonly type: 'repliesDelivered'; readonly request: number };

/** A mailbox is on the node that leads this log, and so fails over with it. Nothing is written to the log. */
export const replyLogOf = (mailbox: string): PartitionId => coordinatorOf(mailbox) as PartitionId;

export const repliesAddress = (node: NodeId, log: PartitionId): Address<RepliesRequest> => ({
  node,
  name: `replies/${log}`,
  incarnation: 0,
});

/** Sends a request to the node that has the mailbox, and retries it every 50 ms while the leader changes. */
export function askMailbox<Request extends Unnumbered<RepliesRequest>>(
  { actor, metadata }: WithMetadata & { readonly actor: Context<never> },
  mailbox: string,
  request: Request,
  timeoutMs: number,
  then: (response: (Request['type'] extends 'pollReplies' ? RepliesPolled : RepliesResponse) | Refused) => void,
): number {
  const leader = () => leaderAddress(metadata, replyLogOf(mailbox), repliesAddress);
  return actor.ask(leader, request, then, actor.monotonic() + timeoutMs, 50);
}
