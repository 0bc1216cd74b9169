/** Looks up messages by key, message id and time. */

import { type Static, type TObject, Type } from '@sinclair/typebox';
import { foundMessages, queryOf } from '../../client/fetch/find.ts';
import type { Message } from '../../client/message.ts';
import { FOUND_PER_REQUEST_MAX, QUERY_CHARS_MAX } from '../../filter/query.ts';
import { id, type Offset, type PartitionIndex } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import { type Api, natural } from '../api.ts';
import { invalid } from '../errors.ts';
import { CURSOR, formatCursor, parseCursor } from '../messages/cursor.ts';
import { messageJson } from '../messages/json.ts';
import type { Session } from '../session.ts';

/** A request that reaches one of these limits returns what it has, with a cursor. */
const SEARCH_MS_MAX = 1_500;
const RESULT_BYTES_MAX = 2 * MIB;

const term = (description: string) => Type.Optional(Type.String({ maxLength: QUERY_CHARS_MAX, description }));

export const LOOKUP = {
  key: term('The record key, or a word of the keys header.'),
  messageId: term('The message-id header.'),
  since: Type.Optional(natural('Earliest timestamp, in Unix ms.')),
  until: Type.Optional(natural('Latest timestamp, in Unix ms.')),
  partition: Type.Optional(natural('By default all partitions, in order.')),
  cursor: Type.Optional(CURSOR),
  limit: Type.Integer({ default: 50, minimum: 1, maximum: FOUND_PER_REQUEST_MAX }),
};

export function lookupRoutes(api: Api): void {
  api.get(
    '/topics/:topic/lookup',
    { summary: 'Find messages by key, message id or time', access: 'delegated', query: LOOKUP, downloadable: true },
    async ({ session, params, query }) => {
      const { messages, ...rest } = await lookUp(session, params.topic, query);
      return { items: messages.map(messageJson), ...rest };
    },
  );
}

export async function lookUp(session: Session, name: string, query: Static<TObject<typeof LOOKUP>>) {
  session.require('read', { type: 'topic', name });
  const topic = await session.topic(name);
  const count = topic.partitions.length;
  const last = query.partition ?? count - 1;
  if (last >= count) throw invalid('partition', `is ${last}; the topic has 0 to ${count - 1}`);
  const [start] = query.cursor === undefined ? [] : parseCursor(query.cursor, count);
  let [partition, offset] = start ?? [query.partition ?? 0, 0];
  const messages: Message[] = [];
  const deadline = performance.now() + SEARCH_MS_MAX;
  let bytes = 0;
  while (
    partition <= last &&
    messages.length < query.limit &&
    bytes < RESULT_BYTES_MAX &&
    performance.now() < deadline
  ) {
    const reply = await session.call({
      call: 'findMessages',
      topic: topic.id,
      partition: id<PartitionIndex>(partition),
      offset: id<Offset>(offset),
      countMax: query.limit - messages.length,
      ...queryOf(query),
    });
    messages.push(...foundMessages(name, reply));
    for (const message of reply.messages) bytes += contentBytes(message);
    if (reply.next === undefined) partition++;
    offset = reply.next ?? 0;
  }
  const more = partition <= last;
  return { messages, cursor: more ? formatCursor([[partition, offset]]) : '', more };
}
