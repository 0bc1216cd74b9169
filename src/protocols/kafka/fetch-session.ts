/**
 * Maps a connection's Kafka fetch session (KIP-227) onto one internal fetch session. Only partitions whose position
 * differs are forwarded, so a repeated full fetch costs the partitions no more than an incremental one. A client that
 * does not advance its fetch offset receives the same records again.
 */

import type { PartitionId } from '../../model/ids.ts';
import { id, type Offset, type PartitionIndex, type TopicId } from '../../model/ids.ts';
import { FETCH_BYTES_MAX } from '../../model/limits.ts';
import { PartitionMap } from '../../model/topics/partition-map.ts';
import { batchEnd, readNextOffset } from '../../records/batch.ts';
import type { ReplyOf, RequestOf } from '../../requests/request.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { LEADER_EPOCH, namedEpoch } from './broker-constants.ts';
import type { FetchRequest as KafkaFetch } from './calls/fetch.ts';
import { type ErrorCode, errors } from './faults.ts';
import type { TopicRef } from './topic-names.ts';

/** Session epoch of a full fetch that creates no session. */
const FINAL_EPOCH = -1;
/** Session epoch of a full fetch that creates a session. */
const INITIAL_EPOCH = 0;
const EPOCH_MAX = 0x7fff_ffff;

type RequestEntry = KafkaFetch['topics'][number]['partitions'][number];

/** A partition that the client is fetching. */
export class SessionPartition {
  readonly topic: TopicRef;
  readonly partition: number;
  /** The client's fetch offset. */
  offset = 0;
  bytesMax = 0;
  leaderEpoch = -1;
  /** Leader epoch of the last record that the client fetched. */
  lastFetchedEpoch = -1;
  /** Internal topic id, once resolved. */
  number: TopicId | undefined;
  /** Set in a cluster. */
  id: PartitionId | undefined;
  epoch = LEADER_EPOCH;
  /** Position of the internal session; -1 if the partition is not in it. */
  next = -1;
  /** The byte limit and the leader epoch last sent to the internal session. */
  followedBytesMax = 0;
  followedEpoch = -1;

  constructor(topic: TopicRef, partition: number) {
    this.topic = topic;
    this.partition = partition;
  }

  get place(): TopicIdPartition | undefined {
    return this.number === undefined ? undefined : { topic: this.number, partition: this.partition as PartitionIndex };
  }

  /** Whether the internal session matches the client's offset, byte limit and leader epoch. */
  get inSync(): boolean {
    return (
      this.next === this.offset && this.followedBytesMax === this.bytesMax && this.followedEpoch === this.leaderEpoch
    );
  }
}

export class KafkaFetchSession {
  /** All partitions in the client's session, by {@link labelOf}. */
  #partitions = new PartitionMap<string, SessionPartition>();
  /** Partitions in the internal session, keyed by topic id and index. */
  readonly #active = new PartitionMap<TopicId, SessionPartition>();
  /** Partitions whose internal position may differ from the client's. */
  readonly #dirty = new Set<SessionPartition>();
  /** Partitions rejected in this request; they are validated again in the next. */
  readonly #refused: SessionPartition[] = [];
  readonly #drop: TopicIdPartition[] = [];
  /** Internal session id; 0 until one is opened. */
  #nodeSession = 0;
  /** Kafka session id; 0 if the client has none. */
  #session = 0;
  #sessionsOpened = 0;
  #epoch = 0;
  #byId = false;
  #clusterVersion = 0;

  /** The session id to put in the response. */
  get session(): number {
    return this.#session;
  }

  get wanted(): Iterable<SessionPartition> {
    return this.#partitions.values();
  }

  get isEmpty(): boolean {
    return this.#partitions.isEmpty;
  }

  /**
   * Applies a Fetch request to the session.
   * @returns `whole` for a full fetch, `changes` for an incremental one, or a session error code.
   */
  take(request: KafkaFetch, byId: boolean): 'whole' | 'changes' | ErrorCode {
    const { sessionId, sessionEpoch } = request;
    if (sessionEpoch === FINAL_EPOCH || sessionEpoch === INITIAL_EPOCH) {
      this.#replace(request, byId);
      const opens = sessionEpoch === INITIAL_EPOCH && !this.isEmpty;
      this.#session = opens ? ++this.#sessionsOpened : 0;
      this.#epoch = 1;
      this.#byId = byId;
      return 'whole';
    }
    if (sessionId === 0 || sessionId !== this.#session) return errors.FETCH_SESSION_ID_NOT_FOUND;
    if (sessionEpoch !== this.#epoch) return errors.INVALID_FETCH_SESSION_EPOCH;
    if (byId !== this.#byId) return errors.FETCH_SESSION_TOPIC_ID_ERROR;
    this.#epoch = this.#epoch === EPOCH_MAX ? 1 : this.#epoch + 1;
    this.#change(request);
    return 'changes';
  }

  /** After a change in the cluster, every partition's leader and epoch must be validated again. */
  noteClusterVersion(version: number): void {
    if (version === this.#clusterVersion) return;
    this.#clusterVersion = version;
    for (const entry of this.#partitions.values()) this.#dirty.add(entry);
  }

  /** Partitions whose topic has not been resolved yet. */
  unresolved(): readonly SessionPartition[] {
    return [...this.#dirty].filter((entry) => entry.number === undefined);
  }

  /** Builds the internal fetch, which also syncs the internal session with the client's positions. */
  request(
    fetch: Pick<RequestOf<'fetch'>, 'bytesMin' | 'bytesMax' | 'waitMs' | 'uncommitted' | 'flushed'>,
    whole: boolean,
  ): RequestOf<'fetch'> {
    const add: RequestOf<'fetch'>['add'][number][] = [];
    for (const entry of this.#dirty) {
      const topicPartition = entry.inSync ? undefined : entry.place;
      if (topicPartition === undefined) continue;
      const leaderEpoch = namedEpoch(entry.leaderEpoch);
      add.push({ ...topicPartition, offset: id<Offset>(entry.offset), bytesMax: entry.bytesMax, leaderEpoch });
      entry.next = entry.offset;
      entry.followedBytesMax = entry.bytesMax;
      entry.followedEpoch = entry.leaderEpoch;
      this.#active.set(topicPartition.topic, topicPartition.partition, entry);
    }
    this.#dirty.clear();
    for (const entry of this.#refused.splice(0)) this.#dirty.add(entry);
    const drop = this.#drop.splice(0);
    return {
      call: 'fetch',
      session: this.#nodeSession,
      add,
      drop,
      ...fetch,
      strictLimits: true,
      ends: whole ? 'all' : 'added',
    };
  }

  /** Excludes a partition from this fetch. It is validated again on the next request. */
  refuse(entry: SessionPartition): void {
    this.#deactivate(entry);
    this.#dirty.delete(entry);
    this.#refused.push(entry);
  }

  /** Advances the positions past the records in an internal reply. */
  applyReply({ session, parts }: ReplyOf<'fetch'>): void {
    this.#nodeSession = session;
    for (const part of parts) {
      const entry = this.at(part);
      if (entry === undefined) continue;
      if (part.fault !== undefined) this.#failed(entry, part.fault.code === 'UNKNOWN_TOPIC');
      else if (part.bytes.length > 0) {
        entry.next = nextOffsetAfter(part.bytes);
        this.#dirty.add(entry);
      }
    }
  }

  /**
   * Resets after a failed internal fetch, which leaves the internal session's state unknown.
   * @returns a request that closes that session, if there is one. The next fetch opens a new session.
   */
  reset(): RequestOf<'fetch'> | undefined {
    const session = this.#nodeSession;
    this.#nodeSession = 0;
    this.#drop.length = 0;
    this.#active.clear();
    for (const entry of this.#partitions.values()) {
      entry.next = -1;
      this.#dirty.add(entry);
    }
    if (session === 0) return undefined;
    return { call: 'fetch', session, add: [], drop: [], bytesMin: 0, bytesMax: 1, waitMs: 0, close: true };
  }

  at(topicPartition: TopicIdPartition): SessionPartition | undefined {
    return this.#active.get(topicPartition.topic, topicPartition.partition);
  }

  /** Records that the internal session dropped the partition after an error. */
  #failed(entry: SessionPartition, topicGone: boolean): void {
    const { place } = entry;
    if (place !== undefined) this.#active.delete(place.topic, place.partition);
    entry.next = -1;
    if (topicGone) entry.number = undefined;
    this.#dirty.add(entry);
  }

  #deactivate(entry: SessionPartition): void {
    const { place } = entry;
    if (entry.next < 0 || place === undefined) return;
    entry.next = -1;
    this.#active.delete(place.topic, place.partition);
    this.#drop.push(place);
  }

  #replace(request: KafkaFetch, byId: boolean): void {
    const before = byId === this.#byId ? this.#partitions : new PartitionMap<string, SessionPartition>();
    if (byId !== this.#byId) for (const entry of this.#partitions.values()) this.#deactivate(entry);
    this.#partitions = new PartitionMap();
    this.#dirty.clear();
    for (const topic of request.topics)
      for (const requested of topic.partitions) this.#upsert(nameOf(topic), requested, before);
    for (const entry of before.values())
      if (this.#partitions.get(labelOf(entry.topic), entry.partition) === undefined) this.#deactivate(entry);
  }

  #change({ topics, forgottenTopicsData }: KafkaFetch): void {
    for (const topic of forgottenTopicsData)
      for (const partition of topic.partitions) {
        const label = labelOf(nameOf(topic));
        const entry = this.#partitions.get(label, partition);
        if (entry === undefined) continue;
        this.#deactivate(entry);
        this.#dirty.delete(entry);
        this.#partitions.delete(label, partition);
      }
    for (const topic of topics)
      for (const requested of topic.partitions) this.#upsert(nameOf(topic), requested, this.#partitions);
  }

  #upsert(topic: TopicRef, requested: RequestEntry, before: PartitionMap<string, SessionPartition>): void {
    const known = before.get(labelOf(topic), requested.partition);
    const entry = known ?? new SessionPartition(topic, requested.partition);
    entry.offset = requested.fetchOffset;
    entry.bytesMax = Math.min(Math.max(requested.partitionMaxBytes, 1), FETCH_BYTES_MAX);
    entry.leaderEpoch = requested.currentLeaderEpoch;
    entry.lastFetchedEpoch = requested.lastFetchedEpoch;
    if (known === undefined || before !== this.#partitions)
      this.#partitions.set(labelOf(topic), entry.partition, entry);
    this.#dirty.add(entry);
  }

  /** Partitions whose offset and epochs need validation before the next fetch. */
  get dirty(): Iterable<SessionPartition> {
    return this.#dirty;
  }
}

const nameOf = (topic: { readonly topic: string; readonly topicId: string }): TopicRef => ({
  name: topic.topic,
  id: topic.topicId,
});
/** A request sets either the name or the id; the other has its default value. */
export const labelOf = ({ name, id: digits }: TopicRef): string => name || digits;

/** Returns the offset after the last batch in `bytes`. */
function nextOffsetAfter(bytes: Uint8Array): Offset {
  let last = 0;
  for (let end = batchEnd(bytes, 0); end > 0 && end < bytes.length; end = batchEnd(bytes, end)) last = end;
  return readNextOffset(bytes, last);
}
