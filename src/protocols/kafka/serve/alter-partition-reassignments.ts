/** AlterPartitionReassignments: on a single node, the only valid reassignment is a no-op. */
import type { Result } from '../../../model/faults.ts';
import type { Topic } from '../../../model/topic.ts';
import {
  type AlterPartitionReassignmentsRequest,
  type AlterPartitionReassignmentsResponse,
  alterPartitionReassignments,
} from '../calls/alter-partition-reassignments.ts';
import { errorOf, errors } from '../faults.ts';
import { lookUp } from '../look-up.ts';
import { service } from '../service.ts';

type RequestEntry = AlterPartitionReassignmentsRequest['topics'][number]['partitions'][number];
type ResponseEntry = AlterPartitionReassignmentsResponse['responses'][number]['partitions'][number];

export const serveAlterPartitionReassignments = service(
  alterPartitionReassignments,
  function* ({ topics, allowReplicationFactorChange }, { broker }) {
    const found = yield* lookUp(
      topics.map(({ name }) => name),
      false,
    );
    const responses = topics.map(({ name, partitions }, index) => ({
      name,
      partitions: partitions.map((requested) => validate(requested, found[index], broker.node)),
    }));
    return { allowReplicationFactorChange, errorCode: errors.NONE, responses };
  },
);

function validate(
  { partitionIndex, replicas }: RequestEntry,
  topic: Result<Topic> | undefined,
  node: number,
): ResponseEntry {
  const response = (errorCode: number, errorMessage: string | null) => ({ partitionIndex, errorCode, errorMessage });
  if (topic === undefined) return response(errors.UNKNOWN_SERVER_ERROR, null);
  if (!topic.ok) return response(errorOf(topic.fault.code), topic.fault.message);
  const { name, partitions } = topic.value;
  if (partitions[partitionIndex] === undefined)
    return response(errors.UNKNOWN_TOPIC_OR_PARTITION, `${name} has ${partitions.length} partitions`);
  if (replicas === null) return response(errors.NO_REASSIGNMENT_IN_PROGRESS, null);
  if (replicas.length !== 1 || replicas[0] !== node)
    return response(errors.INVALID_REPLICA_ASSIGNMENT, `replicas must be [${node}], the only broker`);
  return response(errors.NONE, null);
}
