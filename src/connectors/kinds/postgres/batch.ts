/** Applies the rows of one transaction to the table, and finds those that a trigger or a policy has silently dropped. */
import type { ClientBase } from 'pg';
import { Refusal } from '../../kind.ts';
import type { Row, Unit } from './rows.ts';
import {
  allChangesOf,
  arrayOf,
  columnsOf,
  isUniform,
  type Keys,
  netChangesOf,
  runsOf,
  statementOf,
} from './statements.ts';
import type { Table } from './table.ts';

/** Regrouping takes up to this many statements itself. */
const RUNS_MAX = 4;
const NO_ROW =
  'the event lacks a large value that has not changed, and the table has no row with it; REPLICA IDENTITY FULL makes Debezium send it';
/** Rises with each row that the transaction inserts into a table or one that inherits from it. */
const INSERTS = `WITH RECURSIVE parts(id) AS (SELECT $1::regclass::oid UNION SELECT inhrelid FROM pg_inherits, parts WHERE inhparent = id)
  SELECT sum(pg_stat_get_xact_tuples_inserted(id)) AS count FROM parts`;

export class Batch {
  readonly #client: ClientBase;
  readonly #table: Table;
  readonly #units: readonly Unit[];
  readonly #rows: Row[] = [];

  constructor(client: ClientBase, table: Table, units: readonly Unit[]) {
    this.#client = client;
    this.#table = table;
    this.#units = units;
    for (const { rows, refusal } of units) if (refusal === undefined) for (const row of rows) this.#rows.push(row);
  }

  /** Returns as many units as the table is known to have dropped. PostgreSQL does not tell which ones they were. */
  async apply(): Promise<Unit[]> {
    const { key, traits } = this.#table;
    const runs = runsOf(this.#rows);
    const writesEach = this.#units.some(({ overlays }) => overlays);
    if (!traits.mayDrop && !writesEach && (key.length === 0 || runs.length <= RUNS_MAX)) {
      for (const run of runs) await this.#write(run);
      return [];
    }
    if (key.length === 0) return this.#writeCounting(runs);
    const keys = await this.#numberKeys();
    // A truncate has no key, and nothing may pass it.
    const parts = traits.cascadesToItself || keys.size < this.#rows.length ? runs : [this.#rows];
    if (!writesEach) {
      if (traits.mayDrop) await this.#client.query('SAVEPOINT batch');
      if (await this.#writeNetChanges(parts, keys)) return [];
      // A version that was dropped must not take the place of the one before it.
      await this.#client.query('ROLLBACK TO batch');
    }
    return this.#writeCounting(parts.flatMap((part) => allChangesOf(part, keys)));
  }

  async #numberKeys(): Promise<Keys> {
    const keyed = this.#rows.filter(({ shape }) => shape.action !== 'clear');
    const { rows } = await this.#client.query(this.#table.keyNumbers(), [`[${keyed.map(({ key }) => key).join()}]`]);
    return new Map(keyed.map((row, index) => [row, rows[0].numbers[index]]));
  }

  /** Returns false as soon as a row may have been dropped. */
  async #writeNetChanges(parts: readonly Row[][], keys: Keys): Promise<boolean> {
    for (const part of parts) {
      const { groups, replaced } = netChangesOf(this.#table, part, keys);
      // A value of the wrong type makes a dead letter, whatever follows it.
      for (const rows of replaced)
        if (rows[0]?.shape.action !== 'clear')
          await this.#count(`SELECT count(v.*) FROM (${this.#table.convert(columnsOf(rows))}) v`, arrayOf(rows));
      for (const rows of groups) if ((await this.#write(rows)) > 0) return false;
    }
    return true;
  }

  async #writeCounting(groups: readonly Row[][]): Promise<Unit[]> {
    const dropped = new Set<Row>();
    /** It makes no difference to the counts which of these rows were dropped. */
    const alike = new Set(
      this.#units.flatMap(({ record, rows }) => (rows.length === 1 && !record.isRetraction ? rows : [])),
    );
    const write = async (rows: readonly Row[]): Promise<void> => {
      const maySplit = rows.length > 1 && !rows.every((row) => alike.has(row));
      if (maySplit) await this.#client.query('SAVEPOINT part');
      const missing = await this.#write(rows);
      const splits = maySplit && missing > 0 && missing < rows.length;
      if (maySplit) await this.#client.query(`${splits ? 'ROLLBACK TO part;' : ''} RELEASE part`);
      if (splits) for (const half of [rows.slice(0, rows.length >> 1), rows.slice(rows.length >> 1)]) await write(half);
      else for (const row of rows.slice(0, missing)) dropped.add(row);
    };
    for (const rows of groups) await write(rows);
    return this.#units.filter(({ rows }) => rows.length > 0 && rows.every((row) => dropped.has(row)));
  }

  /** Counts the changes that the table lacks afterwards. */
  async #write(rows: readonly Row[]): Promise<number> {
    const table = this.#table;
    const { action, columns, sql, json } = statementOf(table, rows);
    const countFound = (): Promise<number> => this.#count(`SELECT count(*) FROM (${table.find()}) f`, json);
    const before = table.traits.mayDrop && table.key.length === 0 ? await this.#count(INSERTS, table.name) : 0;
    const rowCount = (await this.#client.query(sql, [json])).rowCount ?? 0;
    if (action === 'update' && rowCount > 0 && (!table.traits.mayDrop || (await countFound()) < rows.length))
      throw new Refusal(NO_ROW);
    if (!table.traits.mayDrop) return 0;
    if (action === 'clear') return rows.length * (await this.#count(`SELECT count(*) FROM (${table.sample(1)}) s`));
    const missing = action === 'update' ? rowCount : rows.length - rowCount;
    if (missing <= 0) return 0;
    if (action === 'delete') return table.traits.mayHide ? missing : Math.min(missing, await countFound());
    // A trigger may have routed the rows to child tables.
    if (table.key.length === 0)
      return Math.max(0, Math.min(missing, rows.length + before - (await this.#count(INSERTS, table.name))));
    return isUniform(rows) ? Math.min(missing, await this.#count(table.countDiffering(columns), json)) : missing;
  }

  async #count(sql: string, ...values: string[]): Promise<number> {
    return Number((await this.#client.query(sql, values)).rows[0].count);
  }
}
