/** What each setting of a topic and of a queue does, for the manual and the portal. */
import type { QueueSettings } from './queue.ts';
import type { TopicSettings } from './topic.ts';

export const TOPIC_SETTING_ABOUT: Readonly<Record<keyof TopicSettings, string>> = {
  engine:
    'Storage engine. local stores records on disk; memory loses them when the process exits; remote needs remote.url.',
  durability:
    'fsync acknowledges records once they are on disk; interval acknowledges first and fsyncs within flushIntervalMs.',
  flushIntervalMs: 'Maximum time from acknowledgement to fsync when durability is interval.',
  retentionMs: 'Age after which records may be deleted; -1 keeps them forever.',
  retentionBytes: 'Partition size above which the oldest segments are deleted; -1 means no limit.',
  segmentBytes: 'Size at which a new segment is started.',
  segmentMs: 'Age at which a new segment is started.',
  batchBytesMax: 'Maximum size of a record batch.',
  cleanup:
    'Cleanup policy. delete removes old segments by age and size; compact keeps the newest record of each key; compact,delete does both; none keeps everything.',
  tombstoneRetentionMs: 'How long a compacted topic keeps tombstones.',
  compactionLagMsMin: 'Minimum age of a record before it can be compacted.',
  compactionLagMsMax: 'Age at which records are compacted regardless of dirtyRatioMin; -1 means no limit.',
  dirtyRatioMin: 'Fraction of uncompacted bytes at which a partition is compacted.',
  timestamps: "Timestamp type. create keeps the producer's timestamp; append uses the broker's clock.",
  timestampBeforeMsMax: "How far a record's timestamp may be behind the broker's clock; -1 means no limit.",
  timestampAfterMsMax: "How far a record's timestamp may be ahead of the broker's clock; -1 means no limit.",
  compression: "Codec of stored batches: none, gzip, snappy, lz4 or zstd; producer keeps the producer's codec.",
  replicas: 'Replication factor in a cluster; 0 means one replica per node, up to three.',
  minInsyncReplicas: 'Replicas that must store a write with acks=all. A majority is always required.',
  keyIndex: 'Index keys and message ids, so that lookups need not scan.',
  keepUnconsumed: 'Retention spares records that a queue or consumer group has not consumed.',
  unconsumedBytesMax:
    "With keepUnconsumed, limits the bytes from a partition's oldest unconsumed record on; -1 is unlimited.",
  unconsumedOverflow: 'At unconsumedBytesMax: refuse rejects new records, and drop-oldest deletes the oldest segments.',
  tiered:
    'Copies records to the remote store, where retentionMs and retentionBytes then apply. It cannot be turned off.',
  localRetentionMs:
    "Age at which a tiered topic's uploaded segments leave the local disk; a negative value follows retentionMs.",
  localRetentionBytes:
    "Partition size above which a tiered topic's uploaded segments leave the local disk; a negative value follows retentionBytes.",
  archive: 'Copies records to a searchable archive in the remote store before retention deletes them.',
  archiveRetentionMs: 'Age after which archived records are deleted; -1 keeps them forever.',
  archiveRetentionBytes: "Size of a partition's archive above which the oldest records are deleted; -1 means no limit.",
  mqttPrefix: 'MQTT messages under this prefix are stored in this topic, keyed by the rest of their name.',
  amqpExchange: 'Messages of this AMQP exchange are stored in this topic, keyed by their routing key.',
  amqpVhost: 'The virtual host of amqpExchange; / by default.',
};

export const QUEUE_SETTING_ABOUT: Readonly<Record<keyof QueueSettings, string>> = {
  leaseMs: 'How long a worker holds a message before it is delivered again, unless the worker extends the lease.',
  deliveriesMax: 'Deliveries after which a message counts as poison; -1 means no limit.',
  unackedMax: 'Messages per partition that may be delivered and unfinished at once.',
  backoff: 'Delay before a retry: fixed (5s), exponential (1s..10min) or a list (1s,5s,1min).',
  deadLetterTopic: 'Topic that receives rejected and poison messages. If it is empty, they are dropped.',
  deadLetterExpired: 'Expired messages go to the dead-letter topic too.',
  messageTtlMs: 'Age at which an undelivered message expires; -1 means never.',
  ordered:
    'With key, messages with the same key are processed one at a time. With all, every message of a partition is.',
  poison:
    'After the last delivery: dead-letter moves the message, park keeps it for an operator, and block also stops the queue.',
  paused: 'A paused queue collects messages and delivers none.',
  messagesPerSecondMax: 'Limit on deliveries per second; -1 means no limit.',
  bytesPerSecondMax: 'Limit on delivered bytes per second; -1 means no limit.',
  singleActiveConsumer:
    'Only the worker that has been connected the longest receives messages. The next takes over when it leaves.',
  filter: 'A condition on headers or on fields of the value. The queue skips other messages.',
  priorityMax: 'The highest priority of a message; 0 turns priorities off.',
  lengthMax: 'Limit on waiting messages; -1 means no limit.',
  lengthBytesMax: 'Limit on the bytes of waiting messages; -1 means no limit.',
  overflow: 'At a length limit, whether the oldest message is dropped or the new one refused.',
};
