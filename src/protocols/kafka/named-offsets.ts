/**
 * Shared by OffsetCommit and TxnOffsetCommit: resolves topics, selects the offsets to send to the coordinator, and
 * builds the per-partition response.
 */
import type { Fault } from '../../model/faults.ts';
import type { Offset } from '../../model/ids.ts';
import type { RequestOf } from '../../requests/request.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { coordinatorErrorOf } from './faults.ts';
import { checkGroup } from './group-names.ts';
import type { HandlerSteps } from './handler-steps.ts';
import { type PartitionOutcomes, type RequestedTopic, resolvePartitions } from './requested-partitions.ts';
import type { Peer } from './service.ts';
import type { TopicRef } from './topic-names.ts';

interface RequestEntry {
  readonly partitionIndex: number;
  readonly committedOffset: number | bigint;
  readonly committedLeaderEpoch: number;
  readonly committedMetadata: string | null;
}
type GroupOffset = RequestOf<'commitOffsets'>['offsets'][number];

/**
 * Returns the topics of the response.
 * @param commit submits the offsets whose topic was resolved.
 * @param codeOf maps faults other than UNKNOWN_TOPIC to error codes.
 */
export function* commitOffsets(
  request: { readonly groupId: string; readonly topics: readonly RequestedTopic<RequestEntry>[] },
  peer: Peer,
  byId: boolean,
  commit: (offsets: readonly GroupOffset[]) => HandlerSteps<PartitionOutcomes>,
  codeOf: (cause: Fault) => number,
) {
  // Retriable lookup failures map to coordinator errors, because clients treat partition errors on a commit as fatal.
  const lookupError = (cause: Fault, topic: TopicRef): number =>
    cause.retryable ? coordinatorErrorOf(cause.code) : peer.topics.errorOf(cause, topic, byId);
  const { topics, resolved, settle } = yield* resolvePartitions(request.topics, peer, byId, lookupError);
  const error = checkGroup(request.groupId);
  const offsets = resolved.map(({ place, requested }) => offsetOf(place, requested));
  settle(error === null ? yield* commit(offsets) : { ok: false, fault: error }, (cause, topic) =>
    cause.code === 'UNKNOWN_TOPIC' ? peer.topics.errorOf(cause, topic, byId) : codeOf(cause),
  );
  return topics;
}

function offsetOf({ topic, partition }: TopicIdPartition, requested: RequestEntry): GroupOffset {
  const { committedOffset: given } = requested;
  const offset = typeof given === 'number' ? given : Math.sign(Number(given)) * Number.MAX_SAFE_INTEGER;
  return {
    topic,
    partition,
    offset: offset as Offset,
    ...(typeof given === 'bigint' && { exact: String(given) }),
    leaderEpoch: requested.committedLeaderEpoch,
    metadata: requested.committedMetadata ?? '',
  };
}
