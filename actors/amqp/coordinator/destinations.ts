/** Where a message would go, and the times and priority with which it enters a queue. */
import type { EnqueueOptions } from '../../../src/core/delivery/consumer.ts';
import type { NewMessage, PublishedMessage } from '../../../src/model/message.ts';
import { DELAY_MS_MAX, delayOf, withDelayServed } from '../../../src/protocols/amqp/delays.ts';
import { copyKeysOf, HEADER } from '../../../src/protocols/amqp/properties.ts';
import { headerNumber, PROPERTY, textHeader } from '../../../src/records/properties.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import type { AmqpQueue, VirtualHost } from './virtual-host.ts';

type Clock = { now(): number };

/** Quorum queues tell two priorities apart: up to this one, and above. */
const ORDINARY_PRIORITY_MAX = 4;
const FOREVER = Number.POSITIVE_INFINITY;

interface Reach {
  readonly queues: ReadonlySet<string>;
  /** The delayed exchanges at which the message stops. */
  readonly delayedIn: readonly string[];
  /** A right is missing on the way to some of the queues, so the message must not be put into them directly. */
  readonly isWithheld: boolean;
}

/** Routes a message without adding it to any queue. */
export function destinationsOf(
  vhost: VirtualHost,
  exchange: string,
  routingKey: string,
  headers: readonly RecordHeader[],
): Reach {
  const result = { queues: new Set<string>(), delayedIn: [] as string[], isWithheld: false };
  vhost.route(exchange, [routingKey, ...copyKeysOf(headers)], headers, {
    queue: (name, via) => {
      result.isWithheld ||= via.length > 0;
      if (vhost.queues.has(name)) result.queues.add(name);
    },
    delayed: (name) => delayOf(headers) > 0 && result.delayedIn.push(name) > 0,
  });
  return result;
}

/** Applies a delay, and tells other protocols when the message expires. The time to live starts when the delay ends. */
export function timed(record: NewMessage, now: number, delayMs: number): NewMessage {
  const ttlMs = headerNumber(record.headers, HEADER.expiration);
  if (delayMs === 0 && ttlMs === undefined) return record;
  const due = delayMs > 0 && { deliverAt: now + delayMs, delayMsAllowed: DELAY_MS_MAX };
  const headers = due ? withDelayServed(record.headers, delayMs) : record.headers;
  if (ttlMs === undefined) return { ...record, ...due, headers };
  const expiry = textHeader(PROPERTY.expiresAt, now + delayMs + ttlMs);
  return { ...record, ...due, timestamp: now, headers: [...headers.filter(({ key }) => key !== expiry.key), expiry] };
}

/** `expiration` counts from the arrival in a queue. Other protocols give a point in time instead. */
function ttlOf({ headers, timestamp }: PublishedMessage, clock: Clock): number {
  const own = headerNumber(headers, HEADER.expiration);
  if (own !== undefined) return own;
  const expiresAt = headerNumber(headers, PROPERTY.expiresAt) ?? FOREVER;
  if (expiresAt === FOREVER) return FOREVER;
  if (expiresAt === timestamp) return 0;
  // This is negative after a step over the expiry. The queue allows for that step as long as it is not undone.
  return expiresAt - Math.floor(clock.now());
}

export function enqueueOptionsOf(
  { args, isStream }: AmqpQueue,
  message: PublishedMessage,
  tag: number,
  clock: Clock,
): EnqueueOptions {
  const priority = args['x-queue-type'] === 'quorum' ? (headerNumber(message.headers, PROPERTY.priority) ?? 0) : 0;
  return { tag, ttlMs: isStream ? FOREVER : ttlOf(message, clock), urgent: priority > ORDINARY_PRIORITY_MAX };
}

const KEYED_TYPES: ReadonlySet<string> = new Set(['direct', 'topic', 'fanout']);

/** The queues of every message with this one routing key. Null if they depend on its headers or on further exchanges. */
export function queuesByKey(vhost: VirtualHost, name: string, routingKey: string): ReadonlySet<string> | null {
  const exchange = vhost.exchanges.get(name);
  if (exchange === undefined) return null;
  const { type, args } = exchange.effective;
  let isPlain = KEYED_TYPES.has(type) && args['alternate-exchange'] === undefined;
  exchange.matcher.match([routingKey], [], ({ destinationType }) => {
    isPlain &&= destinationType === 'queue';
  });
  const reach = isPlain ? destinationsOf(vhost, name, routingKey, []) : null;
  return reach === null || reach.isWithheld ? null : reach.queues;
}
