/**
 * DescribeQuorum: reports the catalog log as Kafka's `__cluster_metadata` partition, with this node as leader and only
 * voter.
 */

import { LEADER_EPOCH } from '../broker-constants.ts';
import { type DescribeQuorumRequest, type DescribeQuorumResponse, describeQuorum } from '../calls/describe-quorum.ts';
import { type ErrorCode, errorOf, errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';

type ResponseEntry = DescribeQuorumResponse['topics'][number]['partitions'][number];

const METADATA_TOPIC = '__cluster_metadata';

export const serveDescribeQuorum = service(describeQuorum, function* ({ topics }, { broker: { node } }) {
  if (!isOfMetadata(topics))
    return refused(topics, errors.UNKNOWN_TOPIC_OR_PARTITION, `only ${METADATA_TOPIC}, partition 0, has a quorum`);
  const log = yield* ask<'catalogLog'>({ call: 'catalogLog' });
  if (!log.ok) return refused(topics, errorOf(log.fault.code), log.fault.message);
  const { end, appended, at } = log.value;
  const voter = { replicaId: node, logEndOffset: appended, lastFetchTimestamp: at, lastCaughtUpTimestamp: at };
  const partition: ResponseEntry = {
    partitionIndex: 0,
    errorCode: errors.NONE,
    leaderId: node,
    leaderEpoch: LEADER_EPOCH,
    highWatermark: end,
    currentVoters: [voter],
    observers: [],
  };
  return {
    errorCode: errors.NONE,
    topics: [{ topicName: METADATA_TOPIC, partitions: [partition] }],
    // A single voter has no controller listener.
    nodes: [{ nodeId: node, listeners: [] }],
  };
});

/** As in Kafka, the request must name the metadata partition and nothing else. */
function isOfMetadata(topics: DescribeQuorumRequest['topics']): boolean {
  const [topic] = topics;
  if (topics.length !== 1 || topic?.topicName !== METADATA_TOPIC) return false;
  return topic.partitions.length === 1 && topic.partitions[0]?.partitionIndex === 0;
}

function refused(
  topics: DescribeQuorumRequest['topics'],
  errorCode: ErrorCode,
  errorMessage: string,
): DescribeQuorumResponse {
  const nothing = { leaderId: -1, leaderEpoch: -1, highWatermark: -1, currentVoters: [], observers: [] };
  return {
    errorCode: errors.NONE,
    topics: topics.map(({ topicName, partitions }) => ({
      topicName,
      partitions: partitions.map(({ partitionIndex }) => ({ partitionIndex, errorCode, errorMessage, ...nothing })),
    })),
  };
}
