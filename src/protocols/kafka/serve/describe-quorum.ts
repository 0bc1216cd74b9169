/** DescribeQuorum: reports the metadata log as Kafka's `__cluster_metadata` partition. */

import { failed, ok, type Result } from '../../../model/faults.ts';
import type { QuorumReport } from '../../../requests/calls/cluster.ts';
import { LEADER_EPOCH } from '../broker-constants.ts';
import { type DescribeQuorumRequest, type DescribeQuorumResponse, describeQuorum } from '../calls/describe-quorum.ts';
import { type ErrorCode, errorOf, errors } from '../faults.ts';
import type { HandlerSteps } from '../handler-steps.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';

type ResponseEntry = DescribeQuorumResponse['topics'][number]['partitions'][number];

const METADATA_TOPIC = '__cluster_metadata';

export const serveDescribeQuorum = service(describeQuorum, function* ({ topics }, { broker }) {
  if (!isOfMetadata(topics))
    return refused(topics, errors.UNKNOWN_TOPIC_OR_PARTITION, `only ${METADATA_TOPIC}, partition 0, has a quorum`);
  const log = broker.topology ? yield* clusterQuorum() : yield* standaloneQuorum(broker.node);
  if (!log.ok) return refused(topics, errorOf(log.fault.code), log.fault.message);
  const { controller, term, committed, at, nodes } = log.value;
  const replicas = (voting: boolean) =>
    nodes
      .filter(({ voter }) => voter === voting)
      .map(({ node, applied }) => {
        const caughtUpAt = applied >= committed ? at : -1;
        return {
          replicaId: node,
          logEndOffset: applied,
          lastFetchTimestamp: caughtUpAt,
          lastCaughtUpTimestamp: caughtUpAt,
        };
      });
  const partition: ResponseEntry = {
    partitionIndex: 0,
    errorCode: errors.NONE,
    leaderId: controller,
    leaderEpoch: term,
    highWatermark: committed,
    currentVoters: replicas(true),
    observers: replicas(false),
  };
  return {
    errorCode: errors.NONE,
    topics: [{ topicName: METADATA_TOPIC, partitions: [partition] }],
    // Voters do not talk over the Kafka protocol, so they have no controller listener.
    nodes: nodes.filter(({ voter }) => voter).map(({ node }) => ({ nodeId: node, listeners: [] })),
  };
});

function* clusterQuorum(): HandlerSteps<Result<QuorumReport>> {
  const status = yield* ask<'describeCluster'>({ call: 'describeCluster' });
  if (!status.ok) return status;
  return status.value.quorum ? ok(status.value.quorum) : failed('NOT_LEADER', 'the cluster has no controller');
}

function* standaloneQuorum(node: number): HandlerSteps<Result<QuorumReport>> {
  const log = yield* ask<'catalogLog'>({ call: 'catalogLog' });
  if (!log.ok) return log;
  const { end, appended, at } = log.value;
  return ok({
    controller: node,
    term: LEADER_EPOCH,
    committed: end,
    at,
    nodes: [{ node, voter: true, applied: appended }],
  });
}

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
