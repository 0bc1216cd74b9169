/** Writes one partition to PostgreSQL exactly once: each transaction has the rows and the partition's progress. */
import { createHash } from 'node:crypto';
import type { ClientBase, DatabaseError, QueryResult } from 'pg';
import { namesOfConnector } from '../../../model/components/connectors.ts';
import {
  type ConnectorContext,
  type ConnectorRecord,
  NEEDS_KEY,
  type PartitionWriter,
  Refusal,
  type SinkPartition,
  type WriteContext,
} from '../../kind.ts';
import { type LogMark, markerOf } from '../../log-mark.ts';
import { Batch } from './batch.ts';
import { Blame, isTimeout, mayBeOfRow, type Precedent } from './blame.ts';
import type { Connections } from './connections.ts';
import { RowKeys } from './keys.ts';
import { NOW_MICROS, Progress } from './progress.ts';
import { type RowOptions, RowReader, type Unit } from './rows.ts';
import { Table } from './table.ts';
import { isRedriven, type StampedUnit, unknownAge, Versions } from './versions.ts';

/** A change of the table's triggers, defaults or rights takes effect within this time, and one of its columns at once. */
const DESCRIBE_MS = 1_000;
/** An idle writer looks this often whether the database has gone back in time. */
const VERIFY_MS = 10_000;
const PRUNE_MS = 600_000;
/** A call that is searching for bad rows leaves the rest for the next one after this time. */
const CALL_MS = 10_000;
/** Bounds the size of the offsets row. */
const REFUSALS_MAX = 100;
const REASON_CHARS_MAX = 500;
/** The refusal of a message that the rule has already made a dead letter. */
const BY_RULE = '';

export interface Database extends RowOptions {
  readonly pool: Connections;
  readonly connector: Pick<ConnectorContext, 'name' | 'log' | 'gauge' | 'findTopic' | 'isCompacted'>;
  readonly precedent: Precedent;
  readonly table: string;
  readonly upsert: readonly string[];
  readonly formerKeys: 'delete' | 'keep' | undefined;
  readonly redriveDays: number;
  readonly timeoutMs: number;
  /** The ids of the topics for which this process has seen offsets in the database. */
  readonly seenTopics: Set<string>;
}

/** The rows were made for columns that the table no longer has. */
class TableChanged extends Error {}

/** One call of `write`. */
interface Call {
  readonly client: ClientBase;
  readonly context: WriteContext;
  readonly units: readonly Unit[];
  readonly deadline: number;
  markBefore(next: number): LogMark | undefined;
}

/** `units` are the ones that were tried, which a redrive may have reduced. */
interface Failure {
  readonly error: DatabaseError | Refusal;
  readonly units: readonly Unit[];
}

const offsetOf = ({ record }: Unit): number => record.message.offset;

/** Most messages that a rule drops have no row to remove, and their deletions would split the batch into many statements. */
async function withoutIdleRetractions(
  client: ClientBase,
  table: Table,
  units: readonly Unit[],
): Promise<readonly Unit[]> {
  const retractions = units.filter(({ record, rows, refusal }) => record.isRetraction && rows.length === 1 && !refusal);
  if (retractions.length < 2) return units;
  const others = units.flatMap(({ record, rows, refusal }) => (record.isRetraction || refusal ? [] : rows));
  const keys = [...others, ...retractions.flatMap(({ rows }) => rows)].map(({ key }) => key);
  const { rows } = await client.query(table.absent(), [`[${keys.join()}]`, others.length]);
  const idle = new Set(rows.map(({ place }) => retractions[place - others.length - 1]));
  return units.filter((unit) => !idle.has(unit));
}

export class PostgresWriter implements PartitionWriter {
  readonly #database: Database;
  readonly #application: string;
  readonly #progress: Progress;
  /** Inserts cannot be repeated, so they must be recognized whichever of them compaction leaves. */
  readonly #marksAll: boolean;
  #table: Table;
  #versions: Versions | undefined;
  /** Opened for the first message that replaces its predecessor. A text says why it cannot be. */
  #keys: RowKeys | string | undefined;
  /** A batch that ends at this offset has timed out. Halving it would take a timeout for each step. */
  #singlyUntil = 0;
  #redriveRefusal: string | undefined;
  #describedAt = performance.now();
  #verifiedAt = performance.now();
  #pruneAt = 0;
  /** The offset at which the present call began. The dead letters before it are stored. */
  #settled = 0;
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

  constructor(database: Database, partition: SinkPartition, table: Table) {
    const { name } = database.connector;
    this.#database = database;
    this.#application = `callboard ${partition.topicId}/${partition.partition} ${name}`.slice(0, 63);
    this.#progress = new Progress(table.schema, name, partition);
    this.#marksAll = partition.isCompacted && table.key.length === 0;
    this.#table = table;
  }

  async write(records: readonly ConnectorRecord[], context: WriteContext): Promise<void> {
    const before = this.#progress.position.next;
    try {
      await this.#database.pool.use(async (client) => {
        await this.#prune(client);
        const call = await this.#prepare(client, records, context);
        if (context.next > before && !(await this.#store(call, call.units, context.next)))
          context.stopAt(this.#progress.position.next);
      });
    } catch (error) {
      // Only this call knows which of the stored messages were skipped. The next one meets the error again.
      if (error instanceof TableChanged) this.#describedAt = Number.NEGATIVE_INFINITY;
      else if (this.#progress.position.next === before) throw error;
      context.stopAt(this.#progress.position.next);
    }
    const { refused } = this.#progress.position;
    for (const { message } of refused.size > 0 ? records : []) {
      const reason = refused.get(message.offset);
      if (reason !== undefined && message.offset < context.next) context.refuse(message, reason);
    }
    this.#settled = context.next;
    this.#verifiedAt = performance.now();
  }

  async idle(): Promise<void> {
    if (performance.now() - this.#verifiedAt < VERIFY_MS) return;
    await this.#database.pool.use(async (client) => {
      await this.#progress.verify(client);
      await this.#prune(client);
    });
    this.#verifiedAt = performance.now();
  }

  storedOffsets(): Promise<ReadonlyMap<number, number>> {
    return this.#database.pool.use((client) => this.#progress.offsetsOfTopic(client));
  }

  async #takeOver(client: ClientBase, { topic, topicId, partition, offset, begin }: SinkPartition): Promise<void> {
    const { connector, seenTopics } = this.#database;
    // The transaction of a frozen predecessor would keep its locks.
    await client.query(
      `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE application_name = $1 AND usename = current_user AND datname = current_database()`,
      [this.#application],
    );
    if (this.#table.key.length > 0) await this.#openVersions(client);
    const { partitions } = await connector.findTopic(topic);
    const { isNew } = await this.#progress.load(client, this.#table, {
      notesVersions: this.#versions !== undefined,
      partitions: Math.max(partitions, partition + 1),
      // Upserts that are repeated in their order end in the same state.
      restartsIfUnknown: this.#table.key.length > 0 && seenTopics.has(topicId),
    });
    seenTopics.add(topicId);
    if (isNew && offset > begin && this.#progress.position.next === offset)
      connector.log.info(
        `the database has no offset for ${topic}/${partition}, so the messages before offset ${offset} are not written; "callboard connector replay ${connector.name}" would write them`,
      );
    this.offset = Math.min(offset, this.#progress.position.next);
    // The caller counts the gap as missed, which a later writer must not do again.
    await this.#progress.skipTo(client, begin);
    this.#settled = this.offset;
  }

  async #openVersions(client: ClientBase): Promise<void> {
    const { connector, redriveDays } = this.#database;
    const versions = await Versions.open(client, this.#table, connector.name, redriveDays);
    if (versions instanceof Versions) this.#versions = versions;
    else {
      this.#redriveRefusal = unknownAge(versions);
      if (redriveDays > 0) connector.log.warn(`dead letters cannot be redriven: ${versions}`);
    }
  }

  async #prune(client: ClientBase): Promise<void> {
    if (performance.now() >= this.#pruneAt && (await this.#versions?.prune(client)))
      this.#pruneAt = performance.now() + PRUNE_MS;
  }

  async #prepare(client: ClientBase, records: readonly ConnectorRecord[], context: WriteContext): Promise<Call> {
    const isStale = performance.now() - this.#describedAt > DESCRIBE_MS;
    let units = isStale ? undefined : new RowReader(this.#table, this.#database).unitsOf(records);
    // A record is not refused for a column that has just been added or changed.
    if (units === undefined || units.some(({ refusal }) => refusal !== undefined)) {
      this.#table = await Table.describe(client, this.#database.table, this.#database.upsert);
      this.#describedAt = performance.now();
      units = new RowReader(this.#table, this.#database).unitsOf(records);
    }
    await this.#identify(client, units);
    for (const unit of units) {
      const { record, rows } = unit;
      if (rows.length === 0 && unit.refusal === undefined && unit.identity === undefined) context.skip(record.message);
      else if (rows.some(({ shape }) => shape.action === 'clear')) await this.#checkTruncate(unit);
      else if (this.#redriveRefusal !== undefined && isRedriven(record)) unit.refusal ??= this.#redriveRefusal;
    }
    if (context.refused.length > 0)
      units = [...units, ...context.refused.map((record) => ({ record, rows: [], refusal: BY_RULE }))].sort(
        (one, other) => offsetOf(one) - offsetOf(other),
      );
    const { next: stored } = this.#progress.position;
    for (const unit of units) if (offsetOf(unit) < stored) context.skip(unit.record.message);
    units = units.filter((unit) => offsetOf(unit) >= stored);
    const excess = units.filter(({ refusal }) => refusal)[REFUSALS_MAX];
    if (excess !== undefined) context.stopAt(offsetOf(excess));
    return {
      ...{ client, context, units: units.filter((unit) => offsetOf(unit) < context.next) },
      deadline: performance.now() + CALL_MS,
      markBefore: markerOf(context.messages, this.#marksAll),
    };
  }

  /** Unless a topic is compacted, a key may only choose the partition. Debezium's events name a former key themselves. */
  async #followsKeys(topic: string): Promise<boolean> {
    const { connector, formerKeys, tombstones, format } = this.#database;
    if (formerKeys !== undefined) return formerKeys === 'delete';
    return tombstones === 'delete' && format !== 'debezium' && connector.isCompacted(topic);
  }

  async #identify(client: ClientBase, units: readonly Unit[]): Promise<void> {
    const { connector, formerKeys, tombstones, upsert } = this.#database;
    const topic = units[0]?.record.topic;
    if (topic === undefined || !(await this.#followsKeys(topic))) return;
    if (this.#keys === undefined) {
      this.#keys = await RowKeys.open(client, this.#table, connector.name);
      if (typeof this.#keys === 'string' && formerKeys === 'delete') throw new Error(`formerKeys: ${this.#keys}`);
      if (typeof this.#keys === 'string') connector.log.warn(`rows under former keys are not deleted: ${this.#keys}`);
    }
    if (typeof this.#keys === 'string') return connector.gauge('keys_lack_rights', 1);
    const scope = JSON.stringify([connector.name, this.#table.name, upsert, topic]);
    for (const unit of units) {
      const { message, source } = unit.record;
      if (unit.rows.some(({ shape }) => shape.action === 'clear')) continue;
      if (message.key === null && formerKeys === 'delete' && unit.rows.length > 0) unit.refusal ??= NEEDS_KEY;
      if (message.key === null) continue;
      if (tombstones !== 'delete' && unit.rows.length === 0) continue;
      unit.identity = createHash('sha256').update(scope).update(message.key).digest('hex').slice(0, 32);
      if (source.isDeletion) [unit.keyRefusal, unit.refusal] = [unit.refusal, undefined];
    }
  }

  async #checkTruncate(unit: Unit): Promise<void> {
    const { topic, message } = unit.record;
    const { name, findTopic } = this.#database.connector;
    if (message.topic === namesOfConnector(name).retryTopic)
      unit.refusal = 'a truncate cannot be redriven, because it would delete later rows';
    else if ((await findTopic(topic)).partitions > 1)
      unit.refusal = `a truncate needs a topic with one partition, because it could delete later rows of the others`;
  }

  /** Halves a failing batch until the message at fault is alone. Returns false if it has stopped before `next`. */
  async #store(call: Call, units: readonly Unit[], next: number): Promise<boolean> {
    const isSingly = units.length > 1 && offsetOf(units[0] as Unit) < this.#singlyUntil;
    const mayGoOn = (): boolean =>
      this.#progress.position.refused.size < 2 * REFUSALS_MAX && performance.now() < call.deadline;
    if (!isSingly) {
      const failure = await this.#transact(call, units, next);
      if (failure === undefined) return true;
      if (units.length === 1) return this.#store(call, [await this.#setAside(call, failure)], next);
      if (isTimeout(failure.error)) {
        this.#singlyUntil = next;
        if (!mayGoOn()) return false;
      }
    }
    const [first, second] = [units.slice(0, units.length >> 1), units.slice(units.length >> 1)];
    if (!(await this.#store(call, first, offsetOf(second[0] as Unit)))) return false;
    return mayGoOn() && this.#store(call, second, next);
  }

  /** Returns the unit that takes the place of one that has failed alone. Throws if the database may be to blame. */
  async #setAside({ client, context, units: batch }: Call, { error, units }: Failure): Promise<Unit> {
    const unit = units[0] as Unit;
    const { record } = unit;
    if (error instanceof Refusal) return { record, rows: [], refusal: error.message };
    await client.query(this.#begin(client));
    const later = batch.filter((other) => offsetOf(other) > offsetOf(unit));
    const { reason, isOfValue } = await new Blame(client, this.#table, this.#database)
      .judge(error, unit, later)
      .catch((doubt: unknown) => {
        if (!context.seeksBlocker) throw doubt;
        context.setAside?.(record.message, error);
        return { reason: error.message, isOfValue: false };
      });
    await client.query('ROLLBACK');
    if (isOfValue && !(await this.#table.isCurrent(client))) throw new TableChanged();
    return record.isRetraction && isOfValue ? { record, rows: [] } : { record, rows: [], refusal: reason };
  }

  #begin(client: ClientBase): string {
    const { timeoutMs } = this.#database;
    return `BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL application_name = ${client.escapeLiteral(this.#application)};
      SET LOCAL statement_timeout = ${timeoutMs}; SET LOCAL idle_in_transaction_session_timeout = ${timeoutMs}`;
  }

  async #transact(call: Call, given: readonly Unit[], next: number): Promise<Failure | undefined> {
    const { client, context } = call;
    const [table, versions, progress] = [this.#table, this.#versions, this.#progress];
    const isRedrive = given.some(({ record }) => isRedriven(record));
    const results = (await client.query(
      `${this.#begin(client)}; ${versions?.lock(isRedrive) ?? 'SELECT'}; SELECT ${NOW_MICROS} AS micros`,
    )) as unknown as QueryResult[];
    const first = Math.max(Number(results.at(-1)?.rows[0].micros), progress.position.mark?.stamp ?? 0) + 1;
    let units = given.map(
      ({ record, rows, refusal, identity, keyRefusal }, index): StampedUnit => ({
        record,
        rows,
        refusal,
        identity,
        keyRefusal,
        stamp: first + index,
      }),
    );
    try {
      if (isRedrive && versions !== undefined)
        units = await versions.reconcile(client, table, units, await progress.lockAll(client).catch(asOutage));
      const followed = this.#keys instanceof RowKeys ? await this.#keys.follow(client, table, units) : undefined;
      units = followed?.units ?? units;
      const refused = new Map([...progress.position.refused].filter(([offset]) => offset >= this.#settled));
      for (const unit of units)
        if (unit.refusal) refused.set(offsetOf(unit), unit.refusal.slice(0, REASON_CHARS_MAX).toWellFormed());
      const last = progress.position.mark;
      const mark = call.markBefore(next) ?? last;
      const noted = versions && { notedSince: last?.notedSince ?? first, hasGap: last?.hasGap ?? last !== null };
      const position = {
        next,
        refused,
        mark: mark && { ...mark, ...noted, ...progress.originOf(table), stamp: first + units.length },
      };
      await progress.move(client, position).catch(asOutage);
      const dropped = await new Batch(client, table, await withoutIdleRetractions(client, table, units)).apply();
      await followed?.finish();
      await versions?.record(client, table, units).catch(asOutage);
      if (!(await table.isCurrent(client))) throw new TableChanged();
      // COMMIT itself would run deferred triggers without the statement timeout.
      await client.query('SET CONSTRAINTS ALL IMMEDIATE; COMMIT');
      progress.position = position;
      for (const { record } of dropped) context.skip(record.message);
    } catch (error) {
      if (error instanceof TableChanged) throw error;
      const hasRows = units.some(({ rows, refusal }) => rows.length > 0 && refusal === undefined);
      if (!hasRows || !(error instanceof Refusal || mayBeOfRow(error))) throw error;
      await client.query('ROLLBACK');
      return { error, units };
    }
    for (const { record, rows, refusal } of units) {
      if (refusal !== undefined) continue;
      if (rows[0] === undefined) context.skip(record.message);
      else if (rows[0].shape.action === 'write') this.#database.precedent.row = rows[0];
    }
    return undefined;
  }
}

/** An error of the connector's own tables is never a row's. */
function asOutage({ message }: Error): never {
  throw new Error(message);
}
