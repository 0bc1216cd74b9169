/** The `mqtt.*` settings. */

import { GIB, KIB, MIB } from '../model/limits.ts';
import { DEFAULT_TOPIC_MARK, PRESET_UNCONSUMED_BYTES, RETAINED_TOPIC_MARK } from '../model/mqtt/mapping.ts';
import type { MqttOptions } from '../model/mqtt/options.ts';
import { parseAutoSubscription, parseRewriteRule } from '../model/mqtt/rules.ts';
import { optionalProtocol } from './listeners.ts';
import {
  boolean,
  bytes,
  integer,
  list,
  oneOf,
  type SettingsOf,
  sectionOf,
  setting,
  splitList,
  text,
  time,
  topicNameUpTo,
} from './parsers.ts';
import { transportRules } from './transports.ts';

const HOUR_MS = 3_600_000;
/** Room in a batch for its header, and for record headers that are longer than the properties they store. */
const RECORD_OVERHEAD_BYTES = 128 * KIB;

const topicName = topicNameUpTo(240);

export const mqttRules = {
  'mqtt.enabled': optionalProtocol('MQTT'),
  'mqtt.host': setting('Address that MQTT listens on.', text, '127.0.0.1'),
  'mqtt.port': setting('Port for MQTT clients; 0 picks a free one.', integer(0, 65_535), 1883),
  ...transportRules('mqtt', 'MQTT'),
  'mqtt.topic': setting(
    'Topic that stores MQTT messages, unless the mqttPrefix of another topic claims them.',
    topicName,
    'mqtt',
  ),
  'mqtt.firstPartitionOnly': setting(
    'Store new messages in partition 0 of mqtt.topic even if it has more partitions. That costs less CPU time.',
    boolean,
    false,
  ),
  'mqtt.qos0': setting(
    'With log, QoS 0 messages are stored like others. With memory, they reach MQTT subscribers without that. QoS 1 and 2 stay durable.',
    oneOf('log', 'memory'),
    'log',
  ),
  'mqtt.eventsTopic': setting(
    'Topic that gets the presence events of MQTT clients; empty for none.',
    { allowed: `${topicName.allowed}, or empty`, parse: (given) => (given === '' ? '' : topicName.parse(given)) },
    '',
  ),
  'mqtt.onDenied': setting(
    'With drop, a denied MQTT 3 message is acknowledged and dropped, and a denied will does not refuse the connection.',
    oneOf('refuse', 'drop'),
    'refuse',
  ),
  'mqtt.packetBytesMax': setting(
    'Maximum MQTT packet size. A node with little memory lowers it.',
    bytes(128, 64 * MIB),
    16 * MIB,
  ),
  'mqtt.sessionsMax': setting(
    'Maximum MQTT sessions, divided evenly among the 16 queue coordinators.',
    integer(16, 100_000_000),
    1_000_000,
  ),
  'mqtt.subscriptionsMax': setting('Maximum subscriptions per MQTT session.', integer(1, 100_000), 10_000),
  'mqtt.queuedMessagesMax': setting(
    'Messages that may wait in an MQTT session or shared subscription before the oldest is dropped.',
    integer(1, 100_000_000),
    100_000,
  ),
  'mqtt.retainedMax': setting(
    'Maximum retained messages. At the limit, a QoS 1 or 2 message that would add one is refused.',
    integer(1, 100_000_000),
    1_000_000,
  ),
  'mqtt.inflightMax': setting('Unacknowledged QoS 1 and 2 messages sent to one client.', integer(1, 10_000), 256),
  'mqtt.receiveMax': setting('Receive Maximum announced to MQTT 5 clients.', integer(1, 65_535), 10_000),
  'mqtt.topicAliasesMax': setting('Topic aliases per connection and direction.', integer(0, 65_535), 128),
  'mqtt.keepAliveMsMax': setting(
    'Longest keep-alive granted to MQTT 5 clients; 0 means no limit.',
    time(0, 65_535_000),
    0,
  ),
  'mqtt.sessionExpiryMsMax': setting(
    'Longest time that an offline MQTT session is kept; 0 means no limit.',
    time(0, 87_600 * HOUR_MS),
    0,
  ),
  'mqtt.connectionsPerSecondMax': setting(
    'New connections per second and MQTT port, divided evenly among the shards; 0 means no limit.',
    integer(0, 1_000_000),
    0,
  ),
  'mqtt.flappingConnectsMax': setting(
    'A client id that connects more often within mqtt.flappingWindowMs is banned; 0 turns this off.',
    integer(0, 1_000_000),
    0,
  ),
  'mqtt.flappingWindowMs': setting(
    'Period in which the connections of a client id are counted.',
    time(100, 24 * HOUR_MS),
    60_000,
  ),
  'mqtt.flappingBanMs': setting('How long a flapping client id is banned.', time(100, 24 * HOUR_MS), 300_000),
  'mqtt.slowSubscriberMs': setting(
    'A subscriber is listed as slow if a delivery takes this long.',
    time(1, 24 * HOUR_MS),
    1_000,
  ),
  'mqtt.sysIntervalMs': setting('Interval between updates of the $SYS topics.', time(100, 24 * HOUR_MS), 10_000),
  'mqtt.rewrite': setting(
    'Topic rewrite rules. The first that matches applies.',
    list(
      'FILTER => TEMPLATE, optionally after the word publish or subscribe',
      (rule) => parseRewriteRule(rule) !== null,
    ),
    '',
  ),
  'mqtt.autoSubscribe': setting(
    'Subscriptions that every MQTT client gets when it connects.',
    list(
      'filters, each followed by any of qos=N, no-local, retain-as-published, retained-if-new and no-retained',
      (rule) => parseAutoSubscription(rule) !== null,
    ),
    '',
  ),
} as const;

/** @param batchBytesLimit the largest batch that a shard's memory can handle. */
export function mqttOptionsOf(settings: SettingsOf<typeof mqttRules>, batchBytesLimit: number): MqttOptions {
  const batchBytesMax = Math.min(
    batchBytesLimit,
    Math.max(16 * MIB, settings['mqtt.packetBytesMax']) + RECORD_OVERHEAD_BYTES,
  );
  const common = { batchBytesMax, segmentBytes: 64 * MIB, segmentMs: HOUR_MS };
  const topic = settings['mqtt.topic'];
  const retainedTopic = `${topic}.retained`;
  return {
    ...sectionOf(settings, 'mqtt'),
    retainedTopic,
    presets: [
      [
        topic,
        {
          ...common,
          mqttPrefix: DEFAULT_TOPIC_MARK,
          cleanup: 'delete',
          retentionMs: HOUR_MS,
          retentionBytes: GIB,
          keepUnconsumed: true,
          unconsumedBytesMax: PRESET_UNCONSUMED_BYTES,
          unconsumedOverflow: 'drop-oldest',
        },
      ],
      [
        retainedTopic,
        { ...common, mqttPrefix: RETAINED_TOPIC_MARK, cleanup: 'compact', engine: 'local', durability: 'fsync' },
      ],
    ],
    packetBytesMax: Math.min(settings['mqtt.packetBytesMax'], batchBytesMax - RECORD_OVERHEAD_BYTES),
    rewrite: splitList(settings['mqtt.rewrite']).flatMap((rule) => parseRewriteRule(rule) ?? []),
    autoSubscribe: splitList(settings['mqtt.autoSubscribe']).flatMap((rule) => parseAutoSubscription(rule) ?? []),
  };
}
