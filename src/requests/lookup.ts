/** Internal request API for finding messages by key, message id and time. */

import type { MessageQuery } from '../model/filter/query.ts';
import type { Offset } from '../model/ids.ts';
import type { PublishedMessage } from '../model/message.ts';
import type { TopicIdPartition } from './topic-id-partition.ts';

/** Searches the committed records of one partition in offset order. The work per request is bounded. */
export interface FindMessagesRequest extends TopicIdPartition, MessageQuery {
  readonly call: 'findMessages';
  /** Defaults to the log start offset. */
  readonly offset?: Offset;
  readonly countMax: number;
  /** In place of all other conditions: finds the last message with each of these `message-id`s. */
  readonly latest?: readonly string[];
  /** With `latest`: for each id a start offset and an exclusive end, between which its first message is wanted instead. */
  readonly firstIn?: readonly (readonly number[])[];
  /** With `latest`, in place of messages: finds the offsets at which those ids may be. Only the broker asks for it. */
  readonly hits?: true;
  /** In place of messages: finds the offsets from `offset` on that markers take. */
  readonly markers?: boolean;
}

export interface FindMessagesReply {
  readonly call: 'findMessages';
  readonly messages: readonly PublishedMessage[];
  /** The `offset` that continues the search. Absent once it has reached the end of the log. */
  readonly next?: Offset;
  /** How many of the leading ids of `latest` the reply covers; at least one. */
  readonly answered?: number;
  readonly markers?: readonly number[];
  /** Single offsets, and for an id with many, the first and the last. */
  readonly hits?: readonly (readonly number[])[];
}
