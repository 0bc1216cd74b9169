/**
 * Publishes the records of a node's partitions to another broker, over one connection. A write ends when the broker has
 * confirmed or refused each record. If it fails, its next attempt repeats only the records without such an outcome.
 */
import {
  type ConnectorRecord,
  type PartitionWriter,
  Refusal,
  type Sink,
  type SinkPartition,
  type WriteContext,
} from '../../kind.ts';
import type { Lifetime } from './lifetime.ts';

export interface Link {
  readonly lifetime: Lifetime;
  /** How many messages may wait for their confirmation. */
  readonly window: number;
  /** Resolves once the record is confirmed, or with false if it is not to be sent. Rejects with a Refusal if it can never be. */
  send(record: ConnectorRecord): Promise<boolean>;
  /** Settles like `work`, but rejects while the broker holds publishers back. The connection stays open then. */
  unlessBlocked?<T>(work: Promise<T>): Promise<T>;
  close(): void;
}

/** A connection's end that one of its messages may have caused. */
export class Disconnection extends Error {
  /** How often a message has to cause it on its own before it becomes a dead letter. */
  readonly attemptsMax: number;

  constructor(message: string, attemptsMax: number) {
    super(message);
    this.attemptsMax = attemptsMax;
  }
}

const PROGRESS_INTERVAL_MS = 1_000;

/** Without an error, whether the record was sent. */
type Outcome = Error | boolean;

/** What is known about the records of a partition's unfinished write, by offset and index. */
class Progress {
  readonly outcomes = new Map<string, Promise<Outcome>>();
  /** The records that were in flight at a disconnection, and how often each has caused one since. */
  readonly suspects = new Map<string, number>();
}

export class Forwarder implements Sink {
  readonly #connect: () => Promise<Link>;
  readonly #progress = new Map<string, Progress>();
  #link: Link | undefined;
  #connecting: Promise<Link> | undefined;
  /** Partitions take turns, so that a disconnection can be traced to one message. */
  #lastWrite: Promise<unknown> = Promise.resolve();
  #progressedAt = -Infinity;
  #isClosed = false;

  constructor(connect: () => Promise<Link>) {
    this.#connect = connect;
  }

  async open({ topicId, partition }: SinkPartition): Promise<PartitionWriter> {
    await this.#connected();
    const key = `${topicId}/${partition}`;
    return {
      write: (records, context) => {
        const written = this.#lastWrite.then(async () => {
          const progress = this.#progress.get(key) ?? new Progress();
          this.#progress.set(key, progress);
          await this.#write(records, context, progress);
          this.#progress.delete(key);
        });
        this.#lastWrite = Promise.allSettled([written]);
        return written;
      },
      idle: async () => void (await this.#connected()),
    };
  }

  close(): void {
    this.#isClosed = true;
    this.#link?.close();
  }

  async #connected(): Promise<Link> {
    if (this.#link !== undefined && this.#link.lifetime.failure === undefined) return this.#link;
    this.#connecting ??= this.#reconnect().finally(() => {
      this.#connecting = undefined;
    });
    return this.#connecting;
  }

  async #reconnect(): Promise<Link> {
    try {
      this.#link = await this.#connect();
    } catch (error) {
      // The broker is away, so no message was to blame.
      for (const { suspects } of this.#progress.values()) suspects.clear();
      throw error;
    }
    if (this.#isClosed) this.#link.close();
    return this.#link;
  }

  async #write(records: readonly ConnectorRecord[], context: WriteContext, progress: Progress): Promise<void> {
    let link = await this.#connected();
    const pending: [ConnectorRecord, Promise<Outcome>][] = [];
    let hasStopped = false;
    const awaitAllBut = async (count: number): Promise<void> => {
      while (pending.length > count && !hasStopped) {
        const [{ message }, outcome] = pending.shift() as (typeof pending)[number];
        const result = await (link.unlessBlocked?.(outcome) ?? outcome);
        if (result instanceof Refusal) context.refuse(message, result);
        else if (result === false) context.skip(message);
        else if (result !== true) {
          // With a broken connection, any message may be the first to fail.
          if (!context.seeksBlocker || link.lifetime.failure !== undefined) throw result;
          context.setAside?.(message, result);
          context.stopAt(message.offset + 1);
          hasStopped = true;
        }
        if (performance.now() - this.#progressedAt < PROGRESS_INTERVAL_MS) continue;
        this.#progressedAt = performance.now();
        context.progressed?.();
      }
    };
    for (const record of records) {
      const id = `${record.message.offset}/${record.index}`;
      const isAlone = progress.suspects.has(id);
      if (isAlone || pending.length >= link.window) await awaitAllBut(isAlone ? 0 : link.window - 1);
      if (hasStopped) return;
      if (isAlone) link = await this.#connected();
      const confirming = context.stillLeads?.();
      if (confirming !== undefined) await confirming;
      const outcome = progress.outcomes.get(id) ?? this.#send(link, record, id, progress);
      progress.outcomes.set(id, outcome);
      pending.push([record, outcome]);
      if (isAlone) await awaitAllBut(0);
    }
    await awaitAllBut(0);
  }

  async #send(link: Link, record: ConnectorRecord, id: string, { outcomes, suspects }: Progress): Promise<Outcome> {
    const caused = suspects.get(id);
    try {
      const isSent = await link.send(record);
      suspects.delete(id);
      return isSent;
    } catch (error) {
      if (error instanceof Refusal) return error;
      if (error instanceof Disconnection) {
        const attempts = caused === undefined ? 0 : caused + 1;
        suspects.set(id, attempts);
        if (attempts >= error.attemptsMax) return new Refusal(error.message);
      }
      outcomes.delete(id);
      return error as Error;
    }
  }
}
