/**
 * Shared by OffsetCommit and TxnOffsetCommit: resolves topics, selects the offsets to send to the coordinator, and
 * builds the per-partition response.
 */
import type { Fault } from '../../model/faults.ts';
import type { Offset, PartitionIndex, TopicId } from '../../model/ids.ts';
import type { CommitOffsetsRequest } from '../../requests/classic.ts';
import { coordinatorErrorOf, errors } from './faults.ts';
import type { HandlerSteps } from './handler-steps.ts';
import type { Peer } from './service.ts';

interface RequestEntry {
  readonly partitionIndex: number;
  readonly committedOffset: number | bigint;
  readonly committedLeaderEpoch: number;
  readonly committedMetadata: string | null;
}
interface Topic {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: readonly RequestEntry[];
}
interface ResponseEntry {
  readonly partitionIndex: number;
  errorCode: number;
}
type GroupOffset = CommitOffsetsRequest['offsets'][number];

/** The coordinator's result: one entry per submitted offset, or a single fault for all. */
type Outcome =
  | { readonly ok: true; readonly value: { readonly parts: readonly { readonly fault?: Fault }[] } }
  | { readonly ok: false; readonly fault: Fault };

export interface ResolvedOffsets {
  /** The offsets whose topic was resolved. */
  readonly offsets: readonly GroupOffset[];
  /** The response. Submitted offsets show success until {@link settle} records their errors. */
  readonly topics: readonly {
    readonly name: string;
    readonly topicId: string;
    readonly partitions: readonly ResponseEntry[];
  }[];
  /** @param codeOf maps faults other than UNKNOWN_TOPIC to error codes. */
  settle(outcome: Outcome, codeOf: (cause: Fault) => number): void;
}

export function* resolveOffsets(requested: readonly Topic[], peer: Peer, byId: boolean): HandlerSteps<ResolvedOffsets> {
  const wanted = requested.map(({ name, topicId }) => ({ name, id: topicId }));
  const found = yield* peer.topics.locate(wanted, byId);
  const offsets: GroupOffset[] = [];
  const open: { readonly answer: ResponseEntry; readonly topic: (typeof wanted)[number] }[] = [];
  const topics = requested.map(({ name, topicId, partitions }, index) => {
    const topic = { name, id: topicId };
    const known = found[index];
    const responses = partitions.map((one): ResponseEntry => {
      const response = { partitionIndex: one.partitionIndex, errorCode: errors.NONE as number };
      if (known?.ok !== true)
        response.errorCode = known === undefined ? -1 : lookupError(known.fault, topic, peer, byId);
      else if (one.partitionIndex < 0) response.errorCode = errors.UNKNOWN_TOPIC_OR_PARTITION;
      else {
        open.push({ answer: response, topic });
        offsets.push(offsetOf(known.value, one));
      }
      return response;
    });
    return { name, topicId, partitions: responses };
  });
  const settle: ResolvedOffsets['settle'] = (outcome, codeOf) => {
    open.forEach(({ answer: response, topic }, index) => {
      const cause = outcome.ok ? outcome.value.parts[index]?.fault : outcome.fault;
      if (cause === undefined) return;
      response.errorCode = cause.code === 'UNKNOWN_TOPIC' ? peer.topics.errorOf(cause, topic, byId) : codeOf(cause);
    });
  };
  return { offsets, topics, settle };
}

/** Retriable lookup failures map to coordinator errors, because clients treat partition errors on a commit as fatal. */
function lookupError(
  cause: Fault,
  topic: { readonly name: string; readonly id: string },
  peer: Peer,
  byId: boolean,
): number {
  return cause.retryable ? coordinatorErrorOf(cause.code) : peer.topics.errorOf(cause, topic, byId);
}

function offsetOf(topic: TopicId, requested: RequestEntry): GroupOffset {
  const { committedOffset: given } = requested;
  const offset = typeof given === 'number' ? given : Math.sign(Number(given)) * Number.MAX_SAFE_INTEGER;
  return {
    topic,
    partition: requested.partitionIndex as PartitionIndex,
    offset: offset as Offset,
    ...(typeof given === 'bigint' && { exact: String(given) }),
    leaderEpoch: requested.committedLeaderEpoch,
    metadata: requested.committedMetadata ?? '',
  };
}
