/**
 * In a compacted topic, a message replaces the earlier one with its key, so the rows that only the earlier one had must
 * go. Compaction removes that message, so the table `callboard_keys` has the rows that each message key has now: its claims.
 *
 * Several message keys can claim one row, if only because their partitions are read at different speeds. When one of them
 * gives it up, the row gets the values of the others again. A row that another writer has written since is left alone.
 */
import type { ClientBase } from 'pg';
import { Fingerprints } from './fingerprints.ts';
import { jsonOf, type Members, membersOf } from './json-text.ts';
import { type Row, shapeOf } from './rows.ts';
import { ensureTable, hashOf, lackedRight, type Table } from './table.ts';
import type { StampedUnit } from './versions.ts';

interface Claim {
  readonly json: string;
  readonly stamp: number;
}

/** The claims of one message key, by the hash of the row's key. */
type Claims = ReadonlyMap<string, Claim>;

/** A row that must be written from its claims. */
interface Repair {
  /** The rows of the last unit that has caused it. */
  readonly rows: Row[];
  /** The columns that have been given up. */
  readonly stale: ReadonlySet<string>;
}

const NONE: Claims = new Map();
const isWrite = ({ shape }: Row): boolean => shape.action === 'write' || shape.action === 'update';

function rowOf(table: Table, action: 'write' | 'delete', members: Members): Row {
  const columns = action === 'delete' ? table.key : table.writable.filter(({ name }) => members.has(name));
  const [json, key] = [columns, table.key].map((some) =>
    jsonOf(some.map(({ name }) => [name, members.get(name) ?? 'null'])),
  );
  return { shape: shapeOf(table, action, columns), json: json as string, key: key as string };
}

/** A tombstone's key is text, also for a column of numbers. */
const looseKeyOf = ({ key }: Row): string => key.replaceAll('"', '');

interface Followed {
  readonly units: StampedUnit[];
  /** Call when they are written. */
  finish(): Promise<void>;
}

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
        `(message_hash uuid, row_hash bigint, fields json NOT NULL, stamp bigint NOT NULL, connector text NOT NULL,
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

  /** Adds the changes of former rows to the units, and stores their present claims. */
  async follow(client: ClientBase, table: Table, units: readonly StampedUnit[]): Promise<Followed> {
    const truncate = units.findLastIndex(({ rows, refusal }) => rows[0]?.shape.action === 'clear' && !refusal);
    if (truncate >= 0) await client.query(`DELETE FROM ${this.#name} WHERE connector = $1`, [this.#connector]);
    const followed = units.slice(truncate + 1).filter(({ identity, refusal }) => identity && refusal === undefined);
    const scope = client.escapeLiteral(JSON.stringify([this.#connector, table.name]));
    const stored = await this.#read(client, followed);
    const hashOfRow = await hashRows(client, table, scope, followed, stored);
    const latest = new Map(stored);
    const steps = new Map<StampedUnit, { before: Claims; after: Claims }>();
    const released: string[] = [];
    /** The deletion of each row that loses a claim. */
    const former = new Map<string, Row>();
    for (const unit of followed) {
      const before = latest.get(unit.identity as string) ?? NONE;
      const after = claimsAfter(table, unit, before, hashOfRow);
      latest.set(unit.identity as string, after);
      steps.set(unit, { before, after });
      for (const [hash, { json }] of before)
        if (!after.has(hash)) {
          released.push(hash);
          former.set(hash, rowOf(table, 'delete', membersOf(json)));
        }
      for (const row of before.size === 0 ? unit.rows : []) if (!isWrite(row)) released.push(hashOfRow(row));
    }
    // Another partition must not claim a row between the count and the deletion.
    await client.query(`SELECT pg_advisory_xact_lock${released.length > 0 ? '' : '_shared'}(${hashOf(scope)})`);
    const counts = await this.#countClaims(client, released);
    const add = (hash: string, by: number) => counts.set(hash, (counts.get(hash) ?? 0) + by).get(hash);
    await this.#save(client, stored, latest);
    const prints = new Fingerprints(client, table, this.#name, this.#connector);
    const foreign = await prints.findForeign([...former.values()]);
    const repairs = new Map<string, Repair>();
    const repair = (hash: string, rows: Row[], stale: Iterable<string> = []) =>
      repairs.set(hash, { rows, stale: new Set([...(repairs.get(hash)?.stale ?? []), ...stale]) });
    const writers = new Map<string, string | undefined>();
    const changed = units.map((unit) => {
      const { before, after } = steps.get(unit) ?? {};
      if (before === undefined || after === undefined) return unit;
      if (unit.isSuperseded)
        return { ...unit, rows: unit.rows.filter((row) => isWrite(row) && after.has(hashOfRow(row))) };
      const rows: Row[] = [];
      let overlays = false;
      for (const hash of after.keys()) {
        add(hash, 1);
        overlays ||= (writers.get(hash) ?? unit.identity) !== unit.identity;
        writers.set(hash, unit.identity);
      }
      for (const [hash, { json }] of before) {
        const isLast = add(hash, -1) === 0;
        if (after.has(hash)) continue;
        const deletion = former.get(hash) as Row;
        const isForeign = foreign.has(deletion) && !writers.has(hash);
        // A deletion that names the row itself applies whoever wrote it.
        if (isForeign && !unit.rows.some((row) => !isWrite(row) && looseKeyOf(row) === looseKeyOf(deletion))) continue;
        if (isLast) {
          rows.push({ ...deletion });
          repairs.delete(hash);
        } else repair(hash, rows, membersOf(json).keys());
      }
      // The key of a tombstone or a dropped message may happen to name the row of another.
      for (const row of unit.rows)
        if (isWrite(row) || (before.size === 0 && !counts.get(hashOfRow(row)))) rows.push(row);
      // The message keys that have overtaken a redriven row may have given it up since.
      for (const row of unit.wholeRows ?? []) if (isWrite(row) && !rows.includes(row)) repair(hashOfRow(row), rows);
      return { ...unit, rows, overlays, refusal: before.size === 0 ? unit.keyRefusal : undefined };
    });
    if (repairs.size > 0) await this.#repair(client, table, repairs);
    return {
      units: changed,
      async finish() {
        await client.query('SET CONSTRAINTS ALL IMMEDIATE');
        await prints.take(
          changed.flatMap(({ identity, refusal, rows }) =>
            identity && refusal === undefined ? rows.filter(isWrite) : [],
          ),
        );
        await prints.forget([...former].flatMap(([hash, row]) => (counts.get(hash) === 0 ? row : [])));
      },
    };
  }

  async #read(client: ClientBase, units: readonly StampedUnit[]): Promise<Map<string, Claims>> {
    const { rows } = await client.query(
      `SELECT identity, row_hash, fields::text AS json, stamp::float8
        FROM unnest($1::text[]) identity JOIN ${this.#name} ON message_hash = identity::uuid`,
      [[...new Set(units.map(({ identity }) => identity))]],
    );
    const claims = new Map<string, Map<string, Claim>>();
    for (const row of rows) claims.set(row.identity, (claims.get(row.identity) ?? new Map()).set(row.row_hash, row));
    return claims;
  }

  async #countClaims(client: ClientBase, hashes: readonly string[]): Promise<Map<string, number>> {
    const { rows } = await client.query(
      `SELECT row_hash, count(*)::int FROM ${this.#name} WHERE row_hash = ANY ($1) GROUP BY 1`,
      [hashes],
    );
    return new Map(rows.map((row) => [row.row_hash, row.count]));
  }

  /** Gives each column the value of the latest claim that has it. A column's default needs a new row. */
  async #repair(client: ClientBase, table: Table, repairs: ReadonlyMap<string, Repair>): Promise<void> {
    const found = await client.query<{ hash: string; members: [string, string][] }>(
      `SELECT hash, json_agg(json_build_array(name, value)) AS members FROM unnest($1::bigint[]) hash, unnest($2::text[]) name,
        LATERAL (SELECT (fields -> name)::text AS value
          FROM (SELECT fields FROM ${this.#name} WHERE row_hash = hash ORDER BY stamp DESC OFFSET 0) c
          WHERE fields -> name IS NOT NULL LIMIT 1) v GROUP BY hash`,
      [[...repairs.keys()], table.writable.map(({ name }) => name)],
    );
    for (const row of found.rows) {
      const [{ rows, stale }, members] = [repairs.get(row.hash) as Repair, new Map(row.members)];
      const unclaimed = table.writable.filter(({ name }) => stale.has(name) && !members.has(name));
      if (unclaimed.some(({ hasDefault }) => hasDefault))
        rows.unshift(rowOf(table, 'delete', members), rowOf(table, 'write', members));
      else
        rows.unshift(
          rowOf(table, 'write', new Map([...members, ...unclaimed.map(({ name }) => [name, 'null'] as const)])),
        );
    }
  }

  async #save(client: ClientBase, stored: Map<string, Claims>, latest: Map<string, Claims>): Promise<void> {
    const [gone, changed]: [string[], string[]] = [[], []];
    for (const [identity, claims] of latest) {
      const before = stored.get(identity) ?? NONE;
      for (const hash of before.keys()) if (!claims.has(hash)) gone.push(`{"identity":"${identity}","hash":${hash}}`);
      for (const [hash, { json, stamp }] of claims)
        changed.push(`{"identity":"${identity}","hash":${hash},"fields":${json},"stamp":${stamp}}`);
    }
    const entries = (json: string): string =>
      `json_to_recordset(${json}) AS e(identity uuid, hash bigint, fields json, stamp bigint)`;
    await client.query(
      `WITH gone AS (DELETE FROM ${this.#name} USING ${entries('$1')} WHERE message_hash = identity AND row_hash = hash)
        INSERT INTO ${this.#name} SELECT *, $3 FROM ${entries('$2')}
        ON CONFLICT (message_hash, row_hash) DO UPDATE SET fields = EXCLUDED.fields, stamp = EXCLUDED.stamp`,
      [`[${gone.join()}]`, `[${changed.join()}]`, this.#connector],
    );
  }
}

/** A deletion of a message key that has claims goes by those, and its own key may not even have the column's type. */
async function hashRows(
  client: ClientBase,
  table: Table,
  scope: string,
  units: readonly StampedUnit[],
  stored: ReadonlyMap<string, Claims>,
): Promise<(row: Row) => string> {
  const claimants = new Set<string | undefined>(stored.keys());
  const keys: string[] = [];
  for (const { identity, rows, wholeRows = rows, isSuperseded } of units) {
    for (const row of wholeRows) if (isWrite(row) || !claimants.has(identity)) keys.push(row.key);
    if (!isSuperseded) claimants[wholeRows.some(isWrite) ? 'add' : 'delete'](identity);
  }
  const { rows } = await client.query(
    `SELECT ${hashOf(`${scope} || key`)} AS hash FROM (${table.keyTexts()}) k ORDER BY place`,
    [`[${keys.join()}]`],
  );
  const hashes = new Map<string, string>(keys.map((key, index) => [key, rows[index].hash]));
  return ({ key }) => hashes.get(key) as string;
}

/** As in the table, a column that a version lacks keeps its value. A superseded version only adds such columns. */
function claimsAfter(table: Table, unit: StampedUnit, before: Claims, hashOfRow: (row: Row) => string): Claims {
  const { rows, wholeRows = rows, isSuperseded, stamp } = unit;
  const after = new Map(isSuperseded ? before : NONE);
  for (const row of (isSuperseded ? rows : wholeRows).filter(isWrite)) {
    const hash = hashOfRow(row);
    const earlier = after.get(hash) ?? before.get(hash);
    if (isSuperseded && earlier === undefined) continue;
    const isWhole = earlier === undefined || row.shape.columns.length === table.writable.length;
    const json = isWhole ? row.json : jsonOf(new Map([...membersOf(earlier.json), ...membersOf(row.json)]));
    after.set(hash, { json, stamp: Math.max(stamp, earlier?.stamp ?? 0) });
  }
  return after;
}
