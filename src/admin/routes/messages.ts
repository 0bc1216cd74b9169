/** Produces, consumes and searches messages over HTTP. */

import { type Static, type TObject, Type } from '@sinclair/typebox';
import type { TimedPosition } from '../../client/position.ts';
import { compileFilter } from '../../filter/filter.ts';
import { valueBytes } from '../../model/message.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { type Api, flag, natural, oneOf } from '../api.ts';
import { nullIfRefused } from '../broker.ts';
import { invalid, toApiError } from '../errors.ts';
import { CURSOR, CURSOR_PARTITIONS_MAX, formatCursor, parseCursor } from '../messages/cursor.ts';
import { messageJson, NEW_MESSAGE, outgoingMessage } from '../messages/json.ts';
import { fetchOnce, type Range, scan } from '../messages/scan.ts';
import type { Session } from '../session.ts';

const READ = {
  order: oneOf(['oldest', 'newest'], { default: 'oldest', description: 'Which messages come first.' }),
  partition: Type.Optional(natural(`Required if the topic has more than ${CURSOR_PARTITIONS_MAX}.`)),
  offset: Type.Optional(natural('Start at this offset.')),
  timestamp: Type.Optional(natural('Start at this time, in Unix ms.')),
  group: Type.Optional(Type.String({ description: "Start at this group's committed offsets." })),
  cursor: Type.Optional(CURSOR),
  search: Type.String({
    default: '',
    maxLength: 1_000,
    description: 'Text in the key, value or headers, in any case.',
  }),
  filter: Type.String({
    default: '',
    maxLength: 4_000,
    description: "A condition on headers and fields, such as region = 'eu' AND $.temp > 30.",
  }),
  peek: flag('Do not count the read as a use of the topic.'),
  limit: Type.Integer({ default: 50, minimum: 1, maximum: 1_000 }),
  waitMs: Type.Integer({
    default: 0,
    minimum: 0,
    maximum: 20_000,
    description: 'How long to wait at the end of the topic.',
  }),
};
type ReadQuery = Static<TObject<typeof READ>>;
export type MessagePage = Awaited<ReturnType<typeof readMessages>>;

export function messageRoutes(api: Api): void {
  api.get(
    '/topics/:topic/messages',
    { summary: 'Read or search committed messages', access: 'delegated', query: READ, downloadable: true },
    ({ session, params, query }) => readMessages(api, session, params.topic, query),
  );

  api.post(
    '/topics/:topic/messages',
    {
      summary: 'Send messages; each result has an offset or an error',
      access: 'delegated',
      exactNumbers: true,
      body: { messages: Type.Array(NEW_MESSAGE, { minItems: 1, maxItems: 1_000 }) },
    },
    async ({ session, params, body }) => {
      const messages = body.messages.map((message, index) =>
        outgoingMessage(params.topic, message, `messages.${index}`),
      );
      const producer = await session.producer();
      const outcomes = await Promise.allSettled(messages.map((message) => producer.send(message)));
      const failures = outcomes.filter((outcome) => outcome.status === 'rejected');
      if (failures.length === outcomes.length) throw failures[0]?.reason;
      const results = outcomes.map((outcome) =>
        outcome.status === 'fulfilled' ? outcome.value : { error: toApiError(outcome.reason) },
      );
      return { results, failed: failures.length };
    },
  );
}

export async function readMessages({ broker, schemas }: Api, session: Session, name: string, query: ReadQuery) {
  const [first, second] = (['offset', 'timestamp', 'group'] as const).filter((field) => query[field] !== undefined);
  if (second !== undefined) throw invalid(second, `cannot be combined with ${first}`);
  session.require('read', { type: 'topic', name });
  const filter = compileFilter(query.filter);
  if (!filter.ok)
    throw invalid('filter', `is invalid: ${filter.fault.message}`, 'See docs/reference/filters.md#expressions.');
  const topic = await session.topic(name);
  const backwards = query.order === 'newest';
  const cursorOf = (ranges: Range[]): string =>
    formatCursor(ranges.map(({ partition, low, high }) => [partition, backwards ? high : low]));
  const hasMore = (ranges: Range[]): boolean => ranges.some(({ low, high }) => low < high);
  let ranges = await rangesOf(session, topic, query);
  if (!backwards && query.waitMs > 0 && !hasMore(ranges)) {
    await session.waiting(() => fetchOnce(session, topic, ranges, 1, query.waitMs));
    ranges = await rangesOf(session, topic, { ...query, cursor: cursorOf(ranges) });
  }
  const { messages, scanned } = await scan(session, topic, ranges, {
    ...query,
    backwards,
    filter: filter.value,
    layouts: schemas.layoutsFor(session.principal),
  });
  if (!query.peek) {
    const { user } = session.principal;
    await broker
      .monitor({ kind: 'httpRead', user, topic: topic.id, messages: messages.length, bytes: valueBytes(messages) })
      .catch(nullIfRefused);
  }
  return { items: messages.map(messageJson), scanned, cursor: cursorOf(ranges), more: hasMore(ranges) };
}

async function rangesOf(session: Session, topic: Topic, query: ReadQuery): Promise<Range[]> {
  const { partition, cursor, offset, timestamp, group } = query;
  const count = topic.partitions.length;
  if (partition === undefined && count > CURSOR_PARTITIONS_MAX)
    throw invalid('partition', `is required for a topic with more than ${CURSOR_PARTITIONS_MAX} partitions`);
  if (partition !== undefined && partition >= count)
    throw invalid('partition', `is ${partition}; the topic has 0 to ${count - 1}`);
  const partitions = partition === undefined ? [...topic.partitions.keys()] : [partition];
  const admin = await session.admin();
  const byPartition = (parts: readonly { partition: number; offset: number }[]) =>
    new Map(parts.map((part) => [part.partition, part.offset]));
  const offsetsAt = async (at: TimedPosition) => byPartition(await admin.offsets(topic.name, at, { partitions }));
  const backwards = query.order === 'newest';
  // The start is included in both directions.
  const inclusive = backwards ? 1 : 0;

  let starts = new Map<number, number>();
  if (cursor !== undefined) starts = parseCursor(cursor, count);
  else if (offset !== undefined) starts = new Map(partitions.map((partition) => [partition, offset + inclusive]));
  else if (timestamp !== undefined) starts = await offsetsAt({ timestamp: timestamp + inclusive });
  else if (group !== undefined)
    starts = byPartition(
      (await session.call({ call: 'committed', group })).parts.filter((part) => part.topic === topic.id),
    );

  const [begins, ends] = await Promise.all([offsetsAt('begin'), offsetsAt('end')]);
  return partitions.map((partition) => {
    const [low = 0, high = 0] = [begins.get(partition), ends.get(partition)];
    const start = Math.min(high, Math.max(low, starts.get(partition) ?? (backwards ? high : low)));
    return backwards ? { partition, low, high: start } : { partition, low: start, high };
  });
}
