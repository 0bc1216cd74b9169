/** Converts between the client's message types and those of the queue requests. */

import type { MessageContent } from '../../model/message.ts';
import type { Delivery } from '../../model/queues/queue.ts';
import { TIMESTAMP_HEADER } from '../../model/queues/schedule.ts';
import {
  bufferOf,
  checkMembers,
  checkMessage,
  type Message,
  type OutgoingMessage,
  type Payload,
  recordHeaders,
} from '../message.ts';
import type { Reporter } from '../reporter.ts';
import { thrownDetails } from '../thrown.ts';

const ERROR_CHARS_MAX = 1_000;

const bytesOf = (payload: Payload): Uint8Array | null =>
  typeof payload === 'string' ? Buffer.from(payload) : (payload ?? null);

/** @throws CallboardError INVALID_OPTION if the message is invalid. */
export function contentOf(message: OutgoingMessage, reporter?: Reporter): MessageContent {
  const error = checkMessage(message) ?? checkMembers(message, reporter);
  if (error !== null) throw error;
  return { key: bytesOf(message.key), value: bytesOf(message.value), headers: recordHeaders(message.headers) };
}

/** Makes the scheduler, which otherwise stamps a message when it appends it, keep the message's timestamp. */
export function withOwnTimestamp(message: OutgoingMessage): OutgoingMessage {
  if (checkMessage(message) !== null || message.timestamp === undefined) return message;
  const header = { key: TIMESTAMP_HEADER, value: String(message.timestamp) };
  return { ...message, headers: [...recordHeaders(message.headers), header] };
}

export function buffersOf({ key, value, headers }: MessageContent): Pick<Message, 'key' | 'value' | 'headers'> {
  return {
    key: bufferOf(key),
    value: bufferOf(value),
    headers: headers.map((header) => ({ key: header.key, value: bufferOf(header.value) })),
  };
}

export function messageOf(topic: string, delivery: Delivery): Message {
  const { key, value, headers } = buffersOf(delivery);
  return {
    topic,
    partition: delivery.partition,
    offset: delivery.offset,
    timestamp: delivery.timestamp,
    key,
    value,
    headers,
  };
}

/** One bounded line of text for a dead letter's history. */
export function errorText(error: unknown): string {
  return thrownDetails(error)
    .slice(0, ERROR_CHARS_MAX)
    .replace(/\p{Cc}/gu, ' ')
    .toWellFormed();
}
