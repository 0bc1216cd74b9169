/** Parquet files. A value's fields are the columns, followed by some that describe the record. */
import { ByteWriter, ParquetWriter } from 'hyparquet-writer';
import type { ValueSchema } from '../../../plugins/index.ts';
import { Cursor, type Decoded, EVERYTHING, Unreadable } from '../../../records/values/cursor.ts';
import { FRAME_BYTES, type Layout, schemaIdOf } from '../../../records/values/layout.ts';
import { readMessageType } from '../../../records/values/protobuf-value.ts';
import { readValue } from '../../../records/values/read-value.ts';
import { linkJsonSchema } from '../../../schemas/formats/json-schema.ts';
import { layoutOfSource } from '../../../schemas/layouts.ts';
import { type ConnectorRecord, Refusal } from '../../kind.ts';
import { hasRoundedFraction } from '../../map/numbers.ts';
import { COLUMNS, type Column, cell, type Extras, type StructColumn, timestampColumn } from './columns.ts';
import { type FileEncoder, headersJson, textOrBase64 } from './envelope.ts';
import { decodeMapped } from './mapped-values.ts';
import { jsonSchemaColumn, layoutColumn } from './schema-columns.ts';

const RECORD_COLUMNS: readonly (readonly [string, Column])[] = [
  ['_partition', COLUMNS.int32],
  ['_offset', COLUMNS.int64],
  ['_timestamp', timestampColumn('MILLIS')],
  ['_key', COLUMNS.string],
  ['_key_base64', COLUMNS.string],
  ['_headers', COLUMNS.string],
];
/** The columns of the record, and those that readers make of the folders' names. */
const RESERVED =
  /^(_+(partition|offset|timestamp|key|key_base64|headers|extra|value|value_base64)|_*record_(date|hour))$/i;
const LAYOUTS_KEPT = 16;
/** Heap estimates for a cell, and for each byte of a value once it is decoded. */
const CELL_BYTES = 24;
const DECODED_PER_BYTE = 10;

/** How the values of one file become cells. */
interface Shape {
  readonly columns: readonly (readonly [string, Column])[];
  /** @throws Refusal */
  cells(record: ConnectorRecord): unknown[];
}

const UNTYPED: Shape = {
  columns: [
    ['_value', COLUMNS.string],
    ['_value_base64', COLUMNS.string],
  ],
  cells: ({ value }) => textOrBase64(value),
};

const layouts = new Map<number, Promise<Layout>>();

function layoutOf({ id, type, text, references }: ValueSchema): Promise<Layout> {
  const layout = layouts.get(id) ?? layoutOfSource({ schemaType: type, text, references });
  if (layouts.set(id, layout).size > LAYOUTS_KEPT) layouts.delete(layouts.keys().next().value as number);
  return layout;
}

function messageTypeOf(value: Buffer, layout: Layout, isFramed: boolean): number {
  try {
    return readMessageType(new Cursor(value, isFramed ? FRAME_BYTES : 0, EVERYTHING), layout);
  } catch (error) {
    throw error instanceof Unreadable ? new Refusal(`the value does not match its schema: ${error.message}`) : error;
  }
}

const renamed = (fields: Iterable<readonly [string, Column]>): Shape['columns'] =>
  Array.from(fields, ([name, column]) => [RESERVED.test(name) || name === '' ? `_${name}` : name, column] as const);

/** `_value` has the whole result, so a result that does not fit the columns loses nothing by leaving them empty. */
function mappedShapeOf(layout: Layout): Shape {
  const column = layoutColumn(layout, layout.roots[0] as number);
  const { fields } = column as Partial<StructColumn>;
  if (fields === undefined) return UNTYPED;
  const rowOf = (record: ConnectorRecord): Record<string, unknown> | null => {
    try {
      return cell(column, decodeMapped(record.json(), layout), '', new Map()) as Record<string, unknown> | null;
    } catch (error) {
      if (error instanceof Refusal || error instanceof RangeError) return null;
      throw error;
    }
  };
  return {
    columns: [...renamed(fields), ...UNTYPED.columns],
    cells(record) {
      const row = rowOf(record);
      return [...Array.from(fields.keys(), (name) => row?.[name] ?? null), ...UNTYPED.cells(record)];
    },
  };
}

async function shapeOf({ schema, value: first, layout: mapped }: ConnectorRecord): Promise<Shape> {
  if (schema === undefined || first === null) return mapped === undefined ? UNTYPED : mappedShapeOf(mapped);
  const layout = await layoutOf(schema);
  const isFramed = schemaIdOf(first) === schema.id;
  const root = schema.type === 'PROTOBUF' ? messageTypeOf(first, layout, isFramed) : (layout.roots[0] ?? 0);
  const column = schema.type === 'JSON' ? jsonSchemaColumn(linkJsonSchema(schema)) : layoutColumn(layout, root);
  const { fields } = column as Partial<StructColumn>;
  const names = [...(fields?.keys() ?? [])];
  const columns = renamed(fields ?? [['value', column]]);
  return {
    columns: schema.type !== 'AVRO' ? [...columns, ['_extra', COLUMNS.json]] : columns,
    cells(record) {
      const { value } = record;
      // This refuses a value that the versions of its subject read differently.
      if (!isFramed && schema.type === 'AVRO') record.json();
      const decoded = value && readValue(value, EVERYTHING, () => layout, isFramed ? undefined : layout);
      if (decoded instanceof Unreadable)
        throw new Refusal(`the value does not match schema ${schema.id}: ${decoded.message}`);
      const extras: Extras = new Map();
      const converted = cell(column, decoded as Decoded, '', extras) as Record<string, unknown> | null;
      const json = schema.type === 'JSON' && value?.toString('utf8', isFramed ? FRAME_BYTES : 0);
      if (json && hasRoundedFraction(json)) extras.set('$', json);
      const cells: unknown[] = fields ? names.map((name) => converted?.[name] ?? null) : [converted];
      if (schema.type !== 'AVRO') cells.push(cell(COLUMNS.json, extras.size > 0 ? extras : null, '', extras));
      return cells;
    },
  };
}

/** The file has the schema of this record. @throws Refusal */
export const parquetEncoder = async (first: ConnectorRecord): Promise<FileEncoder> =>
  new ParquetEncoder(await shapeOf(first));

class ParquetEncoder implements FileEncoder {
  pendingBytes = 0;
  readonly #shape: Shape;
  readonly #names: readonly string[];
  readonly #output = new ByteWriter();
  readonly #writer: ParquetWriter;
  readonly #rowBytes: number;
  #rows: unknown[][] = [];

  constructor(shape: Shape) {
    const columns = [...shape.columns, ...RECORD_COLUMNS];
    const schema = [
      { name: 'root', num_children: columns.length },
      ...columns.flatMap(([name, column]) => column.elements(name)),
    ];
    this.#shape = shape;
    this.#names = columns.map(([name]) => name);
    this.#rowBytes = CELL_BYTES * schema.length;
    this.#writer = new ParquetWriter({ writer: this.#output, schema, createdBy: 'Callboard' });
  }

  get bytes(): number {
    return this.#output.offset;
  }

  prepare(record: ConnectorRecord): () => void {
    const { message, value } = record;
    const { partition, offset } = record.origin;
    const { timestamp, key } = message;
    const headers = headersJson(message);
    const row = this.#shape.cells(record);
    row.push(partition, BigInt(offset), timestamp < 0 ? null : BigInt(timestamp), ...textOrBase64(key), headers);
    const valueBytes = (this.#shape === UNTYPED ? 2 : DECODED_PER_BYTE) * (value?.length ?? 0);
    return () => {
      this.#rows.push(row);
      this.pendingBytes += this.#rowBytes + valueBytes + 2 * (headers.length + (key?.length ?? 0));
    };
  }

  /** Writes one row group. */
  seal(): void {
    const rows = this.#rows;
    if (rows.length === 0) return;
    const columnData = this.#names.map((name, index) => ({ name, data: rows.map((row) => row[index]) }));
    void this.#writer.write({ columnData, rowGroupSize: rows.length });
    this.#rows = [];
    this.pendingBytes = 0;
  }

  finish(): Uint8Array {
    this.seal();
    void this.#writer.finish();
    return this.#output.getBytes();
  }
}
