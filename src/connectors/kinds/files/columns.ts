/** Parquet columns: their schema elements, and the checked conversion of decoded values. Every column is nullable. */
import type { SchemaElement } from 'hyparquet-writer';
import { Decimal, type Decoded, type Members } from '../../../records/values/cursor.ts';
import { Refusal } from '../../kind.ts';

/** The members of a row that no column takes, by their path. */
export type Extras = Members;

export interface Column {
  /** Depth first, as in a Parquet footer. */
  elements(name: string): SchemaElement[];
  /** Gets no null. Returns undefined if the value has another type. */
  convert(value: NonNullable<Decoded>, path: string, extras: Extras): unknown;
  readonly expected: string;
}

export function cell(column: Column, value: Decoded | undefined, path: string, extras: Extras): unknown {
  if (value === null || value === undefined) return null;
  const converted = column.convert(value, path, extras);
  if (converted === undefined) throw new Refusal(`field $${path} is not ${column.expected}`);
  return converted;
}

/** Integers and decimals keep all their digits, and bytes become base64. */
export function jsonText(value: Decoded): string {
  if (typeof value === 'bigint') return String(value);
  if (typeof value === 'number' && !Number.isFinite(value)) return `"${value}"`;
  if (value instanceof Decimal) return `${value.unscaled}e-${value.scale}`;
  if (value instanceof Uint8Array) return `"${Buffer.from(value).toString('base64')}"`;
  if (Array.isArray(value)) return `[${value.map(jsonText)}]`;
  if (!(value instanceof Map)) return JSON.stringify(value);
  return `{${Array.from(value, ([name, member]) => `${JSON.stringify(name)}:${jsonText(member)}`)}}`;
}

const leaf = (expected: string, element: Omit<SchemaElement, 'name'>, convert: Column['convert']): Column => ({
  expected,
  convert,
  elements: (name) => [{ name, repetition_type: 'OPTIONAL', ...element }],
});

function integerOf(value: Decoded, min: bigint, max: bigint): bigint | undefined {
  const integer = typeof value === 'number' && Number.isSafeInteger(value) ? BigInt(value) : value;
  return typeof integer === 'bigint' && integer >= min && integer <= max ? integer : undefined;
}

const int32 = (value: Decoded) => (typeof value === 'number' && value === (value | 0) ? value : undefined);
const int64 = (value: Decoded) => integerOf(value, -(2n ** 63n), 2n ** 63n - 1n);
const real = (value: Decoded) => (typeof value === 'number' || typeof value === 'bigint' ? Number(value) : undefined);
const TEXT = { type: 'BYTE_ARRAY', converted_type: 'UTF8' } as const;
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i;

export const COLUMNS = {
  boolean: leaf('a boolean', { type: 'BOOLEAN' }, (value) => (typeof value === 'boolean' ? value : undefined)),
  int32: leaf('a 32-bit integer', { type: 'INT32' }, int32),
  int64: leaf('a 64-bit integer', { type: 'INT64' }, int64),
  uint64: leaf('an unsigned integer', { type: 'INT64', converted_type: 'UINT_64' }, (value) =>
    integerOf(value, 0n, 2n ** 64n - 1n),
  ),
  float: leaf('a number', { type: 'FLOAT' }, (value) => (typeof value === 'number' ? Math.fround(value) : undefined)),
  double: leaf('a number', { type: 'DOUBLE' }, real),
  string: leaf('a string', TEXT, (value) => (typeof value === 'string' ? value : undefined)),
  /** Protobuf gives the number of a symbol that its schema lacks. */
  symbol: leaf('a symbol', TEXT, String),
  bytes: leaf('bytes', { type: 'BYTE_ARRAY' }, (value) =>
    value instanceof Uint8Array ? new Uint8Array(value) : undefined,
  ),
  json: leaf('JSON', TEXT, jsonText),
  uuid: leaf('a UUID', { type: 'FIXED_LEN_BYTE_ARRAY', type_length: 16, logical_type: { type: 'UUID' } }, (value) => {
    if (value instanceof Uint8Array) return value.length === 16 ? new Uint8Array(value) : undefined;
    return typeof value === 'string' && UUID.test(value) ? Buffer.from(value.replaceAll('-', ''), 'hex') : undefined;
  }),
  date: leaf('a date', { type: 'INT32', converted_type: 'DATE' }, int32),
  timeMillis: leaf(
    'a time',
    { type: 'INT32', logical_type: { type: 'TIME', isAdjustedToUTC: false, unit: 'MILLIS' } },
    int32,
  ),
  timeMicros: leaf(
    'a time',
    { type: 'INT64', logical_type: { type: 'TIME', isAdjustedToUTC: false, unit: 'MICROS' } },
    int64,
  ),
} as const;

export const timestampColumn = (unit: 'MILLIS' | 'MICROS' | 'NANOS', isAdjustedToUTC = true): Column =>
  leaf('a timestamp', { type: 'INT64', logical_type: { type: 'TIMESTAMP', isAdjustedToUTC, unit } }, int64);

/** Readers hold at most 38 digits, so a wider decimal is stored as JSON text. */
export function decimalColumn(precision: number, scale: number): Column {
  if (precision > 38) return COLUMNS.json;
  const max = 10n ** BigInt(precision) - 1n;
  const storage =
    precision > 18 ? ({ type: 'FIXED_LEN_BYTE_ARRAY', type_length: 16 } as const) : ({ type: 'INT64' } as const);
  return leaf(
    `a decimal of ${precision} digits`,
    { ...storage, converted_type: 'DECIMAL', precision, scale },
    (value) => (value instanceof Decimal ? integerOf(value.unscaled, -max, max) : undefined),
  );
}

/** A column whose values are first translated by `read`. */
export const reading = (
  column: Column,
  read: (value: NonNullable<Decoded>) => NonNullable<Decoded> | undefined,
): Column => ({
  ...column,
  convert(value, path, extras) {
    const translated = read(value);
    return translated === undefined ? undefined : column.convert(translated, path, extras);
  },
});

export const listColumn = (item: Column): Column => ({
  expected: 'an array',
  elements: (name) => [
    { name, repetition_type: 'OPTIONAL', converted_type: 'LIST', num_children: 1 },
    { name: 'list', repetition_type: 'REPEATED', num_children: 1 },
    ...item.elements('element'),
  ],
  convert: (value, path, extras) =>
    Array.isArray(value) ? value.map((one, index) => cell(item, one, `${path}[${index}]`, extras)) : undefined,
});

export const mapColumn = (item: Column): Column => ({
  expected: 'an object',
  elements: (name) => [
    { name, repetition_type: 'OPTIONAL', converted_type: 'MAP', num_children: 1 },
    { name: 'key_value', repetition_type: 'REPEATED', num_children: 2 },
    { name: 'key', repetition_type: 'REQUIRED', ...TEXT },
    ...item.elements('value'),
  ],
  convert: (value, path, extras) =>
    value instanceof Map
      ? Array.from(value, ([key, member]) => ({ key, value: cell(item, member, `${path}.${key}`, extras) }))
      : undefined,
});

export interface StructColumn extends Column {
  readonly fields: ReadonlyMap<string, Column>;
}

export const structColumn = (fields: ReadonlyMap<string, Column>): StructColumn => ({
  fields,
  expected: 'an object',
  elements: (name) => [
    { name, repetition_type: 'OPTIONAL', num_children: fields.size },
    ...[...fields].flatMap(([field, column]) => column.elements(field)),
  ],
  convert(value, path, extras) {
    if (!(value instanceof Map)) return undefined;
    const row: Record<string, unknown> = Object.create(null);
    for (const [name, member] of value) {
      const column = fields.get(name as string);
      if (column === undefined) extras.set(`${path}.${name}`.slice(1), member);
      else row[name] = cell(column, member, `${path}.${name}`, extras);
    }
    return row;
  },
});
