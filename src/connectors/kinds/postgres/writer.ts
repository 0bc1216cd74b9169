/**
 * Writes one partition to PostgreSQL exactly once. Each transaction moves the partition's row in the offsets table from
 * the offset that the writer knows to the next, so a repeated batch or a writer that has been replaced changes nothing.
 *
 * The row also has the refusals whose dead letters may not be stored yet. A successor skips the messages that are
 * written, and refuses those again. It skips them only if the row's mark shows that the log is still the same.
 */
import type { ClientBase, DatabaseError } from 'pg';
import type { ReceivedMessage } from '../../../plugins/index.ts';
import type { ConnectorRecord, PartitionWriter, SinkPartition, WriteContext } from '../../kind.ts';
import { fingerprintOf, isSameLog, type LogMark } from '../../log-mark.ts';
import type { Connections } from './connections.ts';
import { conversionOf } from './conversions.ts';
import { type RowOptions, RowReader, statementsOf, type Unit } from './rows.ts';
import { type Column, Table } from './table.ts';

/** A change of the table takes effect within this time. */
const DESCRIBE_MS = 1_000;
/** An idle writer looks this often whether the database has gone back in time. */
const VERIFY_MS = 30_000;
/** Bounds the size of the offsets row, and the time of one call. */
const REFUSALS_MAX = 100;
const REASON_CHARS_MAX = 500;
/** SQLSTATE of what a row can cause: bad data, constraints, check options, limits, and exceptions that triggers raise. */
const ROW_ERROR = /^(22|23|44|54|P0001|21000)/;
const CREATED_MEANWHILE = ['42P07', '23505', '42710'];

export interface Database extends RowOptions {
  readonly pool: Connections;
  readonly connector: string;
  readonly table: string;
  readonly upsert: readonly string[];
  readonly timeoutMs: number;
}

interface Stored {
  readonly next: number;
  readonly refused: Map<number, string>;
  readonly mark: LogMark | null;
}

class RowError extends Error {}

async function ensureOffsets(client: ClientBase, name: string): Promise<void> {
  // CREATE TABLE IF NOT EXISTS would need the right to create one also if it exists.
  const { rows } = await client.query('SELECT to_regclass($1) AS found', [name]);
  if (rows[0].found !== null) return;
  const columns = `connector text, topic text, topic_id text, partition integer, next_offset bigint NOT NULL,
    refused json NOT NULL DEFAULT '{}', last_message json, PRIMARY KEY (connector, topic, topic_id, partition)`;
  await client.query(`CREATE TABLE ${name} (${columns})`).catch((error) => {
    if (!CREATED_MEANWHILE.includes(error.code)) throw new Error(`cannot create ${name}: ${error.message}`);
  });
}

/** PostgreSQL does not say which field it could not convert, so this tries halves of the columns. */
async function findColumnAtFault(client: ClientBase, table: Table, { rows }: Unit): Promise<Column | undefined> {
  const json = `[${rows.map((row) => row.json).join()}]`;
  const fails = (columns: readonly Column[]): Promise<boolean> =>
    client.query(table.convert(columns), [json]).then(
      () => false,
      (error) => ROW_ERROR.test(error.code) || Promise.reject(error),
    );
  let columns = [...new Set(rows.flatMap(({ shape }) => shape.columns ?? table.key))];
  if (columns.length === 0 || !(await fails(columns))) return undefined;
  while (columns.length > 1) {
    const half = columns.splice(0, columns.length >> 1);
    if (await fails(half)) columns = half;
  }
  return columns[0];
}

export class PostgresWriter implements PartitionWriter {
  readonly #database: Database;
  readonly #place: readonly unknown[];
  readonly #application: string;
  readonly #offsets: string;
  #table: Table;
  #describedAt = performance.now();
  #verifiedAt = performance.now();
  /** As stored. */
  #next = 0;
  #refused = new Map<number, string>();
  /** The offset at which the present call began. The dead letters before it are stored. */
  #settled = 0;
  /** Those of the present call. */
  #messages: readonly ReceivedMessage[] = [];
  offset: number | undefined;

  static open(database: Database, partition: SinkPartition): Promise<PostgresWriter> {
    return database.pool.use(async (client) => {
      const writer = new PostgresWriter(
        database,
        partition,
        await Table.describe(client, database.table, database.upsert),
      );
      await writer.#takeOver(client, partition);
      return writer;
    });
  }

  constructor(database: Database, { topic, topicId, partition }: SinkPartition, table: Table) {
    this.#database = database;
    this.#place = [database.connector, topic, topicId, partition];
    this.#application = `callboard ${topicId}/${partition} ${database.connector}`.slice(0, 63);
    this.#offsets = `${table.schema}.callboard_offsets`;
    this.#table = table;
  }

  async write(records: readonly ConnectorRecord[], context: WriteContext): Promise<void> {
    this.#messages = context.messages;
    await this.#database.pool.use(async (client) => {
      if (performance.now() - this.#describedAt > DESCRIBE_MS) {
        this.#table = await Table.describe(client, this.#database.table, this.#database.upsert);
        this.#describedAt = performance.now();
      }
      for (const offset of this.#refused.keys()) if (offset < this.#settled) this.#refused.delete(offset);
      const fresh = records.filter(({ message }) => message.offset >= this.#next);
      const units = new RowReader(this.#table, this.#database, await conversionOf(this.#table, fresh)).unitsOf(fresh);
      const excess = units.filter(({ refusal }) => refusal !== undefined)[REFUSALS_MAX];
      if (excess !== undefined) context.stopAt(excess.message.offset);
      const wanted = excess === undefined ? units : units.slice(0, units.indexOf(excess));
      if (context.next > this.#next && !(await this.#store(client, wanted, context.next))) context.stopAt(this.#next);
    });
    for (const { message } of this.#refused.size > 0 ? records : []) {
      const reason = this.#refused.get(message.offset);
      if (reason !== undefined && message.offset < context.next) context.refuse(message, reason);
    }
    this.#messages = [];
    this.#settled = context.next;
    this.#verifiedAt = performance.now();
  }

  async idle(): Promise<void> {
    if (performance.now() - this.#verifiedAt < VERIFY_MS) return;
    const stored = await this.#database.pool.use((client) => this.#read(client));
    if (stored?.next !== this.#next) throw this.#movedError();
    this.#verifiedAt = performance.now();
  }

  get #where(): string {
    return 'WHERE connector = $1 AND topic = $2 AND topic_id = $3 AND partition = $4';
  }

  async #takeOver(client: ClientBase, partition: SinkPartition): Promise<void> {
    const { offset } = partition;
    // The transaction of a frozen predecessor would keep its locks.
    await client.query(
      `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE application_name = $1 AND usename = current_user AND datname = current_database()`,
      [this.#application],
    );
    await ensureOffsets(client, this.#offsets);
    await client.query(`INSERT INTO ${this.#offsets} VALUES ($1, $2, $3, $4, $5) ON CONFLICT DO NOTHING`, [
      ...this.#place,
      offset,
    ]);
    const stored = await this.#read(client);
    if (stored === undefined) throw this.#movedError();
    this.#next = stored.next;
    this.#refused = stored.refused;
    if (stored.next > offset) await this.#checkLog(client, partition, stored);
    this.offset = Math.min(offset, stored.next);
    this.#settled = this.offset;
  }

  /** The messages up to the stored offset will be skipped, which is wrong if the log has been lost or restored. */
  async #checkLog(client: ClientBase, opened: SinkPartition, { next, mark }: Stored): Promise<void> {
    const { topic, partition, offset, end } = opened;
    // The end is confirmed after the row was read, because a writer that has been replaced would find its successor's
    // offset beyond the end that it knows.
    const isPastEnd = next > end && next > (await opened.confirmEnd());
    if (!isPastEnd && (await isSameLog(opened, next, mark))) return;
    // Without a message in doubt, continuing neither skips nor repeats one.
    if (isPastEnd && (await opened.firstMessage(offset, end)) === undefined) {
      const { rowCount } = await client.query(
        `UPDATE ${this.#offsets} SET next_offset = $6, refused = '{}', last_message = NULL ${this.#where} AND next_offset = $5`,
        [...this.#place, next, offset],
      );
      if (rowCount !== 1) throw this.#movedError();
      this.#next = offset;
      this.#refused = new Map();
      return;
    }
    throw new Error(
      `${topic}/${partition} no longer has the messages that were written before offset ${next}, as after a restore from a backup. ` +
        `To continue at offset ${offset}, which may repeat rows, run: DELETE FROM ${this.#offsets} ` +
        `WHERE connector = '${this.#database.connector}' AND topic = '${topic}' AND partition = ${partition}`,
    );
  }

  async #read(client: ClientBase): Promise<Stored | undefined> {
    const { rows } = await client.query(
      `SELECT next_offset, refused, last_message FROM ${this.#offsets} ${this.#where}`,
      [...this.#place],
    );
    if (rows[0] === undefined) return undefined;
    const refused = Object.entries<string>(rows[0].refused).map(
      ([offset, reason]) => [Number(offset), reason] as const,
    );
    return { next: Number(rows[0].next_offset), refused: new Map(refused), mark: rows[0].last_message };
  }

  /** Halves a failing batch until the message at fault is alone. Returns false if it has stopped before `next`. */
  async #store(client: ClientBase, units: readonly Unit[], next: number): Promise<boolean> {
    const failure = await this.#transact(client, units, next).catch((error) =>
      error instanceof RowError && units.some(({ refusal }) => refusal === undefined) ? error : Promise.reject(error),
    );
    if (failure === undefined) return true;
    if (units.length === 1) return this.#store(client, [{ ...(units[0] as Unit), refusal: failure.message }], next);
    const [first, second] = [units.slice(0, units.length >> 1), units.slice(units.length >> 1)];
    if (!(await this.#store(client, first, (second[0] as Unit).message.offset))) return false;
    return this.#refused.size < 2 * REFUSALS_MAX && this.#store(client, second, next);
  }

  async #transact(client: ClientBase, units: readonly Unit[], next: number): Promise<undefined> {
    const { timeoutMs } = this.#database;
    const refused = new Map(this.#refused);
    for (const { message, refusal } of units)
      if (refusal !== undefined) refused.set(message.offset, refusal.slice(0, REASON_CHARS_MAX).toWellFormed());
    const last = this.#messages.findLast(({ offset }) => offset < next);
    const mark: LogMark | undefined = last && {
      offset: last.offset,
      fingerprint: fingerprintOf(last),
      from: this.#settled,
    };
    await client.query(
      `BEGIN; SET LOCAL application_name = ${client.escapeLiteral(this.#application)};
        SET LOCAL statement_timeout = ${timeoutMs}; SET LOCAL idle_in_transaction_session_timeout = ${timeoutMs}`,
    );
    const { rowCount } = await client.query(
      `UPDATE ${this.#offsets} SET next_offset = $6, refused = $7, last_message = coalesce($8, last_message)
        ${this.#where} AND next_offset = $5`,
      [...this.#place, this.#next, next, JSON.stringify(Object.fromEntries(refused)), mark ?? null],
    );
    if (rowCount !== 1) throw this.#movedError();
    try {
      for (const [sql, rows] of statementsOf(this.#table, units)) await client.query(sql, [rows]);
      // A deferred constraint fails here.
      await client.query('COMMIT');
    } catch (error) {
      const { code = '', message, detail, where } = error as DatabaseError;
      if (!ROW_ERROR.test(code)) throw error;
      await client.query('ROLLBACK');
      // An error with a context comes from the JSON as a whole or from a trigger.
      const isOfField = units.length === 1 && code.startsWith('22') && where === undefined;
      const column = isOfField ? await findColumnAtFault(client, this.#table, units[0] as Unit) : undefined;
      throw new RowError(
        `${column ? `column ${column.name}: ` : ''}${message}${detail === undefined ? '' : `: ${detail}`} (SQLSTATE ${code})`,
      );
    }
    this.#next = next;
    this.#refused = refused;
    return undefined;
  }

  #movedError(): Error {
    return new Error(
      `the offset in ${this.#offsets} is no longer ${this.#next}; continuing from the one that is stored`,
    );
  }
}
