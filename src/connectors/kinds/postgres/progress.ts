/**
 * A partition's row in `callboard_offsets`. Each transaction moves it from the offset that the writer knows to the
 * next, so a repeated batch or a writer that has been replaced changes nothing.
 *
 * The row also has the refusals whose dead letters may not be stored yet. A successor skips the messages that are
 * written, and refuses those again. It skips them only if the row's mark shows that the log is still the same, that no
 * operator has set the group's offset since, and that the table has not been replaced by an empty one.
 *
 * A further row for each topic has its number of partitions. It shows whether a partition's row is missing because the
 * database has gone back to before the partition was added.
 */
import type { ClientBase } from 'pg';
import type { SinkPartition } from '../../kind.ts';
import { compareLog, hasMarkedMessage, type LogMark } from '../../log-mark.ts';
import { ensureTable, lackedRight, type Table } from './table.ts';

/** In microseconds of the database's clock: see versions.ts. A writer that notes no versions leaves out the last two. */
export interface Stamps {
  /** The highest stamp that the partition has used. */
  readonly stamp?: number;
  /** Since when it notes the version of each row that it writes. */
  readonly notedSince?: number;
  /** Whether it has written rows before that. */
  readonly hasGap?: boolean;
}

export const NOW_MICROS = '(extract(epoch FROM clock_timestamp()) * 1e6)::bigint';

/** Where the rows went, and after which of the operator's resets. */
interface Origin {
  readonly table?: string;
  readonly tableId?: number;
  readonly resetAt?: number | undefined;
  /** The table that had the rows has been replaced by an empty one. */
  readonly isGone?: boolean;
  /** The messages from this offset on were gone, and none has been written since. An undo may bring them back. */
  readonly skippedFrom?: number;
}

interface LoadOptions {
  readonly notesVersions: boolean;
  readonly partitions: number;
  /** A database that knows nothing of the topic has gone back to before its first write. */
  readonly restartsIfUnknown: boolean;
}

export interface Position {
  readonly next: number;
  readonly refused: ReadonlyMap<number, string>;
  readonly mark: (LogMark & Stamps & Origin) | null;
}

const COLUMNS = `(connector text, topic text, topic_id text, partition integer, next_offset bigint NOT NULL,
  refused json NOT NULL DEFAULT '{}', last_message json, PRIMARY KEY (connector, topic, topic_id, partition))`;
const WHERE = 'WHERE connector = $1 AND topic = $2 AND partition = $4';

export class Progress {
  readonly #name: string;
  readonly #connector: string;
  readonly #partition: SinkPartition;
  readonly #place: unknown[];
  /** As committed. */
  position: Position = { next: 0, refused: new Map(), mark: null };

  constructor(schema: string, connector: string, partition: SinkPartition) {
    this.#name = `${schema}.callboard_offsets`;
    this.#connector = connector;
    this.#partition = partition;
    this.#place = [connector, partition.topic, partition.topicId, partition.partition];
  }

  /** `isNew` tells that the partition had no row. */
  async load(client: ClientBase, table: Table, options: LoadOptions): Promise<{ isNew: boolean }> {
    const { notesVersions } = options;
    const { offset, begin } = this.#partition;
    await ensureTable(client, this.#name, COLUMNS);
    // This covers all partitions, because some may never be opened again.
    if (notesVersions)
      await client.query(
        `UPDATE ${this.#name} SET last_message = last_message::jsonb || jsonb_build_object('notedSince', ${NOW_MICROS}, 'hasGap', true)
          WHERE ctid = ANY (ARRAY(SELECT ctid FROM ${this.#name} WHERE connector = $1 AND last_message IS NOT NULL
            AND last_message ->> 'notedSince' IS NULL FOR UPDATE SKIP LOCKED))`,
        [this.#connector],
      );
    await this.#addPartitions(client, options);
    await this.#noteReplacedTable(client, table);
    const { rowCount } = await client.query(
      `INSERT INTO ${this.#name} VALUES ($1, $2, $3, $4, $5) ON CONFLICT DO NOTHING`,
      [...this.#place, offset],
    );
    let [stored] = await this.#read(client, '=');
    if (stored === undefined) throw this.#movedError();
    this.position = stored;
    const { skippedFrom = stored.next } = stored.mark ?? {};
    if (Math.max(skippedFrom, begin) < stored.next) {
      stored = { ...stored, next: Math.max(skippedFrom, begin) };
      await this.#moveNow(client, stored);
    }
    const isOutdated = this.#isBeforeReset(stored) || (stored.mark?.isGone === true && stored.next > offset);
    const other =
      (await this.#findCopied(client, table)) ??
      (isOutdated ? { ...stored, next: offset, refused: new Map() } : undefined) ??
      (stored.next > offset ? await this.#checkLog(table) : undefined);
    if (other !== undefined) await this.#moveNow(client, other);
    return { isNew: rowCount === 1 };
  }

  async skipTo(client: ClientBase, next: number): Promise<void> {
    const { position } = this;
    const mark = { offset: -1, fingerprint: '', skippedFrom: position.next, ...position.mark };
    if (next > position.next) await this.#moveNow(client, { ...position, next, mark });
  }

  async #moveNow(client: ClientBase, position: Position): Promise<void> {
    await this.move(client, position);
    this.position = position;
  }

  /** For the mark of a write. */
  originOf({ name, id }: Table): Origin {
    const resetAt = Math.max(this.#partition.resetAt ?? 0, this.position.mark?.resetAt ?? 0) || undefined;
    return { table: name, tableId: id, resetAt };
  }

  async offsetsOfTopic(client: ClientBase): Promise<Map<number, number>> {
    const { rows } = await client.query(
      `SELECT partition, next_offset FROM ${this.#name} WHERE connector = $1 AND topic = $2 AND topic_id = $3`,
      this.#place.slice(0, 3),
    );
    return new Map(rows.map((row) => [row.partition, Number(row.next_offset)]));
  }

  #isBeforeReset({ mark }: Position): boolean {
    return (this.#partition.resetAt ?? 0) > (mark?.resetAt ?? 0);
  }

  /** A partition that was added since the database last counted them is written from its beginning. */
  async #addPartitions(client: ClientBase, { partitions, restartsIfUnknown }: LoadOptions): Promise<void> {
    await client.query(
      `WITH counted AS (SELECT next_offset::int FROM ${this.#name} WHERE connector = $4 AND topic = $2 AND topic_id = $3),
        added AS (INSERT INTO ${this.#name} SELECT $1, $2, $3, generate_series(coalesce((TABLE counted), $6), $5::int - 1), 0
          ON CONFLICT DO NOTHING)
      INSERT INTO ${this.#name} AS old VALUES ($4, $2, $3, -1, $5::int) ON CONFLICT (connector, topic, topic_id, partition)
        DO UPDATE SET next_offset = $5::int WHERE old.next_offset < $5::int`,
      [...this.#place.slice(0, 3), `${this.#connector}/partitions`, partitions, restartsIfUnknown ? 0 : partitions],
    );
  }

  /** This covers all partitions, because the table is no longer empty once the first has written to it. */
  async #noteReplacedTable(client: ClientBase, table: Table): Promise<void> {
    if (table.traits.mayHide) return;
    await client
      .query(
        `UPDATE ${this.#name} SET last_message = last_message::jsonb || '{"isGone": true}'
          WHERE connector = $1 AND (last_message ->> 'table' <> $2 OR last_message ->> 'tableId' <> $3)
            AND NOT EXISTS (SELECT FROM ${table.name})`,
        [this.#connector, table.name, String(table.id)],
      )
      .catch(lackedRight);
  }

  /** The caller sets `position` once its transaction is committed. */
  async move(client: ClientBase, { next, refused, mark }: Position): Promise<void> {
    const { rowCount } = await client.query(
      `UPDATE ${this.#name} SET next_offset = $6, refused = $7, last_message = $8 ${WHERE} AND topic_id = $3 AND next_offset = $5`,
      [...this.#place, this.position.next, next, JSON.stringify(Object.fromEntries(refused)), mark],
    );
    if (rowCount !== 1) throw this.#movedError();
  }

  /** Fails if the database has gone back in time, or another writer has taken over. */
  async verify(client: ClientBase): Promise<void> {
    const [stored] = await this.#read(client, '=');
    if (stored?.next !== this.position.next) throw this.#movedError();
  }

  /** Reads the stamps of all the connector's partitions, and holds their writers back until the transaction ends. */
  async lockAll(client: ClientBase): Promise<(Stamps & { readonly source: string })[]> {
    const { rows } = await client.query(
      `SELECT topic || '/' || partition AS source, last_message AS mark FROM ${this.#name} WHERE connector = $1 FOR SHARE`,
      [this.#connector],
    );
    return rows.flatMap(({ source, mark }) => (mark === null ? [] : { ...mark, source }));
  }

  /** A promoted mirror has the same log under another topic id, and the offsets that it has copied lag behind. */
  async #findCopied(client: ClientBase, table: Table): Promise<Position | undefined> {
    const partition = this.#partition;
    // A topic that was merely created again has no committed offset.
    if (partition.offset === 0) return undefined;
    for (const other of await this.#read(client, '<>')) {
      const { next, mark } = other;
      if (this.#isBeforeReset(other)) continue;
      if (next <= this.position.next || mark?.table !== table.name || next > partition.end) continue;
      if (await hasMarkedMessage(partition, next, mark)) return other;
    }
    return undefined;
  }

  /**
   * The messages up to the stored offset will be skipped, which is wrong if the log has been lost or restored.
   * Returns where to continue instead, if that is safe.
   */
  async #checkLog(table: Table): Promise<Position | undefined> {
    const opened = this.#partition;
    const { topic, partition, offset, end } = opened;
    const { next, mark } = this.position;
    const committed = { next: offset, refused: new Map(), mark: null };
    // The end is confirmed after the row was read, because a writer that has been replaced would find its successor's
    // offset beyond the end that it knows.
    if (next > end && next > (await opened.confirmEnd())) {
      // Without a message in doubt, continuing neither skips nor repeats one.
      if ((await opened.firstMessage(offset, end)) === undefined) return committed;
    } else {
      const log = await compareLog(opened, next, mark);
      if (log === 'same') return undefined;
      // Upserts that are repeated in their order end in the same state.
      if (log === 'unknown' && table.key.length > 0) return committed;
    }
    throw new Error(
      `${topic}/${partition} no longer has the messages that were written before offset ${next}, as after a restore from a backup. ` +
        `To continue at offset ${offset}, which may repeat rows, run: DELETE FROM ${this.#name} ` +
        `WHERE connector = '${this.#connector}' AND topic = '${topic}' AND partition = ${partition}`,
    );
  }

  /** Reads the row of this topic id, or those of the others. */
  async #read(client: ClientBase, comparison: '=' | '<>'): Promise<Position[]> {
    const { rows } = await client.query(
      `SELECT next_offset, refused, last_message FROM ${this.#name} ${WHERE} AND topic_id ${comparison} $3 ORDER BY 1 DESC`,
      this.#place,
    );
    return rows.map((row) => ({
      next: Number(row.next_offset),
      refused: new Map(Object.entries<string>(row.refused).map(([offset, reason]) => [Number(offset), reason])),
      mark: row.last_message,
    }));
  }

  #movedError(): Error {
    return new Error(
      `the offset in ${this.#name} is no longer ${this.position.next}; continuing from the one that is stored`,
    );
  }
}
