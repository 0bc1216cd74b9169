/** Topic metadata, default settings, and validation of names and settings. */

import { AMQP_NAME_RULE } from './amqp/mapping.ts';
import { CODECS, type Codec } from './batch.ts';
import { type Fault, failed, fault, ok, type Result } from './faults.ts';
import type { PartitionId, Timestamp, TopicId } from './ids.ts';
import { BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, GIB, MIB, NAME_CHARS_MAX } from './limits.ts';
import type { MirrorLink } from './mirror/link.ts';
import { MQTT_PREFIX_RULE } from './mqtt/mapping.ts';
import type { Principal } from './principal.ts';
import { quoteShort } from './text.ts';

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
  /** Retention spares the records that a queue or consumer group has not consumed. */
  readonly keepUnconsumed?: boolean;
  /** With `keepUnconsumed`: limits the bytes from a partition's oldest unconsumed record on; -1 is unlimited. */
  readonly unconsumedBytesMax?: number;
  readonly unconsumedOverflow?: 'refuse' | 'drop-oldest';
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

export interface Topic {
  readonly id: TopicId;
  readonly name: string;
  readonly createdAt: Timestamp;
  /** Index in the array is the partition's index in the topic. */
  readonly partitions: readonly PartitionId[];
  readonly settings: TopicSettings;
  /**
   * Settings not listed here follow changes to the defaults. Absent on topics from older versions, which follow none.
   */
  readonly own?: OwnSettings;
  /**
   * Kafka config values that `settings` cannot reproduce, kept for DescribeConfigs. Keyed by the name of the setting that
   * approximates the value, or by the Kafka name if the config has no effect.
   */
  readonly configText?: Readonly<Record<string, string>>;
  /** Set in native responses, whose `settings` show the remote engine as a tiered local one for older clients. */
  readonly remoteEngine?: boolean;
  /** The user whose share the topic counts against. Absent if no logged-in user has created or grown it. */
  readonly createdBy?: string;
  /** A user created it before any queue had it as the dead-letter topic, so no queue gets it through its name. */
  readonly claimed?: true;
  /** The recorded user of `mqttPrefix` and `amqpExchange`. */
  readonly mappedBy?: Principal;
  /** Set if a mirror writes the topic, or once did. */
  readonly mirror?: MirrorLink;
  /** Incremented whenever settings or partitions change. */
  readonly version: number;
}

export const TOPIC_DEFAULTS: TopicSettings = {
  engine: 'local',
  durability: 'fsync',
  flushIntervalMs: 1_000,
  retentionMs: 7 * 24 * 3_600_000,
  retentionBytes: -1,
  segmentBytes: 256 * MIB,
  segmentMs: 7 * 24 * 3_600_000,
  batchBytesMax: BATCH_BYTES_DEFAULT,
  cleanup: 'delete',
  tombstoneRetentionMs: 24 * 3_600_000,
  compactionLagMsMin: 0,
  compactionLagMsMax: -1,
  dirtyRatioMin: 0.5,
  timestamps: 'create',
  timestampBeforeMsMax: -1,
  timestampAfterMsMax: -1,
  compression: 'producer',
  replicas: 0,
  minInsyncReplicas: 1,
  keepUnconsumed: false,
  unconsumedBytesMax: -1,
  unconsumedOverflow: 'refuse',
  keyIndex: false,
};

interface SettingRule {
  readonly allowed: string;
  /** Inclusive range of an integer setting. */
  readonly min?: number;
  readonly max?: number;
  check(value: unknown): boolean;
}

/** For each setting, a validator and a description of the allowed values. */
export const TOPIC_SETTING_RULES: {
  readonly [K in keyof TopicSettings]-?: SettingRule;
} = {
  engine: choice('local', 'memory', 'remote'),
  durability: choice('fsync', 'interval'),
  flushIntervalMs: integer(10, 3_600_000),
  retentionMs: integer(-1, Number.MAX_SAFE_INTEGER),
  retentionBytes: integer(-1, Number.MAX_SAFE_INTEGER),
  segmentBytes: integer(MIB, GIB),
  segmentMs: integer(1_000, Number.MAX_SAFE_INTEGER),
  // The minimum leaves space for a transaction marker.
  batchBytesMax: integer(100, BATCH_BYTES_MAX),
  cleanup: choice('delete', 'compact', 'compact,delete', 'none'),
  tombstoneRetentionMs: integer(0, Number.MAX_SAFE_INTEGER),
  compactionLagMsMin: integer(0, Number.MAX_SAFE_INTEGER),
  compactionLagMsMax: {
    min: 1_000,
    allowed: `-1 or a whole number from 1000 to ${Number.MAX_SAFE_INTEGER}`,
    check: (value) => value === -1 || (Number.isSafeInteger(value) && (value as number) >= 1_000),
  },
  dirtyRatioMin: {
    allowed: 'a number from 0 to 1',
    check: (value) => typeof value === 'number' && value >= 0 && value <= 1,
  },
  timestamps: choice('create', 'append'),
  timestampBeforeMsMax: integer(-1, Number.MAX_SAFE_INTEGER),
  timestampAfterMsMax: integer(-1, Number.MAX_SAFE_INTEGER),
  compression: choice('producer', ...CODECS),
  replicas: integer(0, 5),
  minInsyncReplicas: integer(1, 5),
  keepUnconsumed: flag(),
  unconsumedBytesMax: integer(-1, Number.MAX_SAFE_INTEGER),
  unconsumedOverflow: choice('refuse', 'drop-oldest'),
  tiered: flag(),
  localRetentionMs: integer(-2, Number.MAX_SAFE_INTEGER),
  localRetentionBytes: integer(-2, Number.MAX_SAFE_INTEGER),
  archive: flag(),
  archiveRetentionMs: integer(-1, Number.MAX_SAFE_INTEGER),
  archiveRetentionBytes: integer(-1, Number.MAX_SAFE_INTEGER),
  keyIndex: { allowed: 'true or false', check: (value) => typeof value === 'boolean' },
  mqttPrefix: MQTT_PREFIX_RULE,
  amqpExchange: AMQP_NAME_RULE,
  amqpVhost: AMQP_NAME_RULE,
};

function flag(): SettingRule {
  return { allowed: 'true or false', check: (value) => typeof value === 'boolean' };
}

function choice(...values: readonly string[]): SettingRule {
  const allowed = values.map((value) => `"${value}"`).join(' or ');
  return { allowed, check: (value) => values.some((one) => one === value) };
}

function integer(least: number, most: number): SettingRule {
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
    if (!Object.hasOwn(TOPIC_SETTING_RULES, name)) {
      return failed(
        'INVALID_SETTING',
        `unknown topic setting ${JSON.stringify(name.slice(0, 40))}; known are ${Object.keys(TOPIC_SETTING_RULES).join(', ')}`,
      );
    }
    const rule = TOPIC_SETTING_RULES[name as keyof TopicSettings];
    if (!rule.check(given[name])) return failed('INVALID_SETTING', `${name} must be ${rule.allowed}`);
    checked[name] = given[name];
  }
  return ok(checked as Partial<TopicSettings>);
}

/** The topic's settings have applied to all of its records. */
export const isUnaltered = (topic: Topic | undefined): boolean => topic?.version === 1;
