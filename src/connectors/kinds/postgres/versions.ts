/**
 * Keeps a redriven record from undoing later changes of its row. The table `callboard_versions` has three kinds of entry:
 *
 * - For a key and a variant (a source partition and a set of columns, or a deletion): when it was last written.
 * - For a unit's identity and a source partition: when it was last written.
 * - For a dead letter: when it was refused. It has the connector's own key, and its origin as the variant.
 *
 * A stamp orders the messages of one partition. Offsets could not, because a restored log reuses them. Across
 * partitions, the messages' timestamps decide. Entries expire, those of dead letters first, so a dead letter that still
 * has its entry finds all later changes of its partition. `callboard_offsets` tells which changes have no entries.
 */
import type { ClientBase } from 'pg';
import type { ConnectorRecord } from '../../kind.ts';
import { jsonOf, membersOf } from './json-text.ts';
import type { Stamps } from './progress.ts';
import { type Row, type Shape, shapeOf, type Unit } from './rows.ts';
import { ensureTable, hashOf, hasSpellings, lackedRight, type Table } from './table.ts';

const DAY_MICROS = 86_400e6;
const PRUNED_ROWS_MAX = 20_000;
const TODAY = "(now() AT TIME ZONE 'UTC')::date";

interface Version {
  /** Topic and partition. */
  readonly source: string;
  /** Null for a deletion. */
  readonly columns: readonly string[] | null;
  readonly stamp: number;
  readonly time: number;
}

/** A unit with its place in the order of its source partition. */
export interface StampedUnit extends Unit {
  readonly stamp: number;
  /** It is redriven, and a later message with its identity, or a truncate, has been written. */
  readonly isSuperseded?: boolean;
  /** If it is redriven, `rows` has only what later versions have left of these. */
  readonly wholeRows?: readonly Row[];
}

type Source = Stamps & Pick<Version, 'source'>;

export const isRedriven = ({ topic, message }: ConnectorRecord): boolean => topic !== message.topic;

const sourceOf = ({ topic, origin }: ConnectorRecord): string => `${topic}/${origin.partition}`;
const letterOf = ({ record }: Unit): string =>
  `${sourceOf(record)}/${record.origin.offset}/${record.message.timestamp}`;
const columnsOf = ({ action, columns }: Shape): string[] | null =>
  action === 'delete' || action === 'clear' ? null : columns.map(({ name }) => name);
/** The highest timestamp that a producer can send is beyond `bigint` once it has been rounded to a double. */
const timeOf = ({ message }: ConnectorRecord): number =>
  Math.max(-1, Math.min(message.timestamp, Number.MAX_SAFE_INTEGER));

const isLater = (one: Version, other: Version): boolean =>
  one.source === other.source || one.time === other.time ? one.stamp > other.stamp : one.time > other.time;

/** What the later versions of its key have left of a row. */
function remainderOf(table: Table, row: Row, later: readonly Version[], spelling = row.key): Row | undefined {
  if (later.length === 0) return row;
  const left = row.shape.columns.filter(({ name }) =>
    later.every(({ columns }) => columns !== null && !columns.includes(name)),
  );
  if (left.length === 0) return undefined;
  const columns = [...table.key, ...left];
  const json = jsonOf(
    [...new Map([...membersOf(row.json), ...membersOf(spelling)])].filter(([field]) =>
      columns.some(({ name }) => name === field),
    ),
  );
  return { shape: shapeOf(table, row.shape.action, columns), json, key: row.key };
}

export class Versions {
  readonly #name: string;
  readonly #days: number;
  /** As SQL: the text that sets this connector's keys apart, the key of its dead letters, and that of a truncate. */
  readonly #scope: string;
  readonly #letters: string;
  readonly #truncate: string;

  /** Returns why there are no versions, if the user lacks the rights or has turned them off. */
  static async open(client: ClientBase, table: Table, connector: string, days: number): Promise<Versions | string> {
    const name = `${table.schema}.callboard_versions`;
    const versions = new Versions(
      name,
      client.escapeLiteral(JSON.stringify([connector, ...table.key.map((column) => column.name)])),
      days,
    );
    try {
      await ensureTable(
        client,
        name,
        `(key bigint, variant bigint, stamp bigint NOT NULL, message_time bigint, expires date NOT NULL,
        change text, PRIMARY KEY (key, variant)); CREATE INDEX ON ${name} (expires)`,
      );
      // A period that has been shortened also applies to the dead letters that exist.
      const expires = `${TODAY} + ${days || -1}`;
      await client.query(
        `UPDATE ${name} SET expires = ${expires} WHERE key = ${versions.#letters} AND expires > ${expires}`,
      );
      return days === 0 ? 'redriveDays is 0' : versions;
    } catch (error) {
      return lackedRight(error);
    }
  }

  constructor(name: string, scope: string, days: number) {
    this.#name = name;
    this.#days = days;
    this.#scope = scope;
    this.#letters = hashOf(scope);
    this.#truncate = hashOf(`${scope} || '*'`);
  }

  /** Begins a transaction's work. A redrive excludes all other writers. */
  lock(isRedrive: boolean): string {
    return `SELECT pg_advisory_xact_lock${isRedrive ? '' : '_shared'}(${this.#letters})`;
  }

  /** Gives redriven units their first stamps back, and removes from them what later messages have changed. */
  async reconcile(
    client: ClientBase,
    table: Table,
    units: readonly StampedUnit[],
    sources: readonly Source[],
  ): Promise<StampedUnit[]> {
    const { rows: letters } = await client.query(
      `SELECT letter, stamp FROM unnest($1::text[]) letter
        JOIN ${this.#name} ON key = ${this.#letters} AND variant = ${hashOf('letter')} AND expires >= ${TODAY}`,
      [units.map(letterOf)],
    );
    const stamps = new Map(letters.map(({ letter, stamp }) => [letter, Number(stamp)]));
    const rows = units.flatMap((unit) => (unit.refusal === undefined ? unit.rows : []));
    const histories = await this.#read(
      client,
      table,
      rows.filter(({ shape }) => shape.action !== 'clear'),
    );
    // Part of an older row must keep the latest spelling of its key.
    const spellings = new Map<Version[] | undefined, string>();
    if (table.key.some(hasSpellings)) {
      const keyed = [...histories.keys()];
      const stored = await client.query(table.spellings(), [`[${keyed.map(({ key }) => key).join()}]`]);
      for (const { place, spelling } of stored.rows) spellings.set(histories.get(keyed[place - 1] as Row), spelling);
    }
    const identities = await this.#readIdentities(client, units);
    return units.map((unit) => {
      if (unit.refusal !== undefined || (unit.rows.length === 0 && unit.identity === undefined)) return unit;
      const { record } = unit;
      const stamp = isRedriven(record) ? stamps.get(letterOf(unit)) : unit.stamp;
      if (stamp === undefined)
        return {
          ...unit,
          refusal: unknownAge(`${this.#name} has no refusal of it from the last ${this.#days} days (redriveDays)`),
        };
      const version = { source: sourceOf(record), columns: null, stamp, time: timeOf(record) };
      const doubt = isRedriven(record) ? this.#doubtAbout(version, unit, sources) : undefined;
      const left = unit.rows.flatMap((row) => {
        const history = histories.get(row) ?? [];
        const own = { ...version, columns: columnsOf(row.shape) };
        const remainder = remainderOf(
          table,
          row,
          history.filter((version) => isLater(version, own)),
          spellings.get(history),
        );
        if (remainder === row && doubt === undefined) spellings.set(history, row.key);
        if (remainder !== undefined && doubt === undefined) history.push(own);
        return remainder ?? [];
      });
      const others = identities.get(unit.identity) ?? [];
      const isSuperseded = others.some((other) => isLater(other, version));
      if (doubt !== undefined && (left.length > 0 || (unit.identity !== undefined && !isSuperseded)))
        return { ...unit, refusal: unknownAge(doubt) };
      others.push(version);
      return { ...unit, stamp, rows: left, wholeRows: unit.rows, isSuperseded };
    });
  }

  /** Says why a later version may lack its entry. A message is taken to be written after the time that it has. */
  #doubtAbout(own: Version, { record, stamp: now }: StampedUnit, sources: readonly Source[]): string | undefined {
    const expired = now - (this.#days + 1) * DAY_MICROS;
    for (const { source, notedSince, hasGap, stamp = 0 } of sources) {
      const from = source === own.source ? own.stamp : Math.min(own.stamp, 1_000 * own.time);
      if (notedSince === undefined || (hasGap && from < notedSince))
        return `rows of ${source} were written without their versions, as by release 0.2.0 or with redriveDays 0`;
      if (!source.startsWith(`${record.message.topic}/`) && Math.max(from, notedSince) < Math.min(expired, stamp))
        return `the versions that ${source} wrote after its timestamp have expired (redriveDays)`;
    }
    return undefined;
  }

  async #readIdentities(client: ClientBase, units: readonly Unit[]): Promise<Map<string | undefined, Version[]>> {
    const { rows } = await client.query(
      `SELECT identity, ARRAY(SELECT json_build_object('stamp', stamp, 'time', message_time,
          'source', CASE key WHEN ${this.#truncate} THEN change::json ->> 0 ELSE change END)
        FROM ${this.#name} WHERE key IN (${hashOf('identity')}, ${this.#truncate})) AS versions FROM unnest($1::text[]) identity`,
      [units.flatMap(({ identity }) => identity ?? [])],
    );
    return new Map(rows.map(({ identity, versions }) => [identity, versions]));
  }

  /** Rows with the same key share their list. */
  async #read(client: ClientBase, table: Table, rows: readonly Row[]): Promise<Map<Row, Version[]>> {
    const found = await client.query<{
      places: number[];
      versions: [[string, string[] | null], number, number][] | null;
    }>(
      `SELECT json_agg(place) AS places, (SELECT json_agg(json_build_array(change::json, stamp, message_time)) FROM ${this.#name} v
          WHERE v.key IN (${this.#keyHash}, ${this.#truncate})) AS versions
        FROM (${table.keyTexts()}) k GROUP BY k.key`,
      [`[${rows.map(({ key }) => key).join()}]`],
    );
    return new Map(
      found.rows.flatMap(({ places, versions }) => {
        const history = (versions ?? []).map(([[source, columns], stamp, time]) => ({ source, columns, stamp, time }));
        return places.map((place) => [rows[place - 1] as Row, history] as const);
      }),
    );
  }

  get #keyHash(): string {
    return hashOf(`${this.#scope} || k.key`);
  }

  /** Notes the rows that are written, the new dead letters, and those that are dead letters no longer. */
  async record(client: ClientBase, table: Table, units: readonly StampedUnit[]): Promise<void> {
    const written = units.filter(({ refusal }) => refusal === undefined);
    const refused = units.filter(({ record, refusal }) => refusal !== undefined && !isRedriven(record));
    const redriven = written.filter(({ record }) => isRedriven(record));
    await this.#recordRows(client, table, written, false);
    await this.#recordRows(client, table, written, true);
    const identities = written.flatMap(({ identity, record, stamp }) =>
      identity === undefined ? [] : { identity, source: sourceOf(record), stamp, time: timeOf(record) },
    );
    if (identities.length > 0)
      await client.query(
        this.#upsert(`SELECT ${hashOf('identity')}, ${hashOf('source')}, max(stamp), max(time), ${TODAY} + ${this.#days + 1}, source
          FROM json_to_recordset($1) AS u(identity text, source text, stamp bigint, time bigint) GROUP BY identity, source`),
        [JSON.stringify(identities)],
      );
    if (refused.length > 0)
      await client.query(
        this.#upsert(`SELECT ${this.#letters}, ${hashOf('letter')}, stamp, NULL, ${TODAY} + ${this.#days}, letter
          FROM unnest($1::text[], $2::bigint[]) AS u(letter, stamp)`),
        [refused.map(letterOf), refused.map(({ stamp }) => stamp)],
      );
    if (redriven.length > 0)
      await client.query(
        `DELETE FROM ${this.#name} USING unnest($1::text[]) letter WHERE key = ${this.#letters} AND variant = ${hashOf('letter')}`,
        [redriven.map(letterOf)],
      );
  }

  async #recordRows(
    client: ClientBase,
    table: Table,
    units: readonly StampedUnit[],
    isTruncate: boolean,
  ): Promise<void> {
    const [keys, changes]: [string[], string[]] = [[], []];
    /** For each row: the number of its change, its stamp and its time. */
    const numbers: string[] = [];
    const known = new Map<Shape, { readonly source: string; readonly change: number }>();
    for (const { record, rows, stamp } of units)
      for (const { shape, key } of rows) {
        if ((shape.action === 'clear') !== isTruncate) continue;
        const source = sourceOf(record);
        if (known.get(shape)?.source !== source)
          known.set(shape, { source, change: changes.push(JSON.stringify([source, columnsOf(shape)])) - 1 });
        keys.push(key);
        numbers.push(`{${known.get(shape)?.change},${stamp},${timeOf(record)}}`);
      }
    if (keys.length === 0) return;
    const places = isTruncate ? 'SELECT generate_series(1, json_array_length($1)) AS place' : table.keyTexts();
    const number = (index: number): string => `($2::bigint[])[place][${index}]`;
    await client.query(
      this.#upsert(`SELECT key, ${hashOf('change')}, max(stamp), max(time), ${TODAY} + ${this.#days + 1}, change
        FROM (SELECT ${isTruncate ? this.#truncate : this.#keyHash} AS key, $3::jsonb ->> ${number(1)}::int AS change,
          ${number(2)} AS stamp, ${number(3)} AS time FROM (${places}) k) e GROUP BY key, change`),
      [`[${keys.join()}]`, `{${numbers.join()}}`, JSON.stringify(changes)],
    );
  }

  #upsert(select: string): string {
    const changes = ['stamp', 'message_time', 'expires'].map(
      (name) => `${name} = greatest(v.${name}, EXCLUDED.${name})`,
    );
    return `INSERT INTO ${this.#name} AS v ${select} ON CONFLICT (key, variant) DO UPDATE SET ${changes.join()}`;
  }

  /** Deletes expired entries, also those of connectors that have been removed. Returns false if more may be left. */
  async prune(client: ClientBase): Promise<boolean> {
    const results = await client.query(
      `SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
       DELETE FROM ${this.#name} WHERE ctid = ANY (ARRAY(SELECT ctid FROM ${this.#name} WHERE expires < ${TODAY}
        ORDER BY expires LIMIT ${PRUNED_ROWS_MAX} FOR UPDATE SKIP LOCKED))`,
    );
    return [results].flat().at(-1)?.rowCount !== PRUNED_ROWS_MAX;
  }
}

export const unknownAge = (cause: string): string =>
  `the message may be older than its row, so redrive it with --to its topic if it is still current: ${cause}`;
