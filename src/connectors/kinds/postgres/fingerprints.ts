/**
 * Tells whether a claimed row is still the connector's. Its fingerprint names the connector that wrote it last, and has a
 * hash of each column that this one has written, taken after the triggers ran. Other columns may change freely.
 *
 * A fingerprint is an entry of `callboard_keys` whose `row_hash` is 0, and whose `message_hash` stands for the table and key.
 */
import type { ClientBase } from 'pg';
import type { Row } from './rows.ts';
import { type Column, hashOf, quoted, type Table } from './table.ts';

/** The bit 16 of `tgtype` stands for UPDATE. */
const DESCRIBE = `SELECT
  ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = $1::regclass AND has_column_privilege(attrelid, attnum, 'SELECT')) AS readable,
  ARRAY(SELECT prosrc || ' ' || pg_get_triggerdef(t.oid) FROM pg_trigger t JOIN pg_proc p ON p.oid = tgfoid
    WHERE tgrelid = $1::regclass AND tgtype & 16 > 0 AND NOT tgisinternal) AS triggers`;
const FIELD_OF_NEW = /(?<start>(?:;|\b(?:begin|then|else))\s*)?\bnew\."?(?<field>\w+)"?(?<equals>\s*:?=)?/g;

/**
 * Whether an update of any other column may change this one, like `updated_at` or `revision`. The catalog does not tell,
 * so this goes by the trigger's text: it names a timestamp, or assigns to a column whose new value it never reads.
 */
function isMaintained({ name, base }: Column, trigger: string): boolean {
  const [text, word] = [trigger.toLowerCase().replace(/--.*/g, ''), name.toLowerCase()];
  if (base.name.startsWith('timestamp')) return text.split(/\W+/).includes(word);
  const uses = [...text.matchAll(FIELD_OF_NEW)].filter(({ groups }) => groups?.field === word);
  return uses.length > 0 && uses.every(({ groups }) => groups?.start && groups.equals);
}

interface Found {
  /** Among the given rows, from 1. */
  readonly place: number;
  readonly id: string;
  /** Of the compared columns. */
  readonly hashes: readonly (string | null)[];
  /** The hashes by label, if the row's fingerprint is this connector's. */
  readonly noted: Readonly<Record<string, string | null>> | null;
}

/** A new type may change a value's text, so the column then counts as another. */
const labelOf = ({ name, type }: Column): string => `${name} ${type}`;
const keysOf = (rows: readonly Row[]): string => `[${rows.map(({ key }) => key).join()}]`;

/** Lasts for one transaction. */
export class Fingerprints {
  readonly #client: ClientBase;
  readonly #table: Table;
  readonly #name: string;
  readonly #connector: string;

  constructor(client: ClientBase, table: Table, name: string, connector: string) {
    this.#client = client;
    this.#table = table;
    this.#name = name;
    this.#connector = connector;
  }

  /** Locks the rows, and returns those that another writer has written since. */
  async findForeign(rows: readonly Row[]): Promise<Set<Row>> {
    if (rows.length === 0) return new Set();
    if (this.#table.traits.isLockable)
      await this.#client.query(`${this.#table.find()} FOR NO KEY UPDATE OF t`, [keysOf(rows)]);
    const { labels, found } = await this.#read(rows);
    const foreign = found.filter(
      ({ noted, hashes }) =>
        noted === null || labels.some((label, index) => label in noted && noted[label] !== hashes[index]),
    );
    return new Set(foreign.map(({ place }) => rows[place - 1] as Row));
  }

  /** Call once the rows are written and their triggers have run. */
  async take(rows: readonly Row[]): Promise<void> {
    if (rows.length === 0) return;
    const { columns, labels, found } = await this.#read(rows);
    const prints: Record<string, Record<string, unknown>> = {};
    for (const { place, id, hashes, noted } of found) {
      const { shape } = rows[place - 1] as Row;
      prints[id] ??= {};
      for (const [index, label] of labels.entries())
        if (noted?.[label] !== undefined || shape.columns.includes(columns[index] as Column))
          prints[id][label] = hashes[index];
    }
    await this.#client.query(
      `INSERT INTO ${this.#name} SELECT key::uuid, 0, value, 0, $2 FROM json_each($1) ORDER BY 1
        ON CONFLICT (message_hash, row_hash) DO UPDATE SET fields = EXCLUDED.fields, connector = EXCLUDED.connector`,
      [JSON.stringify(prints), this.#connector],
    );
  }

  async forget(rows: readonly Row[]): Promise<void> {
    if (rows.length === 0) return;
    await this.#client.query(
      `DELETE FROM ${this.#name} WHERE message_hash = ANY (ARRAY(SELECT ${this.#idOf('key')} FROM (${this.#table.keyTexts()}) k))
        AND connector = $2`,
      [keysOf(rows), this.#connector],
    );
  }

  async #read(rows: readonly Row[]): Promise<{ columns: Column[]; labels: string[]; found: Found[] }> {
    const table = this.#table;
    const { readable, triggers }: Record<'readable' | 'triggers', string[]> = (
      await this.#client.query(DESCRIBE, [table.name])
    ).rows[0];
    const columns = table.writable.filter(
      (column) =>
        readable.includes(column.name) &&
        !table.key.includes(column) &&
        !triggers.some((one) => isMaintained(column, one)),
    );
    const hashes = columns.map(({ name, base }) =>
      hashOf(`(t.${quoted(name)} ${base.name === 'timestamptz' ? "AT TIME ZONE 'UTC'" : ''})::text`),
    );
    const stored = table.find(
      `r.place::int, ${this.#idOf(table.keyText())} AS id, to_json(ARRAY[${hashes.join()}]::text[]) AS hashes`,
    );
    const { rows: found } = await this.#client.query<Found>(
      `SELECT *, (SELECT fields FROM ${this.#name} WHERE message_hash = s.id AND connector = $2) AS noted FROM (${stored} OFFSET 0) s`,
      [keysOf(rows), this.#connector],
    );
    return { columns, labels: columns.map(labelOf), found };
  }

  #idOf(keyText: string): string {
    const scope = this.#client.escapeLiteral(
      JSON.stringify([this.#table.name, ...this.#table.key.map(({ name }) => name)]),
    );
    return `encode(substr(sha256(convert_to(${scope} || ${keyText}, 'UTF8')), 1, 16), 'hex')::uuid`;
  }
}
