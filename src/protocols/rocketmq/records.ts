/** Converts between RocketMQ messages and records. docs/reference/rocketmq.md has the table. */
import type { MessageContent } from '../../model/message.ts';
import { DEAD_LETTER, PROPERTY, userHeaderName, userPropertyName } from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';
import { RocketmqError } from './errors.ts';
import { groupOfDeadLetterTopic, groupOfRetryTopic, wireName } from './names.ts';
import { bufferOf } from './reader.ts';

export interface RocketMessage {
  body: Uint8Array;
  properties: Map<string, string>;
  flag: number;
  bornAt: number;
  bornHost: string;
  reconsumeTimes: number;
}

/** The wire format has a signed 16-bit length. The rest is reserved for properties that the broker adds. */
export const PROPERTIES_BYTES_MAX = 31_000;
export const SHARDING_KEY = '__SHARDINGKEY';
/** The physical offset of a delivered message, which a consumer returns if it sends the message to its retry topic. */
export const DELIVERED_FROM = 'DELIVERED_FROM';
const DETAIL = { flag: 'rocketmq.flag', bornHost: 'rocketmq.born-host', reconsumeTimes: 'rocketmq.reconsume-times' };

const SYSTEM_PROPERTIES = [
  'RETRY_TOPIC',
  'ORIGIN_MESSAGE_ID',
  'PGROUP',
  'TRAN_MSG',
  'DELAY',
  'TIMER_DELAY_SEC',
  'TIMER_DELAY_MS',
  'TIMER_DELIVER_MS',
  'TRACE_CONTEXT',
];
const HEADER_OF = new Map<string, string>([
  ['TAGS', PROPERTY.tag],
  ['KEYS', PROPERTY.keys],
  ['UNIQ_KEY', PROPERTY.messageId],
  ['CORRELATION_ID', PROPERTY.correlationId],
  ['REPLY_TO_CLIENT', PROPERTY.replyTo],
  ['_SYS_MSG_PRIORITY_', PROPERTY.priority],
  ...SYSTEM_PROPERTIES.map((name) => [name, `rocketmq.${name}`] as const),
]);
const PROPERTY_OF = new Map([...HEADER_OF].map(([property, header]) => [header, property]));
const RESERVED = new Set([...PROPERTY_OF.keys(), PROPERTY.timestamp]);

/** These describe one send or delivery, and are not stored. */
const TRANSIENT = new Set([
  'WAIT',
  'CLUSTER',
  'MSG_REGION',
  'TRACE_ON',
  'MIN_OFFSET',
  'MAX_OFFSET',
  'CONSUME_START_TIME',
  'POP_CK',
  '1ST_POP_TIME',
  'TIMER_SPENT',
  DELIVERED_FROM,
]);

const header = (key: string, value: string | number): RecordHeader => ({ key, value: Buffer.from(String(value)) });

export const bornHostHeader = (host: string): RecordHeader => header(DETAIL.bornHost, host);

/** Null if the property is not stored. */
export const headerKeyOf = (property: string): string | null =>
  HEADER_OF.get(property) ?? (TRANSIENT.has(property) ? null : userHeaderName(property, RESERVED));

export function checkProperties({ properties }: RocketMessage): void {
  let bytes = 0;
  for (const [name, value] of properties) bytes += Buffer.byteLength(name) + Buffer.byteLength(value) + 2;
  if (bytes > PROPERTIES_BYTES_MAX)
    throw new RocketmqError(
      'propertiesTooLarge',
      `the properties have ${bytes} bytes; the limit is ${PROPERTIES_BYTES_MAX}`,
    );
}

export function toRecord(message: RocketMessage): MessageContent {
  const headers = [header(PROPERTY.timestamp, message.bornAt), bornHostHeader(message.bornHost)];
  let key: Uint8Array | null = null;
  for (const [name, value] of message.properties) {
    const headerKey = headerKeyOf(name);
    if (name === SHARDING_KEY) key = Buffer.from(value);
    else if (headerKey !== null) headers.push(header(headerKey, value));
  }
  if (message.flag !== 0) headers.push(header(DETAIL.flag, message.flag));
  if (message.reconsumeTimes !== 0) headers.push(header(DETAIL.reconsumeTimes, message.reconsumeTimes));
  return { key, value: message.body, headers };
}

/** Undefined unless the bytes are UTF-8. */
function textOf(bytes: Uint8Array | null): string | undefined {
  if (bytes === null) return undefined;
  const text = bufferOf(bytes).toString();
  return text.includes('\ufffd') && !Buffer.from(text).equals(bytes) ? undefined : text;
}

/** Only the topics of groups have retried messages. Elsewhere, a client of another protocol has copied the count. */
export function fromTopic(topic: string, record: MessageContent & { readonly timestamp: number }): RocketMessage {
  const message = fromRecord(record);
  if (message.reconsumeTimes > 0 && (groupOfRetryTopic(topic) ?? groupOfDeadLetterTopic(topic)) === null)
    message.reconsumeTimes = 0;
  return message;
}

export function fromRecord({
  key,
  value,
  headers,
  timestamp,
}: MessageContent & { readonly timestamp: number }): RocketMessage {
  const properties = new Map<string, string>();
  const message = {
    body: value ?? new Uint8Array(0),
    properties,
    flag: 0,
    bornAt: Math.max(0, timestamp),
    bornHost: '',
    reconsumeTimes: 0,
  };
  for (const { key: name, value: bytes } of headers) {
    const text = textOf(bytes);
    if (text === undefined) continue;
    const property = PROPERTY_OF.get(name) ?? userPropertyName(name, RESERVED);
    if (name === DEAD_LETTER.topic)
      properties.set('DLQ_ORIGIN_TOPIC', (groupOfRetryTopic(text) && properties.get('RETRY_TOPIC')) || wireName(text));
    else if (property !== null && !TRANSIENT.has(property)) properties.set(property, text);
    else if (name === PROPERTY.timestamp && /^\d{1,14}$/.test(text)) message.bornAt = Number(text);
    else if (name === DETAIL.bornHost) message.bornHost = text;
    else if (name === DETAIL.flag) message.flag = Number(text) | 0;
    else if (name === DETAIL.reconsumeTimes) message.reconsumeTimes = Math.max(0, Number(text) | 0);
  }
  const shardingKey = textOf(key);
  if (shardingKey !== undefined) properties.set(SHARDING_KEY, shardingKey);
  return message;
}
