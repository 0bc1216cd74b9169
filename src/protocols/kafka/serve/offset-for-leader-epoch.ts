/**
 * OffsetForLeaderEpoch (KIP-320). A replicated partition answers from its epoch history. On a standalone node, earlier
 * epochs exist only for in-memory topics, whose records were lost in a restart; they end at the log start offset.
 */
import type { PartitionIndex } from '../../../model/ids.ts';
import type { RequestOf } from '../../../requests/request.ts';
import { checkLeaderEpoch, namedEpoch } from '../broker-constants.ts';
import {
  type OffsetForLeaderEpochRequest,
  type OffsetForLeaderEpochResponse,
  offsetForLeaderEpoch,
} from '../calls/offset-for-leader-epoch.ts';
import { errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import type { TopicWithEpoch } from '../topic-names.ts';

type RequestEntry = OffsetForLeaderEpochRequest['topics'][number]['partitions'][number];
type ResponseEntry = OffsetForLeaderEpochResponse['topics'][number]['partitions'][number];
type Part = RequestOf<'offsets'>['parts'][number];

export const serveOffsetForLeaderEpoch = service(offsetForLeaderEpoch, function* (request, { topics }) {
  const named = request.topics.map(({ topic }) => ({ name: topic, id: '' }));
  const found = yield* topics.locateWithEpoch(named, false);
  const pending: { name: string; part: Part; leaderEpoch: number; entry: ResponseEntry }[] = [];
  const responses = request.topics.map(({ topic: name, partitions }, index) => ({
    topic: name,
    partitions: partitions.map((requested) => {
      const topic = found[index];
      if (topic?.ok === false && topic.fault.code === 'TOPIC_DENIED')
        return failure(requested, errors.TOPIC_AUTHORIZATION_FAILED);
      const epoch = topic?.ok ? topics.epochAt(topic.value, requested.partition) : undefined;
      if (!topic?.ok || epoch === undefined) return failure(requested, errors.UNKNOWN_TOPIC_OR_PARTITION);
      const entry = failure(requested, checkLeaderEpoch(requested.currentLeaderEpoch, epoch) ?? errors.NONE);
      // An unknown epoch has no end offset.
      const leaderEpoch = requested.leaderEpoch > epoch ? -1 : requested.leaderEpoch;
      if (entry.errorCode === errors.NONE)
        pending.push({ name, part: partOf(topic.value, requested), leaderEpoch, entry });
      return entry;
    }),
  }));
  if (pending.length === 0) return { topics: responses };
  const ends = yield* ask<'offsets'>({ call: 'offsets', parts: pending.map(({ part }) => part), uncommitted: true });
  pending.forEach(({ name, leaderEpoch, entry }, index) => {
    const end = ends.ok ? ends.value.parts[index] : ends;
    if (end === undefined || ('fault' in end && end.fault.retryable && end.fault.code !== 'FENCED_LEADER_EPOCH'))
      Object.assign(entry, { errorCode: errors.NOT_LEADER_OR_FOLLOWER });
    else if ('fault' in end) Object.assign(entry, { errorCode: topics.errorOf(end.fault, { name, id: '' }, false) });
    else if (leaderEpoch >= 0) Object.assign(entry, { leaderEpoch: end.epoch ?? leaderEpoch, endOffset: end.offset });
  });
  return { topics: responses };
});

function partOf({ id: topic, epoch, partitions }: TopicWithEpoch, requested: RequestEntry): Part {
  const { partition, leaderEpoch, currentLeaderEpoch } = requested;
  const standalone = leaderEpoch < epoch ? 'begin' : 'end';
  const at = partitions ? { epoch: leaderEpoch } : standalone;
  return { topic, partition: partition as PartitionIndex, at, leaderEpoch: namedEpoch(currentLeaderEpoch) };
}

function failure({ partition }: RequestEntry, errorCode: number): ResponseEntry {
  return { errorCode, partition, leaderEpoch: -1, endOffset: -1 };
}
