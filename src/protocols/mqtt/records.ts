/** Converts between MQTT messages and records. Values that MQTT cannot carry are left out. */

import { utf8Bytes } from '../../base/text.ts';
import { DISALLOWED_CHARACTER, isReadOnlyName, isTopicName } from '../../model/mqtt/topics.ts';
import { headerNumber, PROPERTY, textHeader, userHeaderName, userPropertyName } from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';
import { type ApplicationMessage, NO_PROPERTIES, type Properties, type Qos, STRING_BYTES_MAX } from './packets.ts';
import { decodeUtf8 } from './wire.ts';

export const HEADER = {
  qos: 'mqtt.qos',
  retain: 'mqtt.retain',
  payloadFormat: 'mqtt.payload-format',
  /** Written while the publisher has a No Local subscription, and for wills and delayed messages. */
  clientId: 'mqtt.client-id',
  /** In the retained topic: where the message was published, as `<partition id>:<offset>`. */
  source: 'mqtt.source',
} as const;

export const RESERVED: ReadonlySet<string> = new Set([
  PROPERTY.contentType,
  PROPERTY.correlationId,
  PROPERTY.replyTo,
  PROPERTY.expiresAt,
]);
const QOS_HEADERS = [[textHeader(HEADER.qos, 0)], [textHeader(HEADER.qos, 1)], [textHeader(HEADER.qos, 2)]] as const;
const RETAIN_HEADER = textHeader(HEADER.retain, 1);
const DIGIT_ZERO = 0x30;

/** @param publishedAt when the expiry interval starts, in Unix ms. */
export function headersOf(
  { qos, retain, properties }: ApplicationMessage,
  publishedAt: number,
  clientId: string | null,
): readonly RecordHeader[] {
  if (!retain && clientId === null && properties === NO_PROPERTIES) return QOS_HEADERS[qos];
  const headers: RecordHeader[] = [...QOS_HEADERS[qos]];
  const { payloadFormat, messageExpiry, contentType, responseTopic, correlationData, userProperties = [] } = properties;
  if (retain) headers.push(RETAIN_HEADER);
  if (clientId !== null) headers.push(textHeader(HEADER.clientId, clientId));
  if (payloadFormat !== undefined) headers.push(textHeader(HEADER.payloadFormat, payloadFormat));
  // With an interval of 0, the message should still reach the subscribers that are connected.
  if (messageExpiry !== undefined)
    headers.push(textHeader(PROPERTY.expiresAt, Math.floor(publishedAt) + Math.max(1, messageExpiry) * 1_000));
  if (contentType !== undefined) headers.push(textHeader(PROPERTY.contentType, contentType));
  if (responseTopic !== undefined) headers.push(textHeader(PROPERTY.replyTo, responseTopic));
  if (correlationData !== undefined) headers.push({ key: PROPERTY.correlationId, value: correlationData });
  for (const [name, value] of userProperties) headers.push(textHeader(userHeaderName(name, RESERVED), value));
  return headers;
}

/** The value of a header that is a single digit, or -1. */
function digitOf(headers: readonly RecordHeader[], name: string): number {
  for (const { key, value } of headers)
    if (key === name && value?.length === 1) return (value[0] as number) - DIGIT_ZERO;
  return -1;
}

/** A record of another protocol has no QoS, and is delivered with that of the subscription. */
export function qosOf(headers: readonly RecordHeader[]): Qos {
  const digit = digitOf(headers, HEADER.qos);
  return digit === 0 || digit === 1 ? digit : 2;
}

export const isRetained = (headers: readonly RecordHeader[]): boolean => digitOf(headers, HEADER.retain) === 1;

/** Whether the headers say nothing but the QoS, which is the common case. */
export const isPlain = (headers: readonly RecordHeader[]): boolean =>
  headers.length === 0 || (headers.length === 1 && headers[0]?.key === HEADER.qos);

export const expiryOf = (headers: readonly RecordHeader[]): number =>
  (isPlain(headers) ? undefined : headerNumber(headers, PROPERTY.expiresAt)) ?? Number.POSITIVE_INFINITY;

const isString = (text: string | null): text is string =>
  text !== null && !DISALLOWED_CHARACTER.test(text) && utf8Bytes(text) <= STRING_BYTES_MAX;

/** @param omitted called for each header that MQTT cannot express. */
export function propertiesOf(
  headers: readonly RecordHeader[],
  now: number,
  omitted: (name: string) => void,
): Properties {
  const properties: Properties = {};
  if (isPlain(headers)) return properties;
  const format = digitOf(headers, HEADER.payloadFormat);
  if (format === 0 || format === 1) properties.payloadFormat = format;
  const remainingMs = expiryOf(headers) - now;
  if (Number.isFinite(remainingMs))
    properties.messageExpiry = Math.min(0xffff_ffff, Math.max(0, Math.ceil(remainingMs / 1_000)));
  for (const { key, value } of headers) if (value === null || !addProperty(properties, key, value)) omitted(key);
  return properties;
}

function addProperty(properties: Properties, header: string, value: Uint8Array): boolean {
  if (value.length > STRING_BYTES_MAX) return false;
  if (header === PROPERTY.correlationId) {
    properties.correlationData = value;
    return true;
  }
  const text = decodeUtf8(value);
  if (!isString(text) || (header === PROPERTY.replyTo && !isTopicName(text))) return false;
  if (header === PROPERTY.contentType) properties.contentType = text;
  if (header === PROPERTY.replyTo) properties.responseTopic = text;
  const name = userPropertyName(header, RESERVED);
  if (!isString(name)) return name === null;
  properties.userProperties ??= [];
  properties.userProperties.push([name, text]);
  return true;
}

/** Under a prefix, a key that is not a valid part of a topic name counts as absent. Null if the record has no name. */
export function nameOf(prefix: string, key: Uint8Array | null): string | null {
  const rest = key === null || key.length > STRING_BYTES_MAX ? null : decodeUtf8(key);
  const name = rest === null || prefix === '' ? rest : `${prefix}/${rest}`;
  return isString(name) && isTopicName(name) && !isReadOnlyName(name) ? name : prefix || null;
}
