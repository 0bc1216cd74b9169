/** Looks up messages by key, message id and time, one partition after the other. */

import { FOUND_PER_REQUEST_MAX, type MessageQuery } from '../../filter/query.ts';
import { id, type Offset, type PartitionIndex } from '../../model/ids.ts';
import type { ReplyOf } from '../../requests/request.ts';
import { invalidOption } from '../errors.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { notNegative, positive } from '../options.ts';
import { checkPartition } from '../producer/partitioner.ts';
import { buffersOf } from '../queue/content.ts';
import { ReceivedMessage } from '../received-message.ts';
import type { Topics } from '../topics.ts';

/** A message must meet all the given conditions. `timeoutMs` applies to each request of a search. */
export interface FindOptions extends CallOptions {
  readonly topic: string;
  /** The record key, or one of the space-separated words of the `keys` header. */
  readonly key?: string | undefined;
  /** The `message-id` header. */
  readonly messageId?: string | undefined;
  /** Inclusive bounds on the timestamp: a Date, or ms since the Unix epoch. */
  readonly since?: Date | number | undefined;
  readonly until?: Date | number | undefined;
  /** Defaults to all partitions. */
  readonly partitions?: readonly number[] | undefined;
  /** Defaults to all matches. */
  readonly limit?: number | undefined;
}

export function queryOf({ key, messageId, since, until }: Pick<FindOptions, keyof MessageQuery>): MessageQuery {
  if (Number(since) > Number(until))
    throw invalidOption(`since (${Number(since)}) is later than until (${Number(until)})`);
  return {
    ...(key !== undefined && { key }),
    ...(messageId !== undefined && { messageId }),
    ...(since !== undefined && { since: Math.ceil(notNegative('since', Number(since))) }),
    ...(until !== undefined && { until: Math.floor(notNegative('until', Number(until))) }),
  };
}

export const foundMessages = (topic: string, { messages }: ReplyOf<'findMessages'>): ReceivedMessage[] =>
  messages.map((message) => new ReceivedMessage({ ...message, ...buffersOf(message), topic }));

export async function* find(
  connection: ReconnectingConnection,
  topics: Topics,
  options: FindOptions,
): AsyncGenerator<ReceivedMessage, void, undefined> {
  const query = queryOf(options);
  let left = options.limit === undefined ? Infinity : Math.ceil(positive('limit', options.limit));
  const topic = await topics.refresh(options.topic, options);
  const { generation } = connection.cluster;
  const partitions = [...new Set(options.partitions ?? topic.partitions.keys())].map((partition) =>
    id<PartitionIndex>(checkPartition(partition, topic.partitions.length, topic.name)),
  );
  for (const partition of partitions)
    for (let offset: Offset | undefined = id<Offset>(0); offset !== undefined && left > 0; ) {
      const countMax = Math.min(left, FOUND_PER_REQUEST_MAX);
      const reply: ReplyOf<'findMessages'> = await connection.call(
        { call: 'findMessages', topic: topic.id, partition, ...query, offset, countMax },
        options,
        generation,
      );
      yield* foundMessages(topic.name, reply);
      left -= reply.messages.length;
      offset = reply.next;
    }
}
