/** Public message types, with validation and size estimates for outgoing messages. */

import type { RecordHeader } from '../records/record.ts';
import { type CallboardError, invalidOption } from './errors.ts';
import { advice, describeUnknown, isRefused, rulesOf } from './option-check.ts';
import type { Duration } from './options.ts';
import type { Reporter } from './reporter.ts';

/** Strings are sent as UTF-8. Both null and undefined are sent as null. */
export type Payload = Uint8Array | string | null | undefined;

/** A message to send. */
export interface OutgoingMessage {
  readonly topic: string;
  /** Messages with the same key go to the same partition and stay in order. */
  readonly key?: Payload;
  /** On a compacted topic, null is a tombstone, which deletes the key. */
  readonly value?: Payload;
  /** Use an array to preserve order or to repeat a name. The headers of a received message fit too. Numbers are sent as text. */
  readonly headers?:
    | Readonly<Record<string, Payload | number>>
    | ReadonlyMap<string, Payload>
    | readonly (readonly [string, Payload] | { readonly key: string; readonly value: Payload })[];
  /** Milliseconds since 1970-01-01T00:00Z; default: now. */
  readonly timestamp?: number;
  /** An explicit partition, which overrides partitioning by key. */
  readonly partition?: number | undefined;
  /** Makes the broker drop the message if the topic has recently accepted one with the same id. */
  readonly deduplication?: Deduplication | undefined;
}

/** Identifies a message, so that the broker can drop its repeats. */
export interface Deduplication {
  /** Up to 256 characters. Defaults to the `message-id` header, and becomes that header if there is none. */
  readonly id?: string | undefined;
  /** How long after this message others with its id are dropped; default 5 minutes. */
  readonly windowMs?: Duration | undefined;
}

/** Where a message was stored. */
export interface Sent {
  readonly topic: string;
  readonly partition: number;
  /** -1 with `acks: 'none'`, because the node sends no response. A message with `deduplication` may also have -1. */
  readonly offset: number;
  /** Milliseconds since 1970-01-01T00:00Z. */
  readonly timestamp: number;
  /** Only for a message with `deduplication`: true if the broker dropped it. */
  readonly duplicate?: boolean;
}

/** A received message. Its buffers are views of the fetch response, so copy any that you keep for long. */
export interface Message {
  readonly topic: string;
  readonly partition: number;
  /** The message's position in its partition. */
  readonly offset: number;
  /** Milliseconds since the Unix epoch, or -1 if the producer set no timestamp. */
  readonly timestamp: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  /** Headers in the order sent. Names may repeat. */
  readonly headers: readonly { readonly key: string; readonly value: Buffer | null }[];
}

/** One partition of a topic. Partitions are numbered from 0. */
export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

const NO_HEADERS: readonly RecordHeader[] = [];

/** Converts any form of `headers` to record headers. */
export function recordHeaders(headers: OutgoingMessage['headers']): readonly RecordHeader[] {
  if (headers === undefined || headers === null || (Array.isArray(headers) && headers.length === 0)) return NO_HEADERS;
  const entries = Array.isArray(headers) || headers instanceof Map ? [...headers] : Object.entries(headers);
  return entries.map((entry) => {
    const [key, value] = Array.isArray(entry) ? entry : [entry?.key, entry?.value];
    return {
      key,
      value: typeof value === 'string' || Number.isFinite(value) ? Buffer.from(String(value)) : (value ?? null),
    };
  });
}

/** Estimates the memory that a message occupies until it is acknowledged. */
export function messageBytes(message: OutgoingMessage): number {
  let bytes = 64 + (message.key?.length ?? 0) + (message.value?.length ?? 0);
  if (message.headers === undefined) return bytes;
  for (const header of recordHeaders(message.headers)) bytes += 16 + header.key.length + (header.value?.length ?? 0);
  return bytes;
}

export const DEDUPLICATION_MISTAKES = advice(
  'deduplication deduplicationId deduplicate dedup dedupId dedupe jobId',
  'give the message deduplication: { id, windowMs }',
);

/** Ignoring these would deliver a message at the wrong time, or more than once. */
export const SEND_MISTAKES = {
  ...DEDUPLICATION_MISTAKES,
  ...advice('delay delayMs at deliverAt', 'use client.schedule(message, { delayMs }) or { at }'),
  ...advice('cron repeat every everyMs', 'use client.schedule(message, { cron }) or { everyMs }'),
};

const MEMBERS = rulesOf<OutgoingMessage>(
  { topic: 1, key: 1, value: 1, headers: 1, timestamp: 1, partition: 1, deduplication: 1 },
  {
    refused: SEND_MISTAKES,
    advised: {
      messages: 'use send({ topic, value }), or sendBatch([{ topic, value }, ...])',
      ...advice('data body payload message content', 'use value'),
      ...advice('id messageId', 'use the message-id header, or deduplication: { id }'),
      ...advice('acks compression', 'it is an option of client.producer()'),
      priority: 'use the header of that name',
    },
  },
);
/** A received message may be sent on as it is. */
const RECEIVED_MEMBERS: ReadonlySet<string> = new Set(['offset', 'deliveryCount', 'leaseId']);

/** Without a value, an unknown member probably holds the content, and the message would be stored as a tombstone. */
export function checkMembers(message: OutgoingMessage, reporter?: Reporter): CallboardError | null {
  for (const name in message) {
    if (MEMBERS.names.has(name) || RECEIVED_MEMBERS.has(name) || Reflect.get(message, name) === undefined) continue;
    const describe = (): string => describeUnknown('a message', name, MEMBERS, 'member');
    if (message.value === undefined || isRefused(name, MEMBERS)) return invalidOption(describe());
    reporter?.mistake(`message ${name}`, describe);
  }
  return null;
}

export function refuseDeduplication({ deduplication }: OutgoingMessage, what: string): void {
  if (deduplication !== undefined)
    throw invalidOption(`${what} cannot have deduplication; send() and schedule() with a delay can`);
}

/** Returns the validation error, or null if the known members are valid. */
export function checkMessage(message: OutgoingMessage): CallboardError | null {
  if (typeof message !== 'object' || message === null)
    return invalidOption(`a message must be an object such as { topic, value }, not ${typeof message}`);
  const { topic, key, value, timestamp, headers } = message;
  if (typeof topic !== 'string') return invalidOption(`topic must be a string, not ${typeof topic}`);
  if (!isPayload(key)) return invalidOption(`key must be a string, a Uint8Array or null, not ${typeof key}`);
  if (!isPayload(value)) return invalidOption(`value must be a string, a Uint8Array or null, not ${typeof value}`);
  if (timestamp !== undefined && !(Number.isSafeInteger(timestamp) && timestamp >= 0))
    return invalidOption(`timestamp must be a non-negative integer in milliseconds, not ${timestamp}`);
  if (headers === undefined) return null;
  if (typeof headers !== 'object') return invalidOption(`headers must be an object or an array, not ${typeof headers}`);
  const bad = recordHeaders(headers).find((header) => typeof header.key !== 'string' || !isPayload(header.value));
  return bad === undefined
    ? null
    : invalidOption(`header ${String(bad.key)} must be a string, a finite number, a Uint8Array or null`);
}

function isPayload(payload: unknown): boolean {
  return payload === null || payload === undefined || typeof payload === 'string' || payload instanceof Uint8Array;
}

/** Wraps bytes in a Buffer without copying. */
export function bufferOf(bytes: Uint8Array | null): Buffer | null {
  return bytes === null || Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Replaces any header of that name. */
export const withHeader = (headers: OutgoingMessage['headers'], key: string, value: string): RecordHeader[] =>
  recordHeaders(headers)
    .filter((header) => header.key !== key)
    .concat({ key, value: Buffer.from(value) });
