/**
 * Kafka's `__consumer_offsets`, which lag tools read. It is not in the catalog and has no log of its own: partition n is
 * a view of the groups of coordinator n + 1, and has the placement of that coordinator's state log.
 */
import { GROUP_PARTITIONS, id, type PartitionId } from '../ids.ts';
import { TOPIC_DEFAULTS, type Topic } from './topic.ts';

export const OFFSETS_TOPIC: Topic = {
  // Far above the ids that the catalog assigns, and small enough for a partition key. Commits on the topic store it.
  id: id(2 ** 36),
  name: '__consumer_offsets',
  createdAt: id(0),
  partitions: Array.from({ length: GROUP_PARTITIONS }, (_, index) => id<PartitionId>(index + 1)),
  settings: { ...TOPIC_DEFAULTS, cleanup: 'compact' },
  own: ['cleanup'],
  version: 0,
};

/** @param topic a name or an id. */
export const isOffsetsTopic = (topic: string | number | undefined): boolean =>
  topic === OFFSETS_TOPIC.id || topic === OFFSETS_TOPIC.name;
