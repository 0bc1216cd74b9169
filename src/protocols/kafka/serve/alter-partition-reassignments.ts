/** AlterPartitionReassignments: starts or cancels moves. On a standalone node, the only valid one is a no-op. */

import { CLUSTER } from '../../../model/access/access.ts';
import type { Result } from '../../../model/faults.ts';
import type { NodeId, PartitionId } from '../../../model/ids.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import { controllerErrorFields, errorFields } from '../acls.ts';
import {
  type AlterPartitionReassignmentsRequest,
  type AlterPartitionReassignmentsResponse,
  alterPartitionReassignments,
} from '../calls/alter-partition-reassignments.ts';
import { controllerErrorOf, errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { lookUp } from '../look-up.ts';
import type { Broker } from '../service.ts';
import { service } from '../service.ts';
import { checkAssignment, placementOf } from '../topology.ts';

type RequestEntry = AlterPartitionReassignmentsRequest['topics'][number]['partitions'][number];
type ResponseEntry = AlterPartitionReassignmentsResponse['responses'][number]['partitions'][number];

export const serveAlterPartitionReassignments = service(
  alterPartitionReassignments,
  function* ({ topics, allowReplicationFactorChange }, { broker, access }) {
    const denied = access.authorize('alter', CLUSTER);
    if (denied !== null) return { ...errorFields(denied), responses: [] };
    const found = yield* lookUp(topics, ({ name }) => name);
    const moves: { partition: PartitionId; replicas: readonly NodeId[] }[] = [];
    const responses = found.map(([{ name, partitions }, topic]) => ({
      name,
      partitions: partitions.map((requested) => {
        const entry = validate(requested, topic, broker, allowReplicationFactorChange);
        const partition = topic.ok ? topic.value.partitions[requested.partitionIndex] : undefined;
        if (entry.errorCode === errors.NONE && partition !== undefined)
          moves.push({ partition, replicas: (requested.replicas ?? []) as NodeId[] });
        return entry;
      }),
    }));
    if (broker.topology !== undefined && moves.length > 0) {
      const changed = yield* ask<'changeCluster'>({ call: 'changeCluster', change: { kind: 'move', moves } });
      if (!changed.ok) return { ...controllerErrorFields(changed.fault), responses: [] };
    }
    return { allowReplicationFactorChange, errorCode: errors.NONE, responses };
  },
);

function validate(
  { partitionIndex, replicas }: RequestEntry,
  topic: Result<Topic>,
  broker: Broker,
  mayResize: boolean,
): ResponseEntry {
  const response = (errorCode: number, errorMessage: string | null) => ({ partitionIndex, errorCode, errorMessage });
  if (!topic.ok) return response(controllerErrorOf(topic.fault.code), topic.fault.message);
  const { name, partitions } = topic.value;
  if (partitions[partitionIndex] === undefined)
    return response(errors.UNKNOWN_TOPIC_OR_PARTITION, `${name} has ${partitions.length} partitions`);
  const current = placementOf(broker, topic.value, partitionIndex);
  if (replicas === null) return response(current.moving ? errors.NONE : errors.NO_REASSIGNMENT_IN_PROGRESS, null);
  const invalid = checkAssignment(broker, replicas);
  if (invalid !== null) return response(errors.INVALID_REPLICA_ASSIGNMENT, invalid);
  const count = current.replicas.length - current.removing.length;
  if (!mayResize && replicas.length !== count)
    return response(
      errors.INVALID_REPLICATION_FACTOR,
      `the replication factor must stay ${count}, got ${replicas.length}`,
    );
  return response(errors.NONE, null);
}
