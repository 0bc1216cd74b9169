/** Resolves the partitions of a request whose response has an error code for each of them. */
import type { Fault, Result } from '../../model/faults.ts';
import type { PartitionIndex } from '../../model/ids.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { errors } from './faults.ts';
import { zip } from './handler-steps.ts';
import type { Peer } from './service.ts';
import type { TopicRef } from './topic-names.ts';

export interface RequestedTopic<Entry> {
  readonly name: string;
  readonly topicId?: string;
  readonly partitions: readonly Entry[];
}

/** The result of an internal request: one entry per submitted partition, or a single fault for all. */
export type PartitionOutcomes = Result<{ readonly parts: readonly (TopicIdPartition & { readonly fault?: Fault })[] }>;

type ResponseEntry = { readonly partitionIndex: number; errorCode: number };
type CodeOf = (cause: Fault, topic: TopicRef) => number;

/**
 * Returns the `topics` of the response, in request order and with the lookup errors filled in. The other partitions are
 * listed in `resolved` and `places`. They show success until `settle` records the outcome of a request for `places`.
 */
export function* resolvePartitions<Entry extends number | { readonly partitionIndex: number }>(
  requestedTopics: readonly RequestedTopic<Entry>[],
  peer: Peer,
  byId = false,
  lookupError: CodeOf = (cause, topic) => peer.topics.errorOf(cause, topic, byId),
) {
  const refs = requestedTopics.map(({ name, topicId = '', partitions }) => ({ name, id: topicId, partitions }));
  const resolved: { topic: TopicRef; place: TopicIdPartition; requested: Entry; response: ResponseEntry }[] = [];
  const topics = zip(refs, yield* peer.topics.locate(refs, byId)).map(([topic, found]) => ({
    name: topic.name,
    topicId: topic.id,
    partitions: topic.partitions.map((requested) => {
      const partition = (typeof requested === 'number' ? requested : requested.partitionIndex) as PartitionIndex;
      const response: ResponseEntry = { partitionIndex: partition, errorCode: errors.NONE };
      if (!found.ok) response.errorCode = lookupError(found.fault, topic);
      else if (partition < 0) response.errorCode = errors.UNKNOWN_TOPIC_OR_PARTITION;
      else resolved.push({ topic, place: { topic: found.value, partition }, requested, response });
      return response;
    }),
  }));
  const settle = (outcome: PartitionOutcomes, codeOf = lookupError): void => {
    for (const [index, { topic, response }] of resolved.entries()) {
      const cause = outcome.ok ? outcome.value.parts[index]?.fault : outcome.fault;
      if (cause !== undefined) response.errorCode = codeOf(cause, topic);
    }
  };
  return { topics, resolved, places: resolved.map(({ place }) => place), settle };
}
