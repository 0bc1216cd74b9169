/**
 * Definitions of the actors' metrics. Kept separate so that the main thread can export them without loading any actor.
 */

import { LISTENERS } from '../src/model/listeners.ts';
import { OUTAGE_CAUSES } from '../src/model/metadata/health.ts';
import { queueCounters } from './delivery/counters.ts';
import { schedulerCounters } from './scheduler/counters.ts';

const counter = <Name extends string>(name: Name, help: string) => ({ name, kind: 'counter', help }) as const;
const gauge = <Name extends string>(name: Name, help: string) => ({ name, kind: 'gauge', help }) as const;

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

export const nodeCounters = [
  gauge('cluster_ready', '1 while this node is a live member of a cluster and in service.'),
  ...OUTAGE_CAUSES.map((cause) => ({
    name: `cluster_node_fault.${cause}` as const,
    metric: 'cluster_node_fault',
    labels: { cause },
    kind: 'gauge' as const,
    help: '1 while this node cannot do its job for this reason.',
  })),
  gauge('cluster_controller', '1 on the controller.'),
  gauge('cluster_nodes_unreachable', 'Cluster members that this node cannot reach.'),
  counter('replication_requests', 'Requests sent to other replicas.'),
  counter('replication_bytes', 'Bytes of batches sent to followers.'),
  counter('replication_recoveries', 'Leader epochs that partitions began on this node.'),
  counter('replication_truncations', 'Uncommitted log tails that were discarded.'),
  counter('replication_resets', 'Replicas that discarded their log to copy it again.'),
  counter('replication_losses', 'Replicas and metadata logs that were found to have lost data.'),
  gauge('replication_set_aside_files', 'Files of committed records that the cluster has lost and this node keeps.'),
  counter('replication_repairs', 'Damaged segments repaired from another replica.'),
  counter('replication_checkpoints', 'Checkpoints written by replicas.'),
  counter('replication_elections_requested', 'Requests to replace this node as a leader.'),
  gauge('replication_uncommitted_bytes', 'Bytes that leaders have appended and not yet committed.'),
  gauge('replication_under_replicated_partitions', 'Partitions led by this node with a replica out of sync.'),

  gauge('listeners', 'Listeners that accept connections.'),
  ...perProtocol('connections', 'gauge', 'Connections that are open.'),
  ...perProtocol('connections_accepted', 'counter', 'Connections accepted.'),
  ...perProtocol(
    'connections_refused',
    'counter',
    'Connections refused because there were too many, or the node was out of service.',
  ),
  counter('requests', 'Requests decoded and dispatched.'),
  counter('requests_refused', 'Requests rejected as a whole with an error.'),
  counter('mailbox_replies_dropped', 'Direct replies that did not fit into memory, or that no caller took in time.'),

  gauge('clock_skew_seconds', "How far the machine's clock is ahead of the broker's time."),
  counter('clock_steps', "Steps of the clock that the broker's time has followed."),

  counter('journal_writes', 'Write groups written to the journal.'),
  counter('journal_bytes', 'Bytes written to the journal.'),
  counter('journal_syncs', 'Fsyncs of the journal.'),
  counter('journal_sync_seconds', 'Time that the fsyncs of the journal have taken.'),
  gauge('disk_write_seconds', "Mean duration of the journal's latest fsyncs; 0 after a minute without one."),
  gauge('disk_stall_seconds', 'How long the journal has been waiting for a write that hangs.'),
  counter('pack_bytes', 'Bytes written to packs.'),
  counter('pack_merges', "Completed merges of a shard's packs into segments."),
  gauge('packs', 'Packs that have yet to be merged.'),
  gauge('packs_size_bytes', 'Size of the packs that have yet to be merged.'),
  gauge('heap_stored_bytes', 'Estimated heap of the state that a restart would load again.'),
  counter('state_records_found', 'Records that coordinators had to replay when they started.'),
  counter('state_records_replayed', 'Records that starting coordinators have replayed.'),
  counter('segment_bytes', 'Bytes written to segments.'),
  gauge('disk_free_bytes', 'Free bytes on the data disk, as last measured by each shard.'),

  ...schedulerCounters,
  ...queueCounters,

  counter('mqtt_protocol_errors', 'MQTT connections closed because of an invalid packet.'),
  counter('mqtt_publishes_refused', 'MQTT messages and wills that were not stored.'),
  counter('mqtt_denied_dropped', 'Denied MQTT messages and wills whose client was not told.'),
  counter('rocketmq_one_way_refused', 'Refused RocketMQ requests that asked for no response.'),
  counter('mqtt_relay_failures', 'Batches of unstored MQTT messages or events that missed a coordinator.'),
  counter('mqtt_events_lost', 'Presence events that mqtt.eventsTopic could not take.'),
  counter('mqtt_sessions_moved', 'MQTT connections that continued at another coordinator.'),
  counter('mqtt_retained_refused', 'Messages that were not retained because of a limit.'),
  counter('mqtt_messages_skipped', 'Records without an MQTT name, and deliveries that were too large or not allowed.'),
  counter('mqtt_properties_omitted', 'Record headers that MQTT could not carry.'),

  counter('amqp_connection_errors', 'AMQP connections closed with an error.'),
  counter('amqp_channel_errors', 'AMQP channels closed with an error.'),
  counter('amqp_connections_blocked', 'Times that an AMQP publisher was blocked.'),
  counter('amqp_publishes_refused', 'AMQP messages that were refused or may not be stored.'),
  counter('amqp_messages_unroutable', 'AMQP messages that matched no queue.'),
  counter('amqp_properties_omitted', 'Record headers that AMQP could not carry.'),
];

declare module '../runtime/ports.ts' {
  interface CounterLists {
    node: typeof nodeCounters;
  }
}
