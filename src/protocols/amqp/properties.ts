/** Converts between the properties of a content header and record headers. */
import { tryParseJson } from '../../base/json.ts';
import { utf8Bytes } from '../../base/text.ts';
import { KIB } from '../../model/limits.ts';
import {
  headerNumber,
  headerText,
  PROPERTY,
  textHeader,
  userHeaderName,
  userPropertyName,
} from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';
import { AmqpError } from './errors.ts';
import { encodeName, hasRawBytes } from './names.ts';
import {
  arrayField,
  asArray,
  asName,
  decodeTable,
  type Field,
  fieldBytes,
  fromHeaderValue,
  type Table,
  tableField,
  toHeaderValue,
} from './table.ts';
import { EMPTY, type Reader, SHORT_STRING_BYTES_MAX, type Writer } from './wire.ts';

type Headers = readonly RecordHeader[];

export const HEADER = {
  exchange: 'amqp.exchange',
  /** A JSON object with the type codes of the headers that are not strings. `{}` stands for an empty table. */
  types: 'amqp.types',
  /** As published. Queues use `expires-at`. */
  expiration: 'amqp.expiration',
  clusterId: 'amqp.cluster-id',
  /** A queue that a dead letter must not enter again. */
  skipQueue: 'amqp.skip-queue',
  /** The message's `x-death` is its publisher's, and not the broker's history. */
  republished: 'amqp.republished',
  /** The queue that keeps this dead letter until a target accepts it. */
  keptBy: 'amqp.kept-by',
  /** A JSON array of the message's queues, if the bindings changed between its publish and its transaction's commit. */
  queues: 'amqp.queues',
} as const;

/** In wire order. The first has the highest flag. */
const PROPERTIES = (
  [
    [PROPERTY.contentType, 'text'],
    [PROPERTY.contentEncoding, 'text'],
    [HEADER.types, 'table'],
    [PROPERTY.deliveryMode, 'octet'],
    [PROPERTY.priority, 'octet'],
    [PROPERTY.correlationId, 'text'],
    [PROPERTY.replyTo, 'text'],
    [HEADER.expiration, 'text'],
    [PROPERTY.messageId, 'text'],
    [PROPERTY.timestamp, 'time'],
    [PROPERTY.type, 'text'],
    [PROPERTY.userId, 'text'],
    [PROPERTY.appId, 'text'],
    [HEADER.clusterId, 'text'],
  ] as const
).map(([key, kind], index) => ({ key: key as string, kind, flag: 0x8000 >> index }));

const FLAGS = new Map(PROPERTIES.map(({ key, flag }) => [key, flag]));
const TABLE_FLAG = FLAGS.get(HEADER.types) as number;
export const RESERVED: ReadonlySet<string> = new Set([...FLAGS.keys(), PROPERTY.expiresAt]);
const EMPTY_TABLE: Headers = [textHeader(HEADER.types, '{}')];
export const REPUBLISHED: Headers = [textHeader(HEADER.republished, 'true')];
const OCTETS = Array.from({ length: 256 }, (_, value) => Buffer.from(String(value)));
/** A content header cannot be split. This leaves room in its frame for the headers that the broker adds. */
export const PROPERTIES_BYTES_MAX = 127 * KIB;
const ADDED_BY_BROKER = /^x-(death|(first|last)-death-(reason|queue|exchange)|delivery-count|stream-offset)$/;
const COPY_KEYS_MAX = 1_000;
const ROUTING_HEADERS = ['CC', 'BCC'];
const NO_KEYS: readonly string[] = [];

const isCopyHeader = ({ key }: RecordHeader): boolean => key === 'CC' || key === 'BCC';

export function readProperties(reader: Reader): RecordHeader[] {
  if (reader.remaining > PROPERTIES_BYTES_MAX)
    throw new AmqpError(
      'PRECONDITION_FAILED',
      `message properties have ${reader.remaining} bytes; the limit is ${PROPERTIES_BYTES_MAX}`,
    );
  const flags = reader.short();
  if ((flags & 3) !== 0) throw new AmqpError('SYNTAX_ERROR', 'the content header has unknown property flags');
  const headers: RecordHeader[] = [];
  for (const { key, kind, flag } of PROPERTIES) {
    if ((flags & flag) === 0) continue;
    if (kind === 'text') headers.push({ key, value: reader.raw(reader.octet()) });
    else if (kind === 'octet') headers.push({ key, value: OCTETS[reader.octet()] as Uint8Array });
    else if (kind === 'time') headers.push({ key, value: toHeaderValue({ type: 'T', bytes: reader.raw(8) }) });
    else for (const header of readTable(reader.longstr())) headers.push(header);
  }
  reader.finish();
  return headers;
}

function readTable(bytes: Uint8Array): Headers {
  if (bytes.length === 0) return EMPTY_TABLE;
  const table = decodeTable(bytes);
  for (const name of ROUTING_HEADERS)
    if ((table.get(name)?.type ?? 'A') !== 'A' || asArray(table.get(name)).length > COPY_KEYS_MAX)
      throw new AmqpError(
        'PRECONDITION_FAILED',
        `invalid message: header ${name} must be an array of up to ${COPY_KEYS_MAX} keys`,
      );
  return withTable(table.has('x-death') ? REPUBLISHED : [], table);
}

/** Replaces the headers that form the `headers` property. */
export function withTable(headers: Headers, table: Table): RecordHeader[] {
  const result = headers.filter(({ key }) => key !== HEADER.types && userPropertyName(key, RESERVED) === null);
  const types: string[] = [];
  for (const [name, field] of table) {
    result.push({ key: userHeaderName(name, RESERVED), value: toHeaderValue(field) });
    if (field.type !== 'S') types.push(`${JSON.stringify(name)}:"${field.type}"`);
  }
  if (types.length > 0) result.push({ key: HEADER.types, value: Buffer.from(`{${types.join()}}`) });
  return result;
}

function typesOf(headers: Headers): Record<string, unknown> {
  return Object(tryParseJson(headerText(headers, HEADER.types) ?? '{}'));
}

/**
 * The `headers` property of a record. Repeated names form an array.
 * @param omit called for each entry that does not fit. Only the records of other protocols have such entries.
 */
export function tableOf(headers: Headers, omit?: (name: string) => void): Table {
  const types = typesOf(headers);
  const table: Table = new Map();
  const repeated = new Map<string, Field[]>();
  const room = { own: PROPERTIES_BYTES_MAX, added: 2 * PROPERTIES_BYTES_MAX };
  for (const { key, value } of headers) {
    const name = userPropertyName(key, RESERVED);
    if (name === null) continue;
    const type = types[name];
    const field =
      value === null ? { type: 'V', bytes: EMPTY } : fromHeaderValue(typeof type === 'string' ? type : 'S', value);
    const nameBytes = hasRawBytes(name) ? encodeName(name).length : utf8Bytes(name);
    const size = 1 + nameBytes + fieldBytes(field);
    const kind = ADDED_BY_BROKER.test(name) ? 'added' : 'own';
    if (nameBytes > SHORT_STRING_BYTES_MAX || size > room[kind]) {
      omit?.(key);
      continue;
    }
    room[kind] -= size;
    const first = table.get(name);
    if (first === undefined) table.set(name, field);
    else if (repeated.has(name)) repeated.get(name)?.push(field);
    else repeated.set(name, [first, field]);
  }
  // The array adds a level of nesting, so it is validated again.
  for (const [name, fields] of repeated) table.set(name, fromHeaderValue('A', arrayField(fields).bytes));
  return table;
}

/** The further routing keys in a message's `CC` and `BCC` headers. */
export function copyKeysOf(headers: Headers, names = ROUTING_HEADERS): readonly string[] {
  if (!headers.some(isCopyHeader)) return NO_KEYS;
  return keysIn(tableOf(headers), names);
}

function keysIn(table: Table, names: readonly string[]): string[] {
  return names
    .flatMap((name) => asArray(table.get(name)).slice(0, COPY_KEYS_MAX))
    .flatMap((field) => asName(field) ?? []);
}

/** Derives the `expiration` property of a record that another protocol wrote. */
export function withExpiration(headers: Headers, timestamp: number): Headers {
  const expiresAt = headerNumber(headers, PROPERTY.expiresAt);
  if (expiresAt === undefined || headers.some(({ key }) => key === HEADER.expiration)) return headers;
  return [...headers, textHeader(HEADER.expiration, Math.max(0, expiresAt - timestamp))];
}

/** Returns the number of headers that AMQP cannot carry, and calls `omit` for each. */
export function writeProperties(writer: Writer, headers: Headers, omit?: (name: string) => void): number {
  let flags = 0;
  let omitted = 0;
  let hasEntries = false;
  for (const { key } of headers) {
    const flag = FLAGS.get(key);
    if (flag !== undefined) flags |= flag;
    else hasEntries ||= key !== HEADER.exchange && userPropertyName(key, RESERVED) !== null;
  }
  if (hasEntries) flags |= TABLE_FLAG;
  const flagsAt = writer.length;
  writer.short(0);
  // The highest remaining flag is that of the next property.
  for (let left = flags; left !== 0; ) {
    const { key, kind, flag } = PROPERTIES[Math.clz32(left) - 16] as (typeof PROPERTIES)[number];
    left &= ~flag;
    if (kind === 'table') omitted += writeTable(writer, hasEntries ? headers : null, omit);
    else if (!writeProperty(writer, kind, lastValue(headers, key))) {
      flags &= ~flag;
      omitted++;
      omit?.(key);
    }
  }
  writer.setShort(flagsAt, flags);
  return omitted;
}

function lastValue(headers: Headers, key: string): Uint8Array | null | undefined {
  let index = headers.length - 1;
  while (index >= 0 && headers[index]?.key !== key) index--;
  return headers[index]?.value;
}

/** Returns the number of entries that do not fit. */
function writeTable(writer: Writer, headers: Headers | null, omit?: (name: string) => void): number {
  let omitted = 0;
  const table =
    headers &&
    tableOf(headers, (name) => {
      omitted++;
      omit?.(name);
    });
  table?.delete('BCC');
  writer.longstr(table === null ? EMPTY : tableField(table).bytes);
  return omitted;
}

function writeProperty(writer: Writer, kind: 'text' | 'octet' | 'time', value: Uint8Array | null | undefined): boolean {
  if (!value || value.length > SHORT_STRING_BYTES_MAX) return false;
  if (kind === 'text') {
    writer.octet(value.length);
    writer.raw(value);
  } else if (kind === 'octet') {
    let number = 0;
    for (const byte of value) number = byte >= 0x30 && byte <= 0x39 ? 10 * number + byte - 0x30 : 256;
    if (number > 255) return false;
    writer.octet(number);
  } else {
    const { type, bytes } = fromHeaderValue('T', value);
    if (type !== 'T') return false;
    writer.raw(bytes);
  }
  return true;
}
