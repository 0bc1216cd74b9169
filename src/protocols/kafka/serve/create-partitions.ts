/** CreatePartitions: adds partitions to topics. A repeated topic gets a single error entry. */

import type { Fault, Result } from '../../../model/faults.ts';
import type { NodeId } from '../../../model/ids.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../../model/limits.ts';
import type { Topic } from '../../../model/topic.ts';
import {
  type CreatePartitionsRequest,
  type CreatePartitionsResponse,
  createPartitions,
} from '../calls/create-partitions.ts';
import { creationErrorOf, errors } from '../faults.ts';
import { resultOf } from '../handler-steps.ts';
import { lookUp } from '../look-up.ts';
import { findDuplicates, uniqueBy } from '../repeated-names.ts';
import { type Peer, service } from '../service.ts';
import { checkAssignments, placementOf } from '../topology.ts';

type RequestEntry = CreatePartitionsRequest['topics'][number];
type ResponseEntry = CreatePartitionsResponse['results'][number];

export const serveCreatePartitions = service(createPartitions, function* (request, peer) {
  const { validateOnly } = request;
  const duplicates = findDuplicates(request.topics.map(({ name }) => name));
  const topics = uniqueBy(request.topics, ({ name }) => name);
  const found = yield* lookUp(
    topics.map(({ name }) => name),
    false,
  );
  const results = topics.map((requested, index) =>
    duplicates.has(requested.name)
      ? refused(requested.name, errors.INVALID_REQUEST, 'duplicate topic in the request')
      : validate(requested, found[index], peer),
  );
  const valid = topics.filter((_asked, index) => results[index]?.errorCode === errors.NONE);
  if (valid.length === 0) return { results };
  const replies = yield valid.map(({ name, count, assignments }) => ({
    call: 'alterTopic' as const,
    name,
    partitions: count,
    settings: {},
    ...(assignments === null ? {} : { assignments: assignments.map(({ brokerIds }) => brokerIds as NodeId[]) }),
    validateOnly,
  }));
  let next = 0;
  return {
    results: results.map((result) => {
      if (result.errorCode !== errors.NONE) return result;
      const altered = resultOf<'alterTopic'>('alterTopic', replies[next++]);
      return altered.ok ? result : fromFault(result.name, altered.fault);
    }),
  };
});

function validate(
  { name, count, assignments }: RequestEntry,
  topic: Result<Topic> | undefined,
  { broker }: Peer,
): ResponseEntry {
  if (topic?.ok !== true)
    return topic === undefined ? refused(name, errors.UNKNOWN_SERVER_ERROR, null) : fromFault(name, topic.fault);
  const had = topic.value.partitions.length;
  if (count <= had)
    return refused(
      name,
      errors.INVALID_PARTITIONS,
      `${name} has ${had} partitions; the new count must be higher, got ${count}`,
    );
  if (count > PARTITIONS_PER_TOPIC_MAX)
    return refused(
      name,
      errors.INVALID_PARTITIONS,
      `partition count must be 1 to ${PARTITIONS_PER_TOPIC_MAX}, got ${count}`,
    );
  const { replicas, removing } = placementOf(broker, topic.value, 0);
  const error =
    assignments !== null && assignments.length !== count - had
      ? `${count - had} new partitions need as many assignments, got ${assignments.length}`
      : checkAssignments(
          broker,
          assignments?.map(({ brokerIds }) => brokerIds) ?? [],
          replicas.length - removing.length,
        );
  if (error !== null) return refused(name, errors.INVALID_REPLICA_ASSIGNMENT, error);
  return { name, errorCode: errors.NONE };
}

function refused(name: string, errorCode: number, errorMessage: string | null): ResponseEntry {
  return { name, errorCode, errorMessage };
}

function fromFault(name: string, cause: Fault): ResponseEntry {
  return refused(name, creationErrorOf(cause), cause.message);
}
