/** The headers of a dead letter, as RabbitMQ writes them. */

import { id, type TopicId } from '../../model/ids.ts';
import { producerOf, type StoredMessage } from '../../model/message.ts';
import {
  type DeadLetterReason,
  FIRST_QUEUE_PARTITION,
  QUEUE_PARTITIONS,
  RELOCATION_LOG,
} from '../../model/queues/queue.ts';
import { brokerProducerId } from '../../model/topics/broker-producer.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { NO_PRODUCER } from '../../records/batch.ts';
import { headerText, PROPERTY } from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';
import { encodeName } from './names.ts';
import { copyKeysOf, HEADER, PROPERTIES_BYTES_MAX, REPUBLISHED, tableOf, withTable } from './properties.ts';
import {
  arrayField,
  asArray,
  asInteger,
  asName,
  asTable,
  type Field,
  fieldBytes,
  integerField,
  type Table,
  tableField,
  textField,
} from './table.ts';
import { shortText } from './wire.ts';

export interface Death {
  readonly queue: string;
  readonly reason: DeadLetterReason;
  /** Where the message was published. */
  readonly exchange: string;
  readonly routingKey: string;
  readonly replacesKey: boolean;
  /** The queue asks for at-least-once dead-lettering. */
  readonly isKept?: boolean;
  readonly now: number;
}

type Stored = Pick<StoredMessage, 'headers' | 'batch' | 'producer' | 'topic' | 'log'>;
type Topics = { get(id: TopicId): Topic | undefined };

const HISTORY_MAX = 500;
const REASONS = { rejected: 'rejected', expired: 'expired', overflow: 'maxlen', 'delivery-limit': 'delivery_limit' };
const REMOVED: ReadonlySet<string> = new Set([
  HEADER.exchange,
  HEADER.expiration,
  HEADER.skipQueue,
  HEADER.keptBy,
  HEADER.republished,
  HEADER.queues,
  PROPERTY.expiresAt,
]);

/**
 * Whether a client has written the record, perhaps with all the headers of a dead letter. Only queue coordinators write
 * dead letters, so the producer id covers every protocol. Relocated and mirrored records have none, but keep the header.
 */
function isFromClient(message: Stored, topics: Topics): boolean {
  const { headers, topic, log } = message;
  const producer = producerOf(message);
  if (headers.some(({ key }) => key === HEADER.republished)) return true;
  if (producer === undefined || log === RELOCATION_LOG) return false;
  if (producer === NO_PRODUCER) return topics.get(topic)?.mirror === undefined;
  const coordinator = producer - brokerProducerId(id(FIRST_QUEUE_PARTITION));
  return coordinator < 0 || coordinator >= QUEUE_PARTITIONS;
}

/** Marks a client's `x-death` in a record that is about to lose its producer id. */
export function withHistoryMarked(message: StoredMessage, topics: Topics): StoredMessage {
  const has = (name: string): boolean => message.headers.some(({ key }) => key === name);
  const isUnmarked = has('x-death') && !has(HEADER.republished) && isFromClient(message, topics);
  return isUnmarked ? { ...message, headers: [...message.headers, ...REPUBLISHED] } : message;
}

/** Whether a dead letter must not enter the queue again. */
export function skipsQueue(message: Stored, queue: string, topics: Topics): boolean {
  for (const { key, value } of message.headers)
    if (key === HEADER.skipQueue && shortText(value) === queue) return !isFromClient(message, topics);
  return false;
}

/** As in RabbitMQ 4, the history starts again with each publish. */
export function recordDeath(message: Stored, topics: Topics, death: Death): RecordHeader[] {
  const { headers } = message;
  const table = tableOf(headers);
  const reason = REASONS[death.reason];
  const summary = Object.entries({
    reason: textField(reason),
    queue: textField(death.queue),
    exchange: textField(death.exchange),
  });
  const earlier = isFromClient(message, topics) ? [] : asArray(table.get('x-death')).slice(0, HISTORY_MAX).map(asTable);
  const same = earlier.find(
    (entry) => asName(entry.get('queue')) === death.queue && asName(entry.get('reason')) === reason,
  );
  const latest: Table =
    same ??
    new Map([
      ...summary,
      ['time', integerField(Math.floor(death.now / 1_000), 'T')],
      ['routing-keys', arrayField([death.routingKey, ...copyKeysOf(headers, ['CC'])].map(textField))],
    ]);
  latest.set('count', integerField((asInteger(latest.get('count')) ?? 0) + 1));
  const expiration = headerText(headers, HEADER.expiration);
  if (expiration !== undefined) latest.set('original-expiration', textField(expiration));
  const history = [latest, ...earlier.filter((entry) => entry !== same)];
  table.set('x-death', arrayField([]));
  for (const [name, field] of summary) {
    if (earlier.length === 0) table.set(`x-first-death-${name}`, field);
    table.set(`x-last-death-${name}`, field);
  }
  if (death.replacesKey) for (const name of ['CC', 'BCC']) table.delete(name);
  table.set('x-death', arrayField(fitting(history, PROPERTIES_BYTES_MAX - tableField(table).bytes.length)));
  const result = withTable(headers, table).filter(({ key }) => !REMOVED.has(key));
  // A cycle that no consumer takes part in would never end.
  for (const entry of history) {
    if (asName(entry.get('reason')) === 'rejected') break;
    result.push({ key: HEADER.skipQueue, value: encodeName(asName(entry.get('queue')) ?? '') });
  }
  if (death.isKept) result.push({ key: HEADER.keptBy, value: encodeName(death.queue) });
  return result;
}

/** The latest deaths that fit, and at least one. */
function fitting(history: readonly Table[], bytesMax: number): Field[] {
  let room = bytesMax;
  return history.map(tableField).filter((field, index) => {
    room -= fieldBytes(field);
    return index === 0 || room >= 0;
  });
}
