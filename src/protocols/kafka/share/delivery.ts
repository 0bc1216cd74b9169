/**
 * ShareFetch and ShareAcknowledge. A share session belongs to a member on one node, whichever connection it uses. Leases
 * belong to the member alone, so they outlive the session and can be settled through any node.
 */

import { appendTo } from '../../../base/collections.ts';
import { type Fault, failed, ok, type Result } from '../../../model/faults.ts';
import { CLOSE_SESSION, OPEN_SESSION, type SessionStep } from '../../../model/groups/share-group.ts';
import type { PartitionIndex } from '../../../model/ids.ts';
import { FETCH_BYTES_MAX, PARTITIONS_PER_REQUEST_MAX, WAIT_MS_MAX } from '../../../model/limits.ts';
import { QUEUE_BATCH_MAX } from '../../../model/queues/named-queue.ts';
import type { PartitionQueueRef, Settlement } from '../../../model/queues/queue.ts';
import { readBaseOffset } from '../../../records/batch.ts';
import type { ReceivedPart } from '../../../requests/calls/named-queues.ts';
import type { RequestOf as InternalRequestOf } from '../../../requests/request.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { shareAcknowledge } from '../calls/share-acknowledge.ts';
import { shareFetch } from '../calls/share-fetch.ts';
import type { RequestOf } from '../codec/call.ts';
import { errorOf, errors } from '../faults.ts';
import { ask, askEach, type HandlerSteps } from '../handler-steps.ts';
import { type Peer, service } from '../service.ts';
import { checkMember } from './membership.ts';

type AckRequest = RequestOf<typeof shareAcknowledge>;
type FetchRequest = RequestOf<typeof shareFetch>;
type AckBatch = AckRequest['topics'][number]['partitions'][number]['acknowledgementBatches'][number];

interface ShareSession {
  readonly id: number | undefined;
  readonly name: string;
  readonly owner: string;
  readonly places: readonly TopicIdPartition[];
  readonly leaseMs: number;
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

const DELIVERY_COUNT_MAX = 2 ** 15 - 1;
/** Indexed by acknowledge type: gap, accept, release, reject and renew. */
const ACTIONS: readonly Settlement['action'][] = ['ack', 'ack', 'nack', 'reject', 'extend'];

const clamp = (value: number, min: number, max: number): number => Math.min(max, Math.max(min, value));
const refused = (errorCode: number, errorMessage: string) => ({
  errorCode,
  errorMessage,
  acquisitionLockTimeoutMs: 0,
  responses: [],
});
type Refusal = ReturnType<typeof refused>;

const hasAcks = ({ topics }: Pick<AckRequest, 'topics'>): boolean =>
  topics.some(({ partitions }) => partitions.some((one) => one.acknowledgementBatches.length > 0));

export const serveShareFetch = service(shareFetch, function* (request, peer) {
  const results = new Results();
  const session = yield* enter(request, peer, changesOf(request, peer, results));
  if ('errorCode' in session) return session;
  yield* acknowledge(session, request, peer, results);
  if (request.shareSessionEpoch !== CLOSE_SESSION && !request.isRenewAck && request.maxRecords > 0) {
    const refusal = yield* acquire(session, request, peer, results);
    // A top-level error would also fail the acknowledgements, which are committed. The next request gets it instead.
    if (refusal !== null && !hasAcks(request)) return refusal;
  }
  return { errorCode: errors.NONE, acquisitionLockTimeoutMs: session.leaseMs, responses: results.byTopic() };
});

export const serveShareAcknowledge = service(shareAcknowledge, function* (request, peer) {
  if (request.shareSessionEpoch === OPEN_SESSION)
    return refused(errors.INVALID_SHARE_SESSION_EPOCH, 'only ShareFetch can open a share session');
  const session = yield* enter(request, peer, { fetches: false, add: [], forget: [] });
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

type Changes = Pick<SessionStep, 'fetches' | 'add' | 'forget'>;

/** Opens, advances or closes the member's session. */
function* enter(request: AckRequest, peer: Peer, changes: Changes): HandlerSteps<ShareSession | Refusal> {
  const { groupId, memberId, shareSessionEpoch: epoch, topics } = request;
  const [name, owner] = [groupId ?? '', memberId ?? ''];
  const denied = peer.access.authorize('read', { type: 'group', name });
  if (denied !== null) return refused(errorOf(denied.code), denied.message);
  const error = checkMember(name, owner);
  if (error !== null) return refused(errors.INVALID_REQUEST, error.message);
  if (epoch === OPEN_SESSION && hasAcks({ topics }))
    return refused(errors.INVALID_REQUEST, 'the request that opens a share session cannot acknowledge records');
  const stepped = yield* ask<'shareSession'>({ call: 'shareSession', group: name, member: owner, epoch, ...changes });
  const isLost = stepped.ok
    ? 'error' in stepped.value.outcome && stepped.value.outcome.error === 'not found'
    : stepped.fault.retryable;
  // Behind one address, a session ends when its group moves. Clients do not send these acknowledgements again.
  if (isLost && hasAcks(request)) yield* acknowledge({ name, owner, places: [] }, request, peer, new Results());
  if (!stepped.ok) {
    const { code, retryable, message } = stepped.fault;
    return refused(retryable ? errors.SHARE_SESSION_NOT_FOUND : errorOf(code), message);
  }
  const { outcome, leaseMs } = stepped.value;
  if ('places' in outcome) return { id: outcome.id, name, owner, places: outcome.places, leaseMs };
  if (outcome.error === 'wrong epoch')
    return refused(errors.INVALID_SHARE_SESSION_EPOCH, `ShareSessionEpoch is ${epoch}; expected ${outcome.expected}`);
  return outcome.error === 'not found'
    ? refused(errors.SHARE_SESSION_NOT_FOUND, 'the member has no share session on this node')
    : refused(errors.INVALID_REQUEST, `a share session can have ${PARTITIONS_PER_REQUEST_MAX} partitions`);
}

function placeOf(topicId: string, partition: number, peer: Peer): Result<TopicIdPartition> {
  const topic = peer.topics.ids.topicOf(topicId);
  if (topic === undefined) return failed('UNKNOWN_TOPIC', 'unknown topic id');
  return partition < 0
    ? failed('UNKNOWN_PARTITION', `partition ${partition} does not exist`)
    : ok({ topic, partition: partition as PartitionIndex });
}

function changesOf(request: FetchRequest, peer: Peer, results: Results): Changes {
  const add = request.topics.flatMap(({ topicId, partitions }) =>
    partitions.flatMap(({ partitionIndex }) => {
      const place = placeOf(topicId, partitionIndex, peer);
      if (!place.ok) failFetch(results.of(topicId, partitionIndex), place.fault);
      return place.ok ? [place.value] : [];
    }),
  );
  const forget = request.forgottenTopicsData
    .flatMap(({ topicId, partitions }) => partitions.map((partition) => placeOf(topicId, partition, peer)))
    .flatMap((place) => (place.ok ? [place.value] : []));
  return { fetches: true, add, forget };
}

/** Settles the request's acknowledgements. Closing the session then releases the member's other records. */
function* acknowledge(
  { name, owner, places }: Pick<ShareSession, 'name' | 'owner' | 'places'>,
  request: AckRequest,
  peer: Peer,
  results: Results,
): HandlerSteps<void> {
  const pending: { result: PartitionResult; settle: InternalRequestOf<'settle'> }[] = [];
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
  for (const [{ result }, settled] of yield* askEach(pending, ({ settle }) => settle)) {
    const failure = settled.ok ? settled.value.outcomes.find((outcome) => 'fault' in outcome) : settled;
    if (failure !== undefined) failAck(result, failure.fault);
  }
  if (request.shareSessionEpoch === CLOSE_SESSION)
    yield places.map((topicPartition) => ({ call: 'releaseLeases', queue: { name, ...topicPartition }, owner }));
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

/** Returns an error if the member has lost its session or its right on the group meanwhile. */
function* acquire(
  session: ShareSession,
  request: FetchRequest,
  peer: Peer,
  results: Results,
): HandlerSteps<Refusal | null> {
  const { name, owner, places } = session;
  const { ids } = peer.topics;
  const received = yield* ask<'receive'>({
    call: 'receive',
    name,
    owner,
    places,
    share: true,
    session: session.id,
    messagesMax: Math.min(request.maxRecords, QUEUE_BATCH_MAX),
    bytesMin: request.minBytes,
    bytesMax: clamp(request.maxBytes, 1, FETCH_BYTES_MAX),
    waitMs: clamp(request.maxWaitMs, 0, WAIT_MS_MAX),
  });
  if (!received.ok) {
    const { code, message } = received.fault;
    if (code === 'UNKNOWN_MEMBER') return refused(errors.SHARE_SESSION_NOT_FOUND, message);
    if (code === 'GROUP_DENIED') return refused(errorOf(code), message);
    for (const { topic, partition } of places) failFetch(results.of(ids.uuidOf(topic), partition), received.fault);
    return null;
  }
  const byPartition = new Map<PartitionResult, ReceivedPart[]>();
  for (const part of received.value.parts) {
    const { topic, partition } = part.queue as PartitionQueueRef;
    const result = results.of(ids.uuidOf(topic), partition);
    if (part.fault !== undefined) failFetch(result, part.fault);
    else appendTo(byPartition, result, part);
  }
  for (const [result, parts] of byPartition) addRecords(result, parts);
  return null;
}

/** Clients need each batch once, and the batches and acquired ranges in the order of their offsets. */
function addRecords(result: PartitionResult, parts: readonly ReceivedPart[]): void {
  const batches = new Map(parts.flatMap((part) => part.batches ?? []).map((batch) => [readBaseOffset(batch), batch]));
  result.records = [...batches].sort(([one], [other]) => one - other).map(([, batch]) => batch);
  result.acquiredRecords = parts
    .flatMap(({ leases = [] }) => leases)
    .map(({ first, last, deliveryCount }) => ({
      firstOffset: first,
      lastOffset: last,
      deliveryCount: Math.min(deliveryCount, DELIVERY_COUNT_MAX),
    }))
    .sort((one, other) => one.firstOffset - other.firstOffset);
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
