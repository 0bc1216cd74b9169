/** ListPartitionReassignments: the partitions that are moving or waiting to move. */

import { CLUSTER } from '../../../model/access/access.ts';
import { controllerErrorFields, errorFields } from '../acls.ts';
import { listPartitionReassignments } from '../calls/list-partition-reassignments.ts';
import { errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import { placementOf } from '../topology.ts';

export const serveListPartitionReassignments = service(
  listPartitionReassignments,
  function* (request, { broker, access }) {
    const denied = access.authorize('describe', CLUSTER);
    if (denied !== null) return { ...errorFields(denied), topics: [] };
    if (!broker.topology?.metadata.cluster.moving.size) return { errorCode: errors.NONE, topics: [] };
    const listed = yield* ask<'topics'>({ call: 'topics' });
    if (!listed.ok) return { ...controllerErrorFields(listed.fault), topics: [] };
    const wanted =
      request.topics && new Map(request.topics.map(({ name, partitionIndexes }) => [name, new Set(partitionIndexes)]));
    const topics = listed.value.topics.map((topic) => ({
      name: topic.name,
      partitions: topic.partitions.flatMap((_id, partitionIndex) => {
        if (wanted !== null && !wanted.get(topic.name)?.has(partitionIndex)) return [];
        const { moving, replicas, adding, removing } = placementOf(broker, topic, partitionIndex);
        return moving ? [{ partitionIndex, replicas, addingReplicas: adding, removingReplicas: removing }] : [];
      }),
    }));
    return { errorCode: errors.NONE, topics: topics.filter(({ partitions }) => partitions.length > 0) };
  },
);
