/**
 * ShareFetch and ShareAcknowledge. A share session belongs to its connection, but leases belong to the member, so they
 * outlive a lost connection and can be settled through any node.
 */
import { type Fault, failed, ok, type Result } from '../../../model/faults.ts';
import type { PartitionIndex } from '../../../model/ids.ts';
import { FETCH_BYTES_MAX, PARTITIONS_PER_REQUEST_MAX, WAIT_MS_MAX } from '../../../model/limits.ts';
import { QUEUE_BATCH_MAX } from '../../../model/named-queue.ts';
import { type PartitionQueueRef, QUEUE_DEFAULTS, type Settlement } from '../../../model/queue.ts';
import type { SettleRequest } from '../../../requests/queues.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { shareAcknowledge } from '../calls/share-acknowledge.ts';
import { shareFetch } from '../calls/share-fetch.ts';
import type { RequestOf } from '../codec/call.ts';
import { errorOf, errors } from '../faults.ts';
import { ask, type HandlerSteps, resultOf } from '../handler-steps.ts';
import { type Peer, service } from '../service.ts';
import { checkMember } from './membership.ts';

type AckRequest = RequestOf<typeof shareAcknowledge>;
type FetchRequest = RequestOf<typeof shareFetch>;
type AckBatch = AckRequest['topics'][number]['partitions'][number]['acknowledgementBatches'][number];

interface ShareSession {
  readonly name: string;
  readonly owner: string;
  /** By {@link keyOf}. The partitions that delivered least recently come first. */
  readonly places: Map<string, TopicIdPartition>;
  /** The epoch of the next request. */
  epoch: number;
  leaseMs: number;
}

interface PartitionResult {
  readonly partitionIndex: number;
  errorCode: number;
  errorMessage: string | null;
  acknowledgeErrorCode: number;
  acknowledgeErrorMessage: string | null;
  records: readonly Uint8Array[];
  acquiredRecords: { firstOffset: number; lastOffset: number; deliveryCount: number }[];
}

const OPEN = 0;
const CLOSE = -1;
const EPOCH_MAX = 2 ** 31 - 1;
const DELIVERY_COUNT_MAX = 2 ** 15 - 1;
/** Indexed by acknowledge type: gap, accept, release, reject and renew. */
const ACTIONS: readonly Settlement['action'][] = ['ack', 'ack', 'nack', 'reject', 'extend'];

const sessions = new WeakMap<Peer, ShareSession>();
const keyOf = (topicId: string, partition: number): string => `${topicId}/${partition}`;
const clamp = (value: number, min: number, max: number): number => Math.min(max, Math.max(min, value));
const refused = (errorCode: number, errorMessage: string) => ({
  errorCode,
  errorMessage,
  acquisitionLockTimeoutMs: 0,
  responses: [],
});

export const serveShareFetch = service(shareFetch, function* (request, peer) {
  const session = enter(request, peer);
  if ('errorCode' in session) return session;
  const results = new Results();
  updatePlaces(session, request, peer, results);
  if (session.places.size > PARTITIONS_PER_REQUEST_MAX) {
    sessions.delete(peer);
    return refused(errors.INVALID_REQUEST, `a share session can have ${PARTITIONS_PER_REQUEST_MAX} partitions`);
  }
  yield* acknowledge(session, request, peer, results);
  if (request.shareSessionEpoch !== CLOSE && !request.isRenewAck && request.maxRecords > 0)
    yield* acquire(session, request, peer, results);
  return { errorCode: errors.NONE, acquisitionLockTimeoutMs: session.leaseMs, responses: results.byTopic() };
});

export const serveShareAcknowledge = service(shareAcknowledge, function* (request, peer) {
  if (request.shareSessionEpoch === OPEN)
    return refused(errors.INVALID_SHARE_SESSION_EPOCH, 'only ShareFetch can open a share session');
  const session = enter(request, peer);
  if ('errorCode' in session) return session;
  const results = new Results();
  yield* acknowledge(session, request, peer, results);
  const responses = results.byTopic().map(({ topicId, partitions }) => ({
    topicId,
    partitions: partitions.map((one) => ({
      partitionIndex: one.partitionIndex,
      errorCode: one.acknowledgeErrorCode,
      errorMessage: one.acknowledgeErrorMessage,
    })),
  }));
  return { errorCode: errors.NONE, acquisitionLockTimeoutMs: session.leaseMs, responses };
});

/** Opens or advances the connection's session. */
function enter(
  { groupId, memberId, shareSessionEpoch: epoch, topics }: AckRequest,
  peer: Peer,
): ShareSession | ReturnType<typeof refused> {
  const [name, owner] = [groupId ?? '', memberId ?? ''];
  const denied = peer.access.authorize('read', { type: 'group', name });
  if (denied !== null) return refused(errorOf(denied.code), denied.message);
  const error = checkMember(name, owner);
  if (error !== null) return refused(errors.INVALID_REQUEST, error.message);
  if (epoch === OPEN) {
    if (topics.some(({ partitions }) => partitions.some((one) => one.acknowledgementBatches.length > 0)))
      return refused(errors.INVALID_REQUEST, 'the request that opens a share session cannot acknowledge records');
    sessions.set(peer, { name, owner, places: new Map(), epoch, leaseMs: QUEUE_DEFAULTS.leaseMs });
  }
  const session = sessions.get(peer);
  if (session?.name !== name || session.owner !== owner)
    return refused(errors.SHARE_SESSION_NOT_FOUND, 'the member has no share session on this connection');
  if (epoch === CLOSE) sessions.delete(peer);
  else if (epoch !== session.epoch)
    return refused(errors.INVALID_SHARE_SESSION_EPOCH, `ShareSessionEpoch is ${epoch}; expected ${session.epoch}`);
  session.epoch = (session.epoch % EPOCH_MAX) + 1;
  return session;
}

function placeOf(topicId: string, partition: number, peer: Peer): Result<TopicIdPartition> {
  const topic = peer.topics.ids.topicOf(topicId);
  if (topic === undefined) return failed('UNKNOWN_TOPIC', 'unknown topic id');
  return partition < 0
    ? failed('UNKNOWN_PARTITION', `partition ${partition} does not exist`)
    : ok({ topic, partition: partition as PartitionIndex });
}

function updatePlaces({ places }: ShareSession, request: FetchRequest, peer: Peer, results: Results): void {
  for (const { topicId, partitions } of request.topics)
    for (const { partitionIndex } of partitions) {
      const place = placeOf(topicId, partitionIndex, peer);
      if (place.ok) places.set(keyOf(topicId, partitionIndex), place.value);
      else failFetch(results.of(topicId, partitionIndex), place.fault);
    }
  for (const { topicId, partitions } of request.forgottenTopicsData)
    for (const partition of partitions) places.delete(keyOf(topicId, partition));
}

/** Settles the request's acknowledgements. Closing the session then releases the member's other records. */
function* acknowledge(
  { name, owner, places }: ShareSession,
  request: AckRequest,
  peer: Peer,
  results: Results,
): HandlerSteps<void> {
  const pending: { result: PartitionResult; settle: SettleRequest }[] = [];
  for (const { topicId, partitions } of request.topics)
    for (const { partitionIndex, acknowledgementBatches } of partitions) {
      const result = results.of(topicId, partitionIndex);
      if (acknowledgementBatches.length === 0) continue;
      const place = placeOf(topicId, partitionIndex, peer);
      const settlements = settlementsOf(acknowledgementBatches);
      if (!place.ok) failAck(result, place.fault);
      else if (!settlements.ok) failAck(result, settlements.fault);
      else
        pending.push({
          result,
          settle: { call: 'settle', queue: { name, ...place.value }, owner, settlements: settlements.value },
        });
    }
  const replies = yield pending.map(({ settle }) => settle);
  for (const [index, { result }] of pending.entries()) {
    const settled = resultOf('settle', replies[index]);
    const failure = settled.ok ? settled.value.outcomes.find((outcome) => 'fault' in outcome) : settled;
    if (failure !== undefined) failAck(result, failure.fault);
  }
  if (request.shareSessionEpoch === CLOSE)
    yield [...places.values()].map((place) => ({ call: 'releaseLeases', queue: { name, ...place }, owner }));
}

/** A batch has one acknowledge type for all its offsets, or one for each. */
export function settlementsOf(batches: readonly AckBatch[]): Result<Settlement[]> {
  const settlements: Settlement[] = [];
  for (const { firstOffset, lastOffset, acknowledgeTypes: types } of batches) {
    if (firstOffset <= (settlements.at(-1)?.last ?? -1) || lastOffset < firstOffset)
      return failed('INVALID_REQUEST', 'acknowledgement batches must ascend and must not overlap');
    if (types.length !== 1 && types.length !== lastOffset - firstOffset + 1)
      return failed('INVALID_REQUEST', `AcknowledgeTypes has ${types.length} entries; expected one, or one per offset`);
    let first = firstOffset;
    for (const [index, type] of types.entries()) {
      const action = ACTIONS[type];
      if (action === undefined) return failed('INVALID_REQUEST', `the acknowledge type is ${type}; expected 0 to 4`);
      if (types[index + 1] === type) continue;
      const last = types.length === 1 ? lastOffset : firstOffset + index;
      if (settlements.push({ first, last, action }) > QUEUE_BATCH_MAX)
        return failed('INVALID_REQUEST', `a partition can have ${QUEUE_BATCH_MAX} acknowledged ranges per request`);
      first = last + 1;
    }
  }
  return ok(settlements);
}

function* acquire(session: ShareSession, request: FetchRequest, peer: Peer, results: Results): HandlerSteps<void> {
  const { name, owner } = session;
  const { ids } = peer.topics;
  const places = [...session.places.values()];
  const received = yield* ask<'receive'>({
    call: 'receive',
    name,
    owner,
    places,
    share: true,
    messagesMax: Math.min(request.maxRecords, QUEUE_BATCH_MAX),
    bytesMax: clamp(request.maxBytes, 1, FETCH_BYTES_MAX),
    waitMs: clamp(request.maxWaitMs, 0, WAIT_MS_MAX),
  });
  if (!received.ok) {
    for (const { topic, partition } of places) failFetch(results.of(ids.uuidOf(topic), partition), received.fault);
    return;
  }
  session.leaseMs = received.value.leaseMs;
  for (const { queue, fault, batches = [], leases = [] } of received.value.parts) {
    const { topic, partition } = queue as PartitionQueueRef;
    const topicId = ids.uuidOf(topic);
    const result = results.of(topicId, partition);
    if (fault !== undefined) failFetch(result, fault);
    result.records = batches;
    result.acquiredRecords = leases
      .map(({ first, last, deliveryCount }) => ({
        firstOffset: first,
        lastOffset: last,
        deliveryCount: Math.min(deliveryCount, DELIVERY_COUNT_MAX),
      }))
      .sort((one, other) => one.firstOffset - other.firstOffset);
    session.places.delete(keyOf(topicId, partition));
    session.places.set(keyOf(topicId, partition), { topic, partition });
  }
}

/** The Java client throws on most codes, so all transient faults map to one that it retries. */
function codeOf({ code, retryable }: Fault): number {
  if (code === 'UNKNOWN_TOPIC') return errors.UNKNOWN_TOPIC_ID;
  return retryable || code === 'UNKNOWN_QUEUE' ? errors.NOT_LEADER_OR_FOLLOWER : errorOf(code);
}

function failFetch(result: PartitionResult, cause: Fault): void {
  result.errorCode = codeOf(cause);
  result.errorMessage = cause.message;
}

function failAck(result: PartitionResult, cause: Fault): void {
  result.acknowledgeErrorCode = codeOf(cause);
  result.acknowledgeErrorMessage = cause.message;
}

/** Collects one result per partition. */
class Results {
  readonly #topics = new Map<string, Map<number, PartitionResult>>();

  of(topicId: string, partitionIndex: number): PartitionResult {
    const partitions = this.#topics.get(topicId) ?? new Map<number, PartitionResult>();
    const result = partitions.get(partitionIndex) ?? {
      partitionIndex,
      errorCode: errors.NONE,
      errorMessage: null,
      acknowledgeErrorCode: errors.NONE,
      acknowledgeErrorMessage: null,
      records: [],
      acquiredRecords: [],
    };
    this.#topics.set(topicId, partitions.set(partitionIndex, result));
    return result;
  }

  byTopic(): { topicId: string; partitions: PartitionResult[] }[] {
    return [...this.#topics].map(([topicId, partitions]) => ({ topicId, partitions: [...partitions.values()] }));
  }
}
