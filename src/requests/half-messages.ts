/** Internal request API for transactional messages. Until its producer decides, such a message is a half message. */

import type { Delegation } from '../model/access.ts';
import type { MessageContent } from '../model/message.ts';
import type { Principal } from '../model/principal.ts';
import type { TopicIdPartition } from './topic-id-partition.ts';

/** Stores a message that consumers cannot see until it is committed. */
export interface PrepareMessageRequest extends TopicIdPartition {
  readonly call: 'prepareMessage';
  /** Any producer of this group may be asked for the decision. */
  readonly group: string;
  /** An uncompressed batch of one record. */
  readonly batch: Uint8Array;
  /** Time until the first check-back. Defaults to `scheduler.checkAfterMs`. */
  readonly checkAfterMs?: number;
  /** Makes retries safe: a recent request with the same token is not stored again. */
  readonly token?: string;
  /** Added by the broker: the sender, and the rights that it needs at the commit. */
  readonly delegation?: Delegation | undefined;
}

export interface HalfMessageId extends TopicIdPartition {
  readonly id: number;
}

/** Commits or rolls back. The first decision wins, and the reply reports that one. */
export interface ResolveMessageRequest extends HalfMessageId {
  readonly call: 'resolveMessage';
  readonly group: string;
  readonly commit: boolean;
}

/** Takes the group's due check-backs without waiting. Each goes to one caller and counts as sent. */
export interface ClaimChecksRequest {
  readonly call: 'claimChecks';
  readonly group: string;
  /** Set by the broker. Check-backs that this user may not answer are left for another producer. */
  readonly principal?: Principal | undefined;
}

export interface CheckBack extends HalfMessageId, MessageContent {
  /** 1 for the first check-back. */
  readonly attempt: number;
}

export type HalfMessageRequest = PrepareMessageRequest | ResolveMessageRequest | ClaimChecksRequest;

export type HalfMessageReply =
  | { readonly call: 'prepareMessage'; readonly id: number }
  | { readonly call: 'resolveMessage'; readonly committed: boolean }
  | { readonly call: 'claimChecks'; readonly checks: readonly CheckBack[] };
