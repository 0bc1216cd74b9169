/**
 * The statements on an outbox's tables. Each is a transaction of its own, so a frozen node holds no lock
 * that its successor needs. Behind a pooler, or if the default isolation level is not READ COMMITTED, it may
 * hold one until the timeout.
 */
import { randomUUID } from 'node:crypto';
import type { ClientBase, QueryResult, QueryResultRow } from 'pg';
import { OUTBOX_ROW_BYTES_MAX, type OutboxTables } from '../../../model/components/outbox.ts';
import { MIB } from '../../../model/limits.ts';
import type { Connections } from '../postgres/connections.ts';

const ROUND_ROWS_MAX = 4_000;
const ROUND_BYTES_MAX = 2 * MIB;
const TAKEOVER_SECONDS = 30;
const [DIVISION_BY_ZERO, UNDEFINED_TABLE, UNDEFINED_COLUMN] = ['22012', '42P01', '42703'];
export const [ID_MIN, ID_MAX] = [-(2n ** 63n), 2n ** 63n - 1n];
const UUID_MIN = '0'.repeat(32);

/** The statistics of a queue are always out of date, so the planner is left no choice but the indexes. */
const BY_INDEX = ['enable_seqscan', 'enable_bitmapscan', 'enable_sort', 'jit']
  .map((setting) => `SET LOCAL ${setting} = off;`)
  .join('');
/** A batch must not be sent while a crash of PostgreSQL could still bring its rows back. */
const DURABLY = `set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true)`;
const TEXTS = ['topic', 'headers', 'job', 'job_id', 'backoff'] as const;
const SIZE = [...TEXTS.map((column) => `${column}::text`), 'key', 'value', 'key_bytes', 'value_bytes']
  .map((column) => `coalesce(octet_length(${column}), 0)::bigint`)
  .join(' + ');

/** Valid topic names need no escaping. */
const arrayOf = (topics: readonly string[]): string => `ARRAY[${topics.map((topic) => `'${topic}'`)}]::text[]`;

/** The texts are base64, and null in a row that is too large. */
export interface Row extends Readonly<Record<(typeof TEXTS)[number] | 'key' | 'value', string | null>> {
  readonly id: string;
  /** Changes when the row is updated or replaced. */
  readonly version: string;
  readonly size: number;
  readonly time: number | null;
  /** `run_at` in Unix ms, and how far away it is by the database's clock. */
  readonly due: number | null;
  readonly delay: number | null;
  readonly priority: number | null;
  readonly attempts: number | null;
}

/** A record batch that has replaced some rows. */
export interface Batch {
  readonly id: string;
  readonly topic: string;
  readonly partition: number;
  readonly rowCount: number;
  readonly records: Buffer;
}

export interface Round {
  readonly removed: Row[];
  /** The rows that stay in the table, and their errors. */
  readonly setAside: Map<Row, string>;
  readonly batches: Batch[];
}

/** Of the rows that `snapshot` sees, none below `id` is left to read. */
export interface Cursor {
  readonly id: bigint;
  readonly snapshot: string;
}

export class Tables {
  readonly #pool: Connections;
  readonly #names: OutboxTables;
  readonly #token = randomUUID();
  #encoding = 'UTF8';
  readonly #timeoutMs: number | undefined;

  /** @param timeoutMs is set for each transaction together with READ COMMITTED, for connections that lack either. */
  constructor(pool: Connections, names: OutboxTables, timeoutMs?: number) {
    this.#timeoutMs = timeoutMs;
    this.#pool = pool;
    this.#names = names;
  }

  /** Fences the previous owner. The connector of another cluster is replaced only once it has fallen silent. */
  async claim(cluster: string, connector: string, mayTakeOver: boolean): Promise<void> {
    const { owner, rows } = this.#names;
    const [claimed] = await this.#query(
      `INSERT INTO ${owner} AS o (cluster, connector, token) VALUES ($1, $2, $3)
       ON CONFLICT (one) DO UPDATE SET cluster = $1, token = $3, seen_at = now()
       WHERE o.connector = $2 AND (o.cluster = $1
         OR $4 AND greatest(o.seen_at, pg_postmaster_start_time()) < now() - interval '${TAKEOVER_SECONDS} s')
       RETURNING getdatabaseencoding() AS encoding`,
      [cluster, connector, this.#token, mayTakeOver],
    );
    // Such a database may hold any bytes, and converting them would fail the whole query.
    if (claimed?.encoding === 'SQL_ASCII') this.#encoding = 'SQL_ASCII';
    if (claimed !== undefined) return;
    const [other] = await this.#query(`SELECT cluster, connector FROM ${owner}`);
    throw new Error(
      `${rows} belongs to connector ${other?.connector} of cluster ${other?.cluster}; if that is gone, run DELETE FROM ${owner}`,
    );
  }

  /** @throws if another node has claimed the outbox. */
  async confirmClaim(renews: boolean): Promise<void> {
    const { owner, rows } = this.#names;
    const found = await this.#query(
      renews
        ? `UPDATE ${owner} SET seen_at = now() WHERE token = $1 RETURNING 1`
        : `SELECT 1 FROM ${owner} WHERE token = $1`,
      [this.#token],
    );
    if (found.length === 0) throw new Error(`${rows} was claimed by another node, or created again`);
  }

  /** It changes whenever a transaction that has written ends. */
  async snapshot(): Promise<string> {
    return (await this.#query('SELECT pg_current_snapshot()::text AS snapshot'))[0]?.snapshot;
  }

  /**
   * Reads the committed rows with the lowest ids. The scan starts at the cursor, or at the first row of the transactions
   * that have ended since. Starting at the lowest id would pass all deleted rows, which an open transaction keeps from VACUUM.
   * @param held valid topic names, whose rows are left out.
   */
  async read({ id, snapshot }: Cursor, held: readonly string[]): Promise<{ rows: Row[]; next: Cursor }> {
    const { rows: table } = this.#names;
    const bytes = (column: string): string => `convert_to(${column}::text, '${this.#encoding}')`;
    const content = [
      ...TEXTS.map((column) => [column, bytes(column)]),
      ...['key', 'value'].map((column) => [column, `coalesce(${column}_bytes, ${bytes(column)})`]),
    ].map(
      ([name, value]) => `CASE WHEN size <= ${OUTBOX_ROW_BYTES_MAX} THEN encode(${value}, 'base64') END AS ${name}`,
    );
    const [, [now] = [], found = []] = (
      await this.#queryAll(`BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; ${BY_INDEX}
        SELECT pg_current_snapshot()::text AS snapshot;
        SELECT id, version, size::float8, ${content}, priority, attempts,
          floor(1000 * extract(epoch FROM message_time))::float8 AS time,
          ceil(1000 * date_part('epoch', run_at)) AS due,
          ceil(1000 * (date_part('epoch', run_at) - date_part('epoch', now()))) AS delay
        FROM (
          SELECT *, xmin AS version, ${SIZE} AS size, sum(${SIZE}) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS total
          FROM ${table}
          WHERE error IS NULL AND topic <> ALL (${arrayOf(held)}) AND id >= least('${id}',
            (SELECT min(id + 0) FROM ${table}
              WHERE tx >= pg_snapshot_xmax('${snapshot}') AND tx < pg_snapshot_xmax(pg_current_snapshot())),
            (SELECT min(id + 0) FROM ${table} WHERE tx = ANY (ARRAY(
              SELECT x FROM pg_snapshot_xip('${snapshot}') x WHERE pg_visible_in_snapshot(x, pg_current_snapshot())))))
          ORDER BY id LIMIT ${ROUND_ROWS_MAX}
        ) head WHERE total - size < ${ROUND_BYTES_MAX} ORDER BY id;
        COMMIT`)
    ).slice(-4);
    const rows = found as Row[];
    const isFull = rows.length === ROUND_ROWS_MAX || rows.reduce((sum, { size }) => sum + size, 0) >= ROUND_BYTES_MAX;
    return { rows, next: { id: isFull ? BigInt((rows.at(-1) as Row).id) : ID_MAX, snapshot: now?.snapshot } };
  }

  /** Replaces the rows with their batches. Returns false, and changes nothing, if a row has changed since it was read. */
  async stage({ removed, setAside, batches }: Round): Promise<boolean> {
    const { rows, owner, batches: table } = this.#names;
    const idsOf = (all: readonly Row[]): string => `{${all.map(({ id }) => id)}}`;
    const kept = [...setAside.keys()];
    const versions = [...removed, ...kept].reduce((sum, { version }) => sum + Number(version), 0);
    let end = 1;
    const topicPartitions = batches.map(({ records: { length }, ...batch }) => {
      end += length;
      return { ...batch, start: end - length, length };
    });
    // The division is the only way for plain SQL to roll its statement back.
    const statement = `WITH
      owned AS (SELECT ${DURABLY} FROM ${owner} WHERE token = $1 FOR SHARE),
      removed AS (DELETE FROM ${rows} WHERE id = ANY ($2) AND EXISTS (TABLE owned) RETURNING xmin AS version),
      kept AS (SELECT id, xmin AS version FROM ${rows} WHERE id = ANY ($3) AND EXISTS (TABLE owned) FOR UPDATE),
      marked AS (UPDATE ${rows} SET error = ($4::text[])[array_position($3, id)] WHERE id = ANY (ARRAY(SELECT id FROM kept))),
      staged AS (
        INSERT INTO ${table} (id, topic, partition, row_count, records)
        SELECT id, topic, partition, "rowCount", substr($6::bytea, start, length)
        FROM json_to_recordset($5) AS b (id uuid, topic text, partition int, "rowCount" int, start int, length int))
      SELECT 1 / (coalesce(sum(version::text::bigint), 0) = $7)::int FROM (TABLE removed UNION ALL SELECT version FROM kept) v`;
    const errors = [...setAside.values()].map(asAscii);
    const records = Buffer.concat(batches.map((batch) => batch.records));
    try {
      await this.#query(statement, [
        this.#token,
        idsOf(removed),
        idsOf(kept),
        errors,
        JSON.stringify(topicPartitions),
        records,
        versions,
      ]);
      return true;
    } catch (error) {
      if (Object(error).code !== DIVISION_BY_ZERO) throw error;
      await this.confirmClaim(false);
      return false;
    }
  }

  async stagedTopics(): Promise<string[]> {
    return (await this.#query(`SELECT DISTINCT topic FROM ${this.#names.batches}`)).map(({ topic }) => topic);
  }

  async firstBatch(topic: string): Promise<Batch | undefined> {
    const [batch] = await this.#query(
      `SELECT id, topic, partition, row_count AS "rowCount", records FROM ${this.#names.batches}
       WHERE topic = $1 ORDER BY serial LIMIT 1`,
      [topic],
    );
    return batch as Batch | undefined;
  }

  /** Does nothing if another node has been first. */
  async replaceRecords(batch: Batch, records: Buffer): Promise<void> {
    await this.#query(
      `UPDATE ${this.#names.batches} SET records = $3 WHERE id = $1 AND records = $2 RETURNING ${DURABLY}`,
      [batch.id, batch.records, records],
    );
  }

  /** Returns the ids that were still there. A batch that a crash brings back is recognized, so this does not wait for the disk. */
  async removeBatches(ids: readonly string[]): Promise<Set<string>> {
    const removed = await this.#query(
      `DELETE FROM ${this.#names.batches} WHERE id = ANY ($1) RETURNING id, set_config('synchronous_commit', 'off', true)`,
      [ids],
    );
    return new Set(removed.map(({ id }) => id));
  }

  /**
   * Counts the undelivered rows, and finds the lowest id that is ready. The tables keep the pages of their largest
   * backlog, so the conditions on `id`, which all rows meet, make the scans use the primary keys.
   */
  async survey(held: readonly string[]): Promise<{ backlog: number; first: bigint }> {
    const { rows, batches } = this.#names;
    const [found] = await this.#query(
      `${BY_INDEX}
       SELECT count(*) + (SELECT coalesce(sum(row_count), 0) FROM ${batches} WHERE id >= '${UUID_MIN}') AS backlog,
         min(id) FILTER (WHERE topic <> ALL (${arrayOf(held)})) AS first
       FROM ${rows} WHERE id >= '${ID_MIN}' AND error IS NULL`,
    );
    return { backlog: Number(found?.backlog), first: BigInt(found?.first ?? ID_MAX) };
  }

  async #query(text: string, values?: unknown[]): Promise<QueryResultRow[]> {
    return (await this.#queryAll(text, values)).at(-1) ?? [];
  }

  async #run(client: ClientBase, text: string, values?: unknown[]): Promise<QueryResult> {
    const ms = this.#timeoutMs;
    if (ms === undefined) return client.query(text, values);
    const settings = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
      SET LOCAL statement_timeout = ${ms}; SET LOCAL idle_in_transaction_session_timeout = ${ms}`;
    if (values === undefined) return client.query(`${settings}; ${text}`);
    await client.query(`BEGIN; ${settings}`);
    const result = await client.query(text, values);
    await client.query('COMMIT');
    return result;
  }

  async #queryAll(text: string, values?: unknown[]): Promise<QueryResultRow[][]> {
    try {
      const results: QueryResult | QueryResult[] = await this.#pool.use((client) => this.#run(client, text, values));
      return [results].flat().map(({ rows }) => rows);
    } catch (error) {
      if (![UNDEFINED_TABLE, UNDEFINED_COLUMN].includes(Object(error).code)) throw error;
      throw new Error(`${(error as Error).message}; "callboard connector outbox-sql" prints the tables' definition`);
    }
  }
}

/** The database's encoding may lack a character of the error, and none has NUL. */
const asAscii = (text: string): string =>
  text.replace(/[^ -~]/g, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
