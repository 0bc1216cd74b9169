/** ElectLeaders: a single node leads every partition, so no election is ever needed. */
import type { Result } from '../../../model/faults.ts';
import type { Topic } from '../../../model/topic.ts';
import { type ElectLeadersResponse, electLeaders } from '../calls/elect-leaders.ts';
import { errorOf, errors } from '../faults.ts';
import { lookUp } from '../look-up.ts';
import { service } from '../service.ts';

type ResponseEntry = ElectLeadersResponse['replicaElectionResults'][number]['partitionResult'][number];

/** Election types: preferred and unclean. */
const ELECTIONS: readonly number[] = [0, 1];

export const serveElectLeaders = service(electLeaders, function* ({ electionType, topicPartitions }) {
  const isKnown = ELECTIONS.includes(electionType);
  const errorCode = isKnown ? errors.NONE : errors.INVALID_REQUEST;
  // A request for all partitions lists only those whose leader changed.
  if (topicPartitions === null) return { errorCode, replicaElectionResults: [] };
  const names = [...new Set(topicPartitions.map(({ topic }) => topic))];
  const found = isKnown ? yield* lookUp(names, false) : [];
  const topics = new Map(names.map((name, index) => [name, found[index]]));
  const replicaElectionResults = topicPartitions.map(({ topic, partitions }) => ({
    topic,
    partitionResult: partitions.map((partition) =>
      isKnown
        ? validate(partition, topics.get(topic))
        : refused(partition, errors.INVALID_REQUEST, `ElectionType must be 0 or 1, got ${electionType}`),
    ),
  }));
  return { errorCode, replicaElectionResults };
});

function validate(partition: number, topic: Result<Topic> | undefined): ResponseEntry {
  if (topic === undefined) return refused(partition, errors.UNKNOWN_SERVER_ERROR, null);
  if (!topic.ok) return refused(partition, errorOf(topic.fault.code), topic.fault.message);
  const { name, partitions } = topic.value;
  if (partitions[partition] === undefined)
    return refused(partition, errors.UNKNOWN_TOPIC_OR_PARTITION, `${name} has ${partitions.length} partitions`);
  return refused(partition, errors.ELECTION_NOT_NEEDED, 'the only replica is already the leader');
}

function refused(partitionId: number, errorCode: number, errorMessage: string | null): ResponseEntry {
  return { partitionId, errorCode, errorMessage };
}
