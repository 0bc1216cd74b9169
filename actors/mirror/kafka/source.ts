/** A client of the source cluster: its brokers, topics, offsets and records. */

import { groupBy } from '../../../src/base/collections.ts';
import { parseHostPort } from '../../../src/base/host-port.ts';
import type { Mirror, MirrorSecrets } from '../../../src/model/mirror/documents.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { NO_BYTES } from '../local-log.ts';
import { type Endpoint, errorName, KafkaConnection } from './connection.ts';
import { logIn } from './login.ts';

export interface SourcePartition {
  readonly topic: string;
  /** In hex; all zeros if the source has no topic ids. */
  readonly topicId: string;
  readonly partition: number;
  /** -1 if there is none. */
  readonly leader: number;
  readonly leaderEpoch: number;
}

export interface SourceTopic {
  readonly name: string;
  readonly id: string;
  /** The name of the error that kept the broker from describing it. */
  readonly error: string | null;
  readonly partitions: readonly SourcePartition[];
}

export interface FetchPosition extends SourcePartition {
  readonly offset: number;
}

export interface Fetched {
  readonly error: string | null;
  readonly begin: number;
  /** The last stable offset. */
  readonly end: number;
  readonly highWatermark: number;
  readonly aborted: readonly (readonly [producerId: number, first: number])[];
  readonly bytes: Uint8Array;
}

interface Found {
  readonly offset: number;
  readonly timestamp: number;
}

export interface FetchLimits {
  readonly waitMs: number;
  readonly bytesMax: number;
  readonly partitionBytesMax: number;
  /** Reads up to the high watermark. */
  readonly isUncommitted?: boolean;
}

/** Decides whether a new connection may be used, and throws if not. It gets the time on the monotonic clock. */
export type Guard = (openedAt: number) => Task;

/** An address of the source belongs to another cluster. */
export class ForeignCluster extends MirrorError {}

const [READ_UNCOMMITTED, READ_COMMITTED] = [0, 1];
/** The first version of Fetch that names topics by id, and so cannot read a topic that was recreated. */
const FETCH_BY_ID = 13;
const TIMESTAMPS = { begin: -2, end: -1 };
const ANY_BROKER = -1;

export const isOutOfRange = ({ error }: Fetched): boolean => error === errorName(errors.OFFSET_OUT_OF_RANGE);

/** Whether the source's topic of this id is the one that was copied. */
export const isSameTopic = (id: string, { mirror }: Topic): boolean =>
  id === (mirror?.sourceTopic ?? '') || id === NO_UUID || mirror?.sourceTopic === NO_UUID;

export class Source {
  /** As of the last {@link topics}. */
  brokers = new Map<number, Endpoint>();
  /** Null until the first response of a source that is not known yet. */
  cluster: string | null;
  readonly #host: MirrorHost;
  readonly #bootstrap: readonly Endpoint[];
  readonly #secrets: () => MirrorSecrets;
  readonly #connections = new Map<number, KafkaConnection>();
  /** The tasks that wait for each connection that is being opened. */
  readonly #opening = new Map<number, ((outcome: KafkaConnection | MirrorError) => void)[]>();
  #guard: Guard | undefined;
  #isClosed = false;

  /** @param guard is needed if the responses may change the copy. */
  static of(host: MirrorHost, mirror: Mirror, guard?: Guard): Source {
    const source = new Source(host, mirror.from, () => host.secretsOf(mirror), mirror.cluster);
    source.#guard = guard;
    return source;
  }

  constructor(host: MirrorHost, from: readonly string[], secrets: () => MirrorSecrets, cluster: string | null) {
    this.#host = host;
    this.#bootstrap = from.map((address) => parseHostPort(address) as Endpoint);
    this.#secrets = secrets;
    this.cluster = cluster;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#connections.values()) connection.close();
  }

  /** By default a connection to any broker, on which no fetch waits. */
  *connection(broker = ANY_BROKER): Task<KafkaConnection> {
    const known = this.#connections.get(broker);
    if (known?.closed === null) {
      if (this.#host.context.monotonic() < known.usableUntil) return known;
      this.#connections.delete(broker);
      known.retire();
    }
    const waiting = this.#opening.get(broker);
    if (waiting === undefined) this.#opening.set(broker, []);
    const opened = waiting
      ? yield* wait<KafkaConnection | MirrorError>((done) => waiting.push(done))
      : yield* attempt(this.#open(broker));
    if (waiting === undefined) {
      if (!(opened instanceof MirrorError)) this.#connections.set(broker, opened);
      const others = this.#opening.get(broker) ?? [];
      this.#opening.delete(broker);
      for (const done of others) done(opened);
    }
    if (opened instanceof MirrorError) throw opened;
    return opened;
  }

  /** The connection to a broker, if it is open. */
  openConnection(broker: number): KafkaConnection | undefined {
    return this.#connections.get(broker);
  }

  *#open(broker: number): Task<KafkaConnection> {
    const { tls, sasl } = this.#secrets();
    const own = this.brokers.get(broker);
    if (broker !== ANY_BROKER && own === undefined) throw sourceError(`the source has no live broker ${broker}`);
    const connection = yield* this.#first(own ? [own] : [...this.#bootstrap, ...this.brokers.values()], tls);
    const failure = yield* attempt(this.#admit(connection, sasl));
    if (!failure && !this.#isClosed) return connection;
    connection.close();
    throw failure || sourceError('the mirror has changed');
  }

  /** Any connection may lead to another cluster than the one before, so each is asked for its cluster's id. */
  *#admit(connection: KafkaConnection, sasl: MirrorSecrets['sasl']): Task {
    if (sasl?.mechanism) yield* logIn(this.#host, connection, { ...sasl, mechanism: sasl.mechanism });
    const { clusterId } = yield* connection.call(metadata, { topics: [], allowAutoTopicCreation: false }, 4, 12);
    const cluster = clusterId ?? '';
    this.cluster ??= cluster;
    if (cluster !== this.cluster) {
      const message = `${connection.name} belongs to the cluster ${cluster}, and the mirror's source is ${this.cluster}`;
      throw new ForeignCluster(sourceError(message).fault);
    }
    if (this.#guard) yield* this.#guard(this.#host.context.monotonic());
  }

  /** Tries all addresses at once, so that dead hosts cost one timeout. */
  *#first(endpoints: readonly Endpoint[], tls: MirrorSecrets['tls']): Task<KafkaConnection> {
    if (this.#isClosed) throw sourceError('the mirror has changed');
    const host = this.#host;
    const distinct = [...groupBy(endpoints, ({ host: name, port }) => `${name} ${port}`).values()];
    const failures: string[] = [];
    const winner = yield* wait<KafkaConnection | null>((done) => {
      let isWon = false;
      function* race(endpoint: Endpoint): Task {
        const opened = yield* attempt(KafkaConnection.open(host, endpoint, tls));
        if (opened instanceof MirrorError) {
          if (failures.push(opened.message) === distinct.length) done(null);
        } else if (isWon) opened.close();
        else {
          isWon = true;
          done(opened);
        }
      }
      for (const [endpoint] of distinct) host.spawn(race(endpoint as Endpoint));
    });
    if (winner === null) throw sourceError(failures.slice(0, 3).join('; '));
    return winner;
  }

  /** Describes the named topics, or all that the login may see. */
  *topics(names: readonly string[] | null, broker = ANY_BROKER): Task<Map<string, SourceTopic>> {
    const connection = yield* this.connection(broker);
    const topics = names?.map((name) => ({ name, topicId: NO_UUID })) ?? null;
    const response = yield* connection.call(metadata, { topics, allowAutoTopicCreation: false }, 4, 12);
    if (response.brokers.length === 0) connection.close();
    if (response.brokers.length === 0) throw sourceError(`${connection.name} knows no live broker`);
    this.brokers = new Map(response.brokers.map(({ nodeId, host, port }) => [nodeId, { host, port }]));
    const described = response.topics.map(({ name, topicId, errorCode, partitions }): SourceTopic => {
      const topic = name ?? '';
      return {
        name: topic,
        id: topicId,
        error: errorCode === 0 ? null : errorName(errorCode),
        partitions: partitions
          .map(({ partitionIndex: partition, leaderId: leader, leaderEpoch }) => ({
            ...{ topic, topicId, partition, leader, leaderEpoch },
          }))
          .sort((one, other) => one.partition - other.partition),
      };
    });
    // A broker that is cut off from its cluster keeps answering, so the next request may try another.
    if (connection.isIdle && described.some(({ partitions }) => partitions.some(({ leader }) => leader < 0)))
      connection.close();
    return new Map(described.map((topic) => [topic.name, topic]));
  }

  /** The log start offset or high watermark of each partition, or the reason why it is unknown. */
  *offsets(topicPartitions: readonly SourcePartition[], at: keyof typeof TIMESTAMPS): Task<(number | string)[]> {
    const found = yield* this.find(topicPartitions, () => TIMESTAMPS[at]);
    return found.map((one) => (typeof one === 'string' ? one : one.offset));
  }

  /** The first record of each partition that is not older than a timestamp, or the reason why there is none. */
  *find(topicPartitions: readonly SourcePartition[], timestampOf: (index: number) => number): Task<(Found | string)[]> {
    const found = new Map<string, Found | string>();
    const asked = topicPartitions.map((topicPartition, index) => ({
      ...topicPartition,
      timestamp: timestampOf(index),
    }));
    const keyOf = (topic: string, partition: number): string => `${topic} ${partition}`;
    const source = this;
    function* askLeader(leader: number, led: typeof asked): Task {
      if (leader < 0) throw sourceError('the partition has no leader at the source');
      const topics = [...groupBy(led, ({ topic }) => topic)].map(([name, all]) => ({
        name,
        partitions: all.map(({ partition, timestamp }) => ({ partitionIndex: partition, timestamp })),
      }));
      const connection = yield* source.connection(leader);
      const response = yield* connection.call(listOffsets, { replicaId: -1, isolationLevel: 0, topics }, 2, 7);
      for (const { name, partitions } of response.topics)
        for (const { partitionIndex, errorCode, offset, timestamp } of partitions)
          found.set(
            keyOf(name, partitionIndex),
            errorCode === 0 && offset >= 0 ? { offset, timestamp } : errorName(errorCode),
          );
    }
    yield* this.#host.map([...groupBy(asked, ({ leader }) => leader)], function* ([leader, led]) {
      const failure = yield* attempt(askLeader(leader, led));
      if (failure instanceof MirrorError)
        for (const { topic, partition } of led) found.set(keyOf(topic, partition), failure.message);
    });
    return topicPartitions.map(({ topic, partition }) => found.get(keyOf(topic, partition)) ?? 'no response');
  }

  /** Reads up to the last stable offset. The broker serves the partitions in the given order. */
  *fetch(leader: number, places: readonly FetchPosition[], limits: FetchLimits): Task<Fetched[]> {
    if (leader < 0) throw sourceError('the partition has no leader at the source');
    const connection = yield* this.connection(leader);
    const hasIds = places.every(({ topicId }) => topicId !== NO_UUID);
    const version = connection.versionOf(fetch, 4, hasIds ? FETCH_BY_ID : FETCH_BY_ID - 1);
    const topics = [...groupBy(places, ({ topic }) => topic)].map(([topic, all]) => ({
      topic,
      topicId: (all[0] as FetchPosition).topicId,
      partitions: all.map(({ partition, leaderEpoch, offset }) => ({
        partition,
        currentLeaderEpoch: leaderEpoch,
        fetchOffset: offset,
        partitionMaxBytes: limits.partitionBytesMax,
      })),
    }));
    const request = {
      maxWaitMs: limits.waitMs,
      minBytes: 1,
      maxBytes: limits.bytesMax,
      isolationLevel: limits.isUncommitted ? READ_UNCOMMITTED : READ_COMMITTED,
    };
    const response = yield* connection.call(fetch, { ...request, topics }, version, version);
    if (response.errorCode !== 0)
      throw sourceError(`${connection.name} refused a fetch: ${errorName(response.errorCode)}`);
    const keyOf = (of: { topic: string; topicId: string }, partition: number): string =>
      `${version === FETCH_BY_ID ? of.topicId : of.topic} ${partition}`;
    const parts = new Map(
      response.responses.flatMap((topic) => topic.partitions.map((part) => [keyOf(topic, part.partitionIndex), part])),
    );
    // A client that exceeds its quota gets an empty response, and is expected to wait (KIP-219).
    if (response.throttleTimeMs > 0) yield* this.#host.sleep(Math.min(response.throttleTimeMs, 30_000));
    return places.map((place) => {
      const part = parts.get(keyOf(place, place.partition));
      return {
        error: part?.errorCode ? errorName(part.errorCode) : null,
        begin: part?.logStartOffset ?? -1,
        end: part?.lastStableOffset ?? -1,
        highWatermark: part?.highWatermark ?? -1,
        aborted:
          part?.abortedTransactions?.map(({ producerId, firstOffset }) => [producerId, firstOffset] as const) ?? [],
        bytes: part?.records ?? NO_BYTES,
      };
    });
  }
}
