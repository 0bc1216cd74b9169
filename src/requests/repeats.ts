/** Internal request API for repeating messages. A name identifies one within its topic. */

import type { Delegation } from '../model/access.ts';
import type { PartitionIndex, TopicId } from '../model/ids.ts';
import type { MessageContent } from '../model/message.ts';
import type { RepeatTiming } from '../model/repeat.ts';
import type { ValidateOnly } from './validate-only.ts';

/** Creates or replaces a repeating message. A replacement with the same timing keeps the next tick. */
export interface RepeatRequest extends RepeatTiming {
  readonly call: 'repeat';
  readonly topic: TopicId;
  readonly name: string;
  /** By default the key's partition, or each partition in turn. */
  readonly partition?: PartitionIndex;
  /** An uncompressed batch of one record. */
  readonly batch: Uint8Array;
  /** Added by the broker: the sender, and the rights that it needs at each tick. */
  readonly delegation?: Delegation | undefined;
}

export interface RemoveRepeatRequest extends ValidateOnly {
  readonly call: 'removeRepeat';
  readonly topic: TopicId;
  readonly name: string;
}

/** Returns one page, in name order. An empty page is the last. */
export interface ListRepeatsRequest {
  readonly call: 'listRepeats';
  readonly topic: TopicId;
  readonly after?: string;
}

export interface RepeatReport extends RepeatTiming, MessageContent {
  readonly name: string;
  readonly partition?: PartitionIndex;
  /** Unix ms. */
  readonly nextAt: number;
  /** Messages sent so far. */
  readonly ticks: number;
  /** Why ticks are skipped or held back at present. */
  readonly refusal?: string;
}

export type RepeatsRequest = RepeatRequest | RemoveRepeatRequest | ListRepeatsRequest;

export type RepeatsReply =
  | { readonly call: 'repeat'; readonly nextAt: number }
  | { readonly call: 'removeRepeat' }
  | { readonly call: 'listRepeats'; readonly repeats: readonly RepeatReport[] };
