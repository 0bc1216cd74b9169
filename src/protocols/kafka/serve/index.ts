/** The table of Kafka request handlers, from which the ApiVersions response is derived. */
import type { ApiVersionsResponse } from '../calls/api-versions.ts';
import { produce } from '../calls/produce.ts';
import { errors } from '../faults.ts';
import type { Service } from '../service.ts';
import { serveShareAcknowledge, serveShareFetch } from '../share/delivery.ts';
import { serveShareGroupDescribe, serveShareGroupHeartbeat } from '../share/membership.ts';
import {
  serveAlterShareGroupOffsets,
  serveDeleteShareGroupOffsets,
  serveDescribeShareGroupOffsets,
} from '../share/offsets.ts';
import { serveAddOffsetsToTxn } from './add-offsets-to-txn.ts';
import { serveAddPartitionsToTxn } from './add-partitions-to-txn.ts';
import { serveAlterClientQuotas } from './alter-client-quotas.ts';
import { serveAlterConfigs, serveIncrementalAlterConfigs } from './alter-configs.ts';
import { serveAlterPartitionReassignments } from './alter-partition-reassignments.ts';
import { serveAlterReplicaLogDirs } from './alter-replica-log-dirs.ts';
import { serveAlterUserScramCredentials } from './alter-user-scram-credentials.ts';
import { apiVersionsOf, keysOf } from './api-versions.ts';
import { serveConsumerGroupDescribe } from './consumer-group-describe.ts';
import { serveConsumerGroupHeartbeat } from './consumer-group-heartbeat.ts';
import { serveCreateAcls } from './create-acls.ts';
import { serveCreatePartitions } from './create-partitions.ts';
import { serveCreateTopics } from './create-topics.ts';
import { serveDeleteAcls } from './delete-acls.ts';
import { serveDeleteGroups } from './delete-groups.ts';
import { serveDeleteRecords } from './delete-records.ts';
import { serveDeleteTopics } from './delete-topics.ts';
import { serveDescribeAcls } from './describe-acls.ts';
import { serveDescribeClientQuotas } from './describe-client-quotas.ts';
import { serveDescribeCluster } from './describe-cluster.ts';
import { serveDescribeConfigs } from './describe-configs.ts';
import { serveDescribeGroups } from './describe-groups.ts';
import { serveDescribeLogDirs } from './describe-log-dirs.ts';
import { serveDescribeProducers } from './describe-producers.ts';
import { serveDescribeQuorum } from './describe-quorum.ts';
import { serveDescribeTopicPartitions } from './describe-topic-partitions.ts';
import { serveDescribeTransactions } from './describe-transactions.ts';
import { serveDescribeUserScramCredentials } from './describe-user-scram-credentials.ts';
import { serveElectLeaders } from './elect-leaders.ts';
import { serveEndTxn } from './end-txn.ts';
import { serveFetch } from './fetch.ts';
import { serveFindCoordinator } from './find-coordinator.ts';
import { serveGetTelemetrySubscriptions } from './get-telemetry-subscriptions.ts';
import { serveHeartbeat } from './heartbeat.ts';
import { serveInitProducerId } from './init-producer-id.ts';
import { serveJoinGroup } from './join-group.ts';
import { serveLeaveGroup } from './leave-group.ts';
import { serveListConfigResources } from './list-config-resources.ts';
import { serveListGroups } from './list-groups.ts';
import { serveListOffsets } from './list-offsets.ts';
import { serveListPartitionReassignments } from './list-partition-reassignments.ts';
import { serveListTransactions } from './list-transactions.ts';
import { serveMetadata } from './metadata.ts';
import { serveMirrorSource } from './mirror-source.ts';
import { serveOffsetCommit } from './offset-commit.ts';
import { serveOffsetDelete } from './offset-delete.ts';
import { serveOffsetFetch } from './offset-fetch.ts';
import { serveOffsetForLeaderEpoch } from './offset-for-leader-epoch.ts';
import { servePushTelemetry } from './push-telemetry.ts';
import { serveSaslAuthenticate, serveSaslHandshake } from './sasl.ts';
import { serveSyncGroup } from './sync-group.ts';
import { serveTxnOffsetCommit } from './txn-offset-commit.ts';
import { serveWriteTxnMarkers } from './write-txn-markers.ts';

const services: readonly Service[] = [
  serveFetch,
  serveListOffsets,
  serveMetadata,
  serveFindCoordinator,
  apiVersionsOf(() => SUPPORTED),
  serveInitProducerId,
  serveAddPartitionsToTxn,
  serveAddOffsetsToTxn,
  serveEndTxn,
  serveWriteTxnMarkers,
  serveTxnOffsetCommit,
  serveDescribeProducers,
  serveDescribeTransactions,
  serveListTransactions,
  serveOffsetForLeaderEpoch,
  serveDeleteRecords,
  serveCreateTopics,
  serveDeleteTopics,
  serveCreatePartitions,
  serveDescribeConfigs,
  serveAlterConfigs,
  serveIncrementalAlterConfigs,
  serveDescribeClientQuotas,
  serveAlterClientQuotas,
  serveDescribeUserScramCredentials,
  serveAlterUserScramCredentials,
  serveDescribeAcls,
  serveCreateAcls,
  serveDeleteAcls,
  serveDescribeCluster,
  serveDescribeQuorum,
  serveElectLeaders,
  serveAlterPartitionReassignments,
  serveListPartitionReassignments,
  serveDescribeLogDirs,
  serveAlterReplicaLogDirs,
  serveSaslHandshake,
  serveSaslAuthenticate,
  serveDescribeTopicPartitions,
  serveListConfigResources,
  serveOffsetCommit,
  serveOffsetFetch,
  serveOffsetDelete,
  serveJoinGroup,
  serveSyncGroup,
  serveHeartbeat,
  serveLeaveGroup,
  serveDescribeGroups,
  serveListGroups,
  serveDeleteGroups,
  serveConsumerGroupHeartbeat,
  serveShareGroupDescribe,
  serveShareGroupHeartbeat,
  serveShareAcknowledge,
  serveShareFetch,
  serveAlterShareGroupOffsets,
  serveDeleteShareGroupOffsets,
  serveDescribeShareGroupOffsets,
  serveConsumerGroupDescribe,
  serveGetTelemetrySubscriptions,
  servePushTelemetry,
];

/** Produce has no handler here, because the session gives it to the produce stage. */
export const SUPPORTED: readonly Pick<Service, 'call' | 'versions'>[] = [
  { call: produce, versions: produce.versions },
  ...services,
];

const byKey: ReadonlyMap<number, Service> = new Map([...services, serveMirrorSource].map((one) => [one.call.key, one]));

/** Returns undefined for an unsupported API key. */
export function serviceOf(key: number): Service | undefined {
  return byKey.get(key);
}

/** The version 0 response to an ApiVersions request of an unsupported version. */
export function tooNew(): ApiVersionsResponse {
  return { errorCode: errors.UNSUPPORTED_VERSION, apiKeys: keysOf(SUPPORTED) };
}
