/** Locates the partitions that can be read: those of topics, and those of `__consumer_offsets`, which coordinators serve. */
import type { Address } from '../../runtime/actor.ts';
import type { Result } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { OFFSETS_TOPIC } from '../../src/model/topics/offsets-topic.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import { coordinatorAddress } from '../coordinator/contract.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import type { PartitionRequest } from '../partition/contract.ts';
import type { RequestContext } from './request-context.ts';
import { partitionAt } from './topics.ts';

/** Only for reads. Other requests must not reach the state log behind a partition of `__consumer_offsets`. */
export function locateReadable(
  context: RequestContext,
  topicPartition: TopicIdPartition,
  then: (partition: Result<PartitionId>) => void,
): void {
  if (topicPartition.topic === OFFSETS_TOPIC.id) then(partitionAt(OFFSETS_TOPIC, topicPartition));
  else context.topics.locate(topicPartition, then);
}

export function leaderOfReadable(
  context: RequestContext,
  { topic }: TopicIdPartition,
  partition: PartitionId,
): Address<PartitionRequest> {
  if (topic !== OFFSETS_TOPIC.id) return context.topics.addressOf(partition);
  return leaderAddress(context.metadata, partition, coordinatorAddress) as unknown as Address<PartitionRequest>;
}
