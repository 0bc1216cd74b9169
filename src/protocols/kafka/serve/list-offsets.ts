/**
 * ListOffsets: looks up earliest, latest and timestamp offsets. A repeated partition gets a single error entry, because
 * clients index the response by partition.
 */
import type { Fault, Result } from '../../../model/faults.ts';
import type { Epoch, PartitionIndex, Timestamp } from '../../../model/ids.ts';
import type { TierBounds } from '../../../requests/calls/fetch.ts';
import type { ReplyOf, RequestOf } from '../../../requests/request.ts';
import { checkLeaderEpoch, namedEpoch } from '../broker-constants.ts';
import { type ListOffsetsRequest, type ListOffsetsResponse, listOffsets } from '../calls/list-offsets.ts';
import { type ErrorCode, errors } from '../faults.ts';
import { ask, zip } from '../handler-steps.ts';
import { findDuplicates, uniqueBy } from '../repeated-names.ts';
import { type Peer, service } from '../service.ts';
import type { TopicWithEpoch } from '../topic-names.ts';

const READ_COMMITTED = 1;
/** Older clients do not know OFFSET_NOT_AVAILABLE (KIP-207). */
const NOT_AVAILABLE_SINCE = 5;

type ResponseEntry = ListOffsetsResponse['topics'][number]['partitions'][number];
type RequestEntry = ListOffsetsRequest['topics'][number]['partitions'][number];

const NEWEST = -3;
const EARLIEST_LOCAL = -4;
const LATEST_TIERED = -5;
const EARLIEST_PENDING_UPLOAD = -6;

type Query = Pick<Part, 'at' | 'withTier'>;

const OF_TIER: Query = { at: 'begin', withTier: true };

/** Kafka's sentinel timestamps. */
const specials: Readonly<Record<number, { readonly query: Query; readonly since: number }>> = {
  [-1]: { query: { at: 'end' }, since: 0 },
  [-2]: { query: { at: 'begin' }, since: 0 },
  [NEWEST]: { query: { at: 'newest' }, since: 7 },
  [EARLIEST_LOCAL]: { query: OF_TIER, since: 8 },
  [LATEST_TIERED]: { query: OF_TIER, since: 9 },
  [EARLIEST_PENDING_UPLOAD]: { query: OF_TIER, since: 11 },
};

export const serveListOffsets = service(listOffsets, function* (request, peer, version) {
  const named = request.topics.map(({ name }) => ({ name, id: '' }));
  const found = yield* peer.topics.locateWithEpoch(named, false);
  const requested = zip(request.topics, found).flatMap(([{ name, partitions }, topic]) =>
    partitions.map((one) => ({ name, topic, one, key: `${name}/${one.partitionIndex}` })),
  );
  const duplicates = findDuplicates(requested.map(({ key }) => key));
  const responses = new Map<string, ResponseEntry[]>(request.topics.map(({ name }) => [name, []]));
  const pending: (LookUp & { readonly name: string; readonly response: ResponseEntry })[] = [];
  for (const { name, topic, one, key } of uniqueBy(requested, (each) => each.key)) {
    const planned = duplicates.has(key) ? errors.INVALID_REQUEST : plan(name, topic, one, version, peer);
    const response = failure(one, typeof planned === 'number' ? planned : errors.UNKNOWN_SERVER_ERROR);
    responses.get(name)?.push(response);
    if (typeof planned !== 'number') pending.push({ ...planned, name, response });
  }
  if (pending.length > 0) {
    const uncommitted = request.isolationLevel !== READ_COMMITTED;
    const offsets = yield* ask<'offsets'>({ call: 'offsets', parts: pending.map(({ part }) => part), uncommitted });
    for (const [index, { name, response, ...lookUp }] of pending.entries()) {
      const part = offsets.ok ? offsets.value.parts[index] : offsets;
      if (part !== undefined) Object.assign(response, responseOf(name, lookUp, part, version, peer));
    }
  }
  return { topics: [...responses].map(([name, partitions]) => ({ name, partitions })) };
});

type Part = RequestOf<'offsets'>['parts'][number];

interface LookUp {
  readonly requested: RequestEntry;
  readonly epoch: Epoch;
  readonly part: Part;
}

/** Returns the lookup for a partition, or the error code of a response that has no offset. */
function plan(
  name: string,
  topic: Result<TopicWithEpoch>,
  requested: RequestEntry,
  version: number,
  { topics }: Peer,
): LookUp | ErrorCode {
  if (!topic.ok) return topics.errorOf(topic.fault, { name, id: '' }, false);
  const { partitionIndex, timestamp, currentLeaderEpoch } = requested;
  const epoch = topics.epochAt(topic.value, partitionIndex);
  if (epoch === undefined) return errors.UNKNOWN_TOPIC_OR_PARTITION;
  const error = checkLeaderEpoch(currentLeaderEpoch, epoch);
  if (error !== null) return error;
  const query = queryOf(timestamp, version);
  if (query === undefined) return errors.UNSUPPORTED_VERSION;
  const partition = partitionIndex as PartitionIndex;
  return {
    requested,
    epoch,
    part: { topic: topic.value.id, partition, ...query, leaderEpoch: namedEpoch(currentLeaderEpoch) },
  };
}

function responseOf(
  name: string,
  { requested, epoch }: LookUp,
  part: ReplyOf<'offsets'>['parts'][number] | { readonly fault: Fault },
  version: number,
  { topics }: Peer,
): ResponseEntry {
  if ('fault' in part) {
    const errorCode = topics.errorOf(part.fault, { name, id: '' }, false);
    const isTooNew = errorCode === errors.OFFSET_NOT_AVAILABLE && version < NOT_AVAILABLE_SINCE;
    return failure(requested, isTooNew ? errors.LEADER_NOT_AVAILABLE : errorCode);
  }
  const { timestamp, epoch: leaderEpoch = epoch } = part;
  const offset = offsetOf(requested.timestamp, part.offset, part.tier);
  const response = failure(requested, errors.NONE);
  // No record is at or after the timestamp, or the log is empty.
  if ((requested.timestamp >= 0 || requested.timestamp === NEWEST) && timestamp < 0) return response;
  return offset < 0 ? response : { ...response, timestamp, offset, leaderEpoch };
}

/** KIP-405, KIP-1005 and KIP-1023. Returns -1 if the partition has no such offset. */
function offsetOf(timestamp: number, found: number, tier: TierBounds | undefined): number {
  switch (timestamp) {
    case EARLIEST_LOCAL:
      return tier?.localBegin ?? found;
    case LATEST_TIERED:
      return tier !== undefined && tier.uploadedTo > found ? tier.uploadedTo - 1 : -1;
    case EARLIEST_PENDING_UPLOAD:
      return tier?.uploadedTo ?? -1;
    default:
      return found;
  }
}

function queryOf(timestamp: number, version: number): Query | undefined {
  if (timestamp >= 0) return { at: { timestamp: timestamp as Timestamp } };
  const special = specials[timestamp];
  return special !== undefined && version >= special.since ? special.query : undefined;
}

function failure({ partitionIndex }: RequestEntry, errorCode: number): ResponseEntry {
  return { partitionIndex, errorCode, timestamp: -1, offset: -1 };
}
