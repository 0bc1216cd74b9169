/** A target table as the catalog describes it, and the statements that write to it. Rows travel as one JSON parameter. */
import type { ClientBase } from 'pg';

/** A type without its domains. */
export interface BaseType {
  /** As in `pg_type`, such as `int4`. */
  readonly name: string;
  /** As SQL. */
  readonly schema: string;
  /** Encodes a length or precision, or is -1. */
  readonly modifier: number;
  /** Of an array, a range and a composite type. */
  readonly item: BaseType | undefined;
  readonly bound: BaseType | undefined;
  readonly fields: ReadonlyMap<string, BaseType> | undefined;
}

export interface Column {
  readonly name: string;
  /** As SQL. */
  readonly type: string;
  readonly base: BaseType;
  /** It holds JSON, which travels as text, so that the document `null` differs from NULL. */
  readonly isDocument: boolean;
  /** Leaving it out differs from writing NULL. */
  readonly hasDefault: boolean;
  readonly isWritable: boolean;
  /** The COLLATE clause, if different texts may be equal under it. */
  readonly collation: string | null;
}

/** The settings that decide how PostgreSQL reads a value. */
export interface Session {
  readonly timeZone: string;
  readonly moneyScale: number;
}

interface Traits {
  /** Triggers, policies or rules see its changes, so an insert and a deletion do not cancel out. */
  readonly isObserved: boolean;
  /** A trigger, a rule or a policy may drop a change without an error. */
  readonly mayDrop: boolean;
  /** A policy or a view may hide rows, which then look like absent ones. */
  readonly mayHide: boolean;
  /** It is a view whose inserts a trigger carries out, so it has no unique index for ON CONFLICT. */
  readonly insertsByTrigger: boolean;
  readonly takesInserts: boolean;
  /** The user can lock its rows with a SELECT. */
  readonly isLockable: boolean;
  /** A trigger fires for `UPDATE OF` a column, even if that keeps its value. */
  readonly hasColumnTriggers: boolean;
  /** Through foreign keys, a change of one row may change another. */
  readonly cascadesToItself: boolean;
}

interface Relation extends Session {
  readonly schema: string;
  readonly relation: string;
  readonly relationId: number;
}

interface ColumnRow extends Relation, Pick<Column, 'name' | 'type' | 'hasDefault' | 'isWritable' | 'collation'> {
  readonly oid: number;
  readonly modifier: number;
}

interface TypeRow {
  readonly oid: number;
  readonly name: string;
  readonly schema: string;
  readonly modifier: number;
  readonly base: number;
  readonly item: number | null;
  readonly bound: number | null;
  readonly fields: readonly [name: string, oid: number, modifier: number][] | null;
}

/** Results of `pg_relation_is_updatable`, as bits. */
const [INSERT_EVENT, ALL_EVENTS] = [8, 28];

const DESCRIBE = `
  SELECT quote_ident(n.nspname) AS schema, quote_ident(c.relname) AS relation, c.oid AS "relationId",
    current_setting('TimeZone') AS "timeZone", scale(0::money::numeric) AS "moneyScale",
    a.attname AS name, format_type(a.atttypid, a.atttypmod) AS type, t.oid, a.atttypmod AS modifier,
    a.atthasdef OR a.attidentity <> '' OR t.typtype = 'd' OR c.relkind NOT IN ('r', 'p') AS "hasDefault",
    (SELECT format('COLLATE %s.%I', collnamespace::regnamespace, collname) FROM pg_collation
      WHERE NOT collisdeterministic AND oid IN (SELECT a.attcollation UNION SELECT u.id
        FROM pg_index, unnest(indkey::int2[], indcollation::oid[]) u(number, id)
        WHERE indrelid = c.oid AND indisunique AND indpred IS NULL AND u.number = a.attnum AND indnkeyatts = cardinality($2::name[]))
      LIMIT 1) AS collation,
    a.attgenerated = '' AND (a.attidentity <> 'a' OR a.attname = ANY ($2)) AND CASE WHEN c.relkind <> 'v' OR c.relhastriggers THEN true
      ELSE pg_relation_is_updatable(c.oid, false) <> ${ALL_EVENTS} OR pg_column_is_updatable(c.oid, a.attnum, false) END AS "isWritable"
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped JOIN pg_type t ON t.oid = a.atttypid
  WHERE c.oid = to_regclass($1) ORDER BY a.attnum`;

const COLUMN_TYPES = `
  SELECT attname AS name, format_type(atttypid, atttypmod) AS type
  FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped`;

const DESCRIBE_TYPES = `
  SELECT t.oid, typname AS name, typnamespace::regnamespace::text AS schema,
    typtypmod AS modifier, typbasetype AS base, CASE typcategory WHEN 'A' THEN typelem END AS item,
    (SELECT rngsubtype FROM pg_range r WHERE t.oid IN (rngtypid, (to_json(r) ->> 'rngmultitypid')::oid)) AS bound,
    (SELECT json_agg(json_build_array(attname, atttypid::bigint, atttypmod)) FROM pg_attribute
      WHERE attrelid = typrelid AND attnum > 0 AND NOT attisdropped) AS fields
  FROM pg_type t WHERE t.oid = ANY ($1)`;

/** The bits of `tgtype` are 1 for FOR EACH ROW, 2 for BEFORE, 4 for INSERT and 64 for INSTEAD OF. */
const DESCRIBE_TRAITS = `
  WITH RECURSIVE parts(id) AS (SELECT $1::regclass::oid UNION SELECT inhrelid FROM pg_inherits, parts WHERE inhparent = id),
    triggers AS (SELECT tgtype, tgattr FROM pg_trigger WHERE tgrelid = ANY (ARRAY(TABLE parts)) AND NOT tgisinternal AND tgenabled <> 'D'),
    cascades AS (SELECT conrelid, confrelid FROM pg_constraint WHERE confdeltype IN ('c', 'n', 'd') OR confupdtype IN ('c', 'n', 'd')),
    reached(id) AS (SELECT conrelid FROM cascades WHERE confrelid = $1::regclass UNION SELECT conrelid FROM cascades, reached WHERE confrelid = id)
  SELECT relhasrules OR row_security_active(oid) OR EXISTS (TABLE triggers) AS "isObserved",
    relhasrules OR row_security_active(oid) OR EXISTS (SELECT FROM triggers WHERE tgtype & 3 = 3) AS "mayDrop",
    relkind = 'v' OR row_security_active(oid) AND (SELECT bool_and(polpermissive) AND bool_or(polroles = '{0}' AND pg_get_expr(polqual, polrelid) = 'true')
      FROM pg_policy WHERE polrelid = $1::regclass AND polcmd IN ('r', '*')) IS NOT TRUE AS "mayHide",
    EXISTS (SELECT FROM triggers WHERE tgtype & 68 = 68) AS "insertsByTrigger",
    CASE WHEN relkind IN ('r', 'p') THEN true ELSE pg_relation_is_updatable(oid, true) & ${INSERT_EVENT} > 0 END AS "takesInserts",
    has_any_column_privilege(oid, 'UPDATE') AND (relkind <> 'v' OR NOT relhastriggers
      AND (SELECT count(*) FROM pg_rewrite WHERE ev_class = $1::regclass) = 1) AS "isLockable",
    EXISTS (SELECT FROM triggers WHERE tgattr::text <> '') AS "hasColumnTriggers",
    relkind = 'v' OR oid IN (TABLE reached) AS "cascadesToItself"
  FROM pg_class WHERE oid = $1::regclass`;

/** The planner expects 100 rows of any JSON, and would scan a table of thousands to find a single one. */
const ROW_LIMIT = 'LIMIT json_array_length($1)';

const CREATED_MEANWHILE = ['42P07', '23505', '42710'];
const INSUFFICIENT_PRIVILEGE = '42501';

export const hashOf = (sql: string): string => `hashtextextended((${sql}) COLLATE "C", 0)`;

/** Returns the text of an error that says a right is missing, and throws any other. */
export function lackedRight(error: unknown): string {
  if (Object(error).code !== INSUFFICIENT_PRIVILEGE) throw error;
  return (error as Error).message;
}

export const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;
export const hasSpellings = ({ collation, base }: Column): boolean => collation !== null || base.name === 'citext';
const namesOf = (columns: readonly Column[]): string => columns.map(({ name }) => quoted(name)).join();

/** Reads these types, and those that they are made of. */
async function readTypes(client: ClientBase, oids: readonly number[]): Promise<ReadonlyMap<number, TypeRow>> {
  const types = new Map<number, TypeRow>();
  for (let wanted: readonly (number | null)[] = oids; wanted.length > 0; ) {
    const { rows } = await client.query<TypeRow>(DESCRIBE_TYPES, [wanted]);
    for (const row of rows) types.set(row.oid, row);
    wanted = rows
      .flatMap(({ base, item, bound, fields }) => [base, item, bound, ...(fields ?? []).map(([, oid]) => oid)])
      .filter((oid) => oid && !types.has(oid));
  }
  return types;
}

function baseTypeOf(types: ReadonlyMap<number, TypeRow>, oid: number, modifier: number): BaseType {
  const { name, schema, base, item, bound, fields, modifier: own } = types.get(oid) as TypeRow;
  if (base !== 0) return baseTypeOf(types, base, own);
  return {
    ...{ name, schema, modifier },
    item: item ? baseTypeOf(types, item, modifier) : undefined,
    bound: bound ? baseTypeOf(types, bound, -1) : undefined,
    fields: fields ? new Map(fields.map(([field, ...type]) => [field, baseTypeOf(types, ...type)])) : undefined,
  };
}

/** Creates one of the connector's own tables. `IF NOT EXISTS` would need the right to do so also if it exists. */
export async function ensureTable(client: ClientBase, name: string, definition: string): Promise<void> {
  const { rows } = await client.query('SELECT to_regclass($1) AS found', [name]);
  if (rows[0].found !== null) return;
  await client.query(`CREATE TABLE ${name} ${definition}`).catch(({ code, message }) => {
    if (!CREATED_MEANWHILE.includes(code))
      throw Object.assign(new Error(`cannot create ${name}: ${message}`), { code });
  });
}

export class Table {
  /** As SQL. */
  readonly name: string;
  /** Differs once the table has been dropped and created again. */
  readonly id: number;
  readonly schema: string;
  readonly columns: ReadonlyMap<string, Column>;
  readonly writable: readonly Column[];
  readonly key: readonly Column[];
  readonly session: Session;
  readonly traits: Traits;

  static async describe(client: ClientBase, name: string, key: readonly string[]): Promise<Table> {
    const { rows } = await client.query<ColumnRow>(DESCRIBE, [name, key]);
    if (rows[0] === undefined) throw new Error(`table ${name} does not exist`);
    const types = await readTypes(
      client,
      rows.map(({ oid }) => oid),
    );
    const columns = new Map<string, Column>();
    for (const row of rows) {
      const base = baseTypeOf(types, row.oid, row.modifier);
      columns.set(row.name, { ...row, base, isDocument: /^jsonb?$/.test((base.item ?? base).name) });
    }
    for (const one of key) {
      if (!columns.has(one)) throw new Error(`table ${name} has no column ${quoted(one)}, which upsert names`);
      if (!columns.get(one)?.isWritable)
        throw new Error(`upsert names ${quoted(one)}, a generated column of ${name}, which is not writable`);
    }
    const traits: Traits = (await client.query(DESCRIBE_TRAITS, [name])).rows[0];
    if (!traits.takesInserts)
      throw new Error(`${name} takes no inserts; name a table, an updatable view, or a view with INSTEAD OF triggers`);
    return new Table(rows[0], columns, key, traits);
  }

  constructor(relation: Relation, columns: ReadonlyMap<string, Column>, key: readonly string[], traits: Traits) {
    this.traits = traits;
    this.name = `${relation.schema}.${relation.relation}`;
    this.id = relation.relationId;
    this.schema = relation.schema;
    this.columns = columns;
    this.writable = [...columns.values()].filter(({ isWritable }) => isWritable);
    this.key = key.map((name) => columns.get(name) as Column);
    this.session = relation;
  }

  /** Whether no column was added, and each still has its type. After a write, the answer holds until the commit. */
  async isCurrent(client: ClientBase): Promise<boolean> {
    const { rows } = await client.query<Pick<Column, 'name' | 'type'>>(COLUMN_TYPES, [this.name]);
    return rows.every(({ name, type }) => this.columns.get(name)?.type === type);
  }

  insert(columns: readonly Column[], rows = rowsOf(columns)): string {
    return `INSERT INTO ${this.name} (${namesOf(columns)}) OVERRIDING SYSTEM VALUE SELECT ${fieldsOf(columns, columns)} FROM ${rows}`;
  }

  write(columns: readonly Column[]): string {
    if (this.key.length === 0) return this.insert(columns);
    if (this.traits.insertsByTrigger) return this.update(columns, (rest) => this.#insertRest(columns, rest));
    const changes = this.#changes(columns, ({ name }) => `EXCLUDED.${quoted(name)}`);
    const conflict = `ON CONFLICT (${namesOf(this.key)}) ${changes ? `DO UPDATE SET ${changes}` : 'DO NOTHING'}`;
    if (columns.length === this.writable.length)
      return `${this.insert(columns, `(${this.#latest(columns)}) r`)} ${conflict}`;
    // PostgreSQL checks the constraints of a new row before it looks for a conflict, so part of a row is first an update.
    return this.update(columns, (rest) => this.#insertRest(columns, rest, conflict));
  }

  #insertRest(columns: readonly Column[], rest: string, conflict = ''): string {
    if (!this.traits.mayDrop) return `${this.insert(columns, rest)} ${conflict}`;
    // An update that was dropped is not tried as an insert, and the row count covers both.
    const isNew = `NOT EXISTS (SELECT FROM ${this.name} t WHERE ${this.#matches(columns)})`;
    return `, added AS (${this.insert(columns, `${rest} AND ${isNew}`)} ${conflict} RETURNING 1)
      SELECT FROM found UNION ALL SELECT FROM added`;
  }

  /** Like `write` or `update`, for rows with different keys and columns. `mask` has a bit for each column of each row. */
  patch(columns: readonly Column[], mask: string, inserts: boolean): string {
    const newValue = (column: Column): string =>
      `CASE get_bit((TABLE mask), (r.place::int - 1) * ${columns.length} + ${columns.indexOf(column)})
        WHEN 1 THEN ${fieldOf(column, columns)} ELSE t.${quoted(column.name)} END`;
    const update = this.update(columns, inserts ? (rest) => this.#insertRest(columns, rest) : undefined, newValue);
    return update.replace('WITH', `WITH mask AS (SELECT B'${mask}'),`);
  }

  /** Updates the rows that exist. By default, it returns a row for each of the others. */
  update(
    columns: readonly Column[],
    finish = (rest: string) => `SELECT FROM ${rest}`,
    newValue = (column: Column) => fieldOf(column, columns),
  ): string {
    const changes = this.#changes(columns, newValue);
    const found = changes
      ? `UPDATE ${this.name} t SET ${changes} FROM r WHERE ${this.#matches(columns)} RETURNING r.place`
      : `SELECT r.place FROM ${this.name} t, r WHERE ${this.#matches(columns)}`;
    return `WITH r AS (${this.#latest(columns)} ${ROW_LIMIT}), found AS (${found}) ${finish('r WHERE place NOT IN (TABLE found)')}`;
  }

  delete(): string {
    return `DELETE FROM ${this.name} t USING (SELECT * FROM ${rowsOf(this.key)} ${ROW_LIMIT}) r WHERE ${this.#matches(this.key)}`;
  }

  /** Deletes all rows, unless it is given none. */
  clear(): string {
    return `DELETE FROM ${this.name} WHERE json_array_length($1) > 0`;
  }

  /** Returns a row for each key that the table has. */
  find(fields = ''): string {
    return `SELECT ${fields} FROM ${this.name} t, (SELECT * FROM ${rowsOf(this.key)} ${ROW_LIMIT}) r WHERE ${this.#matches(this.key)}`;
  }

  /** Returns the `place` of each key that the table has, and as JSON its stored `spelling`. */
  spellings(): string {
    const fields = this.key.filter(hasSpellings).map(({ name }) => `t.${quoted(name)}`);
    return this.find(`r.place, (SELECT row_to_json(s.*)::text FROM (SELECT ${fields.join()}) s) AS spelling`);
  }

  /** Returns the `place` of each key that is neither in the table nor among the first `$2` rows. */
  absent(): string {
    const first = `min(place) OVER (PARTITION BY ${this.#keys(this.key)})`;
    return `SELECT place::int FROM (SELECT *, ${first} AS first FROM ${rowsOf(this.key)}) r
      WHERE first > $2 AND NOT EXISTS (SELECT FROM ${this.name} t WHERE ${this.#matches(this.key)})`;
  }

  /** Returns `numbers`, which has for each row the place of the first with an equal key. */
  keyNumbers(): string {
    return `SELECT json_agg(first ORDER BY place) AS numbers
      FROM (SELECT place, min(place) OVER (PARTITION BY ${this.#keys(this.key)}) AS first FROM ${rowsOf(this.key)}) r`;
  }

  /** Counts the keys whose last row is not in the table with these values. */
  countDiffering(columns: readonly Column[]): string {
    const values = columns.filter((column) => !this.key.includes(column));
    const stored = values.map(({ name }) => `t.${quoted(name)}`).join();
    return `SELECT count(*) FROM (${this.#latest(columns)} ${ROW_LIMIT}) r WHERE NOT EXISTS (SELECT FROM ${this.name} t
      WHERE ${this.#matches(columns)} AND ROW(${stored})::text = ROW(${fieldsOf(values, columns)})::text)`;
  }

  /** Returns `differs`, which says for each column whether the stored row has another value. */
  compare(columns: readonly Column[]): string {
    const tests = columns.map(
      (column) => `t.${quoted(column.name)}::text COLLATE "C" IS DISTINCT FROM ${fieldOf(column, columns)}::text`,
    );
    return `SELECT ARRAY[${tests.join()}] AS differs FROM ${this.name} t, (SELECT * FROM ${rowsOf(columns)} LIMIT 1) r WHERE ${this.#matches(columns)}`;
  }

  /** Returns any rows as JSON. */
  sample(count: number): string {
    const fields = this.writable.map(({ name }) => `${quoted(name)}::text`);
    return `SELECT row_to_json(r.*)::text AS json FROM (SELECT ${fields.join()} FROM ${this.name} LIMIT ${count}) r`;
  }

  /** Deletes any one row and inserts it again. Returns a row unless the table is empty. */
  reinsert(): string {
    const names = namesOf(this.writable);
    return `WITH old AS (DELETE FROM ${this.name} WHERE ctid = (SELECT ctid FROM ${this.name} LIMIT 1) RETURNING ${names})
      INSERT INTO ${this.name} (${names}) OVERRIDING SYSTEM VALUE TABLE old RETURNING 1`;
  }

  /** Converts the fields to the columns' types, and writes nothing. */
  convert(columns: readonly Column[]): string {
    return `SELECT ${fieldsOf(columns, columns)} FROM ${rowsOf(columns)}`;
  }

  /** Returns each row's `place`, from 1, and a `key` text that all spellings of its key share. */
  keyTexts(): string {
    return `SELECT place, ${this.keyText()} AS key FROM ${rowsOf(this.key)}`;
  }

  /** That text as a field for `find`. */
  keyText(): string {
    const texts = this.key.map((column) => {
      const field = fieldOf(column, this.key);
      if (column.collation !== null) return `hashtextextended(${field}::text ${column.collation}, 0)`;
      if (column.base.name === 'citext') return `lower(${field})`;
      if (column.base.name === 'timestamptz') return `${field} AT TIME ZONE 'UTC'`;
      return column.base.name === 'numeric'
        ? `regexp_replace(${field}::text, '[.]0*$|([.].*[1-9])0*$', E'\\\\1')`
        : `${field}::text`;
    });
    return `ROW(${texts.join()})::text`;
  }

  /** Of several rows with one key the last wins, because one statement cannot update a row twice. */
  #latest(columns: readonly Column[]): string {
    const keys = this.#keys(columns);
    return `SELECT DISTINCT ON (${keys}) * FROM ${rowsOf(columns)} ORDER BY ${keys}, r.place DESC`;
  }

  #keys(columns: readonly Column[]): string {
    return this.key.map((column) => `${fieldOf(column, columns)} ${column.collation ?? ''}`).join();
  }

  #changes(columns: readonly Column[], newValue: (column: Column) => string): string {
    // A key that has several spellings takes the latest.
    const isFixed = (column: Column): boolean => this.key.includes(column) && !hasSpellings(column);
    return columns.flatMap((column) => (isFixed(column) ? [] : `${quoted(column.name)} = ${newValue(column)}`)).join();
  }

  #matches(columns: readonly Column[]): string {
    // Outside the search path, citext would be compared as text.
    const equals = ({ base }: Column): string => (base.name === 'citext' ? `OPERATOR(${base.schema}.=)` : '=');
    return this.key
      .map(
        (column) => `t.${quoted(column.name)} ${equals(column)} ${fieldOf(column, columns)} ${column.collation ?? ''}`,
      )
      .join(' AND ');
  }
}

function rowsOf(columns: readonly Column[]): string {
  const fields = columns.map(
    ({ name, type, base, isDocument }) => `${quoted(name)} ${isDocument ? `text${base.item ? '[]' : ''}` : type}`,
  );
  const aliases = columns.map((_, index) => `c${index}`);
  return `ROWS FROM (json_to_recordset($1) AS (${fields.join()})) WITH ORDINALITY AS r(${aliases.join()}, place)`;
}

const fieldOf = (column: Column, columns: readonly Column[]): string =>
  `r.c${columns.indexOf(column)}${column.isDocument ? `::${column.type}` : ''}`;

const fieldsOf = (wanted: readonly Column[], columns: readonly Column[]): string =>
  wanted.map((column) => fieldOf(column, columns)).join();
