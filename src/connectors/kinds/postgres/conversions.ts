/** Rewrites the values that PostgreSQL's columns would refuse in their JSON form: times of schemas, and `12.0`. */
import { isOptions } from '../../../model/plugins.ts';
import type { Layout, LayoutType } from '../../../model/values/layout.ts';
import type { ValueSchema } from '../../../plugins/index.ts';
import type { ConnectorRecord } from '../../kind.ts';
import type { Table } from './table.ts';

/** Returns the value itself if it cannot convert it. */
type Convert = (value: unknown) => unknown;

const TIME_TYPE = /^(date|time|timestamp)\b/;
const INTEGER_TYPE = /^(smallint|integer|bigint)$/;
const WHOLE_FLOAT = /\d(\.0+|[eE][+-]?\d+)\s*[,}]/;
const MICROS_PER_UNIT: Readonly<Record<string, number>> = { millis: 1_000, micros: 1, nanos: 0.001 };
/** The years 1 to 9999. */
const [SECONDS_MIN, SECONDS_MAX] = [-62_135_596_800, 253_402_300_799];

/** ISO 8601 without a zone. */
function textOf(seconds: number, micros: number): string | undefined {
  if (!(seconds >= SECONDS_MIN && seconds <= SECONDS_MAX && micros >= 0 && micros < 1e6)) return undefined;
  return `${new Date(1_000 * seconds).toISOString().slice(0, 19)}.${String(Math.floor(micros)).padStart(6, '0')}`;
}

function avroTimeOf(logicalType: string, count: number): string | undefined {
  if (logicalType === 'date') return textOf(86_400 * count, 0)?.slice(0, 10);
  const [, kind, unit = ''] = /^(time|timestamp|local-timestamp)-(\w+)$/.exec(logicalType) ?? [];
  const micros = MICROS_PER_UNIT[unit] ?? Number.NaN;
  const perSecond = Math.round(1e6 / micros);
  const seconds = Math.floor(count / perSecond);
  const text = textOf(seconds, Math.max(0, count - seconds * perSecond) * micros);
  if (kind === 'time') return seconds >= 0 && seconds < 86_400 ? text?.slice(11) : undefined;
  return text && kind === 'timestamp' ? `${text}Z` : text;
}

function avroConverter(types: Layout['types'], index: number): Convert | undefined {
  const type = types[index] as LayoutType;
  if (type.kind === 'union') {
    const [only, ...others] = type.branches.filter((branch) => types[branch]?.kind !== 'null');
    return only === undefined || others.length > 0 ? undefined : avroConverter(types, only);
  }
  if (type.kind === 'array') return avroConverter(types, type.items);
  const name = type.kind === 'int' || type.kind === 'long' ? type.logical?.name : undefined;
  return name === undefined ? undefined : (value) => (typeof value === 'number' && avroTimeOf(name, value)) || value;
}

/** `google.protobuf.Timestamp`. */
const fromProtobuf: Convert = (value) => {
  if (!isOptions(value)) return value;
  const { seconds = 0, nanos = 0, ...others } = value as Record<string, unknown>;
  const text = typeof seconds === 'number' && typeof nanos === 'number' && textOf(seconds, nanos / 1_000);
  return text && Object.keys(others).length === 0 ? `${text}Z` : value;
};

const each = (convert: Convert, value: unknown): unknown =>
  Array.isArray(value) ? value.map((item) => each(convert, item)) : convert(value);

async function readAvroConverters(schema: ValueSchema): Promise<ReadonlyMap<string, Convert | undefined>> {
  const { layoutOfSource } = await import('../../../schemas/layouts.ts');
  const { types, roots } = await layoutOfSource({ ...schema, schemaType: schema.type });
  const root = types[roots[0] as number];
  return new Map(
    root?.kind === 'record' ? root.fields.map(({ name, type }) => [name, avroConverter(types, type)]) : [],
  );
}

/** By field. */
const avroConverters = new WeakMap<ValueSchema, ReadonlyMap<string, Convert | undefined>>();

/** Returns the function that gives the JSON of one of these records, whose value is an object. */
export async function conversionOf(
  table: Table,
  records: readonly ConnectorRecord[],
): Promise<(record: ConnectorRecord) => string> {
  const namesOf = (pattern: RegExp): string[] =>
    [...table.columns.values()].filter(({ type }) => pattern.test(type)).map(({ name }) => name);
  const [times, integers] = [namesOf(TIME_TYPE), namesOf(INTEGER_TYPE)];
  for (const { schema } of times.length > 0 ? records : [])
    if (schema?.type === 'AVRO' && !avroConverters.has(schema))
      avroConverters.set(schema, await readAvroConverters(schema));
  return (record) => {
    const [json, data] = [record.json(), record.data() as Record<string, unknown>];
    const schema = times.length > 0 ? record.schema : undefined;
    let added = '';
    for (const name of schema === undefined ? [] : times) {
      const convert = schema?.type === 'PROTOBUF' ? fromProtobuf : schema && avroConverters.get(schema)?.get(name);
      if (convert && Object.hasOwn(data, name))
        added += `,${JSON.stringify(name)}:${JSON.stringify(each(convert, data[name]))}`;
    }
    for (const name of integers.length > 0 && WHOLE_FLOAT.test(json) ? integers : [])
      if (Number.isSafeInteger(data[name])) added += `,${JSON.stringify(name)}:${data[name]}`;
    // PostgreSQL takes the last member of a name. The others keep their text, and so all their digits.
    return added === '' ? json : `${json.slice(0, json.lastIndexOf('}'))}${added}}`;
  };
}
