/** Chooses Parquet columns for a registered schema. What Parquet cannot express, such as recursion, becomes JSON text. */
import type { Decoded } from '../../../records/values/cursor.ts';
import type { Layout, LayoutType, ScalarType } from '../../../records/values/layout.ts';
import type { Keywords, Node } from '../../../schemas/formats/json-schema.ts';
import {
  COLUMNS,
  type Column,
  decimalColumn,
  listColumn,
  mapColumn,
  reading,
  structColumn,
  timestampColumn,
} from './columns.ts';

/** A type that is used in many places gets columns for each, so a small schema can stand for any number. */
const COLUMNS_MAX = 2_000;
const DEPTH_MAX = 16;
const DAY_MS = 86_400_000;

const { string, boolean, float, double, bytes, int32, int64, uint64 } = COLUMNS;
const SCALARS: Readonly<Record<ScalarType['kind'], Column>> = {
  ...{ null: string, boolean, float, double, string, bytes, fixed: bytes },
  ...{ int: int32, sint32: int32, sfixed32: int32, uint32: int64, fixed32: int64 },
  ...{ long: int64, sint64: int64, sfixed64: int64, uint64, fixed64: uint64 },
};

/** By Avro's type and logical type. */
const LOGICAL = new Map<string, Column>([
  ['int date', COLUMNS.date],
  ['int time-millis', COLUMNS.timeMillis],
  ['long time-micros', COLUMNS.timeMicros],
  ['string uuid', COLUMNS.uuid],
  ['fixed uuid', COLUMNS.uuid],
  ...(['MILLIS', 'MICROS', 'NANOS'] as const).flatMap((unit): [string, Column][] => [
    [`long timestamp-${unit.toLowerCase()}`, timestampColumn(unit)],
    [`long local-timestamp-${unit.toLowerCase()}`, timestampColumn(unit, false)],
  ]),
]);

/** Also puts a value that the column rounds among the extras. */
const keepingExact = (column: Column, isRounded: (value: Decoded) => boolean): Column => ({
  ...column,
  convert(value, path, extras) {
    if (isRounded(value)) extras.set(path.slice(1), value);
    return column.convert(value, path, extras);
  },
});

const PROTOBUF_MICROS = reading(timestampColumn('MICROS'), (value) => {
  const [seconds, nanos] = ['seconds', 'nanos'].map((name) =>
    BigInt((value instanceof Map ? (value.get(name) ?? 0) : 0) as number),
  );
  return (seconds as bigint) * 1_000_000n + (nanos as bigint) / 1_000n;
});

const PROTOBUF_TIMESTAMP = keepingExact(
  PROTOBUF_MICROS,
  (value) => value instanceof Map && Number(value.get('nanos') ?? 0) % 1_000 !== 0,
);

/** Stops at a type that contains itself, and at the limits. */
function bounded<T>(build: (type: T, inner: (type: T) => Column) => Column): (type: T) => Column {
  const open = new Set<T>();
  let count = 0;
  const visit = (type: T): Column => {
    if (open.has(type) || open.size > DEPTH_MAX || ++count > COLUMNS_MAX) return COLUMNS.json;
    open.add(type);
    const column = build(type, visit);
    open.delete(type);
    return column;
  };
  return visit;
}

const struct = (fields: readonly (readonly [string, Column])[]): Column =>
  fields.length === 0 ? COLUMNS.json : structColumn(new Map(fields));

export const layoutColumn = ({ types }: Layout, root: number): Column =>
  bounded<number>((index, inner) => {
    const type = types[index] as LayoutType;
    switch (type.kind) {
      case 'record':
        if (type.name === 'google.protobuf.Timestamp') return PROTOBUF_TIMESTAMP;
        return struct(type.fields.map((field) => [field.name, inner(field.type)]));
      case 'array':
        return listColumn(inner(type.items));
      case 'map':
        return mapColumn(inner(type.items));
      case 'enum':
        return COLUMNS.symbol;
      case 'union': {
        const [only, ...others] = type.branches.filter((branch) => types[branch]?.kind !== 'null');
        return only === undefined || others.length > 0 ? COLUMNS.json : inner(only);
      }
      default: {
        const { name, precision = 0, scale = 0 } = type.logical ?? {};
        if (name === 'decimal' && SCALARS[type.kind] === COLUMNS.bytes) return decimalColumn(precision, scale);
        return LOGICAL.get(`${type.kind} ${name}`) ?? SCALARS[type.kind];
      }
    }
  })(root);

/** RFC 3339. `Date.parse` would move 30 February into March. */
function dayOf(value: Decoded): number | undefined {
  const ms = typeof value === 'string' && /^\d{4}-\d\d-\d\d$/.test(value) ? Date.parse(value) : Number.NaN;
  return Number.isNaN(ms) || new Date(ms).toISOString().slice(0, 10) !== value ? undefined : ms / DAY_MS;
}

function microsOf(value: Decoded): bigint | undefined {
  const [, day = '', time, fraction = '', zone = 'Z'] =
    (typeof value === 'string' && /^(.{10})[T ](\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)?$/i.exec(value)) || [];
  const ms = dayOf(day) === undefined ? Number.NaN : Date.parse(`${day}T${time}${zone.toUpperCase()}`);
  return Number.isNaN(ms) ? undefined : BigInt(ms) * 1_000n + BigInt(fraction.padEnd(6, '0').slice(0, 6));
}

const JSON_SCALARS = new Map<string, Column>([
  ['boolean', COLUMNS.boolean],
  ['integer', COLUMNS.int64],
  ['number', keepingExact(COLUMNS.double, (value) => typeof value === 'bigint')],
  ['string', COLUMNS.string],
  ['string date', reading(COLUMNS.date, dayOf)],
  [
    'string date-time',
    keepingExact(reading(timestampColumn('MICROS'), microsOf), (value) => /\.\d{6}0*[1-9]/.test(String(value))),
  ],
]);

/** The schemas that a value other than null must all match. */
function partsOf(node: Node | undefined, parts = new Set<Keywords>()): Set<Keywords> {
  if (typeof node !== 'object' || parts.has(node)) return parts;
  parts.add(node);
  for (const part of [node.$ref, ...(node.allOf ?? [])]) partsOf(part, parts);
  for (const choices of [node.anyOf, node.oneOf]) {
    const others = choices?.filter((choice) => typeof choice !== 'object' || choice.type?.join() !== 'null');
    if (others?.length === 1) partsOf(others[0], parts);
  }
  return parts;
}

function typeOf(parts: readonly Keywords[]): string | undefined {
  const declared = parts.find(({ type }) => type !== undefined)?.type;
  const listed = parts
    .find((part) => part.enum !== undefined)
    ?.enum?.map((one) => (one === null ? 'null' : typeof one));
  const types = [...new Set<string>(declared ?? listed)].filter((type) => type !== 'null').sort();
  if (types.length === 0) return parts.some(({ properties }) => properties) ? 'object' : undefined;
  return types.join() === 'integer,number' ? 'number' : types.join();
}

export const jsonSchemaColumn = (root: Node): Column =>
  bounded<Node>((node, inner) => {
    const parts = [...partsOf(node)];
    const first = <Key extends keyof Keywords>(key: Key) => parts.find((part) => part[key] !== undefined)?.[key];
    const type = typeOf(parts);
    if (type === 'array') return listColumn(first('prefixItems') ? COLUMNS.json : inner(first('items') ?? true));
    if (type !== 'object')
      return JSON_SCALARS.get(`${type} ${first('format')}`) ?? JSON_SCALARS.get(`${type}`) ?? COLUMNS.json;
    const properties = new Map(parts.flatMap((part) => [...(part.properties ?? [])]));
    const others = first('additionalProperties');
    if (properties.size === 0 && typeof others === 'object' && !first('patternProperties'))
      return mapColumn(inner(others));
    return struct([...properties].filter(([name]) => name !== '').map(([name, member]) => [name, inner(member)]));
  })(root);
