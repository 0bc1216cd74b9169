/** Fetch: returns record batches as stored, without copying them. */

import { type Fault, ok, type Result } from '../../../model/faults.ts';
import type { Offset } from '../../../model/ids.ts';
import { FETCH_BYTES_MAX, WAIT_MS_MAX } from '../../../model/limits.ts';
import { isOffsetsTopic } from '../../../model/topics/offsets-topic.ts';
import { pushWithCurrentMarkers } from '../../../records/control.ts';
import type { ReplyOf } from '../../../requests/request.ts';
import { checkLeaderEpoch } from '../broker-constants.ts';
import { type FetchRequest, type FetchResponse, fetch } from '../calls/fetch.ts';
import { MIRROR_CLIENT_ID } from '../calls/mirror-source.ts';
import { type ErrorCode, errorOf, errors } from '../faults.ts';
import { type KafkaFetchSession, labelOf, type SessionPartition } from '../fetch-session.ts';
import { ask, type HandlerSteps, resultOf } from '../handler-steps.ts';
import { type Peer, service } from '../service.ts';
import { routeFetch } from '../topology.ts';

type ResponseEntry = FetchResponse['responses'][number]['partitions'][number];
type Part = ReplyOf<'fetch'>['parts'][number];
type Aborted = { readonly producerId: number; readonly firstOffset: number };
type PartitionResponse = ResponseEntry & {
  readonly records: Uint8Array[];
  readonly abortedTransactions: Aborted[] | null;
};

const FIRST_BY_ID = 13;
const ERROR_SINCE = 7;
const READ_COMMITTED = 1;
/** The replica id of `kafka-replica-verification`. */
const DEBUGGING_CONSUMER = -2;

export const serveFetch = service(fetch, function* (request, peer, version) {
  const { fetchSession: session } = peer;
  const refuse = (code: ErrorCode): FetchResponse => refuseAll(code, request, version);
  const byId = version >= FIRST_BY_ID;
  // Only a follower broker may send a replica id, and replication does not use this protocol.
  if (request.replicaId >= 0 || request.replicaState.replicaId >= 0) return refuse(errors.CLUSTER_AUTHORIZATION_FAILED);
  const taken = session.take(request, byId);
  if (taken !== 'whole' && taken !== 'changes') return refuse(taken);
  const whole = taken === 'whole';
  const isDebugging = request.replicaId === DEBUGGING_CONSUMER || request.replicaState.replicaId === DEBUGGING_CONSUMER;
  const { refused, diverged, redirected } = yield* prepare(peer, byId, isDebugging ? null : request.rackId);
  // A request that closes a session has no partitions but the usual max wait. Respond at once: Java's close() blocks on
  // it.
  const limits = limitsOf(request, refused.size + diverged.size + redirected.size > 0 || session.isEmpty);
  const isolation = {
    uncommitted: request.isolationLevel !== READ_COMMITTED,
    flushed: peer.client === MIRROR_CLIENT_ID,
  };
  const [reply] = yield [session.request({ ...limits, ...isolation }, whole)];
  const fetched = resultOf<'fetch'>('fetch', reply);
  if (!fetched.ok) {
    const close = session.reset();
    if (close !== undefined) yield [close];
    return refuse(errorOf(fetched.fault.code));
  }
  if (fetched.value.throttleMs !== undefined) return throttled(fetched.value, session, whole);
  const responses = new ResponseBuilder(peer, byId, request.isolationLevel === READ_COMMITTED);
  for (const [entry, error] of refused) responses.refuse(entry, error);
  for (const [entry, { offset, epoch }] of diverged) responses.diverge(entry, offset, epoch);
  for (const [entry, replica] of redirected) responses.redirect(entry, replica);
  const ends = yield* divergingEnds(session, fetched.value.parts);
  for (const part of fetched.value.parts) responses.give(part, ends);
  if (whole) for (const entry of session.wanted) responses.mention(entry);
  session.applyReply(fetched.value);
  return { errorCode: errors.NONE, sessionId: session.session, responses: responses.responses };
});

/** A throttled client gets an empty response and no new session (KIP-219), so it repeats the same request. */
function throttled(reply: ReplyOf<'fetch'>, session: KafkaFetchSession, whole: boolean): FetchResponse {
  session.applyReply(reply);
  const sessionId = whole ? 0 : session.session;
  return { throttleTimeMs: reply.throttleMs ?? 0, errorCode: errors.NONE, sessionId, responses: [] };
}

/**
 * Finds the log end offset of partitions fetched past their end with a LastFetchedEpoch. The client's log has diverged,
 * and the response tells it where (KIP-595).
 */
function* divergingEnds(
  session: KafkaFetchSession,
  parts: readonly Part[],
): HandlerSteps<ReadonlyMap<SessionPartition, Offset>> {
  const ends = new Map<SessionPartition, Offset>();
  const beyond = parts.filter(
    (part) => part.fault?.code === 'OFFSET_OUT_OF_RANGE' && (session.at(part)?.lastFetchedEpoch ?? -1) >= 0,
  );
  if (beyond.length === 0) return ends;
  const requested = beyond.map(({ topic, partition }) => ({ topic, partition, at: 'end' as const }));
  const found = yield* ask<'offsets'>({ call: 'offsets', parts: requested, uncommitted: true });
  if (!found.ok) return ends;
  for (const part of found.value.parts) {
    const entry = session.at(part);
    if (entry !== undefined && !('fault' in part) && entry.offset > part.offset) ends.set(entry, part.offset);
  }
  return ends;
}

/** Before version 7 there is no top-level error code, so each partition carries the error. */
function refuseAll(errorCode: ErrorCode, { topics }: FetchRequest, version: number): FetchResponse {
  if (version >= ERROR_SINCE) return { errorCode, sessionId: 0, responses: [] };
  const nothing = { errorCode, highWatermark: -1, abortedTransactions: null, records: null };
  const responses = topics.map(({ topic, topicId, partitions }) => ({
    ...{ topic, topicId },
    partitions: partitions.map(({ partition }) => ({ partitionIndex: partition, ...nothing })),
  }));
  return { responses };
}

/** Clamps the request's limits. `atOnce` disables waiting. */
function limitsOf({ maxWaitMs, minBytes, maxBytes }: FetchRequest, atOnce: boolean) {
  return {
    waitMs: atOnce ? 0 : Math.min(Math.max(maxWaitMs, 0), WAIT_MS_MAX),
    bytesMin: Math.min(Math.max(minBytes, 0), FETCH_BYTES_MAX),
    bytesMax: Math.min(Math.max(maxBytes, 1), FETCH_BYTES_MAX),
  };
}

type EpochEnd = { readonly offset: Offset; readonly epoch?: number };

interface Prepared {
  readonly refused: ReadonlyMap<SessionPartition, ErrorCode>;
  /** Partitions in which the client's last epoch ended below its fetch offset. */
  readonly diverged: ReadonlyMap<SessionPartition, EpochEnd>;
  /** The replica in the client's rack that it should read instead. */
  readonly redirected: ReadonlyMap<SessionPartition, number>;
}

/** Resolves topics and excludes invalid or diverged partitions from the fetch. */
function* prepare(
  { fetchSession: session, topics, broker: { topology } }: Peer,
  byId: boolean,
  rack: string | null,
): HandlerSteps<Prepared> {
  session.noteClusterVersion(topology?.metadata.cluster.info.version ?? 0);
  const redirected = new Map<SessionPartition, number>();
  const refused = new Map<SessionPartition, ErrorCode>();
  const unresolved = session.unresolved();
  const found = yield* topics.locateWithEpoch(
    unresolved.map(({ topic }) => topic),
    byId,
  );
  unresolved.forEach((entry, index) => {
    const topic = found[index];
    if (topic?.ok === true) {
      entry.number = topic.value.id;
      entry.id = topic.value.partitions?.[entry.partition];
      entry.epoch = topic.value.epoch;
    } else if (topic !== undefined) refused.set(entry, errorIn(topics, topic.fault, entry, byId));
  });
  const older: SessionPartition[] = [];
  for (const entry of session.dirty) {
    if (refused.has(entry)) continue;
    if (entry.id !== undefined) entry.epoch = topology?.metadata.cluster.epochOf(entry.id) ?? entry.epoch;
    // Followers have no copy of `__consumer_offsets`.
    const near = isOffsetsTopic(entry.number) ? '' : rack;
    const route = (topology && routeFetch(topology, entry.id, entry.leaderEpoch, near)) ?? validate(entry);
    if (typeof route === 'number') refused.set(entry, route);
    else if (route !== null) redirected.set(entry, route.replica);
    else if (entry.id !== undefined && !topology?.metadata.leads(entry.id)) continue;
    else if (entry.lastFetchedEpoch >= 0 && entry.lastFetchedEpoch < entry.epoch) older.push(entry);
  }
  const diverged = new Map<SessionPartition, EpochEnd>();
  const ends = older.length === 0 ? [] : yield* lastEpochEnds(older);
  ends.forEach((end, index) => {
    const entry = older[index];
    if (entry === undefined) return;
    if (!end.ok) refused.set(entry, errorIn(topics, end.fault, entry, byId));
    else if (end.value.offset < entry.offset) diverged.set(entry, end.value);
  });
  for (const entry of [...refused.keys(), ...diverged.keys(), ...redirected.keys()]) session.refuse(entry);
  // The topic may yet be recreated or gain the partition.
  for (const [entry, error] of refused) if (error === errors.UNKNOWN_TOPIC_OR_PARTITION) entry.number = undefined;
  return { refused, diverged, redirected };
}

/** On a standalone node, only a memory topic has earlier epochs, and none of their records remain. */
function* lastEpochEnds(all: readonly SessionPartition[]): HandlerSteps<readonly Result<EpochEnd>[]> {
  const parts = all.flatMap(({ place, id, lastFetchedEpoch: epoch }) =>
    place === undefined ? [] : [{ ...place, at: id === undefined ? ('begin' as const) : { epoch } }],
  );
  const found = yield* ask<'offsets'>({ call: 'offsets', parts });
  if (!found.ok) return all.map(() => found);
  return found.value.parts.map((part) => ('fault' in part ? { ok: false, fault: part.fault } : ok(part)));
}

/** The Java consumer throws on a partition-level REQUEST_TIMED_OUT, so a timeout maps to a code that it retries. */
function errorIn(topics: Peer['topics'], cause: Fault, { topic }: SessionPartition, byId: boolean): ErrorCode {
  if (cause.code === 'OFFSET_NOT_AVAILABLE') return errors.NOT_LEADER_OR_FOLLOWER;
  return cause.code === 'TIMED_OUT' ? errors.KAFKA_STORAGE_ERROR : topics.errorOf(cause, topic, byId);
}

function validate({ offset, partition, leaderEpoch, lastFetchedEpoch, epoch }: SessionPartition): ErrorCode | null {
  if (partition < 0) return errors.UNKNOWN_TOPIC_OR_PARTITION;
  const error = checkLeaderEpoch(leaderEpoch, epoch);
  if (error !== null) return error;
  // This log has never held records of a later epoch.
  if (lastFetchedEpoch > epoch) return errors.OFFSET_OUT_OF_RANGE;
  return offset < 0 ? errors.OFFSET_OUT_OF_RANGE : null;
}

/** Builds a Fetch response with one entry per partition, in order of first appearance. */
class ResponseBuilder {
  readonly responses: { topic: string; topicId: string; partitions: ResponseEntry[] }[] = [];
  readonly #byTopic = new Map<string, ResponseEntry[]>();
  readonly #given = new Map<SessionPartition, PartitionResponse>();
  readonly #session: KafkaFetchSession;
  readonly #peer: Peer;
  readonly #byId: boolean;
  readonly #committed: boolean;

  constructor(peer: Peer, byId: boolean, committed: boolean) {
    this.#peer = peer;
    this.#session = peer.fetchSession;
    this.#byId = byId;
    this.#committed = committed;
  }

  refuse(entry: SessionPartition, errorCode: number): void {
    this.#add(entry, { errorCode, highWatermark: -1, logStartOffset: -1 });
  }

  /** @param ends end offsets of the diverged partitions. */
  give(part: Part, ends: ReadonlyMap<SessionPartition, Offset>): void {
    const entry = this.#session.at(part);
    if (entry === undefined) return;
    const endOffset = ends.get(entry);
    if (endOffset !== undefined) this.diverge(entry, endOffset);
    else if (part.fault !== undefined) this.#fail(entry, part.fault);
    else {
      const response = this.#given.get(entry) ?? this.#begin(entry, part);
      pushWithCurrentMarkers(response.records, part.bytes);
      if (part.aborted && response.abortedTransactions) addAborted(response.abortedTransactions, part.aborted);
    }
  }

  /** Adds an empty entry with unknown offsets, unless the partition already has an entry. */
  mention(entry: SessionPartition): void {
    if (!this.#given.has(entry)) this.#add(entry, { errorCode: errors.NONE, highWatermark: -1, logStartOffset: -1 });
  }

  #fail(entry: SessionPartition, cause: Fault): void {
    if (this.#given.has(entry)) return;
    this.refuse(entry, errorIn(this.#peer.topics, cause, entry, this.#byId));
  }

  redirect(entry: SessionPartition, preferredReadReplica: number): void {
    this.#add(entry, { errorCode: errors.NONE, highWatermark: -1, logStartOffset: -1, preferredReadReplica });
  }

  diverge(entry: SessionPartition, endOffset: Offset, epoch = entry.lastFetchedEpoch): void {
    const divergingEpoch = { epoch, endOffset };
    this.#add(entry, { errorCode: errors.NONE, highWatermark: endOffset, logStartOffset: -1, divergingEpoch });
  }

  #begin(entry: SessionPartition, { begin, end, stable = end }: Part) {
    const reported = { errorCode: errors.NONE, highWatermark: end, logStartOffset: begin };
    return this.#add(entry, reported, stable);
  }

  #add(
    entry: SessionPartition,
    reported: Pick<ResponseEntry, 'errorCode' | 'highWatermark' | 'divergingEpoch' | 'preferredReadReplica'> & {
      readonly logStartOffset: number;
    },
    lastStableOffset = reported.highWatermark,
  ) {
    const response = {
      partitionIndex: entry.partition,
      errorCode: reported.errorCode,
      highWatermark: reported.highWatermark,
      logStartOffset: reported.logStartOffset,
      divergingEpoch: reported.divergingEpoch,
      preferredReadReplica: reported.preferredReadReplica,
      lastStableOffset,
      abortedTransactions: this.#committed ? [] : null,
      records: [],
    } as PartitionResponse;
    this.#given.set(entry, response);
    this.#partitionsOf(entry).push(response);
    return response;
  }

  #partitionsOf({ topic }: SessionPartition): ResponseEntry[] {
    const key = labelOf(topic);
    const known = this.#byTopic.get(key);
    if (known !== undefined) return known;
    const partitions: ResponseEntry[] = [];
    this.#byTopic.set(key, partitions);
    this.responses.push({ topic: topic.name, topicId: topic.id, partitions });
    return partitions;
  }
}

/** An aborted transaction may span several reads, but is listed once. */
function addAborted(listed: Aborted[], added: NonNullable<Part['aborted']>): void {
  for (const [producerId, firstOffset] of added)
    if (!listed.some((other) => other.producerId === producerId && other.firstOffset === firstOffset))
      listed.push({ producerId, firstOffset });
}
