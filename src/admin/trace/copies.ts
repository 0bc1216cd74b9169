/** Finds the copies that a queue or group has made of a message: its dead letters and its retries. */

import { isUtf8 } from 'node:buffer';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { foundMessages } from '../../client/fetch/find.ts';
import type { Message } from '../../client/message.ts';
import { FOUND_PER_REQUEST_MAX, type MessageQuery, QUERY_CHARS_MAX } from '../../filter/query.ts';
import { id, type Offset, type PartitionIndex } from '../../model/ids.ts';
import { originHeaders } from '../../model/topics/derived-topics.ts';
import { DEAD_LETTER, headerText, PROPERTY } from '../../records/properties.ts';
import { nullIfRefused } from '../broker.ts';
import type { Session } from '../session.ts';

export type Content = Pick<Message, 'key' | 'value' | 'headers'>;

export interface Search {
  readonly found: readonly Message[];
  /** The whole topic was searched, and it has lost no record that could be a copy. */
  readonly complete: boolean;
}

const SEARCH_MS_MAX = 1_000;
const MATCHES_MAX = 100;
/** A copy's timestamp comes from another clock than the message's. */
const CLOCK_SKEW_MS = 60_000;

export const messageIdOf = ({ headers }: Content): string | undefined => headerText(headers, PROPERTY.messageId);

/** The origin that the message names, if it is a copy itself. */
const historyOf = ({ headers }: Content) =>
  [DEAD_LETTER.topic, DEAD_LETTER.partition, DEAD_LETTER.offset].map((key) => [key, headerText(headers, key)] as const);

/** RocketMQ's copies name no offset, and keep the message id. */
export function isCopy(message: Message, name: string, copy: Content): boolean {
  if ((headerText(copy.headers, DEAD_LETTER.queue) ?? name) !== name) return false;
  if (headerText(copy.headers, DEAD_LETTER.offset) !== undefined)
    return [originHeaders(name, message), historyOf(message)].some((origin) =>
      origin.every(([key, text]) => headerText(copy.headers, key) === text),
    );
  return messageIdOf(message) !== undefined && messageIdOf(copy) === messageIdOf(message);
}

export const isTwin = (one: Content, other: Content): boolean =>
  messageIdOf(one) === messageIdOf(other) && (one.value ?? Buffer.of()).equals(other.value ?? Buffer.of());

/** The queue that last dead-lettered an AMQP message, and why. */
export const lastDeathOf = ({ headers }: Content) => ({
  queue: headerText(headers, 'x-last-death-queue'),
  reason: headerText(headers, 'x-last-death-reason'),
});

function queryFor(message: Message, keepsKey: boolean): MessageQuery {
  const { key, timestamp } = message;
  const messageId = messageIdOf(message);
  if (messageId !== undefined && messageId.length <= QUERY_CHARS_MAX) return { messageId };
  if (keepsKey && key !== null && key.length <= QUERY_CHARS_MAX && isUtf8(key)) return { key: key.toString() };
  return { since: Math.max(0, Math.min(timestamp, brokerNow()) - CLOCK_SKEW_MS) };
}

/** Searches with the caller's rights, for a limited time. A topic that cannot be read gives an incomplete result. */
export async function searchCopies(
  session: Session,
  name: string,
  message: Message,
  matches: (copy: Message) => boolean,
  keepsKey = true,
): Promise<Search> {
  const found: Message[] = [];
  const deadline = performance.now() + SEARCH_MS_MAX;
  const isItself = ({ topic, partition, offset }: Message): boolean =>
    topic === message.topic && partition === message.partition && offset === message.offset;

  async function search(): Promise<boolean> {
    const { topic, partitions } = await session.call({ call: 'describeTopic', name });
    let complete = true;
    for (const report of partitions) {
      const find = (offset: Offset, countMax: number, query: MessageQuery) =>
        session.call({
          call: 'findMessages',
          topic: topic.id,
          partition: id<PartitionIndex>(report.partition),
          offset,
          countMax,
          ...query,
        });
      if ('fault' in report) return false;
      if (report.begin > 0) {
        const [oldest] = (await find(report.begin, 1, { since: 0 })).messages;
        complete &&= oldest !== undefined && oldest.timestamp < message.timestamp;
      }
      for (let offset: Offset | undefined = report.begin; offset !== undefined; ) {
        if (performance.now() > deadline || found.length >= MATCHES_MAX) return false;
        const reply: Parameters<typeof foundMessages>[1] = await find(
          offset,
          FOUND_PER_REQUEST_MAX,
          queryFor(message, keepsKey),
        );
        found.push(...foundMessages(name, reply).filter((copy) => !isItself(copy) && matches(copy)));
        offset = reply.next;
      }
    }
    return complete;
  }
  return { found, complete: (await search().catch(nullIfRefused)) ?? false };
}
