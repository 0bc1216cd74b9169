/**
 * Decides whether a message or the database is to blame for an error. The SQLSTATE alone cannot tell: a trigger, a
 * policy or an extension's type may raise any code, for one row or for all. So an error that is not plainly about a
 * value or a constraint is the message's only if a witness, which is another row, can be written at the same time.
 * The same goes for a timeout, whose witness must be fast. All trials are rolled back.
 */
import { randomInt } from 'node:crypto';
import type { ClientBase, DatabaseError, QueryResult } from 'pg';
import { jsonOf, membersOf } from './json-text.ts';
import { type Row, shapeOf, type Unit } from './rows.ts';
import { runsOf, type Statement, statementOf } from './statements.ts';
import type { Column, Table } from './table.ts';

/** Connections, transactions, logins, deadlocks, resources, locks, timeouts, I/O, corruption, and a used-up sequence. */
const OUTAGE = /^(08|25|28|3D|40|53|55P03|57|58|72|F0|XX00[12]|2200H)/;
/** Constraints, check options and limits. */
const CONSTRAINT = /^(21|23|44|54)/;
/** What a function raises that names a missing object, lacks a right, or is otherwise wrong in itself. */
const BROKEN_CODE = /^(0A|2F|3[89F]|42|55)/;
const UNIQUE_VIOLATION = '23505';
/** Bounds the trials for one error. Each retry draws other rows. */
const WITNESSES_MAX = 30;
const SAMPLES = 5;
/** The witness of a timeout gets this share of `timeoutMs`, so that an overloaded server has none. */
const WITNESS_SHARE = 0.2;
const WITNESS_MS_MAX = 1_000;
/** Ends the search for the witness of a timeout. */
const TIMEOUTS_MAX = 20;
/** The locks that block writes to a whole table, which a trigger or a foreign key may need. */
const TABLE_LOCKS = `SELECT relation::regclass::text AS name FROM pg_locks JOIN pg_class c ON c.oid = relation
  WHERE locktype = 'relation' AND mode ~ '^(Share|ShareRowExclusive|Exclusive|AccessExclusive)Lock$' AND relpersistence <> 't'
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database()) LIMIT 1`;
/** The bits of `tgtype` are 2 for BEFORE and 4 for INSERT. */
const AFTER_INSERT_TRIGGERS = `SELECT FROM pg_trigger WHERE NOT tgisinternal AND tgtype & 6 = 4
  AND tgrelid IN (SELECT $1::regclass UNION SELECT inhrelid FROM pg_inherits WHERE inhparent = $1::regclass)`;

/** The last row that a connector has written on this node. */
export interface Precedent {
  row?: Row;
}

const isRaised = ({ routine }: DatabaseError): boolean => routine === 'exec_stmt_raise';

/** PostgreSQL reports it with the code of a check constraint. */
const lacksPartition = ({ routine }: DatabaseError): boolean => routine === 'ExecFindPartition';

/** Of a statement or a lock. */
export const isTimeout = (error: unknown): boolean =>
  /^(57014|55P03)$/.test(Object(error).code) && !isRaised(error as DatabaseError);

/** A trigger's RAISE or a row-level policy, as opposed to code that has failed. */
const isDeliberate = (error: DatabaseError): boolean =>
  isRaised(error)
    ? !OUTAGE.test(error.code ?? '')
    : error.routine === 'ExecWithCheckOptions' && error.where === undefined;

export function mayBeOfRow(error: unknown): error is DatabaseError {
  const { code = '', severity } = error as DatabaseError;
  return severity !== undefined && (!OUTAGE.test(code) || isRaised(error as DatabaseError) || isTimeout(error));
}

const reasonOf = ({ message, detail, code }: DatabaseError): string =>
  `${message}${detail === undefined ? '' : `: ${detail}`} (SQLSTATE ${code})`;

const isDeletion = ({ shape }: Row): boolean => shape.action === 'delete' || shape.action === 'clear';

/** Gives `row` the values that `donor` has for these columns. */
function mix(table: Table, row: Row, donor: Row, names: readonly string[]): Row {
  const members = new Map([
    ...membersOf(row.json),
    ...[...membersOf(donor.json)].filter(([name]) => names.includes(name)),
  ]);
  const columns = table.writable.filter(({ name }) => members.has(name));
  return { shape: shapeOf(table, 'write', columns), json: jsonOf(members), key: row.key };
}

interface Trial {
  readonly sql: string;
  readonly json?: string;
}

export interface Verdict {
  readonly reason: string;
  /** A value does not have its column's type. */
  readonly isOfValue?: boolean;
}

/** Runs within a transaction, which the caller rolls back. */
export class Blame {
  readonly #client: ClientBase;
  readonly #table: Table;
  readonly #precedent: Precedent;
  readonly #timeoutMs: number;
  /** Set during the search for the witness of a timeout. */
  #witnessMs: number | undefined;
  #timeouts = 0;

  constructor(client: ClientBase, table: Table, { precedent, timeoutMs }: { precedent: Precedent; timeoutMs: number }) {
    this.#timeoutMs = timeoutMs;
    this.#client = client;
    this.#table = table;
    this.#precedent = precedent;
  }

  /** Returns why `unit`, which has failed alone with `error`, is refused. Throws if the database may be to blame. */
  async judge(error: DatabaseError, unit: Unit, later: readonly Unit[]): Promise<Verdict> {
    // An error with a context comes from a function, or from the JSON as a whole.
    if (CONSTRAINT.test(error.code ?? '') && error.where === undefined && !lacksPartition(error))
      return { reason: reasonOf(error) };
    await this.#client.query('SAVEPOINT trial');
    const statements = runsOf(unit.rows).map((rows) => statementOf(this.#table, rows));
    if (isTimeout(error)) await this.#checkTableLocks(error);
    // A missing right or column fails a statement also without rows.
    const general = await this.#try(statements.map(({ sql }) => ({ sql, json: '[]' })));
    if (general instanceof Error) throw general;
    for (const statement of statements) {
      const reason = await this.#findBadValue(statement);
      if (reason !== undefined) return { reason, isOfValue: true };
    }
    const others = later.flatMap(({ rows, refusal }) => (refusal === undefined ? rows : []));
    await this.#requireWitness(error, unit, others);
    // The database may have been repaired just before the witness was tried.
    const again = await this.#try(statements);
    if (!(again instanceof Error) || isTimeout(again) !== isTimeout(error)) throw error;
    if (!isTimeout(again)) return { reason: reasonOf(again) };
    // An outage may have begun just after it.
    await this.#checkTableLocks(error);
    await this.#requireWitness(error, unit, others);
    return {
      reason: `${reasonOf(again)}, twice, although the table accepts other rows${again.where ? `: ${again.where}` : ''}`,
    };
  }

  async #checkTableLocks(error: DatabaseError): Promise<void> {
    const [locked] = (await this.#client.query(TABLE_LOCKS)).rows;
    if (locked !== undefined) throw new Error(`${reasonOf(error)}; ${locked.name} is locked`);
  }

  async #requireWitness(error: DatabaseError, { rows }: Unit, others: readonly Row[]): Promise<void> {
    this.#timeouts = 0;
    if (isTimeout(error)) this.#witnessMs = Math.min(WITNESS_MS_MAX, Math.ceil(WITNESS_SHARE * this.#timeoutMs));
    if (!(await this.#findWitness(error, await this.#findSuspect(rows), others)))
      throw new Error(`${reasonOf(error)}; the message becomes a dead letter once the table accepts another row`);
    this.#witnessMs = undefined;
  }

  /** Returns the first of a message's rows that fails. */
  async #findSuspect(rows: readonly Row[]): Promise<Row> {
    let [good, bad] = [0, rows.length];
    while (bad - good > 1) {
      const count = (good + bad) >> 1;
      const statements = runsOf(rows.slice(0, count)).map((run) => statementOf(this.#table, run));
      if ((await this.#try(statements)) instanceof Error) bad = count;
      else good = count;
    }
    return rows[good] as Row;
  }

  /** Returns the last result, or an error that a row may have caused. */
  async #try(statements: readonly Trial[]): Promise<QueryResult | DatabaseError | undefined> {
    let result: QueryResult | undefined;
    try {
      if (this.#witnessMs !== undefined) await this.#client.query(`SET LOCAL statement_timeout = ${this.#witnessMs}`);
      for (const { sql, json } of statements) result = await this.#client.query(sql, json === undefined ? [] : [json]);
      await this.#client.query('SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO trial');
      return result;
    } catch (error) {
      if (!mayBeOfRow(error) || (isTimeout(error) && ++this.#timeouts > TIMEOUTS_MAX)) throw error;
      await this.#client.query('ROLLBACK TO trial');
      return error;
    }
  }

  async #select(statement: Trial): Promise<QueryResult['rows']> {
    const result = await this.#try([statement]);
    if (isTimeout(result)) throw result;
    return result instanceof Error ? [] : (result?.rows ?? []);
  }

  /** PostgreSQL does not say which field it could not convert, so this tries halves of the columns. */
  async #findBadValue({ columns: all, json }: Statement): Promise<string | undefined> {
    const convert = (columns: readonly Column[]) => this.#try([{ sql: this.#table.convert(columns), json }]);
    let columns = [...all];
    const error = columns.length > 0 && (await convert(columns));
    if (isTimeout(error)) return undefined;
    // The function of a domain's check may be broken, like a trigger.
    if (!(error instanceof Error) || (error.where !== undefined && BROKEN_CODE.test(error.code ?? '')))
      return undefined;
    while (columns.length > 1) {
      const half = columns.splice(0, columns.length >> 1);
      if ((await convert(half)) instanceof Error) columns = half;
    }
    return `${error.where === undefined ? `column ${columns[0]?.name}: ` : ''}${reasonOf(error)}`;
  }

  async #exists({ key }: Row): Promise<boolean> {
    return this.#table.key.length > 0 && (await this.#select({ sql: this.#table.find(), json: `[${key}]` })).length > 0;
  }

  /**
   * Inserts, updates and deletions have their own triggers and policies, so a witness does what the suspect does.
   * A table may forbid a whole operation on purpose, though, and then any insert or update is a witness.
   */
  async #findWitness(error: DatabaseError, suspect: Row, others: readonly Row[]): Promise<boolean> {
    const table = this.#table;
    const isInsert = !isDeletion(suspect) && !(await this.#exists(suspect));
    if (isInsert && lacksPartition(error)) return this.#insertsLaterRow(others);
    const takesAny = isDeliberate(error);
    const changed = isInsert || isDeletion(suspect) || takesAny ? [] : await this.#changesToRepeat(error, suspect);
    // The later versions of a locked row would only use up the trials.
    const rows = others.filter(
      (row) => !isDeletion(row) && !(isTimeout(error) && table.key.length > 0 && row.key === suspect.key),
    );
    const drawn =
      rows.length > WITNESSES_MAX
        ? Array.from({ length: WITNESSES_MAX }, () => rows[randomInt(rows.length)] as Row)
        : rows;
    const passes = async (row: Row): Promise<boolean> => {
      // The precedent may be older than the table's description.
      const columns = table.writable.filter(({ name }) => row.shape.columns.some((column) => column.name === name));
      const write = { sql: table.write(columns), json: `[${row.json}]` };
      if ((isInsert || takesAny) && (await this.#canInsert(columns, write.json))) return true;
      if (isInsert && !takesAny) return false;
      const exists = await this.#exists(row);
      const isUpdate = exists && columns.length > table.key.length;
      if (takesAny && isUpdate && (await this.#changesRow(write))) return true;
      if (isInsert) return false;
      // A new row proves nothing while a bulk update has locked all the stored ones.
      if (!exists && this.#timeouts >= SAMPLES) return false;
      const setup = exists ? [] : [write];
      if (changed.length === 0)
        return !(
          (await this.#try([...setup, isDeletion(suspect) ? { ...write, sql: table.delete() } : write])) instanceof
          Error
        );
      return (
        (exists && (await this.#canUpdate(mix(table, row, row, []), suspect, changed))) ||
        (await this.#canUpdate(mix(table, suspect, row, changed), suspect, changed)) ||
        (!isTimeout(error) && this.#canUpdate(mix(table, row, suspect, changed), suspect, changed, setup))
      );
    };
    if (this.#precedent.row !== undefined) drawn.unshift(this.#precedent.row);
    const shape = shapeOf(table, 'write', table.writable);
    const stored = (await this.#select({ sql: table.sample(SAMPLES) })).map(({ json }) => ({ shape, json, key: json }));
    for (const row of isTimeout(error) && !isInsert ? [...stored, ...drawn] : [...drawn, ...stored])
      if (await passes(row)) return true;
    return isInsert && (await this.#select({ sql: table.reinsert() })).length > 0;
  }

  /** Stored rows have their partitions also while next month's is missing, so only a later, new row is a witness. */
  async #insertsLaterRow(others: readonly Row[]): Promise<boolean> {
    for (const { shape, json } of others.filter((row) => !isDeletion(row)).slice(-WITNESSES_MAX))
      if (await this.#changesRow({ sql: this.#table.insert(shape.columns), json: `[${json}]` })) return true;
    return false;
  }

  /**
   * An update that changes nothing may bypass the broken part of a trigger. Returns the columns that the failed update
   * changes, or none if any update is a witness. Throws if the error says that the trigger itself is broken.
   */
  async #changesToRepeat(error: DatabaseError, suspect: Row): Promise<string[]> {
    if (isTimeout(error)) {
      const lock = { sql: `${this.#table.find()} FOR NO KEY UPDATE OF t NOWAIT`, json: `[${suspect.key}]` };
      if (isTimeout(await this.#try([lock]))) return [];
    } else if (!isRaised(error) && error.where !== undefined && BROKEN_CODE.test(error.code ?? ''))
      throw new Error(`${reasonOf(error)}: ${error.where}`);
    return this.#changesOf(suspect, []);
  }

  async #changesOf({ shape: { columns }, json }: Row, setup: readonly Trial[]): Promise<string[]> {
    const result = await this.#try([...setup, { sql: this.#table.compare(columns), json: `[${json}]` }]);
    if (isTimeout(result)) throw result;
    const differs = result instanceof Error ? [] : result?.rows[0]?.differs;
    return columns.flatMap((column, index) =>
      differs?.[index] && !this.#table.key.includes(column) ? column.name : [],
    );
  }

  /** Whether `row` changes a column that the suspect changes, and passes the same `UPDATE OF` triggers. */
  async #canUpdate(row: Row, suspect: Row, changed: readonly string[], setup: readonly Trial[] = []): Promise<boolean> {
    const hasColumns = suspect.shape.columns.every((column) => row.shape.columns.includes(column));
    if (!hasColumns || !(await this.#changesOf(row, setup)).some((name) => changed.includes(name))) return false;
    return !((await this.#try([...setup, statementOf(this.#table, [row])])) instanceof Error);
  }

  async #changesRow(write: Pick<Statement, 'sql' | 'json'>): Promise<boolean> {
    const result = await this.#try([write]);
    return !(result instanceof Error) && !(this.#table.traits.mayDrop && result?.rowCount === 0);
  }

  async #canInsert(columns: readonly Column[], json: string): Promise<boolean> {
    const table = this.#table;
    const insert = { sql: table.insert(columns), json };
    const result = await this.#try([insert]);
    if (!(result instanceof Error)) return true;
    if (result.code !== UNIQUE_VIOLATION || result.where !== undefined) return false;
    // A row that reaches the unique index has passed the policies, and the triggers that run before it.
    // A timeout may also come from a foreign key, which is checked later.
    if (this.#witnessMs === undefined && (await this.#client.query(AFTER_INSERT_TRIGGERS, [table.name])).rowCount === 0)
      return true;
    return table.key.length > 0 && !((await this.#try([{ sql: table.delete(), json }, insert])) instanceof Error);
  }
}
