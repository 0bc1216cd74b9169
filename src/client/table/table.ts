/** A compacted topic as a map in memory. When its copy of the topic becomes invalid, it loads another and swaps them. */
import { MIB } from '../../model/limits.ts';
import { isCompacted, type Topic } from '../../model/topics/topic.ts';
import { CallboardError, invalidOption, onCode, toError } from '../errors.ts';
import type { InterceptorOptions } from '../interceptors.ts';
import { Backoff } from '../network/backoff.ts';
import { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { checkOptions, rulesOf, SIGNAL_OPTION } from '../option-check.ts';
import { positive } from '../options.ts';
import type { ErrorSink } from '../reporter.ts';
import { serializers, type TypedTopic, typedTopic } from '../serializers.ts';
import { Topics } from '../topics.ts';
import { abortable, Gate, ignore, pause } from '../wait.ts';
import { type Packed, pack, type Row, unpack } from './rows.ts';
import { TopicCopy } from './topic-copy.ts';

/** The options of `client.table()`. */
export interface TableOptions extends InterceptorOptions {
  /** Limit on the keys and values, plus 200 bytes for each key; default 64 MiB. Above it, the table fails with TABLE_FULL. */
  readonly memoryBytes?: number | undefined;
  /** Cancels the first load. */
  readonly signal?: AbortSignal | undefined;
  /** Called for the errors of watchers, for errors that are retried, and for one that ends the table. */
  readonly onError?: (error: CallboardError) => void;
}

/** Receives a key's new value, or undefined if the key was deleted. A returned promise is not awaited. */
export type TableWatcher<Value, Key = string> = (value: Value | undefined, key: Key) => unknown;

export const TABLE_OPTIONS = rulesOf<TableOptions>(
  { memoryBytes: 1, signal: 1, onError: 1, interceptors: 1 },
  { strict: true },
);

/** Interval between checks for new partitions and expired records. */
const CHECK_MS = 10_000;
const MISSING_TOPIC_CHECK_MS = 1_000;
const CURED_BY_RELOAD: readonly string[] = ['UNKNOWN_TOPIC', 'UNKNOWN_PARTITION', 'OFFSET_OUT_OF_RANGE'];
const NO_ROWS: ReadonlyMap<Packed, Row> = new Map();

const closedError = (): CallboardError => new CallboardError('CLOSED', 'the table was closed');
const isTransient = ({ retryable, code }: CallboardError): boolean => retryable || CURED_BY_RELOAD.includes(code);

/**
 * The latest committed value of each key of a compacted topic, kept current in memory. `client.table()` creates one. Once
 * it has closed or failed, its methods throw the reason.
 */
export class Table<Value = string, Key = string> {
  readonly #connection: ReconnectingConnection;
  /** Not the client's cache, in which `sync` could join a lookup that began before it. */
  readonly #topics: Topics;
  readonly #topic: TypedTopic<Value, Key>;
  readonly #options: TableOptions;
  readonly #bytesMax: number;
  readonly #errors: ErrorSink;
  readonly #onClose: (table: Table<Value, Key>) => void;
  /** By key; under null those of all keys. */
  readonly #watchers = new Map<Packed | null, Set<TableWatcher<Value, Key>>>();
  readonly #abort = new AbortController();
  readonly #checkWanted = new Gate();
  readonly #checked = new Gate();
  /** Sequence numbers of the checks. */
  readonly #checks = { wanted: 0, started: 0, finished: 0 };
  /** Null while the topic does not exist. */
  #copy: TopicCopy | null = null;
  #loading: TopicCopy | null = null;
  #failure: CallboardError | null = null;

  /** Use `client.table()` instead. */
  constructor(
    connection: ReconnectingConnection,
    topic: string | TypedTopic<Value, Key>,
    options: TableOptions,
    onClose: (table: Table<Value, Key>) => void,
  ) {
    if (typeof topic !== 'string' && typeof topic?.decode !== 'function')
      throw invalidOption("table() takes a topic's name or a typed topic, and then options");
    this.#topic = typeof topic === 'string' ? (typedTopic(topic, { value: serializers.text() }) as never) : topic;
    this.#bytesMax = positive('memoryBytes', options.memoryBytes ?? 64 * MIB);
    this.#connection = connection;
    this.#topics = new Topics(connection);
    this.#options = options;
    this.#errors = connection.reporter.sink(`table of ${this.#topic.name}`, options.onError);
    this.#onClose = onClose;
  }

  /** Use `client.table()` instead. */
  static async open<Value, Key>(table: Table<Value, Key>): Promise<Table<Value, Key>> {
    const { signal } = table.#options;
    try {
      const topic = await table.#topics.refresh(table.#topic.name, { signal });
      if (!isCompacted(topic.settings))
        throw invalidOption(
          `topic ${topic.name} has the setting cleanup: '${topic.settings.cleanup}'; a table needs 'compact' or 'compact,delete'`,
        );
      await abortable(table.#load(topic), signal);
    } catch (error) {
      await table.close();
      throw error;
    }
    void table.#follow();
    return table;
  }

  /** The number of keys. */
  get size(): number {
    return this.#rows.size;
  }

  /** Decodes the key's value, without a request. @throws CallboardError LOCAL_FAILURE if a serializer throws. */
  get(key: Key): Value | undefined {
    const packed = this.#packKey(key);
    return this.#rows.has(packed) ? this.#decode(packed)[1] : undefined;
  }

  /** Whether the key has a value. */
  has(key: Key): boolean {
    return this.#rows.has(this.#packKey(key));
  }

  /** Yields each key with its value, in no particular order. */
  *[Symbol.iterator](): Generator<[Key, Value], void, undefined> {
    for (const key of this.#rows.keys()) if (this.#rows.has(key)) yield this.#decode(key) as [Key, Value];
  }

  /** Calls `watcher` after each later change of any key. Returns a function that ends the watch. */
  watch(watcher: TableWatcher<Value, Key>): () => void;
  /** Calls `watcher` after each later change of one key. Returns a function that ends the watch. */
  watch(key: Key, watcher: TableWatcher<Value, Key>): () => void;
  watch(...given: [TableWatcher<Value, Key>] | [Key, TableWatcher<Value, Key>]): () => void {
    this.#checkOpen();
    const [key, watcher] = given.length === 2 ? [this.#packKey(given[0]), given[1]] : [null, given[0]];
    if (typeof watcher !== 'function') throw invalidOption('watch() takes a function, or a key and then a function');
    // Two watches with the same function must end separately.
    const own = watcher.bind(undefined);
    const watchers = this.#watchers.get(key) ?? new Set();
    this.#watchers.set(key, watchers.add(own));
    return () => void (watchers.delete(own) && watchers.size === 0 && this.#watchers.delete(key));
  }

  /** Resolves once the table has every record that a reader could read at the time of the call. It waits through outages. */
  async sync(options: { readonly signal?: AbortSignal | undefined } = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'sync()', options, SIGNAL_OPTION);
    for (const check = this.#requestCheck(); this.#checks.finished < check; ) {
      this.#checkOpen();
      await this.#checked.wait({ clock: this.#connection.options.world.clock, signal: options.signal });
    }
  }

  /** Ends all watches, and frees the table's memory and connection. */
  async close(): Promise<void> {
    this.#end(closedError());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #rows(): ReadonlyMap<Packed, Row> {
    this.#checkOpen();
    return this.#copy?.rows.live ?? NO_ROWS;
  }

  #checkOpen(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  #packKey(key: Key): Packed {
    const encoded = this.#topic.encode({ key, value: null }).key;
    if (typeof encoded === 'string' || encoded instanceof Uint8Array) return pack(Buffer.from(encoded));
    throw invalidOption(`key must be a string or fit the key serializer, not ${typeof key}`);
  }

  #decode(packed: Packed): [Key, Value | undefined] {
    const row = this.#rows.get(packed);
    const { partition = -1, offset = -1, timestamp = -1 } = row ?? {};
    const content = { key: unpack(packed), value: row ? unpack(row.value) : null, headers: [] };
    const { key, value } = this.#topic.decode({ topic: this.#topic.name, partition, offset, timestamp, ...content });
    return [key as Key, row && (value as Value)];
  }

  #notify(packed: Packed): void {
    const call = async (watcher: TableWatcher<Value, Key>): Promise<unknown> => {
      const [key, value] = this.#decode(packed);
      return watcher(value, key);
    };
    for (const scope of [packed, null])
      for (const watcher of [...(this.#watchers.get(scope) ?? [])])
        if (this.#watchers.get(scope)?.has(watcher))
          call(watcher).catch((error) => this.#errors.failed(toError(error)));
  }

  #requestCheck(): number {
    this.#checks.wanted = this.#checks.started + 1;
    this.#checkWanted.open();
    return this.#checks.wanted;
  }

  async #follow(): Promise<void> {
    const { world, backoff: limits } = this.#connection.options;
    const { signal } = this.#abort;
    const backoff = new Backoff(world.random, limits);
    const checks = this.#checks;
    while (!signal.aborted)
      try {
        const timeoutMs = this.#copy === null ? MISSING_TOPIC_CHECK_MS : CHECK_MS;
        if (checks.wanted <= checks.started) await this.#checkWanted.wait({ clock: world.clock, timeoutMs, signal });
        checks.started++;
        await this.#check();
        checks.finished = checks.started;
        this.#checked.open();
        backoff.reset();
      } catch (thrown) {
        this.#failed(toError(thrown));
        await pause(world.clock, backoff.nextMs(), signal).catch(ignore);
      }
  }

  async #check(): Promise<void> {
    const topic = await this.#topics.refresh(this.#topic.name).catch(onCode('UNKNOWN_TOPIC', null));
    if (topic === null) this.#swap(null);
    else if (this.#copy?.follows(topic)) await this.#copy.catchUp(topic);
    else await this.#load(topic);
  }

  async #load(topic: Topic): Promise<void> {
    this.#checkOpen();
    const connection = new ReconnectingConnection(this.#connection.options);
    const copy = new TopicCopy(connection, topic.id, this.#bytesMax, this.#options);
    this.#loading = copy;
    try {
      await copy.catchUp(topic);
      this.#swap(copy);
    } catch (error) {
      copy.stop(toError(error));
      throw error;
    } finally {
      this.#loading = null;
    }
  }

  /** Tells the watchers only of the keys whose values differ. */
  #swap(next: TopicCopy | null): void {
    const [previous, before] = [this.#copy, this.#rows];
    this.#copy = next;
    previous?.stop(closedError());
    if (next !== null) {
      next.onChange = (key) => this.#notify(key);
      next.onStop = (error) => this.#copy === next && this.#failed(error);
    }
    if (this.#watchers.size === 0) return;
    const after = this.#rows;
    for (const key of before.keys()) if (!after.has(key)) this.#notify(key);
    for (const [key, { value }] of after) if (before.get(key)?.value !== value) this.#notify(key);
  }

  #failed(error: CallboardError): void {
    if (this.#failure !== null) return;
    if (isTransient(error)) {
      this.#requestCheck();
      this.#errors.transient(error);
    } else {
      this.#end(error);
      this.#errors.failed(error);
    }
  }

  #end(error: CallboardError): void {
    if (this.#failure !== null) return;
    this.#failure = error;
    this.#abort.abort();
    this.#loading?.stop(error);
    this.#copy?.stop(error);
    this.#copy = null;
    this.#watchers.clear();
    this.#checked.fail(error);
    this.#onClose(this);
  }
}
