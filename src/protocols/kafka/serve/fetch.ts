/** Fetch: returns record batches as stored, without copying them. */
import { type Fault, ok, type Result } from '../../../model/faults.ts';
import type { Offset } from '../../../model/ids.ts';
import { FETCH_BYTES_MAX, WAIT_MS_MAX } from '../../../model/limits.ts';
import type { FetchReply } from '../../request.ts';
import { ask, resultOf, type Serving } from '../asking.ts';
import { judgeEpoch } from '../broker-constants.ts';
import { type FetchRequest, type FetchResponse, fetch } from '../calls/fetch.ts';
import { type ErrorCode, errorOf, errors } from '../faults.ts';
import type { KafkaFetchSession, Wanted } from '../fetch-session.ts';
import { type Peer, service } from '../service.ts';

type Answer = FetchResponse['responses'][number]['partitions'][number];
type Part = FetchReply['parts'][number];
type Given = Answer & {
  readonly records: Uint8Array[];
  abort(producerId: number, firstOffset: number): void;
};

const FIRST_BY_ID = 13;
const ERROR_SINCE = 7;
const READ_COMMITTED = 1;

export const serveFetch = service(fetch, function* (request, peer, version) {
  const { follower } = peer;
  const refuse = (code: ErrorCode): FetchResponse => refuseAll(code, request, version);
  const byId = version >= FIRST_BY_ID;
  // Only a follower broker may send a replica id, and there are no followers.
  if (request.replicaId >= 0 || request.replicaState.replicaId >= 0) return refuse(errors.CLUSTER_AUTHORIZATION_FAILED);
  const taken = follower.take(request, byId);
  if (taken !== 'whole' && taken !== 'changes') return refuse(taken);
  const whole = taken === 'whole';
  const { refused, parted } = yield* prepare(peer, byId);
  // A request that closes a session has no partitions but the usual max wait. Respond at once: Java's close() blocks on
  // it.
  const limits = limitsOf(request, refused.size + parted.size > 0 || follower.wantsNothing);
  const [reply] = yield [
    follower.request({ ...limits, uncommitted: request.isolationLevel !== READ_COMMITTED }, whole),
  ];
  const fetched = resultOf<'fetch'>('fetch', reply);
  if (!fetched.ok) {
    const close = follower.lost();
    if (close !== undefined) yield [close];
    return refuse(errorOf(fetched.fault.code));
  }
  if (fetched.value.throttleMs !== undefined) return throttled(fetched.value, follower, whole);
  const answers = new Answers(peer, byId, request.isolationLevel === READ_COMMITTED);
  for (const [one, error] of refused) answers.refuse(one, error);
  for (const [one, endOffset] of parted) answers.diverge(one, endOffset);
  const ends = yield* divergingEnds(follower, fetched.value.parts);
  for (const part of fetched.value.parts) answers.give(part, ends);
  if (whole) for (const one of follower.wanted) answers.mention(one);
  follower.answered(fetched.value);
  return { errorCode: errors.NONE, sessionId: follower.session, responses: answers.responses };
});

/** A throttled client gets an empty response and no new session (KIP-219), so it repeats the same request. */
function throttled(reply: FetchReply, follower: KafkaFetchSession, whole: boolean): FetchResponse {
  follower.answered(reply);
  const sessionId = whole ? 0 : follower.session;
  return { throttleTimeMs: reply.throttleMs ?? 0, errorCode: errors.NONE, sessionId, responses: [] };
}

/**
 * Finds the log end offset of partitions fetched past their end with a LastFetchedEpoch. The client's log has diverged,
 * and the response tells it where (KIP-595).
 */
function* divergingEnds(follower: KafkaFetchSession, parts: readonly Part[]): Serving<ReadonlyMap<Wanted, Offset>> {
  const ends = new Map<Wanted, Offset>();
  const beyond = parts.filter(
    (part) => part.fault?.code === 'OFFSET_OUT_OF_RANGE' && (follower.at(part)?.lastFetchedEpoch ?? -1) >= 0,
  );
  if (beyond.length === 0) return ends;
  const asked = beyond.map(({ topic, partition }) => ({ topic, partition, at: 'end' as const }));
  const found = yield* ask<'offsets'>({ call: 'offsets', parts: asked, uncommitted: true });
  if (!found.ok) return ends;
  for (const part of found.value.parts) {
    const one = follower.at(part);
    if (one !== undefined && !('fault' in part) && one.offset > part.offset) ends.set(one, part.offset);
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

interface Prepared {
  readonly refused: ReadonlyMap<Wanted, ErrorCode>;
  /** Divergence offsets of partitions whose log restarted, in a newer epoch, below the client's fetch offset. */
  readonly parted: ReadonlyMap<Wanted, Offset>;
}

/** Resolves topics and excludes invalid or diverged partitions from the fetch. */
function* prepare({ follower, topics }: Peer, byId: boolean): Serving<Prepared> {
  const refused = new Map<Wanted, ErrorCode>();
  const unfound = follower.unfound();
  const found = yield* topics.locateLed(
    unfound.map(({ topic }) => topic),
    byId,
  );
  unfound.forEach((one, index) => {
    const topic = found[index];
    if (topic?.ok === true) {
      one.number = topic.value.id;
      one.epoch = topic.value.epoch;
    } else if (topic !== undefined) refused.set(one, errorIn(topics, topic.fault, one, byId));
  });
  const older: Wanted[] = [];
  for (const one of follower.unsettled) {
    if (refused.has(one)) continue;
    const wrong = judge(one);
    if (wrong !== null) refused.set(one, wrong);
    else if (one.lastFetchedEpoch >= 0 && one.lastFetchedEpoch < one.epoch) older.push(one);
  }
  const parted = new Map<Wanted, Offset>();
  const begins = older.length === 0 ? [] : yield* beginsOf(older);
  begins.forEach((begin, index) => {
    const one = older[index];
    if (one === undefined) return;
    if (!begin.ok) refused.set(one, errorIn(topics, begin.fault, one, byId));
    else if (begin.value < one.offset) parted.set(one, begin.value);
  });
  for (const one of [...refused.keys(), ...parted.keys()]) follower.refuse(one);
  return { refused, parted };
}

function* beginsOf(all: readonly Wanted[]): Serving<readonly Result<Offset>[]> {
  const parts = all.flatMap(({ place }) => (place === undefined ? [] : [{ ...place, at: 'begin' as const }]));
  const found = yield* ask<'offsets'>({ call: 'offsets', parts });
  if (!found.ok) return all.map(() => found);
  return found.value.parts.map((part) => ('fault' in part ? { ok: false, fault: part.fault } : ok(part.offset)));
}

/** The Java consumer throws on a partition-level REQUEST_TIMED_OUT, so a timeout maps to a code that it retries. */
function errorIn(topics: Peer['topics'], why: Fault, { topic }: Wanted, byId: boolean): ErrorCode {
  return why.code === 'TIMED_OUT' ? errors.KAFKA_STORAGE_ERROR : topics.errorOf(why, topic, byId);
}

function judge({ offset, partition, leaderEpoch, lastFetchedEpoch, epoch }: Wanted): ErrorCode | null {
  if (partition < 0) return errors.UNKNOWN_TOPIC_OR_PARTITION;
  const wrong = judgeEpoch(leaderEpoch, epoch);
  if (wrong !== null) return wrong;
  // This log has never held records of a later epoch.
  if (lastFetchedEpoch > epoch) return errors.OFFSET_OUT_OF_RANGE;
  return offset < 0 ? errors.OFFSET_OUT_OF_RANGE : null;
}

/** Builds a Fetch response with one entry per partition, in order of first appearance. */
class Answers {
  readonly responses: { topic: string; topicId: string; partitions: Answer[] }[] = [];
  readonly #byTopic = new Map<string, Answer[]>();
  readonly #given = new Map<Wanted, Given>();
  readonly #follower: KafkaFetchSession;
  readonly #peer: Peer;
  readonly #byId: boolean;
  readonly #committed: boolean;

  constructor(peer: Peer, byId: boolean, committed: boolean) {
    this.#peer = peer;
    this.#follower = peer.follower;
    this.#byId = byId;
    this.#committed = committed;
  }

  refuse(one: Wanted, errorCode: number): void {
    this.#add(one, { errorCode, highWatermark: -1, logStartOffset: -1 });
  }

  /** @param ends end offsets of the diverged partitions. */
  give(part: Part, ends: ReadonlyMap<Wanted, Offset>): void {
    const one = this.#follower.at(part);
    if (one === undefined) return;
    const endOffset = ends.get(one);
    if (endOffset !== undefined) this.diverge(one, endOffset);
    else if (part.fault !== undefined) this.#fail(one, part.fault);
    else {
      const answer = this.#given.get(one) ?? this.#begin(one, part);
      if (part.bytes.length > 0) answer.records.push(part.bytes);
      for (const [producerId, firstOffset] of part.aborted ?? []) answer.abort(producerId, firstOffset);
    }
  }

  /** Adds an empty entry with unknown offsets, unless the partition already has an entry. */
  mention(one: Wanted): void {
    if (!this.#given.has(one)) this.#add(one, { errorCode: errors.NONE, highWatermark: -1, logStartOffset: -1 });
  }

  #fail(one: Wanted, why: Fault): void {
    if (this.#given.has(one)) return;
    this.refuse(one, errorIn(this.#peer.topics, why, one, this.#byId));
  }

  diverge(one: Wanted, endOffset: Offset): void {
    const divergingEpoch = { epoch: one.lastFetchedEpoch, endOffset };
    this.#add(one, { errorCode: errors.NONE, highWatermark: endOffset, logStartOffset: -1, divergingEpoch });
  }

  #begin(one: Wanted, { begin, end, stable = end }: Part) {
    const told = { errorCode: errors.NONE, highWatermark: end, logStartOffset: begin };
    return this.#add(one, told, stable);
  }

  #add(
    one: Wanted,
    told: Pick<Answer, 'errorCode' | 'highWatermark' | 'divergingEpoch'> & { readonly logStartOffset: number },
    lastStableOffset = told.highWatermark,
  ) {
    const aborted: { readonly producerId: number; readonly firstOffset: number }[] = [];
    const answer = {
      partitionIndex: one.partition,
      ...told,
      lastStableOffset,
      abortedTransactions: this.#committed ? aborted : null,
      records: [] as Uint8Array[],
      // An aborted transaction may span several reads; list it once.
      abort(producerId: number, firstOffset: number): void {
        const isKnown = aborted.some((other) => other.producerId === producerId && other.firstOffset === firstOffset);
        if (!isKnown) aborted.push({ producerId, firstOffset });
      },
    };
    this.#given.set(one, answer);
    this.#partitionsOf(one).push(answer);
    return answer;
  }

  #partitionsOf({ topic: { name, id: topicId } }: Wanted): Answer[] {
    const key = `${name}/${topicId}`;
    const known = this.#byTopic.get(key);
    if (known !== undefined) return known;
    const partitions: Answer[] = [];
    this.#byTopic.set(key, partitions);
    this.responses.push({ topic: name, topicId, partitions });
    return partitions;
  }
}
