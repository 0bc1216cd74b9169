/** Checks records against a table, and turns them into rows. */
import { isJson } from '../../../base/json.ts';
import { quoteShort } from '../../../base/text.ts';
import type { Layout } from '../../../records/values/layout.ts';
import { type ConnectorRecord, Refusal } from '../../kind.ts';
import { type ConversionOptions, Converter } from './conversions.ts';
import { changeEventOf, mayBeFiller, removeUnchanged } from './debezium.ts';
import { jsonOf, type Members, membersOf, textOf } from './json-text.ts';
import {
  type Fields,
  fieldTypeOf,
  type SourceType,
  typeOfConnectSchema,
  typeOfLayout,
  UNTYPED,
} from './source-types.ts';
import type { Column, Table } from './table.ts';

export interface RowOptions extends ConversionOptions {
  readonly unknownFields: 'refuse' | 'ignore';
  readonly tombstones: 'refuse' | 'skip' | 'delete';
  readonly truncates: 'refuse' | 'skip' | 'delete';
}

export interface Shape {
  /** The method of `Table`. Unlike `write`, `update` needs a row that exists. */
  readonly action: 'write' | 'update' | 'delete' | 'clear';
  readonly columns: readonly Column[];
  /** Consecutive rows with the same text can share a statement. */
  readonly group: string;
  /** Like `group`, but only with the columns that have a default. */
  readonly family: string;
}

export interface Row {
  readonly shape: Shape;
  readonly json: string;
  /** A JSON object with only the key columns. */
  readonly key: string;
}

/** The rows of one message, which are all stored or all refused. */
export interface Unit {
  /** The message's first record. */
  readonly record: ConnectorRecord;
  rows: Row[];
  refusal?: string | undefined;
  /** A hash of the message's key, if its rows replace those of the earlier message with that key: see keys.ts. */
  identity?: string | undefined;
  /** Why the key of a tombstone names no row. It is refused unless its identity has rows. */
  keyRefusal?: string | undefined;
  /** It overwrites the row of another identity in its batch. That row may come back, so the table must have accepted it. */
  readonly overlays?: boolean;
}

/** Every message that a rule drops may have a key of another kind, and PostgreSQL would refuse them one at a time. */
const KEY_SYNTAX = new Map([
  ...['int2', 'int4', 'int8'].map((name) => [name, /^\s*[+-]?\d+\s*$/] as const),
  ['uuid', /^\{?([\da-f]{4}-?){8}\}?$/i],
]);

export function objectTextOf(record: ConnectorRecord): string {
  const json = record.json().trim();
  if (json[0] === '{' || json === 'null') return json;
  throw new Refusal(
    `a row must be a JSON object, but the value is ${json[0] === '[' ? 'an array' : typeof record.data()}`,
  );
}

export function shapeOf(table: Table, action: Shape['action'], columns: readonly Column[]): Shape {
  const label = (named: readonly Column[]): string => JSON.stringify([action, ...named.map(({ name }) => name)]);
  // In an insert, a column without a default is NULL whether it is named or not.
  const family = label(columns.filter(({ hasDefault }) => hasDefault));
  return { action, columns, family, group: table.key.length > 0 ? label(columns) : family };
}

/** Kafka Connect's JSON converter puts the schema into each message. */
const isWrapped = (members: Members): boolean => members.size === 2 && members.has('schema') && members.has('payload');

/** The names of a record's fields, in their order, and the shape that they give its row. */
interface Form {
  readonly fields: readonly string[];
  readonly shape: Shape;
}

/** Reads the records of one call. */
export class RowReader {
  readonly #table: Table;
  readonly #options: RowOptions;
  readonly #converter: Converter;
  readonly #deletion: Shape;
  /** Each key column's name as JSON, with the punctuation around it. */
  readonly #keyLabels: readonly string[];
  /** By layout, or by the text of a Kafka Connect schema. */
  readonly #types = new Map<Layout | string, SourceType>();
  /** Most records have the fields of the one before. */
  #last: Form | undefined;
  readonly #forms = new Map<string, Form>();

  constructor(table: Table, options: RowOptions) {
    this.#table = table;
    this.#options = options;
    this.#converter = new Converter(options, table.session);
    this.#deletion = shapeOf(table, 'delete', table.key);
    this.#keyLabels = table.key.map(({ name }, index) => `${index > 0 ? ',' : ''}${JSON.stringify(name)}:`);
  }

  unitsOf(records: readonly ConnectorRecord[]): Unit[] {
    const units: Unit[] = [];
    for (const record of records) {
      if (units.at(-1)?.record.message !== record.message) units.push({ record, rows: [] });
      const unit = units.at(-1) as Unit;
      try {
        // Pushing to an empty array would reserve room for many rows.
        if (unit.rows.length === 0) unit.rows = this.#rowsOf(record);
        else unit.rows.push(...this.#rowsOf(record));
      } catch (error) {
        if (!(error instanceof Refusal)) throw error;
        // A message that the rule has dropped has no row to remove if its key is not one of the table.
        if (!record.isRetraction) unit.refusal ??= error.message;
      }
      record.release?.();
    }
    return units;
  }

  #rowsOf(record: ConnectorRecord): Row[] {
    const isDebezium = this.#options.format === 'debezium';
    const json = objectTextOf(record);
    if (json === 'null') return this.#tombstone(record);
    let value: Fields = { members: membersOf(json, this.#last?.fields), type: this.#typeOf(record.layout) };
    if (isWrapped(value.members) && (isDebezium || !this.#table.columns.has('payload'))) {
      const payload = value.members.get('payload');
      if (payload === 'null') return this.#tombstone(record);
      value = { members: membersOf(payload), type: this.#typeOf(value.members.get('schema')) };
    } else if (!isDebezium) return [this.#row('write', value, json)];
    return isDebezium ? this.#change(record, value) : [this.#row('write', value)];
  }

  #change(record: ConnectorRecord, value: Fields): Row[] {
    const { action, before, after } = changeEventOf(value);
    if (action === 'clear') {
      const { truncates } = this.#options;
      if (truncates === 'refuse') throw new Refusal('the source table was truncated; set truncates to skip or delete');
      return truncates === 'skip' ? [] : [{ shape: shapeOf(this.#table, action, []), json: '{}', key: '{}' }];
    }
    // A table without a primary key gives messages without a key, and must log all its columns.
    const isLogged =
      record.message.key === null
        ? before.members.size > 0
        : !this.#table.key.some(({ name }) => mayBeFiller(before.members.get(name)));
    const old = isLogged ? this.#deletionOf(before) : undefined;
    if (action === 'delete') return [old ?? this.#deletionByKey(record)];
    const row = this.#row(removeUnchanged(after.members) ? 'update' : 'write', after);
    return old === undefined || old.key === row.key ? [row] : [old, row];
  }

  #typeOf(schema: Layout | string | undefined): SourceType {
    if (schema === undefined) return UNTYPED;
    const type =
      this.#types.get(schema) ??
      (typeof schema === 'string' ? typeOfConnectSchema(JSON.parse(schema)) : typeOfLayout(schema, schema.roots[0]));
    this.#types.set(schema, type);
    return type;
  }

  /** `json` is the text of the members, which is sent as it is if none of them changes. */
  #row(action: 'write' | 'update', value: Fields, json?: string): Row {
    const { members } = value;
    this.#checkKey(members);
    const fields = [...members.keys()];
    let last = this.#last;
    if (
      last?.shape.action !== action ||
      last.fields.length !== fields.length ||
      last.fields.some((field, index) => field !== fields[index])
    )
      last = this.#last = this.#formOf(action, fields, members);
    const { columns } = last.shape;
    const isUnchanged = !this.#convert(columns, value) && columns.length === members.size;
    const text = (isUnchanged && json) || jsonOf(columns.map(({ name }) => [name, members.get(name) as string]));
    return { shape: last.shape, json: text, key: this.#keyOf(members) };
  }

  #formOf(action: Shape['action'], fields: readonly string[], members: Members): Form {
    const label = action + JSON.stringify(fields);
    const form = this.#forms.get(label) ?? {
      fields: fields.map((field) => this.#table.columns.get(field)?.name ?? field),
      shape: shapeOf(this.#table, action, this.#columnsOf(members)),
    };
    this.#forms.set(label, form);
    return form;
  }

  /** Converts in place, and returns whether a member has changed. */
  #convert(columns: readonly Column[], { members, type }: Fields): boolean {
    let hasChanged = false;
    for (const column of columns) {
      const given = members.get(column.name) as string;
      const converted = this.#converter.convert(given, column, fieldTypeOf(type, column.name));
      if (converted === given) continue;
      members.set(column.name, converted);
      hasChanged = true;
    }
    return hasChanged;
  }

  #checkKey(members: Members): void {
    for (const { name } of this.#table.key)
      if ((members.get(name) ?? 'null') === 'null') throw new Refusal(`the key column ${name} has no value`);
  }

  #keyOf(members: Members): string {
    if (this.#table.key.length === 0) return '{}';
    return `${this.#table.key.reduce((text, { name }, index) => text + this.#keyLabels[index] + members.get(name), '{')}}`;
  }

  #columnsOf(members: Members): Column[] {
    const { columns: all, writable, name } = this.#table;
    const unknown = [...members.keys()].find((field) => !all.get(field)?.isWritable);
    if (unknown !== undefined && this.#options.unknownFields === 'refuse')
      throw new Refusal(`table ${name} has no ${all.has(unknown) ? 'writable ' : ''}column ${quoteShort(unknown)}`);
    const columns = writable.filter((column) => members.has(column.name));
    if (columns.length === 0) throw new Refusal(`no field of the value is a column of ${name}`);
    return columns;
  }

  #tombstone(record: ConnectorRecord): Row[] {
    const { tombstones } = this.#options;
    if (tombstones === 'refuse') throw new Refusal('the value is null; set tombstones to skip or delete');
    return tombstones === 'skip' ? [] : [this.#deletionByKey(record)];
  }

  /** The message's key is the value of the one key column, or an object with all of them. */
  #deletionByKey(record: ConnectorRecord): Row {
    const json = record.keyJson();
    if (json === undefined) throw new Refusal('the tombstone has no key');
    const text =
      record.keyLayout === undefined && record.message.key?.includes('"payload"') ? String(record.message.key) : '';
    const wrapper = membersOf(text && isJson(text) ? text.trim() : undefined);
    const type = this.#typeOf(wrapper.get('payload') === json ? wrapper.get('schema') : record.keyLayout);
    const [only, ...others] = this.#table.key as [Column, ...Column[]];
    try {
      if (json[0] === '{') return this.#deletionOf({ members: membersOf(json), type });
      if (others.length > 0) throw new Refusal('it is not a JSON object');
      return this.#deletionOf({ members: new Map([[only.name, json]]), type: { field: () => type } });
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      throw new Refusal(
        `cannot delete by the key ${quoteShort(textOf(json))}, which tombstoneKey can map: ${error.message}`,
      );
    }
  }

  #deletionOf(value: Fields): Row {
    this.#checkKey(value.members);
    this.#convert(this.#table.key, value);
    for (const { name, base, type } of this.#table.key)
      if (KEY_SYNTAX.get(base.name)?.test(textOf(value.members.get(name) as string)) === false)
        throw new Refusal(`column ${name}: invalid input syntax for type ${type}`);
    const key = this.#keyOf(value.members);
    return { shape: this.#deletion, json: key, key };
  }
}
