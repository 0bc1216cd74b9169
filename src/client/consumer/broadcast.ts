/**
 * Reads a whole topic without a group, so every process receives every message. Offsets are saved in a local file to
 * survive restarts. A message counts as processed when the next one is requested.
 */

import { CallboardError, invalidOption, toError } from '../errors.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { positive } from '../options.ts';
import { checkPosition, type Position, type TimedPosition } from '../position.ts';
import type { ReceivedMessage } from '../received-message.ts';
import type { ErrorSink } from '../reporter.ts';
import type { Topics } from '../topics.ts';
import { ignore } from '../wait.ts';
import { readOffsets, writeOffsets } from './offset-file.ts';
import { Reader, type ReadOptions } from './reader.ts';

/** The options of `client.broadcast()`. */
export interface BroadcastOptions extends ReadOptions {
  readonly topic: string;
  /** Path of the offset file. Each reader needs its own. */
  readonly file: string;
  /** Start position if the file does not exist; default `end`. Partitions added later are read from the beginning. */
  readonly from?: TimedPosition;
  /** Interval between saves in ms; default 10,000. `close` also saves. */
  readonly saveMs?: number;
}

/** Reads a whole topic and keeps its offsets in a local file. `client.broadcast()` creates one. */
export class Broadcast {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #options: BroadcastOptions;
  readonly #saveMs: number;
  readonly #errors: ErrorSink;
  readonly #newConnection: () => ReconnectingConnection;
  readonly #onClose: (broadcast: Broadcast) => void;
  /** Offset of the next message to process, by partition. */
  readonly #processed = new Map<number, number>();
  readonly #abort = new AbortController();
  #reader: Reader | null = null;
  #identity = { topicId: 0, createdAt: 0 };
  #opening: Promise<void> | null = null;
  #saving: Promise<void> = Promise.resolve();
  #dirty = false;
  #cancelTimer: () => void = ignore;
  #closing: Promise<void> | null = null;

  /** Use `client.broadcast()` instead. */
  constructor(
    connection: ReconnectingConnection,
    newConnection: () => ReconnectingConnection,
    topics: Topics,
    options: BroadcastOptions,
    onClose: (broadcast: Broadcast) => void,
  ) {
    checkPosition(options.from ?? 'end', 'from');
    this.#connection = connection;
    this.#newConnection = newConnection;
    this.#topics = topics;
    this.#options = options;
    this.#saveMs = positive('saveMs', options.saveMs ?? 10_000);
    this.#errors = connection.reporter.sink(`broadcast of ${options.topic}`, options.onError);
    this.#onClose = onClose;
  }

  /** Yields messages until `break`, `close` or an error. */
  async *[Symbol.asyncIterator](): AsyncGenerator<ReceivedMessage, void, undefined> {
    await this.open();
    for await (const message of this.#reader as Reader) {
      yield message;
      this.#processed.set(message.partition, message.offset + 1);
      this.#dirty = true;
      if (this.#closing !== null) return;
    }
  }

  /** Offset of the next message to process, by partition. */
  positions(): ReadonlyMap<number, number> {
    return new Map(this.#processed);
  }

  /** Loads the offset file and resolves the partitions. Iteration calls this automatically. */
  async open(): Promise<void> {
    if (this.#closing !== null) throw new CallboardError('CLOSED', 'the reader was closed');
    this.#opening ??= this.#open().catch((error: unknown) => {
      this.#opening = null;
      throw error;
    });
    await this.#opening;
  }

  /** Saves the offsets immediately. */
  async save(): Promise<void> {
    this.#saving = this.#saving.catch(ignore).then(() => this.#write());
    await this.#saving;
  }

  /** Stops reading, saves the offsets and disconnects. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    this.#cancelTimer();
    this.#abort.abort();
    await this.#opening?.catch(ignore);
    await this.#reader?.close();
    this.#onClose(this);
    if (this.#reader !== null) await this.save();
  }

  async #open(): Promise<void> {
    const { topic: name, from = 'end', file } = this.#options;
    const topic = await this.#topics.refresh(name, { signal: this.#abort.signal });
    const stored = await readOffsets(file);
    if (stored !== null && stored.topic !== name)
      throw invalidOption(`${file} holds the offsets of topic ${stored.topic}, not of ${name}`);
    // A different id means that the topic was recreated, so the saved offsets no longer apply.
    const known =
      stored?.topicId === topic.id && (stored.createdAt ?? topic.createdAt) === topic.createdAt ? stored.offsets : null;
    const begin: Position = stored === null ? from : 'begin';
    const start = new Map<number, Position>();
    for (const partition of topic.partitions.keys()) {
      const offset = known?.get(partition);
      start.set(partition, offset === undefined ? begin : { offset });
    }
    const reader = new Reader(this.#newConnection, this.#topics, { ...this.#options, from: start }, ignore);
    this.#reader = reader;
    try {
      await reader.open({ signal: this.#abort.signal });
      for (const [partition, offset] of reader.positions()) this.#processed.set(partition, offset);
      this.#identity = { topicId: topic.id, createdAt: topic.createdAt };
      // Save before the first message, so that a restart does not resolve `from` to a different offset.
      this.#dirty = true;
      await this.save();
    } catch (error) {
      // Close this reader's connection; a retry creates a new reader.
      this.#reader = null;
      await reader.close();
      throw error;
    }
    if (this.#closing === null) this.#saveLater();
  }

  #saveLater(): void {
    this.#cancelTimer = this.#connection.options.world.clock.after(this.#saveMs, () => {
      this.save()
        .catch((thrown: unknown) => this.#errors.failed(toError(thrown)))
        .finally(() => {
          if (this.#closing === null) this.#saveLater();
        });
    });
  }

  async #write(): Promise<void> {
    if (!this.#dirty) return;
    this.#dirty = false;
    try {
      await writeOffsets(this.#options.file, {
        topic: this.#options.topic,
        ...this.#identity,
        offsets: new Map(this.#processed),
      });
    } catch (error) {
      this.#dirty = true;
      throw error;
    }
  }
}
