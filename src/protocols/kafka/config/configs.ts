/**
 * Maps every topic config of Kafka 4.4 to topic settings. A value outside a setting's range takes effect as the nearest
 * supported value, and configs without a matching setting have no effect. In both cases the client's value is stored
 * and reported back, so that tools which copy or reconcile topics see what they set.
 */

import { failed, ok, type Result } from '../../../model/faults.ts';
import { REPLICAS_MAX } from '../../../model/metadata/cluster.ts';
import {
  type ConfigTextChange,
  TOPIC_DEFAULTS,
  TOPIC_SETTING_RULES,
  type Topic,
  type TopicSettings,
} from '../../../model/topic.ts';
import {
  boolean,
  cleanupPolicies,
  int,
  LONG_MAX,
  long,
  oneOf,
  ratio,
  replicaList,
  restricted,
  splitList,
  type ValueType,
} from './config-values.ts';

/** Values of the ConfigSource field in DescribeConfigs. */
export const configSources = {
  topic: 1,
  alteredHere: 2,
  altered: 3,
  node: 4,
  byDefault: 5,
  logger: 6,
  group: 8,
} as const;

export interface Config extends ValueType {
  /** The setting that the config controls; null if it has no effect. */
  readonly setting: keyof TopicSettings | null;
  readonly about: string;
  /** Formats the effective value. */
  show(settings: TopicSettings): string;
  /** Converts a normalized value. */
  toSettings(value: string): Partial<TopicSettings>;
}

type NumberSetting = { [K in keyof TopicSettings]-?: TopicSettings[K] extends number ? K : never }[keyof TopicSettings];

function mapped<K extends keyof TopicSettings>(
  setting: K,
  type: ValueType,
  about: string,
  parse: (value: string) => TopicSettings[K] | undefined,
  format: (value: TopicSettings[K]) => string,
): Config {
  return {
    ...type,
    setting,
    about,
    show: (settings) => format(settings[setting]),
    toSettings: (value) => ({ [setting]: parse(value) }),
  };
}

/** An integer setting. Long.MAX_VALUE maps to -1 (unlimited) if the setting allows that. */
function numeric(setting: NumberSetting, type: ValueType, about: string): Config {
  const { check, min = 0, max = Number.MAX_SAFE_INTEGER } = TOPIC_SETTING_RULES[setting];
  const unlimited = type.normalize('-1') ?? LONG_MAX;
  const parse = (value: string): number =>
    value === LONG_MAX && check(-1) ? -1 : Math.max(min, Math.min(max, Number(value)));
  return mapped(setting, type, about, parse, (value) => {
    if (value === -1) return unlimited;
    return value === Number.MAX_SAFE_INTEGER ? LONG_MAX : String(value);
  });
}

function choice<K extends keyof TopicSettings>(
  setting: K,
  about: string,
  choices: Readonly<Record<string, TopicSettings[K]>>,
): Config {
  const names = Object.keys(choices);
  const format = (value: TopicSettings[K]): string => names.find((name) => choices[name] === value) ?? '';
  return mapped(setting, oneOf(...names), about, (name) => choices[name], format);
}

function localRetention(setting: 'localRetentionMs' | 'localRetentionBytes', about: string): Config {
  const parse = (value: string): number => Math.min(Number.MAX_SAFE_INTEGER, Number(value));
  return mapped(setting, long(-2), about, parse, (value) => String(value ?? -2));
}

function noEffect(type: ValueType, defaultValue: string, about = 'Stored for compatibility; has no effect.'): Config {
  return { ...type, setting: null, about, show: () => defaultValue, toSettings: () => ({}) };
}

const ALL_THROTTLED = 'Stored for compatibility; the throttled rates apply to every partition that moves.';

export const topicConfigs: ReadonlyMap<string, Config> = new Map(
  Object.entries({
    'retention.ms': numeric('retentionMs', long(-1), 'Age after which records may be deleted; -1 is unlimited.'),
    'retention.bytes': numeric('retentionBytes', long(), 'Partition size above which old segments are deleted.'),
    'segment.bytes': numeric('segmentBytes', int(1_048_576), 'Size at which a segment rolls.'),
    'segment.ms': numeric('segmentMs', long(1), 'Age at which a segment rolls.'),
    'max.message.bytes': numeric('batchBytesMax', int(0), 'Maximum size of a record batch, as sent.'),
    'flush.ms': numeric('flushIntervalMs', long(0), 'Maximum time from ack to fsync, unless every write is fsynced.'),
    'flush.messages': mapped(
      'durability',
      long(1),
      'Long.MAX_VALUE fsyncs within flush.ms; any other value fsyncs before every ack.',
      (value) => (value === LONG_MAX ? 'interval' : 'fsync'),
      (durability) => (durability === 'interval' ? LONG_MAX : '1'),
    ),
    'cleanup.policy': mapped(
      'cleanup',
      cleanupPolicies,
      'delete removes old segments, compact keeps the latest record per key, and an empty list keeps everything.',
      (value) => (value === '' ? 'none' : (splitList(value).sort().join(',') as TopicSettings['cleanup'])),
      (cleanup) => (cleanup === 'none' ? '' : cleanup),
    ),
    'delete.retention.ms': numeric('tombstoneRetentionMs', long(0), 'How long compaction keeps tombstones.'),
    'min.compaction.lag.ms': numeric('compactionLagMsMin', long(0), 'Minimum age before a record can be compacted.'),
    'max.compaction.lag.ms': numeric('compactionLagMsMax', long(1), 'Record age that forces a compaction.'),
    'min.cleanable.dirty.ratio': mapped(
      'dirtyRatioMin',
      ratio,
      'Uncompacted fraction of a log that triggers compaction.',
      Number,
      String,
    ),
    'compression.type': choice('compression', "Storage codec; producer keeps the producer's codec.", {
      producer: 'producer',
      uncompressed: 'none',
      gzip: 'gzip',
      snappy: 'snappy',
      lz4: 'lz4',
      zstd: 'zstd',
    }),
    'message.timestamp.type': choice('timestamps', 'Whether the producer or the broker sets record timestamps.', {
      CreateTime: 'create',
      LogAppendTime: 'append',
    }),
    'message.timestamp.before.max.ms': numeric(
      'timestampBeforeMsMax',
      long(0),
      'How far in the past a timestamp may be.',
    ),
    'message.timestamp.after.max.ms': numeric(
      'timestampAfterMsMax',
      long(0),
      'How far in the future a timestamp may be.',
    ),
    'min.insync.replicas': mapped(
      'minInsyncReplicas',
      int(1),
      'Replicas that must store a write with acks=all; at least a majority, at most all.',
      (value) => Math.min(REPLICAS_MAX, Number(value)),
      (count) => String(count ?? 1),
    ),
    'unclean.leader.election.enable': noEffect(boolean, 'false'),
    preallocate: noEffect(boolean, 'false'),
    'remote.storage.enable': mapped(
      'tiered',
      boolean,
      'Whether records are copied to the remote store.',
      (value) => value === 'true',
      (tiered) => String(tiered ?? false),
    ),
    'callboard.engine': choice('engine', 'Storage engine; fixed when the topic is created.', {
      local: 'local',
      memory: 'memory',
      remote: 'remote',
    }),
    'segment.jitter.ms': noEffect(long(0), '0'),
    'segment.index.bytes': noEffect(int(4), '10485760'),
    'index.interval.bytes': noEffect(int(0), '4096'),
    'file.delete.delay.ms': noEffect(long(0), '60000'),
    'max.decompressed.message.bytes': noEffect(int(1, 2_147_483_639), '2147483639'),
    'compression.gzip.level': noEffect(
      restricted(int(-1, 9), '-1 or 1 to 9', (value) => value !== '0'),
      '-1',
    ),
    'compression.lz4.level': noEffect(int(1, 17), '9'),
    'compression.zstd.level': noEffect(int(-131_072, 22), '3'),
    'leader.replication.throttled.replicas': noEffect(replicaList, '', ALL_THROTTLED),
    'follower.replication.throttled.replicas': noEffect(replicaList, '', ALL_THROTTLED),
    'local.retention.ms': localRetention('localRetentionMs', 'Age after which uploaded segments leave the local disk.'),
    'local.retention.bytes': localRetention(
      'localRetentionBytes',
      'Local size above which uploaded segments are deleted.',
    ),
    'remote.log.copy.disable': noEffect(boolean, 'false'),
    'remote.log.delete.on.disable': noEffect(boolean, 'false'),
    'remote.copy.lag.ms': noEffect(long(-1), '0'),
    'remote.copy.lag.bytes': noEffect(long(-1), '-1'),
    'errors.deadletterqueue.group.enable': noEffect(boolean, 'false'),
    // As in Kafka, this internal config has no default and is described only when set.
    'internal.segment.bytes': noEffect(int(-(2 ** 31)), ''),
  }),
);

export const configNames: readonly string[] = [...topicConfigs.keys()];

/** A config entry from a request. */
export interface ConfigEntry {
  readonly name: string;
  /** Null resets the config to its default. */
  readonly value: string | null;
}

export interface ParsedSettings {
  readonly settings: Partial<TopicSettings>;
  /** Settings to reset to their defaults. */
  readonly byDefault: readonly (keyof TopicSettings)[];
  readonly configText: ConfigTextChange;
}

/** Validates topic configs and converts them to a catalog change. */
export function settingsOf(entries: readonly ConfigEntry[]): Result<ParsedSettings> {
  const settings: Partial<TopicSettings> = {};
  const byDefault: (keyof TopicSettings)[] = [];
  const configText: Record<string, string | null> = {};
  for (const { name, value } of entries) {
    const config = topicConfigs.get(name);
    if (config === undefined)
      return failed('INVALID_SETTING', `unknown topic config ${shown(name)}; supported: ${configNames.join(', ')}`);
    if (value === null) {
      if (config.setting === null) configText[name] = null;
      else byDefault.push(config.setting);
      continue;
    }
    const text = config.normalize(value.trim());
    if (text === undefined) return failed('INVALID_SETTING', `${name} must be ${config.allowed}, got ${shown(value)}`);
    Object.assign(settings, config.toSettings(text));
    const isExact = config.setting !== null && config.show({ ...TOPIC_DEFAULTS, ...settings }) === text;
    configText[config.setting ?? name] = isExact ? null : text;
  }
  return ok({ settings, byDefault, configText });
}

/** A topic's config value as reported to clients. */
export function configValue({ settings, configText }: Pick<Topic, 'settings' | 'configText'>, name: string): string {
  const config = topicConfigs.get(name);
  return configText?.[config?.setting ?? name] ?? config?.show(settings) ?? '';
}

/** An entry of a DescribeConfigs response. */
export interface DescribedConfig {
  readonly name: string;
  readonly value: string;
  readonly source: number;
  readonly type: number;
  readonly about: string;
  readonly readOnly?: boolean;
  /** The config's values at each level, highest precedence first. */
  readonly synonyms?: readonly Pick<DescribedConfig, 'name' | 'value' | 'source'>[];
}

/** Quotes and shortens client input for an error message. */
export function shown(text: string): string {
  return JSON.stringify(text.length > 60 ? `${text.slice(0, 60)}…` : text);
}
