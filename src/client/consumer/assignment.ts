/**
 * Reconciles a consumer's owned partitions with its target assignment. New partitions start at the committed offset.
 * Revoked ones are released after their in-flight messages are processed and committed. Changes run one at a time, and
 * a newer target replaces a pending one.
 */
import { appendTo } from '../../base/collections.ts';
import type { TopicPartitions as GroupPartitions } from '../../model/groups/group.ts';
import { id, type Offset, type PartitionIndex, type TopicId } from '../../model/ids.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { ReplyOf } from '../../requests/request.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { CallboardError, toError } from '../errors.ts';
import type { Feed } from '../fetch/feed.ts';
import { PartitionStream } from '../fetch/partition-stream.ts';
import type { TopicPartition } from '../message.ts';
import { Backoff } from '../network/backoff.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { findOffsets, type TimedPosition } from '../position.ts';
import type { Topics } from '../topics.ts';
import { Gate, ignore, pause } from '../wait.ts';
import { Progress } from './progress.ts';

export type StoredOffset = (partition: TopicPartition) => number | undefined | Promise<number | undefined>;

export interface AssignmentOptions {
  readonly storedOffset?: StoredOffset | undefined;
  readonly group: string;
  readonly topics: readonly string[];
  /** Start position for partitions without a committed offset. */
  readonly from: TimedPosition;
  /** Starts at its beginning regardless of `from`. */
  readonly retryTopic?: string | undefined;
  /** How long a revocation waits for in-flight messages. */
  readonly revokeMs: number;
}

export interface AssignmentEvents {
  /** Reports the owned partitions after each step. `settled` is true once they match the target. */
  holds(places: readonly GroupPartitions[], settled: boolean): void;
  /** Called before the first message of newly assigned partitions is delivered. */
  assigned(started: readonly OwnedPartition[]): Promise<void>;
  /** Called while the partitions are still owned, after waiting for in-flight messages. The last chance to commit. */
  revoked(ownedPartitions: readonly OwnedPartition[]): Promise<void>;
  /** Called after fencing, when other members may already own the partitions. */
  lost(partitions: readonly TopicPartition[]): Promise<void>;
  failed(error: CallboardError): void;
  transientError(error: CallboardError): void;
}

export interface OwnedPartition {
  readonly stream: PartitionStream;
  readonly progress: Progress;
  /** The generation of the cluster that assigned it. */
  readonly generation: number;
}

interface Named {
  readonly place: TopicIdPartition;
  readonly known: Topic;
}

const keyOf = ({ topic, partition }: TopicIdPartition): string => `${topic}/${partition}`;

export class Assignment {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #feed: Feed;
  readonly #options: AssignmentOptions;
  readonly #events: AssignmentEvents;
  readonly #owned = new Map<string, OwnedPartition>();
  readonly #byStream = new Map<PartitionStream, Progress>();
  /** Notified when an in-flight message has been processed. */
  readonly #processed = new Gate();
  readonly #stop = new AbortController();
  readonly #backoff: Backoff;
  #target: readonly GroupPartitions[] | null = null;
  #fenced = false;
  #working: Promise<void> | null = null;

  constructor(
    connection: ReconnectingConnection,
    topics: Topics,
    feed: Feed,
    options: AssignmentOptions,
    events: AssignmentEvents,
  ) {
    this.#connection = connection;
    this.#topics = topics;
    this.#feed = feed;
    this.#options = options;
    this.#events = events;
    this.#backoff = new Backoff(connection.options.world.random, connection.options.backoff);
  }

  get all(): readonly OwnedPartition[] {
    return [...this.#owned.values()];
  }

  progressOf(stream: PartitionStream): Progress | undefined {
    return this.#byStream.get(stream);
  }

  find(topic: string, partition: number): OwnedPartition | undefined {
    return this.all.find(({ stream }) => stream.topicName === topic && stream.partition === partition);
  }

  /** Marks a message as processed and wakes a waiting revocation. */
  processed(progress: Progress, offset: number): void {
    if (progress.processed(offset) && this.#processed.waiting > 0) this.#processed.open();
  }

  /** Rewinds each stream to its first unprocessed message for redelivery. No handler may still be running on them. */
  rewind(streams: Iterable<PartitionStream>): void {
    for (const stream of streams) {
      const progress = this.#byStream.get(stream);
      // A seek in progress will set the position itself.
      if (progress === undefined || stream.seeking) continue;
      const offset = id<Offset>(progress.done);
      stream.move(offset);
      progress.moved(offset);
    }
    this.#feed.fetcher.fetchNow();
    this.#processed.open();
  }

  /** Sets the target assignment and starts reconciling. */
  assign(places: readonly GroupPartitions[]): void {
    this.#target = places;
    this.#work();
  }

  /** Drops all partitions without committing, because the member was removed from the group. */
  fence(): void {
    this.#fenced = true;
    this.#target = null;
    for (const { stream } of this.all) this.#feed.fetcher.remove(stream);
    this.#work();
  }

  /** Stops reconciling and revokes all partitions. */
  async close(): Promise<void> {
    this.#stop.abort();
    await this.#working;
    await this.#revoke(this.all);
  }

  #work(): void {
    this.#working ??= this.#change().finally(() => {
      this.#working = null;
    });
  }

  async #change(): Promise<void> {
    while ((this.#fenced || this.#target !== null) && !this.#stop.signal.aborted) {
      try {
        if (this.#fenced) await this.#lose();
        else await this.#step();
        this.#backoff.reset();
      } catch (thrown) {
        await this.#failed(toError(thrown));
      }
    }
  }

  async #failed(error: CallboardError): Promise<void> {
    if (this.#stop.signal.aborted) return;
    // Retry for a deleted topic too: the coordinator will revoke it once it sees the deletion.
    if (error.retryable || error.code === 'UNKNOWN_TOPIC' || error.code === 'UNKNOWN_PARTITION') {
      this.#events.transientError(error);
      await pause(this.#connection.options.world.clock, this.#backoff.nextMs(), this.#stop.signal).catch(ignore);
    } else {
      this.#target = null;
      this.#events.failed(error);
    }
  }

  async #lose(): Promise<void> {
    this.#fenced = false;
    const lost = this.all;
    for (const owned of lost) this.#drop(owned);
    if (lost.length > 0) await this.#events.lost(lost.map(({ stream }) => partitionOf(stream)));
  }

  /** One reconciliation step: revokes partitions first, then adds new ones. */
  async #step(): Promise<void> {
    const target = this.#target ?? [];
    const wanted = new Map(flatten(target).map((topicPartition) => [keyOf(topicPartition), topicPartition]));
    const revoked = this.all.filter(({ stream }) => !wanted.has(keyOf(stream)));
    if (revoked.length > 0) {
      await this.#revoke(revoked);
      this.#report(false);
    }
    const added = [...wanted.values()].filter((topicPartition) => !this.#owned.has(keyOf(topicPartition)));
    if (added.length > 0 && this.#target === target && !this.#fenced) await this.#take(added, target);
    if (this.#target !== target || this.#fenced) return;
    this.#target = null;
    this.#report(true);
  }

  async #revoke(ownedPartitions: readonly OwnedPartition[]): Promise<void> {
    for (const { stream } of ownedPartitions) this.#feed.fetcher.remove(stream);
    const { clock } = this.#connection.options.world;
    const untilMs = clock.monotonicMs() + this.#options.revokeMs;
    while (ownedPartitions.some(({ progress }) => !progress.idle) && !this.#fenced) {
      const timeoutMs = untilMs - clock.monotonicMs();
      if (timeoutMs <= 0 || this.#stop.signal.aborted) break;
      await this.#processed.wait({ clock, timeoutMs, signal: this.#stop.signal }).catch(ignore);
    }
    if (!this.#fenced && ownedPartitions.length > 0) await this.#events.revoked(ownedPartitions);
    for (const owned of ownedPartitions) this.#drop(owned);
  }

  async #take(topicPartitions: readonly TopicIdPartition[], target: readonly GroupPartitions[]): Promise<void> {
    const named = await this.#named(topicPartitions);
    const reply = await this.#connection.call(
      { call: 'committed', group: this.#options.group, places: named.map(({ place }) => place) },
      { signal: this.#stop.signal },
    );
    const started = await this.#starts(named, reply);
    // The target may have changed, or the member been fenced, during the lookups.
    if (this.#target !== target || this.#fenced) return;
    for (const owned of started) {
      this.#owned.set(keyOf(owned.stream), owned);
      this.#byStream.set(owned.stream, owned.progress);
    }
    await this.#events.assigned(started);
    if (this.#fenced) return;
    this.#feed.fetcher.add(started.map(({ stream }) => stream));
    // The coordinator sends each assignment only once, so throw to retry. Otherwise these partitions would never be
    // read.
    if (named.length < topicPartitions.length)
      throw new CallboardError(
        'UNKNOWN_TOPIC',
        `topic metadata is missing for ${topicPartitions.length - named.length} assigned partitions`,
      );
  }

  /** Pairs partitions with their topic metadata, omitting topics that are deleted or currently unavailable. */
  async #named(topicPartitions: readonly TopicIdPartition[]): Promise<readonly Named[]> {
    if (topicPartitions.some(({ topic }) => this.#topics.byId(topic) === undefined))
      await this.#topics.existing(this.#options.topics, { signal: this.#stop.signal });
    return topicPartitions.flatMap((place) => {
      const known = this.#topics.byId(place.topic);
      return known === undefined ? [] : [{ place, known }];
    });
  }

  /** Creates a stream for each partition at its committed offset, or at `from` if it has none. */
  async #starts(named: readonly Named[], { parts }: ReplyOf<'committed'>): Promise<readonly OwnedPartition[]> {
    if (parts.some(({ unstable }) => unstable))
      throw new CallboardError('UNSTABLE_OFFSET', 'waiting for an open transaction that commits offsets of this group');
    const { storedOffset } = this.#options;
    const stored =
      storedOffset &&
      (await Promise.all(
        named.map(async ({ place, known }) => storedOffset({ topic: known.name, partition: place.partition })),
      ));
    const committed = new Map(parts.map((part) => [keyOf(part), part.offset]));
    const wanted = named.map(({ place, known }, index) => {
      const from: TimedPosition = known.name === this.#options.retryTopic ? 'begin' : this.#options.from;
      const offset = (stored ? stored[index] : committed.get(keyOf(place))) ?? -1;
      return { place, at: offset < 0 ? from : { offset } };
    });
    const offsets = await findOffsets(this.#connection, wanted, { signal: this.#stop.signal });
    return named.map(({ place, known }, index) => {
      const inMemory = known.settings.engine === 'memory';
      const offset = offsets[index] ?? id<Offset>(0);
      const stream = new PartitionStream(known.name, place.topic, place.partition, offset, inMemory);
      return {
        stream,
        progress: new Progress(offset, committed.get(keyOf(place)) ?? -1),
        generation: this.#connection.cluster.generation,
      };
    });
  }

  #drop({ stream }: OwnedPartition): void {
    this.#feed.fetcher.remove(stream);
    this.#owned.delete(keyOf(stream));
    this.#byStream.delete(stream);
  }

  #report(settled: boolean): void {
    const places = new Map<TopicId, PartitionIndex[]>();
    for (const { stream } of this.all) appendTo(places, stream.topic, stream.partition);
    this.#events.holds(
      [...places].map(([topic, partitions]) => ({ topic, partitions })),
      settled,
    );
  }
}

export const partitionOf = ({ topicName, partition }: PartitionStream): TopicPartition => ({
  topic: topicName,
  partition,
});

function flatten(places: readonly GroupPartitions[]): TopicIdPartition[] {
  return places.flatMap(({ topic, partitions }) => partitions.map((partition) => ({ topic, partition })));
}
