/** Message properties that protocols share. They are stored as record headers with UTF-8 values; numbers are decimal. */
import type { RecordHeader } from './record.ts';

export const PROPERTY = {
  contentType: 'content-type',
  contentEncoding: 'content-encoding',
  correlationId: 'correlation-id',
  replyTo: 'reply-to',
  /** Unix ms. */
  expiresAt: 'expires-at',
  messageId: 'message-id',
  timestamp: 'timestamp',
  priority: 'priority',
  deliveryMode: 'delivery-mode',
  type: 'type',
  userId: 'user-id',
  appId: 'app-id',
  tag: 'tag',
  keys: 'keys',
} as const;

/** In place of a reply's value: why the request failed. */
export const REPLY_ERROR = 'reply-error';

/** The history of a dead letter. Topic, partition and offset name the place where it was first published. */
export const DEAD_LETTER = {
  queue: 'dlq.queue',
  topic: 'dlq.topic',
  partition: 'dlq.partition',
  offset: 'dlq.offset',
  /** The message's own timestamp. Only the dead letters of connectors, sinks, singletons and keyed actors have it. */
  timestamp: 'dlq.timestamp',
  reason: 'dlq.reason',
  error: 'dlq.error',
  deliveries: 'dlq.deliveries',
  /** See attempt-history.ts. */
  history: 'dlq.history',
  /** Marks a copy that an operator has changed, and that therefore differs from the record at its origin. */
  edited: 'dlq.edited',
} as const;

const USER_PREFIX = 'user.';
/** A mailbox exists only in this cluster, so other protocols, and the bridges that use them, do not carry its header. */
const PROTOCOL_DETAIL = /^(mqtt|amqp|rocketmq|callboard)\.|^reply-mailbox$/;
const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

export function textHeader(key: string, value: string | number): RecordHeader {
  return { key, value: encoder.encode(String(value)) };
}

/** The value of the last header with this name. */
export function headerBytes(headers: readonly RecordHeader[], name: string): Uint8Array | undefined {
  for (let index = headers.length - 1; index >= 0; index--) {
    const { key, value } = headers[index] as RecordHeader;
    if (key === name) return value ?? undefined;
  }
  return undefined;
}

export function headerText(headers: readonly RecordHeader[], name: string): string | undefined {
  const bytes = headerBytes(headers, name);
  return bytes === undefined ? undefined : decoder.decode(bytes);
}

/** Undefined unless the header is a non-negative integer of at most 15 digits. */
export function headerNumber(headers: readonly RecordHeader[], name: string): number | undefined {
  const text = headerText(headers, name);
  return text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

/** With one of these, `expires-at` was computed from a duration: MQTT's interval, AMQP's expiration or a request's timeout. */
const LIFETIME_MARKS: ReadonlySet<string> = new Set(['mqtt.qos', 'amqp.expiration', PROPERTY.replyTo]);

/** The `expires-at` header if its producer has set it as a date, by the producer's own clock. */
export const expiryDateOf = (headers: readonly RecordHeader[]): number | undefined =>
  headers.some(({ key }) => LIFETIME_MARKS.has(key)) ? undefined : headerNumber(headers, PROPERTY.expiresAt);

/** How long a message outlives its `expires-at` header because of steps of the clock, any of which may be false. */
export function expiryGraceMs(
  { headers, timestamp }: { readonly headers: readonly RecordHeader[]; readonly timestamp: number },
  time: { readonly dateLagMs: number; restatedSince(deadline: number, timestamp: number): number },
): number {
  const expiresAt = headerNumber(headers, PROPERTY.expiresAt);
  if (expiresAt === undefined) return 0;
  const lagMs = expiryDateOf(headers) === undefined ? 0 : time.dateLagMs;
  return Math.max(lagMs, time.restatedSince(expiresAt, timestamp) - expiresAt);
}

/**
 * The header name for a user property, escaped if it would be mistaken for something else.
 * @param reserved the headers that the protocol maps to fields of its own.
 */
export function userHeaderName(name: string, reserved: ReadonlySet<string>): string {
  return reserved.has(name) || name.startsWith(USER_PREFIX) || PROTOCOL_DETAIL.test(name) ? USER_PREFIX + name : name;
}

/** The inverse of {@link userHeaderName}. Null if the header is not a user property. */
export function userPropertyName(header: string, reserved: ReadonlySet<string>): string | null {
  if (header.startsWith(USER_PREFIX)) return header.slice(USER_PREFIX.length);
  return reserved.has(header) || PROTOCOL_DETAIL.test(header) ? null : header;
}
