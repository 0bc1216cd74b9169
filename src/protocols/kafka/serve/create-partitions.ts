/** CreatePartitions: adds partitions to topics. A repeated topic gets a single error entry. */

import type { Fault, Result } from '../../../model/faults.ts';
import type { NodeId } from '../../../model/ids.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../../model/limits.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import {
  type CreatePartitionsRequest,
  type CreatePartitionsResponse,
  createPartitions,
} from '../calls/create-partitions.ts';
import { creationErrorOf, errors } from '../faults.ts';
import { askEach } from '../handler-steps.ts';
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
  const results = new Map<RequestEntry, ResponseEntry>();
  for (const [one, topic] of yield* lookUp(topics, ({ name }) => name))
    results.set(
      one,
      duplicates.has(one.name)
        ? refused(one.name, errors.INVALID_REQUEST, 'duplicate topic in the request')
        : validate(one, topic, peer),
    );
  const valid = topics.filter((one) => results.get(one)?.errorCode === errors.NONE);
  const outcomes = yield* askEach(valid, ({ name, count, assignments }) => ({
    call: 'alterTopic',
    name,
    partitions: count,
    settings: {},
    ...(assignments === null ? {} : { assignments: assignments.map(({ brokerIds }) => brokerIds as NodeId[]) }),
    validateOnly,
  }));
  for (const [one, altered] of outcomes) if (!altered.ok) results.set(one, fromFault(one.name, altered.fault));
  return { results: [...results.values()] };
});

function validate({ name, count, assignments }: RequestEntry, topic: Result<Topic>, { broker }: Peer): ResponseEntry {
  if (!topic.ok) return fromFault(name, topic.fault);
  const had = topic.value.partitions.length;
  const invalid = (message: string): ResponseEntry => refused(name, errors.INVALID_PARTITIONS, message);
  if (count <= had) return invalid(`${name} has ${had} partitions; the new count must be higher, got ${count}`);
  if (count > PARTITIONS_PER_TOPIC_MAX)
    return invalid(`partition count must be 1 to ${PARTITIONS_PER_TOPIC_MAX}, got ${count}`);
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
