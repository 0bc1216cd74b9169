/** Reads one topic from its beginning into rows, and follows it until its offsets can no longer be trusted. */
import { id, type Offset, type PartitionIndex, type TopicId } from '../../model/ids.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { feedOptions } from '../consumer/reader.ts';
import { CallboardError, toError } from '../errors.ts';
import { Feed } from '../fetch/feed.ts';
import { PartitionStream } from '../fetch/partition-stream.ts';
import type { InterceptorOptions } from '../interceptors.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { Clock } from '../ports.ts';
import { findOffsets } from '../position.ts';
import { EventLoopYield, Gate, ignore } from '../wait.ts';
import { type Packed, Rows } from './rows.ts';

/** Keeps a very short `tombstoneRetentionMs` from making every check reload the topic. */
const TRUSTED_MS_MIN = 60_000;

export class TopicCopy {
  readonly rows: Rows;
  onChange: (key: Packed) => void = ignore;
  onStop: (error: CallboardError) => void = ignore;
  readonly #connection: ReconnectingConnection;
  readonly #clock: Clock;
  readonly #topic: TopicId;
  readonly #feed: Feed;
  readonly #advanced = new Gate();
  #begins: readonly Offset[] = [];
  /** On the wall clock, which also runs while the machine sleeps. */
  #caughtUpAt = Infinity;
  #failure: CallboardError | null = null;

  /** The copy owns the connection. */
  constructor(connection: ReconnectingConnection, topic: TopicId, bytesMax: number, options: InterceptorOptions) {
    this.rows = new Rows(bytesMax);
    this.#connection = connection;
    this.#clock = connection.options.world.clock;
    this.#topic = topic;
    const reading = feedOptions({ interceptors: options.interceptors, outOfRange: 'fail' });
    this.#feed = new Feed(connection, { ...reading, waitsForTopics: false }, ignore, ({ topicName }) =>
      this.stop(new CallboardError('OFFSET_OUT_OF_RANGE', `a restart has emptied the in-memory topic ${topicName}`)),
    );
    connection.onReplaced = (error) => this.stop(error);
    this.#read().catch((thrown) => this.stop(toError(thrown)));
  }

  follows(topic: Topic): boolean {
    return this.#failure === null && this.#topic === topic.id;
  }

  /** Reads to the present end of every partition, including new ones, and drops the rows that retention has deleted. */
  async catchUp(topic: Topic): Promise<void> {
    const { fetcher } = this.#feed;
    const read = fetcher.streams.map(({ position }) => position);
    const [begins, ends] = await Promise.all([this.#offsets(topic, 'begin'), this.#offsets(topic, 'end')]);
    const inMemory = topic.settings.engine === 'memory';
    const added = begins.flatMap((begin, index) =>
      index < read.length ? [] : new PartitionStream(topic.name, topic.id, id(index), begin, inMemory),
    );
    this.#check();
    if (added.length > 0) fetcher.add(added);
    while (fetcher.streams.some(({ partition, position }) => position < (ends[partition] ?? 0))) {
      await this.#advanced.wait({ clock: this.#clock });
      this.#check();
    }
    if (this.#clock.now() - this.#caughtUpAt > Math.max(topic.settings.tombstoneRetentionMs, TRUSTED_MS_MIN))
      this.stop(
        new CallboardError('OFFSET_OUT_OF_RANGE', `compaction may have removed unread tombstones of ${topic.name}`),
      );
    this.#check();
    this.#caughtUpAt = this.#clock.now();
    this.rows.forgetTombstones(read);
    if (this.#begins.some((begin, index) => begin !== begins[index]))
      for (const key of this.rows.expire(begins)) this.onChange(key);
    this.#begins = begins;
  }

  stop(error: CallboardError): void {
    if (this.#failure !== null) return;
    this.#failure = error;
    this.#feed.close(error);
    this.#connection.close();
    this.#advanced.open();
    this.onStop(error);
  }

  #check(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  #offsets({ id: topic, partitions }: Topic, at: 'begin' | 'end'): Promise<readonly Offset[]> {
    const wanted = partitions.map((_, index) => ({ place: { topic, partition: id<PartitionIndex>(index) }, at }));
    return findOffsets(this.#connection, wanted).catch((error) => Promise.reject(this.#failure ?? error));
  }

  async #read(): Promise<void> {
    const eventLoop = new EventLoopYield(this.#clock);
    while (this.#failure === null) {
      const message = this.#feed.take();
      const changed = message && this.rows.apply(message);
      if (changed !== null) this.onChange(changed);
      if (message !== null && !eventLoop.due) continue;
      this.#advanced.open();
      await (message === null ? this.#feed.arrived.wait({ clock: this.#clock }) : eventLoop.nextTurn());
    }
  }
}
