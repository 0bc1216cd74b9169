/** Field tables, with RabbitMQ's type codes. A value keeps its encoding, so it passes through the broker unchanged. */
import { AmqpError, reasonOf } from './errors.ts';
import { encodeName } from './names.ts';
import { bufferOf, Reader, shortText, Writer } from './wire.ts';

export interface Field {
  readonly type: string;
  /** Without a length prefix. */
  readonly bytes: Uint8Array;
}

export type Table = Map<string, Field>;

const DEPTH_MAX = 32;
const PREFIXED = -1;
const SIZES: ReadonlyMap<string, number> = new Map([
  ...Object.entries({ V: 0, t: 1, b: 1, B: 1, s: 2, u: 2, I: 4, i: 4, f: 4, D: 5, l: 8, L: 8, d: 8, T: 8 }),
  ...Object.entries({ S: PREFIXED, x: PREFIXED, A: PREFIXED, F: PREFIXED }),
]);
const SIGNED = new Set('bsIlL');
const INTEGERS = new Set('bsIlLBuiT');

function readField(reader: Reader, depth: number): Field {
  const type = String.fromCharCode(reader.octet());
  const size = SIZES.get(type);
  if (size === undefined) throw new AmqpError('SYNTAX_ERROR', `unknown field type ${type.charCodeAt(0)}`);
  const field = { type, bytes: size === PREFIXED ? reader.longstr() : reader.raw(size) };
  checkNested(field, depth);
  return field;
}

function checkNested({ type, bytes }: Field, depth: number): void {
  if (depth > DEPTH_MAX) throw new AmqpError('SYNTAX_ERROR', `tables and arrays may be nested ${DEPTH_MAX} deep`);
  if (type === 'F') decodeTable(bytes, depth + 1);
  else if (type === 'A') decodeArray(bytes, depth + 1);
}

/** Also validates nested values. Of repeated names, the first counts. */
export function decodeTable(bytes: Uint8Array, depth = 1): Table {
  const table: Table = new Map();
  for (const reader = new Reader(bytes); reader.remaining > 0; ) {
    const name = reader.name();
    const field = readField(reader, depth);
    if (!table.has(name)) table.set(name, field);
  }
  return table;
}

function decodeArray(bytes: Uint8Array, depth = 1): Field[] {
  const fields: Field[] = [];
  for (const reader = new Reader(bytes); reader.remaining > 0; ) fields.push(readField(reader, depth));
  return fields;
}

function writeField(writer: Writer, { type, bytes }: Field): void {
  writer.octet(type.charCodeAt(0));
  if (SIZES.get(type) === PREFIXED) writer.longstr(bytes);
  else writer.raw(bytes);
}

/** The encoded size of a field, with its type code. */
export const fieldBytes = ({ type, bytes }: Field): number => (SIZES.get(type) === PREFIXED ? 5 : 1) + bytes.length;

export function tableField(entries: Iterable<readonly [string, Field]>): Field {
  const writer = new Writer();
  for (const [name, field] of entries) {
    writer.shortstr(name);
    writeField(writer, field);
  }
  return { type: 'F', bytes: writer.take() };
}

export function arrayField(fields: readonly Field[]): Field {
  const writer = new Writer();
  for (const field of fields) writeField(writer, field);
  return { type: 'A', bytes: writer.take() };
}

export function integerField(value: number | bigint, type = 'l'): Field {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeBigUInt64BE(BigInt.asUintN(64, BigInt(value)));
  return { type, bytes: bytes.subarray(8 - (SIZES.get(type) as number)) };
}

export const textField = (text: string): Field => ({ type: 'S', bytes: encodeName(text) });

export const booleanField = (value: boolean): Field => ({ type: 't', bytes: Uint8Array.of(Number(value)) });

function bigintOf({ type, bytes }: Field): bigint {
  const unsigned = bytes.reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
  return SIGNED.has(type) ? BigInt.asIntN(8 * bytes.length, unsigned) : unsigned;
}

export const asInteger = (field?: Field): number | undefined =>
  field && INTEGERS.has(field.type) ? Number(bigintOf(field)) : undefined;

export const asName = (field?: Field): string | undefined => (field?.type === 'S' ? shortText(field.bytes) : undefined);

export const asBoolean = (field?: Field): boolean | undefined =>
  field?.type === 't' ? field.bytes[0] !== 0 : undefined;

export const asArray = (field?: Field): Field[] => (field?.type === 'A' ? decodeArray(field.bytes) : []);

export const asTable = (field?: Field): Table => (field?.type === 'F' ? decodeTable(field.bytes) : new Map());

/** The value of a record header: text for numbers and booleans, otherwise the field's own bytes. */
export function toHeaderValue(field: Field): Uint8Array {
  const { type, bytes } = field;
  if (INTEGERS.has(type)) return Buffer.from(String(bigintOf(field)));
  if (type === 't') return Buffer.from(String(asBoolean(field)));
  if (type !== 'f' && type !== 'd') return bytes;
  const value = type === 'f' ? bufferOf(bytes).readFloatBE() : bufferOf(bytes).readDoubleBE();
  return Buffer.from(Object.is(value, -0) ? '-0' : String(value));
}

/** The inverse of {@link toHeaderValue}. Any producer can write headers, so a value that does not fit becomes a string. */
export function fromHeaderValue(type: string, bytes: Uint8Array): Field {
  const plain = { type: 'S', bytes };
  if (type === 'S') return plain;
  if (type === 't') return booleanField(shortText(bytes) === 'true');
  if (INTEGERS.has(type)) {
    const text = shortText(bytes) ?? '';
    return /^-?\d{1,20}$/.test(text) ? integerField(BigInt(text), type) : plain;
  }
  if (type === 'f' || type === 'd') {
    const float = Buffer.alloc(SIZES.get(type) as number);
    float[type === 'f' ? 'writeFloatBE' : 'writeDoubleBE'](Number(shortText(bytes)));
    return { type, bytes: float };
  }
  if (SIZES.get(type) !== PREFIXED && SIZES.get(type) !== bytes.length) return plain;
  try {
    checkNested({ type, bytes }, 1);
    return { type, bytes };
  } catch (error) {
    reasonOf(error);
    return plain;
  }
}

/** Equal for equal values, whatever the width of a number. */
export function fingerprint(field: Field): string {
  const kind = INTEGERS.has(field.type) || field.type === 'f' || field.type === 'd' ? 'n' : field.type;
  return kind + bufferOf(toHeaderValue(field)).toString('latin1');
}
