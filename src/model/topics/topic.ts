/** Topic metadata, default settings, and validation of names and settings. */

import { quoteShort } from '../../base/text.ts';
import { CODECS, type Codec } from '../../records/batch.ts';
import type { Principal } from '../access/principal.ts';
import { AMQP_NAME_RULE } from '../amqp/mapping.ts';
import { type Fault, failed, fault, ok, type Result } from '../faults.ts';
import type { PartitionId, Timestamp, TopicId } from '../ids.ts';
import { BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, GIB, MIB, NAME_CHARS_MAX } from '../limits.ts';
import type { StoredLink, TopicOrigin } from '../mirror/link.ts';
import { MQTT_PREFIX_RULE } from '../mqtt/mapping.ts';

/**
 * `fsync` acknowledges after the fsync. `interval` acknowledges after the write and fsyncs within `flushIntervalMs`.
 */
export type Durability = 'fsync' | 'interval';
/** `local`: segments on this node's disk. `memory`: never touches disk, gone after a restart. `remote`: tiered, and acknowledged once uploaded. */
export type Engine = 'local' | 'memory' | 'remote';

/** Kafka's `message.timestamp.type`: the producer's CreateTime or the broker's LogAppendTime. */
export type Timestamps = 'create' | 'append';

/** Kafka's `cleanup.policy`: delete segments by age and size, keep the latest record per key, both, or neither. */
export type Cleanup = 'delete' | 'compact' | 'compact,delete' | 'none';

/** The settings of a topic. The page on topic and queue settings gives the defaults and ranges. */
export interface TopicSettings {
  readonly engine: Engine;
  readonly durability: Durability;
  /** Longest time between an ack and its fsync under `interval`. */
  readonly flushIntervalMs: number;
  /** A segment is deleted once its newest record is this old; -1 is unlimited. */
  readonly retentionMs: number;
  /** Partition size above which the oldest segments are deleted; -1 is unlimited. */
  readonly retentionBytes: number;
  /** A segment is closed at this size. */
  readonly segmentBytes: number;
  /** A segment with records is closed at this age. */
  readonly segmentMs: number;
  /** Largest batch as sent, after compression. */
  readonly batchBytesMax: number;
  readonly cleanup: Cleanup;
  /** How long compaction keeps tombstones. A consumer that reads the topic within this time sees every deletion. */
  readonly tombstoneRetentionMs: number;
  /** Minimum age before a record can be compacted. */
  readonly compactionLagMsMin: number;
  /** Age at which records are compacted regardless of the dirty ratio; -1 is unlimited. */
  readonly compactionLagMsMax: number;
  /** Compaction starts when this fraction of the eligible bytes is uncompacted. */
  readonly dirtyRatioMin: number;
  readonly timestamps: Timestamps;
  /** How far a record's timestamp may be before or after the broker's clock; -1 is unlimited. */
  readonly timestampBeforeMsMax: number;
  readonly timestampAfterMsMax: number;
  /** Storage codec. `producer` keeps the codec that the producer used. */
  readonly compression: 'producer' | Codec;
  /** Replication factor. 0 means one replica per node, up to three. */
  readonly replicas?: number;
  /** Writes with `acks=all` need this many replicas, and always a majority. */
  readonly minInsyncReplicas?: number;
  /**
   * Unless this is set, `retentionMs` spares the unfinished messages of queues, plugins and connectors, and unresolved dead
   * letters. With true, `retentionBytes` does too, and both also wait for consumer groups. With false, nothing is spared.
   */
  readonly keepUnconsumed?: boolean;
  /** If `keepUnconsumed` is true: limits the bytes from a partition's oldest unconsumed record on; -1 is unlimited. */
  readonly unconsumedBytesMax?: number;
  readonly unconsumedOverflow?: 'refuse' | 'drop-oldest';
  /**
   * A record leaves every disk within this time after its queues have finished it, or after it has expired or was deleted.
   * It also covers the topics of this name with `.retry`, `.results` and `.dlq`.
   */
  readonly eraseWithinMs?: number;
  /** Refuses the deletion of the topic or its records, and a change of its settings that would delete records. */
  readonly protected?: boolean;
  /** Records are copied to the remote store, where `retentionMs` and `retentionBytes` apply. Cannot be switched off. */
  readonly tiered?: boolean;
  /** Retention of a tiered topic's uploaded segments on local disk. Negative values follow the topic's retention. */
  readonly localRetentionMs?: number;
  readonly localRetentionBytes?: number;
  /** Records are copied to a searchable archive in the remote store before retention deletes them. */
  readonly archive?: boolean;
  /** Retention of each partition's archive; -1 is unlimited. */
  readonly archiveRetentionMs?: number;
  readonly archiveRetentionBytes?: number;
  /** Each replica indexes keys and message ids, so that lookups need not scan. */
  readonly keyIndex?: boolean;
  /** MQTT messages under this prefix are stored in this topic, keyed by the rest of their name. */
  readonly mqttPrefix?: string;
  /** Messages of this AMQP exchange are stored in this topic, keyed by their routing key. */
  readonly amqpExchange?: string;
  /** The virtual host of `amqpExchange`; `/` by default. */
  readonly amqpVhost?: string;
}

/** Names of the settings that a topic overrides. */
export type OwnSettings = readonly (keyof TopicSettings)[];

/** Changes to {@link Topic.configText}; null removes an entry. */
export type ConfigTextChange = Readonly<Record<string, string | null>>;

/** A change that has shortened a topic's retention; see shortened-retention.ts. Part of the storage format. */
export interface Shortening {
  /** The id of its undo entry. */
  readonly undo: string;
  readonly before: Partial<TopicSettings>;
  readonly changed: OwnSettings;
  /** Those of the changed settings that followed their default. */
  readonly inherited: OwnSettings;
  /** Where the partitions start again after its undo. */
  readonly hiddenBefore?: readonly number[];
}

/** How producers choose the partition of a key: as Kafka's Java client does, as librdkafka does, or as Sarama does. */
export type Partitioner = 'murmur2' | 'crc32' | 'fnv1a';

/** @hidden */
export interface Absorbed {
  readonly topic: TopicId;
  readonly logs: readonly PartitionId[];
  readonly from: readonly number[];
  /** Absent if each record has kept the index of its partition. */
  readonly partitioner?: Partitioner;
}

export interface Topic {
  readonly id: TopicId;
  readonly name: string;
  readonly createdAt: Timestamp;
  /** Index in the array is the partition's index in the topic. */
  readonly partitions: readonly PartitionId[];
  readonly settings: TopicSettings;
  // Absent on topics from earlier releases.
  /** Settings not listed here follow changes to the defaults. If this is absent, no setting does. */
  readonly own?: OwnSettings;
  /**
   * Kafka config values that `settings` cannot reproduce, kept for DescribeConfigs. Keyed by the name of the setting that
   * approximates the value, or by the Kafka name if the config has no effect.
   */
  readonly configText?: Readonly<Record<string, string>>;
  // Older clients do not know the remote engine.
  /** Set in native responses, whose `settings` show the remote engine as a tiered local one. */
  readonly remoteEngine?: boolean;
  /** The user whose share the topic counts against. Absent if no logged-in user has created or grown it. */
  readonly createdBy?: string;
  /** A user created it before any queue had it as the dead-letter topic, so no queue gets it through its name. */
  readonly claimed?: true;
  /** The recorded user of `mqttPrefix` and `amqpExchange`. */
  readonly mappedBy?: Principal;
  /**
   * The offset in each partition from which `mqttPrefix` and `amqpExchange` apply. It is not sent to clients.
   * @hidden
   */
  readonly mappedFrom?: Readonly<{ version: number; mqtt?: readonly number[]; amqp?: readonly number[] }>;
  /**
   * When it last gained partitions. It is not sent to clients.
   * @hidden
   */
  readonly grownAt?: Timestamp;
  /**
   * The changes that have shortened its retention, oldest first. It is not sent to clients.
   * @hidden
   */
  readonly shortened?: readonly Shortening[];
  /**
   * No client reads a partition below this offset, although its files may be kept. It is not sent to clients.
   * @hidden
   */
  readonly hiddenBefore?: readonly number[];
  /** Set if a mirror writes the topic, or once did. */
  readonly mirror?: StoredLink;
  /**
   * Set on the copy of another Callboard cluster's topic. It is not sent to clients.
   * @hidden
   */
  readonly origin?: TopicOrigin;
  /**
   * The topic is deleted, and kept for the undo entry with this id. No lookup by name or id finds it.
   * @hidden
   */
  readonly kept?: string;
  /**
   * The undo entry whose topic is about to take over the name. Writes wait meanwhile. It is not sent to clients.
   * @hidden
   */
  readonly frozenFor?: string;
  /**
   * The topic whose name an undo has given to this one, and where that topic's records begin in each partition here.
   * It is not sent to clients.
   * @hidden
   */
  readonly absorbed?: Absorbed;
  /**
   * Where its partitions ended when it was deleted, if an undo has brought it back. It is not sent to clients.
   * @hidden
   */
  readonly resumedAt?: readonly number[];
  /**
   * The `eraseWithinMs` of a topic that is now deleted has covered it, so it is not kept for undo. It is not sent to clients.
   * @hidden
   */
  readonly wasErased?: true;
  /**
   * Its `keepUnconsumed: false` follows a default that a user has set. It is not sent to clients.
   * @hidden
   */
  readonly discardsByDefault?: true;
  /** Incremented whenever settings or partitions change. */
  readonly version: number;
}

interface SettingRule {
  readonly allowed: string;
  /** Inclusive range of an integer setting. */
  readonly min?: number;
  readonly max?: number;
  readonly choices?: readonly string[];
  check(value: unknown): boolean;
}

interface Row<Value> extends SettingRule {
  readonly about: string;
  /** A setting that has one also gets the node setting `topics.NAME`. */
  readonly default?: Value | undefined;
  /**
   * When a mirror copies it. The last two need a Callboard source: from the time that it is `used` there, or only
   * `initially`, because it says how this cluster stores the topic.
   */
  readonly mirrored: 'always' | 'used' | 'initially';
  /** Its topic config, the broker config of its default, and Kafka's range of an integer where that differs. */
  readonly kafka?: { readonly name: string; readonly broker?: string; readonly min?: number; readonly int32?: true };
}

type Table = { readonly [K in keyof TopicSettings]-?: Row<TopicSettings[K]> };

export const ERASE_WITHIN_MS_MIN = 60_000;

const TABLE = {
  engine: {
    about:
      'Storage engine. local stores records on disk; memory loses them when the process exits; remote needs remote.url.',
    ...choice('local', 'memory', 'remote'),
    default: 'local',
    mirrored: 'initially',
    kafka: { name: 'callboard.engine' },
  },
  durability: {
    about:
      'fsync acknowledges records once they are on disk; interval acknowledges first and fsyncs within flushIntervalMs.',
    ...choice('fsync', 'interval'),
    default: 'fsync',
    mirrored: 'initially',
    kafka: { name: 'flush.messages', broker: 'log.flush.interval.messages' },
  },
  flushIntervalMs: {
    about: 'Maximum time from acknowledgement to fsync when durability is interval.',
    ...integer(10, 3_600_000),
    default: 1_000,
    mirrored: 'initially',
    kafka: { name: 'flush.ms', broker: 'log.flush.interval.ms', min: 0 },
  },
  retentionMs: {
    about: 'Age after which records may be deleted; -1 keeps them forever.',
    ...integer(-1),
    default: 7 * 24 * 3_600_000,
    mirrored: 'always',
    kafka: { name: 'retention.ms', broker: 'log.retention.ms' },
  },
  retentionBytes: {
    about: 'Partition size above which the oldest segments are deleted; -1 means no limit.',
    ...integer(-1),
    default: -1,
    mirrored: 'always',
    kafka: { name: 'retention.bytes', broker: 'log.retention.bytes', min: -(2 ** 63) },
  },
  segmentBytes: {
    about: 'Size at which a new segment is started.',
    ...integer(MIB, GIB),
    default: 256 * MIB,
    mirrored: 'always',
    kafka: { name: 'segment.bytes', broker: 'log.segment.bytes', int32: true },
  },
  segmentMs: {
    about: 'Age at which a new segment is started.',
    ...integer(1_000),
    default: 7 * 24 * 3_600_000,
    mirrored: 'always',
    kafka: { name: 'segment.ms', broker: 'log.roll.ms', min: 1 },
  },
  batchBytesMax: {
    about: 'Maximum size of a record batch.',
    // The minimum leaves space for a transaction marker.
    ...integer(100, BATCH_BYTES_MAX),
    default: BATCH_BYTES_DEFAULT,
    mirrored: 'always',
    kafka: { name: 'max.message.bytes', broker: 'message.max.bytes', int32: true, min: 0 },
  },
  cleanup: {
    about:
      'Cleanup policy. delete removes old segments by age and size; compact keeps the newest record of each key; compact,delete does both; none keeps everything.',
    ...choice('delete', 'compact', 'compact,delete', 'none'),
    default: 'delete',
    mirrored: 'always',
    kafka: { name: 'cleanup.policy', broker: 'log.cleanup.policy' },
  },
  tombstoneRetentionMs: {
    about: 'How long a compacted topic keeps tombstones.',
    ...integer(0),
    default: 24 * 3_600_000,
    mirrored: 'always',
    kafka: { name: 'delete.retention.ms', broker: 'log.cleaner.delete.retention.ms' },
  },
  compactionLagMsMin: {
    about: 'Minimum age of a record before it can be compacted.',
    ...integer(0),
    default: 0,
    mirrored: 'always',
    kafka: { name: 'min.compaction.lag.ms', broker: 'log.cleaner.min.compaction.lag.ms' },
  },
  compactionLagMsMax: {
    about: 'Age at which records are compacted regardless of dirtyRatioMin; -1 means no limit.',
    min: 1_000,
    allowed: `-1 or a whole number from 1000 to ${Number.MAX_SAFE_INTEGER}`,
    check: (value) => value === -1 || (Number.isSafeInteger(value) && (value as number) >= 1_000),
    default: -1,
    mirrored: 'always',
    kafka: { name: 'max.compaction.lag.ms', broker: 'log.cleaner.max.compaction.lag.ms', min: 1 },
  },
  dirtyRatioMin: {
    about: 'Fraction of uncompacted bytes at which a partition is compacted.',
    allowed: 'a number from 0 to 1',
    check: (value) => typeof value === 'number' && value >= 0 && value <= 1,
    default: 0.5,
    mirrored: 'always',
    kafka: { name: 'min.cleanable.dirty.ratio', broker: 'log.cleaner.min.cleanable.ratio' },
  },
  timestamps: {
    about: "Timestamp type. create keeps the producer's timestamp; append uses the broker's clock.",
    ...choice('create', 'append'),
    default: 'create',
    mirrored: 'always',
    kafka: { name: 'message.timestamp.type', broker: 'log.message.timestamp.type' },
  },
  timestampBeforeMsMax: {
    about: "How far a record's timestamp may be behind the broker's clock; -1 means no limit.",
    ...integer(-1),
    default: -1,
    mirrored: 'always',
    kafka: { name: 'message.timestamp.before.max.ms', broker: 'log.message.timestamp.before.max.ms', min: 0 },
  },
  timestampAfterMsMax: {
    about: "How far a record's timestamp may be ahead of the broker's clock; -1 means no limit.",
    ...integer(-1),
    default: -1,
    mirrored: 'always',
    kafka: { name: 'message.timestamp.after.max.ms', broker: 'log.message.timestamp.after.max.ms', min: 0 },
  },
  compression: {
    about: "Codec of stored batches: none, gzip, snappy, lz4 or zstd; producer keeps the producer's codec.",
    ...choice('producer', ...CODECS),
    default: 'producer',
    mirrored: 'always',
    kafka: { name: 'compression.type', broker: 'compression.type' },
  },
  replicas: {
    about: 'Replication factor in a cluster; 0 means one replica per node, up to three.',
    ...integer(0, 5),
    default: 0,
    mirrored: 'initially',
  },
  minInsyncReplicas: {
    about: 'Replicas that must store a write with acks=all. A majority is always required.',
    ...integer(1, 5),
    default: 1,
    mirrored: 'initially',
    kafka: { name: 'min.insync.replicas', broker: 'min.insync.replicas', int32: true },
  },
  keyIndex: {
    about: 'Index keys and message ids, so that lookups need not scan.',
    ...flag(),
    default: false,
    mirrored: 'used',
  },
  keepUnconsumed: {
    about:
      'Whom retention waits for. Unless it is set, retentionMs waits for queues, plugins, connectors and dead letters. With true, retentionMs and retentionBytes wait for all consumers, and with false for none.',
    ...flag(),
    default: undefined,
    mirrored: 'used',
  },
  unconsumedBytesMax: {
    about:
      "With keepUnconsumed=true, limits the bytes from a partition's oldest unconsumed record on; -1 is unlimited.",
    ...integer(-1),
    default: -1,
    mirrored: 'used',
  },
  unconsumedOverflow: {
    about: 'At unconsumedBytesMax: refuse rejects new records, and drop-oldest deletes the oldest segments.',
    ...choice('refuse', 'drop-oldest'),
    default: 'refuse',
    mirrored: 'used',
  },
  eraseWithinMs: {
    about:
      'Time within which a record leaves every disk once its queues have finished it, or it has expired or was deleted. It also covers the topics NAME.retry, NAME.results and NAME.dlq.',
    ...integer(ERASE_WITHIN_MS_MIN),
    mirrored: 'used',
  },
  protected: {
    about: 'Refuses the deletion of the topic or its records, and a change of its settings that would delete records.',
    ...flag(),
    default: false,
    mirrored: 'used',
    kafka: { name: 'callboard.protected' },
  },
  tiered: {
    about:
      'Copies records to the remote store, where retentionMs and retentionBytes then apply. It cannot be turned off.',
    ...flag(),
    mirrored: 'initially',
    kafka: { name: 'remote.storage.enable' },
  },
  localRetentionMs: {
    about:
      "Age at which a tiered topic's uploaded segments leave the local disk; a negative value follows retentionMs.",
    ...integer(-2),
    mirrored: 'initially',
    kafka: { name: 'local.retention.ms' },
  },
  localRetentionBytes: {
    about:
      "Partition size above which a tiered topic's uploaded segments leave the local disk; a negative value follows retentionBytes.",
    ...integer(-2),
    mirrored: 'initially',
    kafka: { name: 'local.retention.bytes' },
  },
  archive: {
    about: 'Copies records to a searchable archive in the remote store before retention deletes them.',
    ...flag(),
    mirrored: 'initially',
  },
  archiveRetentionMs: {
    about: 'Age after which archived records are deleted; -1 keeps them forever.',
    ...integer(-1),
    mirrored: 'initially',
  },
  archiveRetentionBytes: {
    about: "Size of a partition's archive above which the oldest records are deleted; -1 means no limit.",
    ...integer(-1),
    mirrored: 'initially',
  },
  mqttPrefix: {
    about: 'MQTT messages under this prefix are stored in this topic, keyed by the rest of their name.',
    ...MQTT_PREFIX_RULE,
    mirrored: 'used',
  },
  amqpExchange: {
    about: 'Messages of this AMQP exchange are stored in this topic, keyed by their routing key.',
    ...AMQP_NAME_RULE,
    mirrored: 'used',
  },
  amqpVhost: { about: 'The virtual host of amqpExchange; / by default.', ...AMQP_NAME_RULE, mirrored: 'used' },
} satisfies Table;

type Name = keyof TopicSettings;
export type DefaultedSetting = { [K in Name]: 'default' extends keyof (typeof TABLE)[K] ? K : never }[Name];

/** All that is declared about a setting, apart from its shape in src/requests/shapes/common.ts. */
export const TOPIC_SETTINGS: Table = TABLE;
export const TOPIC_SETTING_NAMES = Object.keys(TABLE) as readonly Name[];
export const DEFAULTED_SETTINGS = TOPIC_SETTING_NAMES.filter((name) => 'default' in TABLE[name]) as DefaultedSetting[];
export const TOPIC_DEFAULTS: TopicSettings = Object.fromEntries(
  DEFAULTED_SETTINGS.map((name) => [name, TABLE[name].default]).filter(([, value]) => value !== undefined),
) as Pick<TopicSettings, DefaultedSetting>;

function flag(): SettingRule {
  return { allowed: 'true or false', check: (value) => typeof value === 'boolean' };
}

function choice(...values: readonly string[]): SettingRule {
  const allowed = values.map((value) => `"${value}"`).join(' or ');
  return { allowed, choices: values, check: (value) => values.some((one) => one === value) };
}

function integer(least: number, most = Number.MAX_SAFE_INTEGER): SettingRule {
  const check = (value: unknown): boolean =>
    Number.isSafeInteger(value) && (value as number) >= least && (value as number) <= most;
  return { allowed: `a whole number from ${least} to ${most}`, min: least, max: most, check };
}

export const isTiered = ({ tiered, engine }: TopicSettings): boolean => tiered === true || engine === 'remote';
export const usesRemoteStore = (settings: TopicSettings): boolean => isTiered(settings) || settings.archive === true;

/** A partition has one log in the remote store for its tier, and one for its archive. */
export const remoteLogsOf = (settings: TopicSettings, partitions: number): number =>
  partitions * (Number(isTiered(settings)) + Number(settings.archive === true));

export const isCompacted = ({ cleanup }: TopicSettings): boolean =>
  cleanup === 'compact' || cleanup === 'compact,delete';
/** Whether retention by age and size applies. */
export const mayExpire = ({ cleanup }: TopicSettings): boolean => cleanup === 'delete' || cleanup === 'compact,delete';

/** The consumers that retention waits for. See holders.ts for what counts as work. */
export type WaitsFor = 'none' | 'work' | 'all';

export const waitsFor = ({ keepUnconsumed }: Pick<TopicSettings, 'keepUnconsumed'>): WaitsFor =>
  typeof keepUnconsumed !== 'boolean' ? 'work' : keepUnconsumed ? 'all' : 'none';

const WAITING_ORDER: readonly WaitsFor[] = ['none', 'work', 'all'];
export const waitsForFewer = (one: Partial<TopicSettings>, other: Partial<TopicSettings>): boolean =>
  WAITING_ORDER.indexOf(waitsFor(one)) < WAITING_ORDER.indexOf(waitsFor(other));

/** Age at which a segment rolls. The maximum compaction lag caps it, because only rolled segments are compacted. */
export function segmentMsOf(settings: TopicSettings): number {
  const { segmentMs, compactionLagMsMax } = settings;
  return isCompacted(settings) && compactionLagMsMax >= 0 ? Math.min(segmentMs, compactionLagMsMax) : segmentMs;
}

/** Checks a complete set of settings for conflicts. */
export function checkConflicts(settings: TopicSettings): Fault | null {
  const { compactionLagMsMin: least, compactionLagMsMax: most } = settings;
  if (most >= 0 && least > most)
    return fault('INVALID_SETTING', `compactionLagMsMin is ${least}, above compactionLagMsMax, ${most}`);
  if (usesRemoteStore(settings) && (settings.engine === 'memory' || isCompacted(settings)))
    return fault(
      'INVALID_SETTING',
      'tiered, archive and engine remote cannot be combined with compaction or engine memory',
    );
  if (settings.engine !== 'memory' || !isCompacted(settings)) return null;
  return fault('INVALID_SETTING', 'engine memory does not support compaction: cleanup must be "delete"');
}

const NAME = /^[a-zA-Z0-9._-]+$/;

/** Validates a topic or group name from a client. */
export function checkName(what: 'topic' | 'group', name: unknown): Result<string> {
  if (typeof name !== 'string') return failed('INVALID_NAME', `${what} name is not a string`);
  const shown = quoteShort(name);
  if (name.length === 0 || name.length > NAME_CHARS_MAX)
    return failed('INVALID_NAME', `${what} name ${shown} has ${name.length} characters`);
  if (name === '.' || name === '..' || !NAME.test(name))
    return failed('INVALID_NAME', `${what} name ${shown} has characters that are not allowed`);
  return ok(name);
}

/** Other names that start with two underscores are allowed: Debezium and Cruise Control use them. */
const INTERNAL = /^__(consumer_offsets$|transaction_state$|share_group_state$|cluster_metadata$|callboard)/;

/** Whether the topic name is reserved. */
export const isInternal = (name: string): boolean => INTERNAL.test(name);

/** Validates settings from a client. Does not fill in defaults. */
export function checkTopicSettings(given: Readonly<Record<string, unknown>>): Result<Partial<TopicSettings>> {
  const checked: Record<string, unknown> = {};
  for (const name of Object.keys(given)) {
    if (!Object.hasOwn(TOPIC_SETTINGS, name)) {
      return failed(
        'INVALID_SETTING',
        `unknown topic setting ${JSON.stringify(name.slice(0, 40))}; known are ${TOPIC_SETTING_NAMES.join(', ')}`,
      );
    }
    const rule = TOPIC_SETTINGS[name as keyof TopicSettings];
    if (!rule.check(given[name])) return failed('INVALID_SETTING', `${name} must be ${rule.allowed}`);
    checked[name] = given[name];
  }
  return ok(checked as Partial<TopicSettings>);
}

/** How long the topic's acknowledged records may wait for their fsync. */
export const flushIntervalOf = (topic: { readonly settings: TopicSettings } | undefined): number =>
  topic?.settings.durability === 'interval' ? topic.settings.flushIntervalMs : 0;
