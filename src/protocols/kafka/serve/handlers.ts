/** The handlers that ApiVersions lists for every client. */

export { serveShareAcknowledge, serveShareFetch } from '../share/delivery.ts';
export { serveShareGroupDescribe, serveShareGroupHeartbeat } from '../share/membership.ts';
export {
  serveAlterShareGroupOffsets,
  serveDeleteShareGroupOffsets,
  serveDescribeShareGroupOffsets,
} from '../share/offsets.ts';
export { serveAddOffsetsToTxn } from './add-offsets-to-txn.ts';
export { serveAddPartitionsToTxn } from './add-partitions-to-txn.ts';
export { serveAlterClientQuotas } from './alter-client-quotas.ts';
export { serveAlterConfigs, serveIncrementalAlterConfigs } from './alter-configs.ts';
export { serveAlterPartitionReassignments } from './alter-partition-reassignments.ts';
export { serveAlterReplicaLogDirs } from './alter-replica-log-dirs.ts';
export { serveAlterUserScramCredentials } from './alter-user-scram-credentials.ts';
export { serveConsumerGroupDescribe } from './consumer-group-describe.ts';
export { serveConsumerGroupHeartbeat } from './consumer-group-heartbeat.ts';
export { serveCreateAcls } from './create-acls.ts';
export { serveCreatePartitions } from './create-partitions.ts';
export { serveCreateTopics } from './create-topics.ts';
export { serveDeleteAcls } from './delete-acls.ts';
export { serveDeleteGroups } from './delete-groups.ts';
export { serveDeleteRecords } from './delete-records.ts';
export { serveDeleteTopics } from './delete-topics.ts';
export { serveDescribeAcls } from './describe-acls.ts';
export { serveDescribeClientQuotas } from './describe-client-quotas.ts';
export { serveDescribeCluster } from './describe-cluster.ts';
export { serveDescribeConfigs } from './describe-configs.ts';
export { serveDescribeGroups } from './describe-groups.ts';
export { serveDescribeLogDirs } from './describe-log-dirs.ts';
export { serveDescribeProducers } from './describe-producers.ts';
export { serveDescribeQuorum } from './describe-quorum.ts';
export { serveDescribeTopicPartitions } from './describe-topic-partitions.ts';
export { serveDescribeTransactions } from './describe-transactions.ts';
export { serveDescribeUserScramCredentials } from './describe-user-scram-credentials.ts';
export { serveElectLeaders } from './elect-leaders.ts';
export { serveEndTxn } from './end-txn.ts';
export { serveFetch } from './fetch.ts';
export { serveFindCoordinator } from './find-coordinator.ts';
export { serveGetTelemetrySubscriptions } from './get-telemetry-subscriptions.ts';
export { serveHeartbeat } from './heartbeat.ts';
export { serveInitProducerId } from './init-producer-id.ts';
export { serveJoinGroup } from './join-group.ts';
export { serveLeaveGroup } from './leave-group.ts';
export { serveListConfigResources } from './list-config-resources.ts';
export { serveListGroups } from './list-groups.ts';
export { serveListOffsets } from './list-offsets.ts';
export { serveListPartitionReassignments } from './list-partition-reassignments.ts';
export { serveListTransactions } from './list-transactions.ts';
export { serveMetadata } from './metadata.ts';
export { serveOffsetCommit } from './offset-commit.ts';
export { serveOffsetDelete } from './offset-delete.ts';
export { serveOffsetFetch } from './offset-fetch.ts';
export { serveOffsetForLeaderEpoch } from './offset-for-leader-epoch.ts';
export { servePushTelemetry } from './push-telemetry.ts';
export { serveSaslAuthenticate, serveSaslHandshake } from './sasl.ts';
export { serveSyncGroup } from './sync-group.ts';
export { serveTxnOffsetCommit } from './txn-offset-commit.ts';
export { serveWriteTxnMarkers } from './write-txn-markers.ts';
