/** Configuration, requests and responses of the transaction coordinator actor. */

import type { Address } from '../../runtime/actor.ts';
import type { End, Join, Joined, Open, Writer } from '../../src/core/transaction/decide.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import type { Result } from '../../src/model/faults.ts';
import type { TransactionSummary } from '../../src/requests/calls/transactions.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import type { WithMetadata } from '../messaging/leaders.ts';
import type { StateCodec } from '../state/record.ts';

export interface TransactionsInit extends WithMetadata {
  readonly codec: StateCodec;
  /** Maximum transaction timeout that a producer may request. */
  readonly transactionMsMax: number;
  /** A transactional id expires after being idle for this long. */
  readonly transactionalIdMs: number;
  /** Memory budget shared by the shard's transaction coordinators. */
  readonly transactionBudget: HeapBudget;
}

/** `list` and `awaitCommits` go to any coordinator, other calls to `transactionsOf(id)`. */
export type TransactionsCall =
  | ({ readonly call: 'open' } & Open & ConnectionInfo)
  /** Sent by the producer (protocol 1), and by a partition or group before a transaction's first write to it. */
  | ({ readonly call: 'join' } & Join & Partial<ConnectionInfo>)
  | ({ readonly call: 'end' } & End & ConnectionInfo)
  | { readonly call: 'inspect'; readonly transaction: string }
  | { readonly call: 'list' }
  | AwaitCommits;

/** Responds once the logged commits that are decided by now have reached these partitions, or this group, or all partitions. */
export interface AwaitCommits {
  readonly call: 'awaitCommits';
  readonly logs?: readonly number[];
  readonly group?: string;
  /** Where a backup holds the coordinator's log. The call is refused until the coordinator knows of the decisions before that. */
  readonly heldAt?: number | undefined;
  /** No new commit can reach them any more. After the response, the coordinator sends them nothing, not even a repeat. */
  readonly isFinal?: true;
}
/** When the client's connection was opened, in Unix ms. */
interface ConnectionInfo {
  readonly openedAt: number;
}
export type TransactionsReply =
  | ({ readonly call: 'open' } & Writer)
  /** For a logged commit, `ends` has the high watermark of each batch's partition from before the commit. */
  | ({ readonly call: 'end'; readonly ends?: readonly number[] } & Writer)
  | { readonly call: 'awaitCommits' }
  | ({ readonly call: 'join' } & Joined)
  | { readonly call: 'inspect'; readonly report: ReplyOf<'inspectTransaction'> }
  | { readonly call: 'list'; readonly transactions: readonly TransactionSummary[] };

export interface TransactionsRequest {
  readonly type: 'transact';
  readonly request: number;
  readonly ask: TransactionsCall;
}
export interface TransactionsResponse {
  readonly type: 'transacted';
  readonly request: number;
  readonly result: Result<TransactionsReply>;
}

export const transactionsAddress = (node: Address['node'], key: number): Address<TransactionsRequest> => ({
  node,
  name: `transactions/${key}`,
  incarnation: 0,
});
