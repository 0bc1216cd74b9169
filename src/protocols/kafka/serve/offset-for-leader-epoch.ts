/**
 * OffsetForLeaderEpoch. The current epoch ends at the end of the log. Earlier epochs exist only for in-memory topics,
 * whose records were lost in a restart; as in Kafka, they end at the log start offset, where consumers resume.
 */
import type { Epoch, PartitionIndex } from '../../../model/ids.ts';
import type { OffsetsRequest } from '../../request.ts';
import { checkLeaderEpoch } from '../broker-constants.ts';
import {
  type OffsetForLeaderEpochRequest,
  type OffsetForLeaderEpochResponse,
  offsetForLeaderEpoch,
} from '../calls/offset-for-leader-epoch.ts';
import { type ErrorCode, errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import type { TopicWithEpoch } from '../topic-names.ts';

type RequestEntry = OffsetForLeaderEpochRequest['topics'][number]['partitions'][number];
type ResponseEntry = OffsetForLeaderEpochResponse['topics'][number]['partitions'][number];
type Part = OffsetsRequest['parts'][number];

export const serveOffsetForLeaderEpoch = service(offsetForLeaderEpoch, function* (request, { topics }) {
  const named = request.topics.map(({ topic }) => ({ name: topic, id: '' }));
  const found = yield* topics.locateWithEpoch(named, false);
  const parts: Part[] = request.topics.flatMap(({ partitions }, index) => {
    const topic = found[index];
    return topic?.ok === true ? partitions.flatMap((one) => partOf(topic.value, one)) : [];
  });
  const ends = parts.length === 0 ? undefined : yield* ask<'offsets'>({ call: 'offsets', parts, uncommitted: true });
  let next = 0;
  const responses = request.topics.map(({ topic: name, partitions }, index) => {
    const topic = found[index];
    const response = (requested: RequestEntry): ResponseEntry => {
      if (topic?.ok !== true) return failure(requested, errors.UNKNOWN_TOPIC_OR_PARTITION);
      const { epoch } = topic.value;
      const error = validate(requested, epoch);
      if (error !== null) return failure(requested, error);
      const end = ends?.ok === true ? ends.value.parts[next++] : undefined;
      if (end === undefined) return failure(requested, errors.NOT_LEADER_OR_FOLLOWER);
      if ('fault' in end) return failure(requested, topics.errorOf(end.fault, { name, id: '' }, false));
      // An unknown epoch has no end offset.
      const { partition, leaderEpoch } = requested;
      if (leaderEpoch < 0 || leaderEpoch > epoch) return failure(requested, errors.NONE);
      return { errorCode: errors.NONE, partition, leaderEpoch, endOffset: end.offset };
    };
    return { topic: name, partitions: partitions.map(response) };
  });
  return { topics: responses };
});

function validate({ partition, currentLeaderEpoch }: RequestEntry, epoch: Epoch): ErrorCode | null {
  return partition < 0 ? errors.UNKNOWN_TOPIC_OR_PARTITION : checkLeaderEpoch(currentLeaderEpoch, epoch);
}

function partOf({ id: topic, epoch }: TopicWithEpoch, requested: RequestEntry): Part[] {
  if (validate(requested, epoch) !== null) return [];
  return [
    { topic, partition: requested.partition as PartitionIndex, at: requested.leaderEpoch < epoch ? 'begin' : 'end' },
  ];
}

function failure({ partition }: RequestEntry, errorCode: number): ResponseEntry {
  return { errorCode, partition, leaderEpoch: -1, endOffset: -1 };
}
