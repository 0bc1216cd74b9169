/**
 * Moves an outbox's rows to their topics in rounds. One statement replaces a round's rows with finished record batches,
 * which are then sent and deleted. A node that takes over sends the same batches again, and the broker drops the repeats.
 * No position outlives a run, so nothing can make a row look delivered while it is in the table.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { matchesTopic } from '../../../model/components/plugins.ts';
import { MIB } from '../../../model/limits.ts';
import { checkName } from '../../../model/topics/topic.ts';
import type { SourceContext } from '../../kind.ts';
import { Lifetime } from '../brokers/lifetime.ts';
import { Plan } from './plan.ts';
import { type Batch, type Cursor, ID_MAX, ID_MIN, type Row, type Tables } from './tables.ts';
import { checkWritable, ReadOnlyTopic, Targets } from './targets.ts';

/** A round waits this long for a topic, and the next ones then go on without it. */
const SLOW_MS = 250;
const SLOW_BYTES_MAX = 16 * MIB;
const RETRY_MS = 500;
const HEARTBEAT_MS = 5_000;
const SURVEY_MS = 1_000;
const SURVEY_MS_MAX = 60_000;
/** Counting a long backlog takes about this share of one connection's time. */
const SURVEY_SHARE = 0.05;

/** A topic whose rows wait until its staged batches are stored. */
interface Hold {
  /** A batch has been staged since the table was last looked at. Only dead letters are staged for a held topic. */
  hasMore: boolean;
  error?: unknown;
}

const lowest = (one: bigint, other: bigint): bigint => (one < other ? one : other);

export class Relay {
  readonly #context: SourceContext;
  readonly #tables: Tables;
  readonly #targets: Targets;
  readonly #topics: readonly string[];
  readonly #lifetime = new Lifetime();
  readonly #holds = new Map<string, Hold>();
  /** The next round also reads the rows from this id on. */
  #rewindTo = ID_MIN;
  #sendingBytes = 0;
  #rounds = 0;
  #lastWarning = '';

  constructor(context: SourceContext, tables: Tables, topics: readonly string[]) {
    this.#context = context;
    this.#tables = tables;
    this.#targets = new Targets(context, tables);
    this.#topics = topics;
  }

  /** The outbox must be claimed. */
  async run(pollMs: number): Promise<void> {
    for (const topic of await this.#tables.stagedTopics()) if (checkName('topic', topic).ok) this.#hold(topic);
    const polling = this.#poll(pollMs);
    for (const task of [polling, this.#heartbeat(), this.#survey()]) this.#watch(task);
    await this.#lifetime.until(this.#context.signal);
    await Promise.race([polling, sleep(SURVEY_MS, null, { ref: false })]);
  }

  get #isRunning(): boolean {
    return !this.#context.signal.aborted && this.#lifetime.failure === undefined;
  }

  #watch(task: Promise<unknown>): void {
    task.catch((error) => this.#lifetime.end(error));
  }

  #sleep(ms: number): Promise<void> {
    return sleep(ms, undefined, { ref: false });
  }

  async #poll(pollMs: number): Promise<void> {
    const tables = this.#tables;
    let cursor: Cursor = { id: ID_MIN, snapshot: await tables.snapshot() };
    while (this.#isRunning) {
      const startedAt = performance.now();
      cursor = { ...cursor, id: lowest(cursor.id, this.#rewindTo) };
      this.#rewindTo = ID_MAX;
      // A topic that is released from now on must wait for its rewind, or its newer rows would overtake.
      const held = [...this.#holds.keys()];
      if (cursor.id < ID_MAX || (await tables.snapshot()) !== cursor.snapshot) {
        const { rows, next } = await tables.read(cursor, held);
        const left = rows.length > 0 ? await this.#round(rows) : undefined;
        cursor = left === undefined ? next : { ...next, id: BigInt(left.id) };
      }
      this.#report();
      const restMs = startedAt + pollMs - performance.now();
      if (cursor.id === ID_MAX && restMs > 0) await this.#sleep(restMs);
    }
  }

  /** Returns the first row that it has left for later. */
  async #round(rows: readonly Row[]): Promise<Row | undefined> {
    const { count, log } = this.#context;
    const plan = new Plan(this.#context, this.#targets, this.#topics, this.#rounds++);
    await plan.add(rows);
    const { removed, setAside } = plan;
    for (const [topic, error] of plan.unavailable) this.#hold(topic, Promise.reject(error));
    if (removed.length + setAside.size === 0) return rows[0];
    const batches = await this.#targets.batchesOf(plan.outputs);
    if (!(await this.#tables.stage({ removed, setAside, batches }))) {
      this.#targets.forgetProducers();
      return rows[0];
    }
    this.#context.direct.backlog.advanced();
    for (const [outcome, by] of Object.entries(plan.counts)) count(outcome, by);
    const [first] = setAside;
    if (first) log.warn(`refused rows stay in the outbox, such as row ${first[0].id}: ${first[1]}`);
    await this.#send(batches);
    if (removed.length + setAside.size === rows.length) return undefined;
    const done = new Set(removed);
    return rows.find((row) => !done.has(row) && !setAside.has(row));
  }

  /** Sends to all partitions at once, and holds the topics that fail or are slow. */
  async #send(batches: readonly Batch[]): Promise<void> {
    const lanes = new Map<string, Map<number, Promise<void>>>();
    const stored = new Map<Batch, number>();
    for (const batch of batches) {
      const hold = this.#holds.get(batch.topic);
      if (hold !== undefined) {
        hold.hasMore = true;
        continue;
      }
      const partitions = lanes.get(batch.topic) ?? new Map<number, Promise<void>>();
      const send = async (): Promise<void> => {
        await partitions.get(batch.partition);
        stored.set(batch, await this.#targets.send(batch, false));
      };
      lanes.set(batch.topic, partitions.set(batch.partition, send()));
    }
    const bytes = batches.reduce((sum, { records }) => sum + records.length, 0);
    const sent = new Map([...lanes].map(([topic, partitions]) => [topic, Promise.allSettled(partitions.values())]));
    this.#sendingBytes += bytes;
    const all = Promise.all(sent.values()).then(() => (this.#sendingBytes -= bytes));
    await (this.#sendingBytes > SLOW_BYTES_MAX ? all : Promise.race([all, this.#sleep(SLOW_MS)]));
    const late = batches.filter((batch) => !stored.has(batch));
    await this.#remove([...stored.entries()]);
    for (const { topic } of late) {
      const removeRest = (): Promise<void> => this.#remove([...stored].filter(([batch]) => batch.topic === topic));
      if (sent.has(topic) && !this.#holds.has(topic)) this.#hold(topic, sent.get(topic)?.then(removeRest));
    }
  }

  async #remove(stored: readonly (readonly [Batch, deadLetters: number])[]): Promise<void> {
    if (stored.length === 0) return;
    const removed = await this.#tables.removeBatches(stored.map(([{ id }]) => id));
    this.#context.direct.backlog.advanced();
    for (const [{ id, rowCount }, deadLetters] of stored)
      if (removed.has(id)) this.#context.count('written', rowCount - deadLetters);
  }

  /** @param attempt is awaited first. */
  #hold(topic: string, attempt?: Promise<unknown>): void {
    const hold: Hold = { hasMore: true };
    const fail = (error: unknown): Promise<void> => {
      if (hold.error === undefined && this.#isRunning) this.#warn(this.#problemOf(topic, error));
      Object.assign(hold, { error, hasMore: true });
      return this.#sleep(RETRY_MS);
    };
    const release = async (): Promise<void> => {
      await attempt?.catch(fail);
      while (hold.hasMore && this.#isRunning) await this.#resend(topic, hold).catch(fail);
      this.#holds.delete(topic);
      this.#rewindTo = ID_MIN;
    };
    this.#holds.set(topic, hold);
    this.#watch(release());
  }

  async #resend(topic: string, hold: Hold): Promise<void> {
    const { broker, deadLetterTopic } = this.#context.direct;
    checkWritable(await broker.findTopic(topic));
    hold.hasMore = false;
    const batch = await this.#tables.firstBatch(topic);
    if (batch === undefined) return;
    hold.hasMore = true;
    if (!matchesTopic([...this.#topics, deadLetterTopic], topic))
      throw new Error("rows are on their way to it, but it is no longer among the connector's topics");
    await this.#remove([[batch, await this.#targets.send(batch, true)]]);
  }

  #problemOf(topic: string, error: unknown): string {
    return this.#context.direct.describe(`the rows for ${topic} wait: ${Object(error).message}`);
  }

  /** Skips a repeat of the last warning, because an unavailable topic fails again at each retry. */
  #warn(problem: string): void {
    if (problem !== this.#lastWarning) this.#context.log.warn(problem);
    this.#lastWarning = problem;
  }

  #report(): void {
    const failed = [...this.#holds].find(([, { error }]) => error !== undefined);
    if (failed === undefined) this.#context.connected();
    else this.#context.direct.stall(this.#problemOf(failed[0], failed[1].error));
  }

  /** A cluster whose topics have become a mirror lets its claim lapse, so that the other cluster can take over. */
  async #heartbeat(): Promise<void> {
    for (await this.#sleep(HEARTBEAT_MS); this.#isRunning; await this.#sleep(HEARTBEAT_MS))
      await this.#tables.confirmClaim(![...this.#holds.values()].some(({ error }) => error instanceof ReadOnlyTopic));
  }

  #noteBacklog(rows: number): void {
    const { backlog } = this.#context.direct;
    const [held] = this.#holds.keys();
    if (rows <= 0) backlog.rest();
    else
      backlog.awaits(
        `${held === undefined ? 'the database' : `topic ${held}`}, with a backlog of ${rows} in the outbox`,
      );
  }

  /** Also finds the rows that no new transaction id announces: those that were mended, or copied from another database. */
  async #survey(): Promise<void> {
    while (this.#isRunning) {
      const startedAt = performance.now();
      // A backlog that is too long to count in time must still be delivered.
      const { backlog, first } = await this.#tables
        .survey([...this.#holds.keys()])
        .catch(() => ({ backlog: -1, first: ID_MIN }));
      if (this.#isRunning) this.#context.gauge('backlog', backlog);
      this.#noteBacklog(backlog);
      this.#rewindTo = lowest(this.#rewindTo, first);
      await this.#sleep(Math.min(SURVEY_MS_MAX, Math.max(SURVEY_MS, (performance.now() - startedAt) / SURVEY_SHARE)));
    }
  }
}
