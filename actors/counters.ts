/**
 * Definitions of the actors' metrics. Kept separate so that the main thread can export them without loading any actor.
 */

import { LISTENERS } from '../src/model/listeners.ts';
import { OUTAGE_CAUSES } from '../src/model/metadata/health.ts';
import { queueCounters } from './delivery/counters.ts';
import { schedulerCounters } from './scheduler/counters.ts';

const connectionCounters = [
  { name: 'listeners', kind: 'gauge', help: 'Listeners that accept connections.' },
  ...perProtocol('connections', 'gauge', 'Connections that are open.'),
  ...perProtocol('connections_accepted', 'counter', 'Connections accepted.'),
  ...perProtocol(
    'connections_refused',
    'counter',
    'Connections refused because there were too many, or the node was out of service.',
  ),
  { name: 'requests', kind: 'counter', help: 'Requests decoded and dispatched.' },
  { name: 'requests_refused', kind: 'counter', help: 'Requests rejected as a whole with an error.' },
] as const;

const clockCounters = [
  { name: 'clock_skew_seconds', kind: 'gauge', help: "How far the machine's clock is ahead of the broker's time." },
  { name: 'clock_steps', kind: 'counter', help: "Steps of the clock that the broker's time has followed." },
] as const;

const storageCounters = [
  { name: 'journal_writes', kind: 'counter', help: 'Write groups written to the journal.' },
  { name: 'journal_bytes', kind: 'counter', help: 'Bytes written to the journal.' },
  { name: 'journal_syncs', kind: 'counter', help: 'Fsyncs of the journal.' },
  { name: 'journal_sync_seconds', kind: 'counter', help: 'Time that the fsyncs of the journal have taken.' },
  {
    name: 'disk_write_seconds',
    kind: 'gauge',
    help: "Mean duration of the journal's latest fsyncs; 0 after a minute without one.",
  },
  { name: 'disk_stall_seconds', kind: 'gauge', help: 'How long the journal has been waiting for a write that hangs.' },
  { name: 'pack_bytes', kind: 'counter', help: 'Bytes written to packs.' },
  { name: 'pack_merges', kind: 'counter', help: "Completed merges of a shard's packs into segments." },
  { name: 'packs', kind: 'gauge', help: 'Packs that have yet to be merged.' },
  { name: 'packs_size_bytes', kind: 'gauge', help: 'Size of the packs that have yet to be merged.' },
  { name: 'heap_stored_bytes', kind: 'gauge', help: 'Estimated heap of the state that a restart would load again.' },
  { name: 'state_records_found', kind: 'counter', help: 'Records that coordinators had to replay when they started.' },
  { name: 'state_records_replayed', kind: 'counter', help: 'Records that starting coordinators have replayed.' },
  { name: 'segment_bytes', kind: 'counter', help: 'Bytes written to segments.' },
  {
    name: 'disk_free_bytes',
    kind: 'gauge',
    help: 'Free bytes on the data disk, as last measured by each shard.',
  },
] as const;

/** Defines one series per protocol. The label name `dialect` is public. */
function perProtocol<Metric extends string, Kind extends 'gauge' | 'counter'>(
  metric: Metric,
  kind: Kind,
  help: string,
) {
  return LISTENERS.map(({ name: dialect }) => ({
    name: `${metric}.${dialect}` as const,
    metric,
    labels: { dialect },
    kind,
    help,
  }));
}

const clusterCounters = [
  { name: 'cluster_ready', kind: 'gauge', help: '1 while this node is a live member of a cluster and in service.' },
  ...OUTAGE_CAUSES.map((cause) => ({
    name: `cluster_node_fault.${cause}` as const,
    metric: 'cluster_node_fault',
    labels: { cause },
    kind: 'gauge' as const,
    help: '1 while this node cannot do its job for this reason.',
  })),
  { name: 'cluster_controller', kind: 'gauge', help: '1 on the controller.' },
  { name: 'cluster_nodes_unreachable', kind: 'gauge', help: 'Cluster members that this node cannot reach.' },
  { name: 'replication_requests', kind: 'counter', help: 'Requests sent to other replicas.' },
  { name: 'replication_bytes', kind: 'counter', help: 'Bytes of batches sent to followers.' },
  { name: 'replication_recoveries', kind: 'counter', help: 'Leader epochs that partitions began on this node.' },
  { name: 'replication_truncations', kind: 'counter', help: 'Uncommitted log tails that were discarded.' },
  { name: 'replication_resets', kind: 'counter', help: 'Replicas that discarded their log to copy it again.' },
  {
    name: 'replication_losses',
    kind: 'counter',
    help: 'Replicas and metadata logs that were found to have lost data.',
  },
  {
    name: 'replication_set_aside_files',
    kind: 'gauge',
    help: 'Files of committed records that the cluster has lost and this node keeps.',
  },
  { name: 'replication_repairs', kind: 'counter', help: 'Damaged segments repaired from another replica.' },
  { name: 'replication_checkpoints', kind: 'counter', help: 'Checkpoints written by replicas.' },
  { name: 'replication_elections_requested', kind: 'counter', help: 'Requests to replace this node as a leader.' },
  {
    name: 'replication_uncommitted_bytes',
    kind: 'gauge',
    help: 'Bytes that leaders have appended and not yet committed.',
  },
  {
    name: 'replication_under_replicated_partitions',
    kind: 'gauge',
    help: 'Partitions led by this node with a replica out of sync.',
  },
] as const;

const mqttCounters = [
  { name: 'mqtt_protocol_errors', kind: 'counter', help: 'MQTT connections closed because of an invalid packet.' },
  { name: 'mqtt_publishes_refused', kind: 'counter', help: 'MQTT messages and wills that were not stored.' },
  { name: 'mqtt_denied_dropped', kind: 'counter', help: 'Denied MQTT messages and wills whose client was not told.' },
  { name: 'rocketmq_one_way_refused', kind: 'counter', help: 'Refused RocketMQ requests that asked for no response.' },
  {
    name: 'mqtt_relay_failures',
    kind: 'counter',
    help: 'Batches of unstored MQTT messages or events that missed a coordinator.',
  },
  { name: 'mqtt_events_lost', kind: 'counter', help: 'Presence events that mqtt.eventsTopic could not take.' },
  { name: 'mqtt_sessions_moved', kind: 'counter', help: 'MQTT connections that continued at another coordinator.' },
  { name: 'mqtt_retained_refused', kind: 'counter', help: 'Messages that were not retained because of a limit.' },
  {
    name: 'mqtt_messages_skipped',
    kind: 'counter',
    help: 'Records without an MQTT name, and deliveries that were too large or not allowed.',
  },
  { name: 'mqtt_properties_omitted', kind: 'counter', help: 'Record headers that MQTT could not carry.' },
] as const;

const amqpCounters = [
  { name: 'amqp_connection_errors', kind: 'counter', help: 'AMQP connections closed with an error.' },
  { name: 'amqp_channel_errors', kind: 'counter', help: 'AMQP channels closed with an error.' },
  { name: 'amqp_connections_blocked', kind: 'counter', help: 'Times that an AMQP publisher was blocked.' },
  { name: 'amqp_publishes_refused', kind: 'counter', help: 'AMQP messages that were refused or may not be stored.' },
  { name: 'amqp_messages_unroutable', kind: 'counter', help: 'AMQP messages that matched no queue.' },
  { name: 'amqp_properties_omitted', kind: 'counter', help: 'Record headers that AMQP could not carry.' },
] as const;

export const nodeCounters = [
  ...clusterCounters,
  ...connectionCounters,
  ...clockCounters,
  ...storageCounters,
  ...schedulerCounters,
  ...queueCounters,
  ...mqttCounters,
  ...amqpCounters,
];

declare module '../runtime/ports.ts' {
  interface CounterLists {
    node: typeof nodeCounters;
  }
}
