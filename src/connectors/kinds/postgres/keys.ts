/**
 * In a compacted topic, a message replaces the earlier one with its key, so the rows that only the earlier one had must
 * go. Compaction removes that message, so the table `callboard_keys` has the row keys that each message key has now.
 */
import type { ClientBase } from 'pg';
import { type Row, shapeOf } from './rows.ts';
import { ensureTable, hashOf, lackedRight, type Table } from './table.ts';
import type { StampedUnit } from './versions.ts';

/** The rows of one message key: each key as JSON, by its hash. */
type Claims = ReadonlyMap<string, string>;

const NONE: Claims = new Map();
const isWrite = ({ shape }: Row): boolean => shape.action === 'write' || shape.action === 'update';

export class RowKeys {
  readonly #name: string;
  readonly #connector: string;

  /** Returns the error's text if the user lacks the rights. */
  static async open(client: ClientBase, table: Table, connector: string): Promise<RowKeys | string> {
    const name = `${table.schema}.callboard_keys`;
    try {
      await ensureTable(
        client,
        name,
        `(message_hash uuid, row_hash bigint, row_key text NOT NULL, connector text NOT NULL,
        PRIMARY KEY (message_hash, row_hash)); CREATE INDEX ON ${name} (row_hash)`,
      );
      await client.query(`DELETE FROM ${name} WHERE false`);
      return new RowKeys(name, connector);
    } catch (error) {
      return lackedRight(error);
    }
  }

  constructor(name: string, connector: string) {
    this.#name = name;
    this.#connector = connector;
  }

  /** Adds the deletions of former rows to the units, and stores their present keys. */
  async follow(client: ClientBase, table: Table, units: readonly StampedUnit[]): Promise<StampedUnit[]> {
    const followed = units.filter(({ identity, refusal }) => identity !== undefined && refusal === undefined);
    const scope = client.escapeLiteral(JSON.stringify([this.#connector, table.name]));
    const keyed = followed.flatMap(({ rows, record }) => (record.isRetraction ? rows : rows.filter(isWrite)));
    const hashed = await client.query(
      `SELECT ${hashOf(`${scope} || key`)} AS hash FROM (${table.keyTexts()}) k ORDER BY place`,
      [`[${keyed.map(({ key }) => key).join()}]`],
    );
    const hashes = new Map<Row, string>(keyed.map((row, index) => [row, hashed.rows[index].hash]));
    const stored = await this.#read(client, followed);
    const latest = new Map(stored);
    const steps = new Map<StampedUnit, { before: Claims; after: Claims }>();
    const released: string[] = [];
    for (const unit of followed) {
      const before = latest.get(unit.identity as string) ?? NONE;
      const own = new Map(unit.rows.filter(isWrite).map((row) => [hashes.get(row) as string, row.key]));
      const after = unit.isSuperseded ? before : own;
      latest.set(unit.identity as string, after);
      steps.set(unit, { before, after });
      for (const hash of before.keys()) if (!after.has(hash)) released.push(hash);
    }
    // Another partition must not claim a row between the count and the deletion.
    await client.query(`SELECT pg_advisory_xact_lock${released.length > 0 ? '' : '_shared'}(${hashOf(scope)})`);
    const retracted = [...hashes].flatMap(([row, hash]) => (isWrite(row) ? [] : hash));
    const counts = await this.#countClaims(client, [...released, ...retracted]);
    const add = (hash: string, by: number) => counts.set(hash, (counts.get(hash) ?? 0) + by).get(hash);
    await this.#save(client, stored, latest);
    const shape = shapeOf(table, 'delete', table.key);
    return units.map((unit) => {
      const { before, after } = steps.get(unit) ?? {};
      if (before === undefined || after === undefined) return unit;
      if (unit.isSuperseded) return { ...unit, rows: unit.rows.filter((row) => after.has(hashes.get(row) ?? '')) };
      for (const hash of after.keys()) add(hash, 1);
      // The key of a dropped message may happen to name the row of another.
      const isOwn = (row: Row): boolean => isWrite(row) || !counts.get(hashes.get(row) ?? '');
      if (before.size === 0) return { ...unit, rows: unit.rows.filter(isOwn), refusal: unit.keyRefusal };
      const former = [...before].filter(([hash]) => add(hash, -1) === 0 && !after.has(hash));
      return { ...unit, rows: [...former.map(([, key]) => ({ shape, json: key, key })), ...unit.rows.filter(isWrite)] };
    });
  }

  async #read(client: ClientBase, units: readonly StampedUnit[]): Promise<Map<string, Claims>> {
    const { rows } = await client.query(
      `SELECT identity, row_hash, row_key FROM unnest($1::text[]) identity JOIN ${this.#name} ON message_hash = identity::uuid`,
      [[...new Set(units.map(({ identity }) => identity))]],
    );
    const claims = new Map<string, Map<string, string>>();
    for (const row of rows)
      claims.set(row.identity, (claims.get(row.identity) ?? new Map()).set(row.row_hash, row.row_key));
    return claims;
  }

  /** Several message keys may have one row, which stays until the last of them gives it up. */
  async #countClaims(client: ClientBase, hashes: readonly string[]): Promise<Map<string, number>> {
    const { rows } = await client.query(
      `SELECT row_hash, count(*)::int FROM ${this.#name} WHERE row_hash = ANY ($1) GROUP BY 1`,
      [hashes],
    );
    return new Map(rows.map((row) => [row.row_hash, row.count]));
  }

  async #save(client: ClientBase, stored: Map<string, Claims>, latest: Map<string, Claims>): Promise<void> {
    const difference = (one: Map<string, Claims>, other: Map<string, Claims>): string =>
      JSON.stringify(
        [...one].flatMap(([identity, claims]) =>
          [...claims].flatMap(([hash, key]) => (other.get(identity)?.has(hash) ? [] : { identity, hash, key })),
        ),
      );
    const entries = (json: string): string => `json_to_recordset(${json}) AS e(identity uuid, hash bigint, key text)`;
    await client.query(
      `WITH gone AS (DELETE FROM ${this.#name} USING ${entries('$1')} WHERE message_hash = identity AND row_hash = hash)
        INSERT INTO ${this.#name} SELECT *, $3 FROM ${entries('$2')} ON CONFLICT DO NOTHING`,
      [difference(stored, latest), difference(latest, stored), this.#connector],
    );
  }
}
