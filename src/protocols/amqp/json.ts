/** Converts field tables and message properties to and from JSON, as RabbitMQ's management API does. */

import { stringOfInput, utf8Bytes } from '../../base/text.ts';
import type { Arguments, Json } from '../../model/amqp/management.ts';
import type { RecordHeader } from '../../records/record.ts';
import { TTL_MS_MAX } from './arguments.ts';
import { AmqpError } from './errors.ts';
import { decodeName } from './names.ts';
import { readProperties, writeProperties } from './properties.ts';
import {
  arrayField,
  asArray,
  asBoolean,
  asInteger,
  booleanField,
  decodeTable,
  type Field,
  fromHeaderValue,
  integerField,
  tableField,
  textField,
  toHeaderValue,
} from './table.ts';
import { bufferOf, EMPTY, Reader, SHORT_STRING_BYTES_MAX, Writer } from './wire.ts';

const DEPTH_MAX = 30;
/** In wire order. */
const PROPERTIES = Object.entries({
  content_type: 'text',
  content_encoding: 'text',
  headers: 'table',
  delivery_mode: 'octet',
  priority: 'octet',
  correlation_id: 'text',
  reply_to: 'text',
  expiration: 'text',
  message_id: 'text',
  timestamp: 'time',
  type: 'text',
  user_id: 'text',
  app_id: 'text',
  cluster_id: 'text',
});

const invalid = (detail: string): AmqpError => new AmqpError('PRECONDITION_FAILED', detail);

/** @throws AmqpError unless the text fits a short string. */
export function checkShort(what: string, text: string): string {
  if (utf8Bytes(text) > SHORT_STRING_BYTES_MAX)
    throw invalid(`${what} must have at most ${SHORT_STRING_BYTES_MAX} bytes`);
  return text;
}

function fieldOf(value: Json, depth: number): Field {
  if (depth > DEPTH_MAX) throw invalid(`tables and arrays may be nested ${DEPTH_MAX} deep`);
  if (value === null) return { type: 'V', bytes: EMPTY };
  if (typeof value === 'string') return textField(value);
  if (typeof value === 'boolean') return booleanField(value);
  if (typeof value === 'number')
    return Number.isSafeInteger(value) ? integerField(value) : fromHeaderValue('d', Buffer.from(String(value)));
  if (Array.isArray(value)) return arrayField(value.map((item) => fieldOf(item, depth + 1)));
  return tableField(
    Object.entries(value).map(([name, item]) => [checkShort('a name in a table', name), fieldOf(item, depth + 1)]),
  );
}

/** @throws AmqpError */
export const tableFromJson = (table: Arguments): Uint8Array => fieldOf(table, 0).bytes;

function jsonOf(field: Field): Json {
  const { type, bytes } = field;
  if (type === 'V') return null;
  if (type === 'F') return tableToJson(bytes);
  if (type === 'A') return asArray(field).map(jsonOf);
  if (type === 'D') return bufferOf(bytes).readInt32BE(1) / 10 ** (bytes[0] as number);
  if (type === 'f' || type === 'd') return Number(bufferOf(toHeaderValue(field)).toString());
  return asBoolean(field) ?? asInteger(field) ?? decodeName(bytes);
}

export const tableToJson = (bytes: Uint8Array): Arguments =>
  Object.fromEntries([...decodeTable(bytes)].map(([name, field]) => [name, jsonOf(field)]));

/** @throws AmqpError */
export function propertiesFromJson(given: Arguments): RecordHeader[] {
  const unknown = Object.keys(given).find((key) => !PROPERTIES.some(([name]) => name === key));
  if (unknown !== undefined) throw invalid(`unknown property '${unknown}'; put it into 'headers'`);
  const writer = new Writer();
  let flags = 0;
  writer.short(0);
  for (const [index, [name, kind]] of PROPERTIES.entries()) {
    const value = given[name] ?? null;
    if (value === null) continue;
    flags |= 0x8000 >> index;
    const number = /^\d{1,15}$/.test(stringOfInput(value)) ? Number(value) : Number.NaN;
    if (name === 'expiration' && !(number <= TTL_MS_MAX))
      throw invalid(`invalid expiration: must be 0 to ${TTL_MS_MAX} ms`);
    if (kind === 'text' && typeof value !== 'object') writer.shortstr(checkShort(name, String(value)));
    else if (kind === 'octet' && number <= 255) writer.octet(number);
    else if (kind === 'time' && number >= 0) writer.longlong(number);
    // RabbitMQ's own tools write an empty table as an empty list.
    else if (kind === 'table' && typeof value === 'object' && !(Array.isArray(value) && value.length > 0))
      writer.longstr(tableFromJson({ ...(value as Arguments) }));
    else
      throw invalid(`property '${name}' must be ${{ text: 'a string', table: 'an object' }[kind] ?? 'a whole number'}`);
  }
  writer.setShort(0, flags);
  return readProperties(new Reader(new Uint8Array(writer.take())));
}

export function propertiesToJson(headers: readonly RecordHeader[]): Arguments {
  const writer = new Writer();
  writeProperties(writer, headers);
  const reader = new Reader(writer.take());
  const flags = reader.short();
  const read = (kind: string): Json => {
    if (kind === 'table') return tableToJson(reader.longstr());
    return kind === 'text' ? reader.name() : kind === 'octet' ? reader.octet() : reader.longlong();
  };
  return Object.fromEntries(
    PROPERTIES.flatMap(([name, kind], index) => (flags & (0x8000 >> index) ? [[name, read(kind)]] : [])),
  );
}
