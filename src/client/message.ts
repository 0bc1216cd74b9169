/** Public message types, with validation and size estimates for outgoing messages. */
import type { RecordHeader } from '../model/record.ts';
import { CallboardError } from './errors.ts';

/** Strings are sent as UTF-8. Both null and undefined are sent as null. */
export type Payload = Uint8Array | string | null | undefined;

/** A message to send. */
export interface OutgoingMessage {
  readonly topic: string;
  /** Messages with the same key go to the same partition and stay in order. */
  readonly key?: Payload;
  readonly value?: Payload;
  /** Use the array form to preserve order or to repeat a name. */
  readonly headers?: Readonly<Record<string, Payload>> | readonly (readonly [string, Payload])[];
  /** Milliseconds since 1970-01-01T00:00Z; default: now. */
  readonly timestamp?: number;
  /** An explicit partition, which overrides partitioning by key. */
  readonly partition?: number;
}

/** Where a message was stored. */
export interface Sent {
  readonly topic: string;
  readonly partition: number;
  /** -1 with `acks: 'none'`, because the node sends no response. */
  readonly offset: number;
  /** Milliseconds since 1970-01-01T00:00Z. */
  readonly timestamp: number;
}

/** A received message. Its buffers are views of the fetch response, so copy any that you keep for long. */
export interface Message {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  /** Milliseconds since the Unix epoch, or -1 if the producer set no timestamp. */
  readonly timestamp: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  /** Headers in the order sent. Names may repeat. */
  readonly headers: readonly { readonly key: string; readonly value: Buffer | null }[];
}

export interface TopicPartition {
  readonly topic: string;
  readonly partition: number;
}

const NO_HEADERS: readonly RecordHeader[] = [];

/** Converts either form of `headers` to record headers. */
export function recordHeaders(headers: OutgoingMessage['headers']): readonly RecordHeader[] {
  if (headers === undefined) return NO_HEADERS;
  const pairs: readonly (readonly [string, Payload])[] = isPairs(headers) ? headers : Object.entries(headers);
  return pairs.map(([key, value]) => ({
    key,
    value: typeof value === 'string' ? Buffer.from(value) : (value ?? null),
  }));
}

function isPairs(
  headers: Exclude<OutgoingMessage['headers'], undefined>,
): headers is readonly (readonly [string, Payload])[] {
  return Array.isArray(headers);
}

/** Estimates the memory that a message occupies until it is acknowledged. */
export function messageBytes(message: OutgoingMessage): number {
  let bytes = 64 + (message.key?.length ?? 0) + (message.value?.length ?? 0);
  if (message.headers === undefined) return bytes;
  for (const header of recordHeaders(message.headers)) bytes += 16 + header.key.length + (header.value?.length ?? 0);
  return bytes;
}

/** Returns the validation error, or null if the message is valid. */
export function checkMessage({ topic, key, value, timestamp, headers }: OutgoingMessage): CallboardError | null {
  if (typeof topic !== 'string') return wrong(`topic must be a string, not ${typeof topic}`);
  if (!isPayload(key)) return wrong(`key must be a string, a Uint8Array or null, not ${typeof key}`);
  if (!isPayload(value)) return wrong(`value must be a string, a Uint8Array or null, not ${typeof value}`);
  if (timestamp !== undefined && !(Number.isSafeInteger(timestamp) && timestamp >= 0))
    return wrong(`timestamp must be a non-negative integer in milliseconds, not ${timestamp}`);
  if (headers === undefined) return null;
  const bad = recordHeaders(headers).find((header) => typeof header.key !== 'string' || !isPayload(header.value));
  return bad === undefined ? null : wrong(`header ${String(bad.key)} must be a string, a Uint8Array or null`);
}

const wrong = (message: string): CallboardError => new CallboardError('INVALID_OPTION', message);

function isPayload(payload: unknown): boolean {
  return payload === null || payload === undefined || typeof payload === 'string' || payload instanceof Uint8Array;
}
