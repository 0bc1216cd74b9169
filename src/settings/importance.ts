/** Ranks the node settings. `start --help` shows those of high importance, and the manual lists all in this order. */

/** Every installation decides the `high` settings, and many tune the `medium` ones. */
export type Importance = 'high' | 'medium' | 'low';

export const HIGH_IMPORTANCE = [
  'data',
  'shards',
  'memory',
  'host',
  'admin.password',
  'auth.enabled',
  'tls.cert',
  'tls.key',
  'cluster.join',
  'cluster.token',
  'topics.retentionMs',
] as const;

export const MEDIUM_IMPORTANCE = [
  'native.advertised',
  'kafka.advertised',
  'alerts.webhook',
  'mqtt.enabled',
  'amqp.enabled',
  'rocketmq.enabled',
  'tls.ca',
  'cluster.advertised',
  'cluster.tlsCert',
  'cluster.tlsKey',
  'cluster.tlsCa',
  'cluster.rack',
  'remote.url',
  'plugins',
  'plugin.watch',
  'connectors',
  'topics.autoCreate',
  'topics.partitions',
  'topics.durability',
  'topics.retentionBytes',
  'topics.batchBytesMax',
  'topics.replicas',
  'limits.connections',
  'log.level',
] as const;
