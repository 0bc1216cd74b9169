/**
 * Maps every topic config of Kafka 4.4 to topic settings. A value outside a setting's range takes effect as the nearest
 * supported value, and configs without a matching setting have no effect. In both cases the client's value is stored
 * and reported back, so that tools which copy or reconcile topics see what they set.
 */

import { assert } from '../../../base/assert.ts';
import { failed, ok, type Result } from '../../../model/faults.ts';
import {
  type ConfigTextChange,
  TOPIC_DEFAULTS,
  TOPIC_SETTING_NAMES,
  TOPIC_SETTINGS,
  type Topic,
  type TopicSettings,
} from '../../../model/topics/topic.ts';
import { KAFKA_VALUES } from '../../../model/topics/topic-setting-text.ts';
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
  /** The broker config that supplies its default. */
  readonly broker?: string | undefined;
  readonly about: string;
  /** Formats the effective value. */
  show(settings: TopicSettings): string;
  /** Converts a normalized value. */
  toSettings(value: string): Partial<TopicSettings>;
}

type Name = keyof TopicSettings;

interface Conversion extends ValueType {
  readonly about?: string;
  parse(text: string): unknown;
  format(value: unknown): string;
}

const localRetention: Conversion = {
  ...long(-2),
  parse: (text) => Math.min(Number.MAX_SAFE_INTEGER, Number(text)),
  format: (value) => String(value ?? -2),
};

/** The configs whose values do not follow from the setting's rule. */
const IRREGULAR: Partial<Record<Name, Conversion>> = {
  durability: {
    ...long(1),
    about: 'Long.MAX_VALUE fsyncs within flush.ms; any other value fsyncs before every ack.',
    parse: (text) => (text === LONG_MAX ? 'interval' : 'fsync'),
    format: (value) => (value === 'interval' ? LONG_MAX : '1'),
  },
  cleanup: {
    ...cleanupPolicies,
    about: 'delete removes old segments, compact keeps the latest record per key, and an empty list keeps everything.',
    parse: (text) => splitList(text).sort().join(',') || 'none',
    format: (value) => (value === 'none' ? '' : String(value)),
  },
  localRetentionMs: localRetention,
  localRetentionBytes: localRetention,
};

function conversionOf(setting: Name): Conversion {
  const { check, choices, kafka, min, max = Number.MAX_SAFE_INTEGER } = TOPIC_SETTINGS[setting];
  if (choices !== undefined) {
    const format = (value: unknown): string => [...KAFKA_VALUES].find(([, own]) => own === value)?.[0] ?? String(value);
    return { ...oneOf(...choices.map(format)), parse: (text) => KAFKA_VALUES.get(text) ?? text, format };
  }
  if (check(true)) return { ...boolean, parse: (text) => text === 'true', format: (value) => String(value ?? false) };
  if (check(0.5)) return { ...ratio, parse: Number, format: String };
  assert(min !== undefined, `${setting} has no conversion to a Kafka config`);
  const type = (kafka?.int32 ? int : long)(kafka?.min ?? min);
  return {
    ...type,
    // Long.MAX_VALUE maps to -1 (unlimited) if the setting allows that.
    parse: (text) => (text === LONG_MAX && check(-1) ? -1 : Math.max(min, Math.min(max, Number(text)))),
    format(value) {
      if (value === -1) return type.normalize('-1') ?? LONG_MAX;
      return value === Number.MAX_SAFE_INTEGER ? LONG_MAX : String(value);
    },
  };
}

function configOf(setting: Name): [string, Config][] {
  const { kafka, about } = TOPIC_SETTINGS[setting];
  if (kafka === undefined) return [];
  const { parse, format, ...type } = IRREGULAR[setting] ?? conversionOf(setting);
  const config: Config = {
    about: `Sets the topic setting ${setting}. ${about}`,
    ...type,
    setting,
    broker: kafka.broker,
    show: (settings) => format(settings[setting] ?? TOPIC_DEFAULTS[setting]),
    toSettings: (text) => ({ [setting]: parse(text) }),
  };
  return [[kafka.name, config]];
}

function noEffect(type: ValueType, defaultValue: string, about = 'Stored for compatibility; has no effect.'): Config {
  return { ...type, setting: null, about, show: () => defaultValue, toSettings: () => ({}) };
}

const ALL_THROTTLED = 'Stored for compatibility; the throttled rates apply to every partition that moves.';

export const topicConfigs: ReadonlyMap<string, Config> = new Map(
  Object.entries({
    ...Object.fromEntries(TOPIC_SETTING_NAMES.flatMap(configOf)),
    'unclean.leader.election.enable': noEffect(boolean, 'false'),
    preallocate: noEffect(boolean, 'false'),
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
