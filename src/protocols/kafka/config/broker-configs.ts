/** The read-only broker configs that Kafka clients and tools look up. */

import type { HostPort } from '../../../base/host-port.ts';
import { CLASSIC_SESSION_MS } from '../../../model/groups/group-settings.ts';
import { FETCH_BYTES_MAX } from '../../../model/limits.ts';
import { writeQuorum } from '../../../model/metadata/cluster.ts';
import type { TopicSettings } from '../../../model/topics/topic.ts';
import { LONG_BYTES_MAX } from '../long-produce.ts';
import type { Broker } from '../service.ts';
import { allBrokers, defaultReplicas } from '../topology.ts';
import { configTypes } from './config-values.ts';
import { configSources, type DescribedConfig } from './configs.ts';

/**
 * Kafka 4 removed inter.broker.protocol.version, but tools still use it to detect features and assume 1.0 without it.
 */
const LIKE_KAFKA = '4.0-IV3';

export function staticBrokerConfigs(broker: Broker, defaults: TopicSettings): DescribedConfig[] {
  const { node, listeners, logDir } = broker;
  const { retentionMs, segmentMs } = defaults;
  const replicas = defaultReplicas(broker);
  const rack = allBrokers(broker).find(({ nodeId }) => nodeId === node)?.rack;
  const { int, boolean, string, list } = configTypes;
  const config = (name: string, value: unknown, type: number, about: string): DescribedConfig => ({
    name,
    value: String(value),
    source: configSources.node,
    type,
    about,
    readOnly: true,
  });
  return [
    config('node.id', node, int, 'Id of this node.'),
    config('broker.id', node, int, 'Id of this node.'),
    ...(rack ? [config('broker.rack', rack, string, 'Rack of this node.')] : []),
    config('inter.broker.protocol.version', LIKE_KAFKA, string, 'Kafka version that this broker is compatible with.'),
    config('default.replication.factor', defaults.replicas || replicas, int, 'Replicas of new topics.'),
    config('process.roles', 'broker,controller', list, 'Every node has both roles.'),
    config(
      'listeners',
      listeners.map(({ name, bound }) => listenerUrl(name, bound)),
      list,
      'Addresses that the Kafka listeners bind.',
    ),
    config(
      'advertised.listeners',
      listeners.map(({ name, advertised }) => listenerUrl(name, advertised)),
      list,
      'Addresses returned to clients.',
    ),
    config(
      'listener.security.protocol.map',
      listeners.map(({ name, protocol }) => `${name}:${protocol}`),
      string,
      'Security protocol of each listener.',
    ),
    config('log.dirs', logDir, list, 'The data directory.'),
    config('log.dir', logDir, list, 'The data directory.'),
    config('log.retention.hours', hours(retentionMs), int, 'log.retention.ms, rounded up to hours.'),
    config('log.roll.hours', hours(segmentMs), int, 'log.roll.ms, rounded up to hours.'),
    config('log.cleaner.enable', true, boolean, 'Compaction is always available.'),
    config('delete.topic.enable', true, boolean, 'Topics can always be deleted.'),
    config('unclean.leader.election.enable', false, boolean, 'Use "callboard cluster recover" instead.'),
    config('authorizer.class.name', '', string, 'No authorizer is configured.'),
    config('socket.request.max.bytes', LONG_BYTES_MAX, int, 'Maximum size of a Produce request.'),
    config('fetch.max.bytes', FETCH_BYTES_MAX, int, 'Maximum record bytes in a Fetch response.'),
    config('offsets.topic.replication.factor', replicas, int, 'One replica per node, up to three.'),
    config('transaction.state.log.replication.factor', replicas, int, 'One replica per node, up to three.'),
    config('transaction.state.log.min.isr', writeQuorum(replicas), int, 'A majority of the replicas.'),
    config('group.coordinator.rebalance.protocols', 'classic,consumer', list, 'Supported group protocols.'),
    config('group.min.session.timeout.ms', CLASSIC_SESSION_MS.min, int, 'Minimum session timeout in classic groups.'),
    config('group.max.session.timeout.ms', CLASSIC_SESSION_MS.max, int, 'Maximum session timeout in classic groups.'),
  ];
}

const listenerUrl = (name: string, { host, port }: HostPort): string =>
  `${name}://${host.includes(':') ? `[${host}]` : host}:${port}`;

const hours = (ms: number): number => (ms < 0 ? -1 : Math.min(Math.ceil(ms / 3_600_000), 2 ** 31 - 1));
