/** Checks records against a table, and groups them into statements. */
import { isOptions } from '../../../model/plugins.ts';
import { quoteShort } from '../../../model/text.ts';
import type { ReceivedMessage } from '../../../plugins/index.ts';
import { type ConnectorRecord, Refusal } from '../../kind.ts';
import type { Column, Table } from './table.ts';

export interface RowOptions {
  readonly unknownFields: 'refuse' | 'ignore';
  readonly tombstones: 'refuse' | 'skip' | 'delete';
}

interface Shape {
  /** Null deletes the row. */
  readonly columns: readonly Column[] | null;
  /** Consecutive rows with the same text can share a statement. */
  readonly group: string;
}

export interface Row {
  readonly shape: Shape;
  readonly json: string;
}

/** The rows of one message, which are all stored or all refused. */
export interface Unit {
  readonly message: ReceivedMessage;
  readonly rows: Row[];
  refusal?: string;
}

const DELETION: Shape = { columns: null, group: 'delete' };

export function objectOf(record: ConnectorRecord): Readonly<Record<string, unknown>> {
  const data = record.data();
  if (isOptions(data)) return data as Record<string, unknown>;
  throw new Refusal(`a row must be a JSON object, but the value is ${Array.isArray(data) ? 'an array' : typeof data}`);
}

export class RowReader {
  readonly #table: Table;
  readonly #options: RowOptions;
  readonly #jsonOf: (record: ConnectorRecord) => string;
  /** Most records have the fields of the one before. */
  #last: { readonly fields: readonly string[]; readonly shape: Shape } | undefined;

  constructor(table: Table, options: RowOptions, jsonOf: (record: ConnectorRecord) => string) {
    this.#jsonOf = jsonOf;
    this.#table = table;
    this.#options = options;
  }

  unitsOf(records: readonly ConnectorRecord[]): Unit[] {
    const units: Unit[] = [];
    for (const record of records) {
      if (units.at(-1)?.message !== record.message) units.push({ message: record.message, rows: [] });
      const unit = units.at(-1) as Unit;
      try {
        const row = this.#rowOf(record);
        if (row !== undefined) unit.rows.push(row);
      } catch (error) {
        if (!(error instanceof Refusal)) throw error;
        unit.refusal ??= error.message;
      }
    }
    return units;
  }

  #rowOf(record: ConnectorRecord): Row | undefined {
    if (record.data() === null) return this.#deletionOf(record.message);
    const data = objectOf(record);
    this.#checkKey(data);
    const fields = Object.keys(data);
    const last = this.#last?.fields;
    if (last?.length !== fields.length || fields.some((field, index) => field !== last[index]))
      this.#last = { fields, shape: this.#shapeOf(fields) };
    return { shape: this.#last?.shape as Shape, json: this.#jsonOf(record) };
  }

  #checkKey(data: Readonly<Record<string, unknown>>): void {
    for (const { name } of this.#table.key)
      if (!Object.hasOwn(data, name) || data[name] === null) throw new Refusal(`the key column ${name} has no value`);
  }

  #shapeOf(fields: readonly string[]): Shape {
    const { columns: all, name, key } = this.#table;
    const unknown = fields.find((field) => all.get(field)?.isGenerated !== false);
    if (unknown !== undefined && this.#options.unknownFields === 'refuse')
      throw new Refusal(`table ${name} has no ${all.has(unknown) ? 'writable ' : ''}column ${quoteShort(unknown)}`);
    const columns = [...all.values()].filter((column) => !column.isGenerated && fields.includes(column.name));
    if (columns.length === 0) throw new Refusal(`no field of the value is a column of ${name}`);
    // In an insert, a column without a default is NULL whether it is named or not.
    const deciding = key.length > 0 ? columns : columns.filter(({ hasDefault }) => hasDefault);
    return { columns, group: JSON.stringify(deciding.map((column) => column.name)) };
  }

  /** The message's key is the value of the one key column, or a JSON object with all of them. */
  #deletionOf({ key }: ReceivedMessage): Row | undefined {
    const { tombstones } = this.#options;
    if (tombstones === 'skip') return undefined;
    if (tombstones === 'refuse') throw new Refusal('the value is null; set tombstones to skip or delete');
    if (key === null) throw new Refusal('the tombstone has no key');
    const text = key.toString();
    const [only, ...others] = this.#table.key as [Column, ...Column[]];
    const data = jsonObjectOf(text);
    if (data === undefined && others.length > 0) throw new Refusal("the tombstone's key is not a JSON object");
    if (data === undefined) return { shape: DELETION, json: JSON.stringify({ [only.name]: text }) };
    this.#checkKey(data);
    return { shape: DELETION, json: text };
  }
}

function jsonObjectOf(text: string): Record<string, unknown> | undefined {
  try {
    return /^\s*\{/.test(text) ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
}

/** Yields the statements in the order of the rows. */
export function* statementsOf(table: Table, units: readonly Unit[]): Generator<[sql: string, rows: string]> {
  const run: string[] = [];
  const shapes = new Set<Shape>();
  let last: Shape | undefined;
  const finish = (): [string, string] => {
    const named = new Set([...shapes].flatMap(({ columns }) => columns ?? []));
    shapes.clear();
    return [last === DELETION ? table.delete() : table.write([...named]), `[${run.splice(0).join()}]`];
  };
  for (const { rows, refusal } of units)
    for (const { shape, json } of refusal === undefined ? rows : []) {
      if (last !== undefined && shape.group !== last.group) yield finish();
      shapes.add(shape);
      last = shape;
      run.push(json);
    }
  if (run.length > 0) yield finish();
}
