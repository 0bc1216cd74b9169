/** Requests and responses of the lookup actor, and its placement. */

import type { Address } from '../../runtime/actor.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';

/** To the node that leads the partition → `searched` or `refused`. */
export interface Search {
  readonly type: 'search';
  readonly request: number;
  readonly log: PartitionId;
  readonly indexed: boolean;
  readonly ask: RequestOf<'findMessages'>;
}

/** From a local replica, after its log has changed. No reply. */
export interface UpdateIndex {
  readonly type: 'updateIndex';
  readonly log: PartitionId;
  /** Log start offset. */
  readonly begin: number;
  readonly action: 'extend' | 'rebuild' | 'delete';
}

export type LookupRequest = Search | UpdateIndex;

export type LookupResponse =
  | { readonly type: 'searched'; readonly request: number; readonly reply: ReplyOf<'findMessages'> }
  | { readonly type: 'refused'; readonly request: number; readonly fault: Fault };

/** Each updates one index at a time, so this bounds the memory that indexing takes on a node. */
const LOOKUP_ACTORS = 2;

export const lookupAddress = (node: Address['node'], log: PartitionId): Address<LookupRequest> => ({
  node,
  name: `lookup/${log % LOOKUP_ACTORS}`,
  incarnation: 0,
});
