/** A target table as the catalog describes it, and the statements that write to it. Rows travel as one JSON parameter. */
import type { ClientBase } from 'pg';

export interface Column {
  readonly name: string;
  readonly type: string;
  /** Leaving it out differs from writing NULL. */
  readonly hasDefault: boolean;
  readonly isGenerated: boolean;
}

const DESCRIBE = `
  SELECT quote_ident(n.nspname) AS schema, quote_ident(c.relname) AS relation,
    a.attname AS name, format_type(a.atttypid, a.atttypmod) AS type,
    a.atthasdef OR a.attidentity <> '' OR t.typtype = 'd' OR c.relkind NOT IN ('r', 'p') AS "hasDefault",
    a.attgenerated <> '' OR a.attidentity = 'a' AS "isGenerated"
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped JOIN pg_type t ON t.oid = a.atttypid
  WHERE c.oid = to_regclass($1) ORDER BY a.attnum`;

const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

export class Table {
  /** As SQL. */
  readonly name: string;
  readonly schema: string;
  readonly columns: ReadonlyMap<string, Column>;
  readonly key: readonly Column[];

  static async describe(client: ClientBase, name: string, key: readonly string[]): Promise<Table> {
    const { rows } = await client.query<Column & { schema: string; relation: string }>(DESCRIBE, [name]);
    if (rows[0] === undefined) throw new Error(`table ${name} does not exist`);
    const columns = new Map(rows.map((column) => [column.name, column]));
    const missing = key.find((one) => !columns.has(one));
    if (missing !== undefined) throw new Error(`table ${name} has no column ${quoted(missing)}, which upsert names`);
    return new Table(rows[0].schema, rows[0].relation, columns, key);
  }

  constructor(schema: string, relation: string, columns: ReadonlyMap<string, Column>, key: readonly string[]) {
    this.name = `${schema}.${relation}`;
    this.schema = schema;
    this.columns = columns;
    this.key = key.map((name) => columns.get(name) as Column);
  }

  /** Of several rows with one key the last wins, because one statement cannot update a row twice. */
  write(columns: readonly Column[]): string {
    const { key, name } = this;
    const insert = `INSERT INTO ${name} (${columns.map((column) => quoted(column.name)).join()})`;
    const values = columns.map((column) => fieldOf(column, columns)).join();
    if (key.length === 0) return `${insert} SELECT ${values} FROM ${rowsOf(columns)}`;
    const keys = key.map((column) => fieldOf(column, columns)).join();
    const changes = columns
      .filter((column) => !key.includes(column))
      .map((column) => `${quoted(column.name)} = EXCLUDED.${quoted(column.name)}`);
    return `${insert} SELECT DISTINCT ON (${keys}) ${values} FROM ${rowsOf(columns)} ORDER BY ${keys}, r.place DESC
      ON CONFLICT (${key.map((column) => quoted(column.name)).join()})
      ${changes.length === 0 ? 'DO NOTHING' : `DO UPDATE SET ${changes.join()}`}`;
  }

  /** Converts the fields to the columns' types, and writes nothing. */
  convert(columns: readonly Column[]): string {
    return `SELECT ${columns.map((column) => fieldOf(column, columns)).join()} FROM ${rowsOf(columns)}`;
  }

  delete(): string {
    const matches = this.key.map((column) => `t.${quoted(column.name)} = ${fieldOf(column, this.key)}`);
    return `DELETE FROM ${this.name} t USING ${rowsOf(this.key)} WHERE ${matches.join(' AND ')}`;
  }
}

function rowsOf(columns: readonly Column[]): string {
  const fields = columns.map(({ name, type }) => `${quoted(name)} ${type === 'bytea' ? 'text' : type}`);
  const aliases = columns.map((_, index) => `c${index}`);
  return `ROWS FROM (json_to_recordset($1) AS (${fields.join()})) WITH ORDINALITY AS r(${aliases.join()}, place)`;
}

/** JSON has bytes as base64. */
function fieldOf(column: Column, columns: readonly Column[]): string {
  const field = `r.c${columns.indexOf(column)}`;
  return column.type === 'bytea' ? `decode(${field}, 'base64')` : field;
}
