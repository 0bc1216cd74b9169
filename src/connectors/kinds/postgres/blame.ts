/**
 * Decides whether a message or the database is to blame for an error. The SQLSTATE alone cannot tell: a trigger, a
 * policy or an extension's type may raise any code, for one row or for all. So an error that is not plainly about a
 * value or a constraint is the message's only if a witness, which is another row, can be written at the same time.
 * All trials are rolled back.
 */
import { randomInt } from 'node:crypto';
import type { ClientBase, DatabaseError, QueryResult } from 'pg';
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
/** The bits of `tgtype` are 2 for BEFORE and 4 for INSERT. */
const AFTER_INSERT_TRIGGERS = `SELECT FROM pg_trigger WHERE NOT tgisinternal AND tgtype & 6 = 4
  AND tgrelid IN (SELECT $1::regclass UNION SELECT inhrelid FROM pg_inherits WHERE inhparent = $1::regclass)`;

/** The last row that a connector has written on this node. */
export interface Precedent {
  row?: Row;
}

const isRaised = ({ routine }: DatabaseError): boolean => routine === 'exec_stmt_raise';

/** A trigger's RAISE or a row-level policy, as opposed to code that has failed. */
const isDeliberate = (error: DatabaseError): boolean =>
  isRaised(error)
    ? !OUTAGE.test(error.code ?? '')
    : error.routine === 'ExecWithCheckOptions' && error.where === undefined;

export function mayBeOfRow(error: unknown): error is DatabaseError {
  const { code = '', severity } = error as DatabaseError;
  return severity !== undefined && (!OUTAGE.test(code) || isRaised(error as DatabaseError));
}

const reasonOf = ({ message, detail, code }: DatabaseError): string =>
  `${message}${detail === undefined ? '' : `: ${detail}`} (SQLSTATE ${code})`;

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

  constructor(client: ClientBase, table: Table, precedent: Precedent) {
    this.#client = client;
    this.#table = table;
    this.#precedent = precedent;
  }

  /** Returns why `unit`, which has failed alone with `error`, is refused. Throws if the database may be to blame. */
  async judge(error: DatabaseError, unit: Unit, later: readonly Unit[]): Promise<Verdict> {
    // An error with a context comes from a function, or from the JSON as a whole.
    if (CONSTRAINT.test(error.code ?? '') && error.where === undefined) return { reason: reasonOf(error) };
    await this.#client.query('SAVEPOINT trial');
    const statements = runsOf(unit.rows).map((rows) => statementOf(this.#table, rows));
    // A missing right or column fails a statement also without rows.
    const general = await this.#try(statements.map(({ sql }) => ({ sql, json: '[]' })));
    if (general instanceof Error) throw general;
    for (const statement of statements) {
      const reason = await this.#findBadValue(statement);
      if (reason !== undefined) return { reason, isOfValue: true };
    }
    const others = later.flatMap(({ rows, refusal }) => (refusal === undefined ? rows : []));
    if (!(await this.#findWitness(error, unit.rows.at(-1) as Row, others)))
      throw new Error(`${reasonOf(error)}; the message becomes a dead letter once the table accepts another row`);
    // The database may have been repaired just before the witness was tried.
    const again = await this.#try(statements);
    if (again instanceof Error) return { reason: reasonOf(again) };
    throw error;
  }

  /** Returns the last result, or an error that a row may have caused. */
  async #try(
    statements: readonly { readonly sql: string; readonly json?: string }[],
  ): Promise<QueryResult | DatabaseError | undefined> {
    let result: QueryResult | undefined;
    try {
      for (const { sql, json } of statements) result = await this.#client.query(sql, json === undefined ? [] : [json]);
      await this.#client.query('SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO trial');
      return result;
    } catch (error) {
      if (!mayBeOfRow(error)) throw error;
      await this.#client.query('ROLLBACK TO trial');
      return error;
    }
  }

  async #select(statement: { readonly sql: string; readonly json?: string }): Promise<QueryResult['rows']> {
    const result = await this.#try([statement]);
    return result instanceof Error ? [] : (result?.rows ?? []);
  }

  /** PostgreSQL does not say which field it could not convert, so this tries halves of the columns. */
  async #findBadValue({ columns: all, json }: Statement): Promise<string | undefined> {
    const convert = (columns: readonly Column[]) => this.#try([{ sql: this.#table.convert(columns), json }]);
    let columns = [...all];
    const error = columns.length > 0 && (await convert(columns));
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
    const isDeletion = ({ shape }: Row): boolean => shape.action === 'delete' || shape.action === 'clear';
    const isInsert = !isDeletion(suspect) && !(await this.#exists(suspect));
    const rows = others.filter((row) => !isDeletion(row));
    const drawn =
      rows.length > WITNESSES_MAX
        ? Array.from({ length: WITNESSES_MAX }, () => rows[randomInt(rows.length)] as Row)
        : rows;
    // Writing a stored row again changes nothing, so it may bypass the broken part of an update trigger.
    const takesStored =
      isInsert ||
      isDeletion(suspect) ||
      isRaised(error) ||
      !BROKEN_CODE.test(error.code ?? '') ||
      error.where === undefined;
    const takesAny = isDeliberate(error);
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
      const trial = [...(exists ? [] : [write]), isDeletion(suspect) ? { ...write, sql: table.delete() } : write];
      return (exists || takesStored) && !((await this.#try(trial)) instanceof Error);
    };
    if (takesStored && this.#precedent.row !== undefined) drawn.unshift(this.#precedent.row);
    for (const row of drawn) if (await passes(row)) return true;
    const shape = shapeOf(table, 'write', table.writable);
    for (const { json } of takesStored ? await this.#select({ sql: table.sample(SAMPLES) }) : [])
      if (await passes({ shape, json, key: json })) return true;
    return isInsert && (await this.#select({ sql: table.reinsert() })).length > 0;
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
    if ((await this.#client.query(AFTER_INSERT_TRIGGERS, [table.name])).rowCount === 0) return true;
    return table.key.length > 0 && !((await this.#try([{ sql: table.delete(), json }, insert])) instanceof Error);
  }
}
