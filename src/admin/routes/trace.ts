/** Traces messages: where they are stored, and what each of their recipients has done with them. */
import { type Static, type TObject, Type } from '@sinclair/typebox';
import { queryOf } from '../../client/fetch/find.ts';
import { compileQuery } from '../../filter/query.ts';
import { type Api, natural } from '../api.ts';
import { invalid } from '../errors.ts';
import { formatCursor } from '../messages/cursor.ts';
import { contentJson, messageJson } from '../messages/json.ts';
import type { Session } from '../session.ts';
import { LOOKUP, lookUp } from './lookup.ts';

const TRACE = {
  ...LOOKUP,
  offset: Type.Optional(natural('With partition: the one message at this offset.')),
  limit: Type.Integer({ default: 10, minimum: 1, maximum: 20 }),
};
type Query = Static<TObject<typeof TRACE>>;

export type TracePage = Awaited<ReturnType<typeof trace>>;

export function traceRoutes(api: Api): void {
  api.get(
    '/topics/:topic/trace',
    {
      summary: 'Show what each group, queue and MQTT session has done with a message',
      access: 'delegated',
      query: TRACE,
    },
    ({ session, params, query }) => trace(api, session, params.topic, query),
  );
}

async function find(session: Session, topic: string, { offset, ...query }: Query) {
  const { key, messageId, since, until, partition } = query;
  if (offset === undefined) {
    if ([key, messageId, since, until].some((condition) => condition !== undefined))
      return lookUp(session, topic, query);
    throw invalid('key', 'or messageId, since, until or offset is required');
  }
  if (partition === undefined) throw invalid('partition', 'is required with offset');

  const { messages } = await lookUp(session, topic, {
    ...query,
    cursor: formatCursor([[partition, offset]]),
    limit: 1,
  });
  return { messages: messages.filter((message) => message.offset === offset), cursor: '', more: false };
}

async function trace(api: Api, session: Session, topic: string, query: Query) {
  const { messages, cursor, more } = await find(session, topic, query);
  const { Tracer } = await import('../trace/tracer.ts');
  const tracer = new Tracer(api, session, new Set(await api.broker.monitor({ kind: 'topicNames' })));
  const items = [];
  for (const message of messages) {
    const [replicas, recipients] = await Promise.all([tracer.replicas(message), tracer.recipients(message)]);
    items.push({ ...messageJson(message), replicas, ...recipients });
  }
  // A delayed message has neither an offset nor a timestamp yet.
  const { key, messageId, partition } = query;
  const mayBeDelayed = (key ?? messageId) !== undefined && query.cursor === undefined && query.offset === undefined;
  const matches = compileQuery(queryOf({ key, messageId }));
  const delayed = ((mayBeDelayed && (await tracer.scheduled(topic))) || [])
    .filter(
      (message) => message.partition === (partition ?? message.partition) && matches({ ...message, timestamp: 0 }),
    )
    .slice(0, query.limit)
    .map((message) => ({ ...message, ...contentJson(message) }));
  return { items, delayed, cursor, more };
}
