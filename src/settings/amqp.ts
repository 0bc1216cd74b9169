/** The `amqp.*` settings. */

import { utf8Bytes } from '../base/text.ts';
import { VHOST_TOPIC_MARK } from '../model/amqp/mapping.ts';
import type { AmqpOptions } from '../model/amqp/options.ts';
import { GIB, KIB, MIB } from '../model/limits.ts';
import type { TopicSettings } from '../model/topics/topic.ts';
import { optionalProtocol } from './listeners.ts';
import {
  boolean,
  bytes,
  integer,
  list,
  type SettingsOf,
  sectionOf,
  setting,
  splitList,
  text,
  time,
  topicNameUpTo,
} from './parsers.ts';

const HOUR_MS = 3_600_000;
/** Room in a batch for a message's properties and dead-letter history. */
const RECORD_OVERHEAD_BYTES = 256 * KIB;
const BODY_BYTES_DEFAULT = 16 * MIB;

/** Leaves room for the escaped name of a virtual host. */
const topicName = topicNameUpTo(56);

export const amqpRules = {
  'amqp.enabled': optionalProtocol('AMQP'),
  'amqp.host': setting('Address that AMQP listens on.', text, '127.0.0.1'),
  'amqp.port': setting('Port for AMQP 0-9-1 clients; 0 picks a free one.', integer(0, 65_535), 5672),
  'amqp.managementPort': setting<number | 'auto'>(
    "Port of RabbitMQ's management API, on admin.host; 0 is off. With auto it is 15672, if that is free, AMQP listens on 5672 and admin.api is on.",
    { allowed: 'auto, or a port', parse: (given) => (given === 'auto' ? given : integer(0, 65_535).parse(given)) },
    'auto',
  ),
  'amqp.vhosts': setting(
    'Virtual hosts that always exist. The management API adds others.',
    list('names of up to 64 bytes', (name) => utf8Bytes(name) <= 64),
    '/',
  ),
  'amqp.topic': setting(
    'Topic that stores the messages of virtual host /. Other virtual hosts append their name.',
    topicName,
    'amqp',
  ),
  'amqp.firstPartitionOnly': setting(
    "Store new messages in partition 0 of a virtual host's topic even if it has more partitions. That costs less CPU time.",
    boolean,
    false,
  ),
  'amqp.messageBytesMax': setting(
    'Maximum size of an AMQP message body. A node with little memory lowers the default.',
    bytes(1, 100 * MIB),
    BODY_BYTES_DEFAULT,
  ),
  'amqp.transactionBytesMax': setting(
    'Memory that an open AMQP transaction may hold. One message of the maximum size always fits.',
    bytes(MIB, 16 * GIB),
    64 * MIB,
  ),
  'amqp.channelsMax': setting('Maximum channels per AMQP connection.', integer(1, 65_535), 2_047),
  'amqp.heartbeatMs': setting('Heartbeat timeout proposed to AMQP clients; 0 proposes none.', time(0, HOUR_MS), 60_000),
  'amqp.ackTimeoutMs': setting(
    'An AMQP channel is closed if a delivery stays unacknowledged for this long; 0 disables the limit. x-consumer-timeout replaces it.',
    time(0, 8_760 * HOUR_MS),
    HOUR_MS / 2,
  ),
} as const;

const escaped = (vhost: string): string =>
  vhost.replace(/[^a-zA-Z0-9-]/gu, (character) => Buffer.from(character).toString('hex').replace(/../g, '_$&'));

export const vhostTopicOf = (settings: SettingsOf<typeof amqpRules>, vhost: string): string =>
  settings['amqp.topic'] + (vhost === '/' ? '' : `.${escaped(vhost)}`);

/** The highest `amqp.messageBytesMax` that a node may be given. */
export const amqpBodyLimitOf = (batchBytesLimit: number): number =>
  Math.max(BODY_BYTES_DEFAULT, batchBytesLimit - RECORD_OVERHEAD_BYTES);

/** @param batchBytesLimit the largest batch that a shard's memory can handle. */
export function amqpOptionsOf(
  settings: SettingsOf<typeof amqpRules>,
  batchBytesLimit: number,
  version: string,
): AmqpOptions {
  const bodyBytes = Math.max(BODY_BYTES_DEFAULT, settings['amqp.messageBytesMax']);
  const batchBytesMax = Math.min(batchBytesLimit, bodyBytes + RECORD_OVERHEAD_BYTES);
  const messageBytesMax = Math.min(settings['amqp.messageBytesMax'], batchBytesMax - RECORD_OVERHEAD_BYTES);
  const topicOf = (vhost: string): [string, Partial<TopicSettings>] => [
    vhostTopicOf(settings, vhost),
    {
      amqpExchange: VHOST_TOPIC_MARK,
      amqpVhost: vhost,
      batchBytesMax,
      segmentBytes: 64 * MIB,
      segmentMs: HOUR_MS,
      cleanup: 'delete',
      retentionMs: HOUR_MS,
      retentionBytes: GIB,
      keepUnconsumed: true,
      unconsumedBytesMax: 16 * GIB,
      unconsumedOverflow: 'refuse',
    },
  ];
  return {
    ...sectionOf(settings, 'amqp'),
    vhosts: new Set(splitList(settings['amqp.vhosts'])),
    topicOf,
    version,
    messageBytesMax,
    raisesTopics: bodyBytes > BODY_BYTES_DEFAULT,
    transactionBytesMax: Math.max(settings['amqp.transactionBytesMax'], messageBytesMax + MIB),
  };
}
