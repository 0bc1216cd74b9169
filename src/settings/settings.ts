/**
 * The table of node settings, with parsers, defaults and descriptions. Environment variables, flags, help text,
 * docs/reference/configuration.md and the `Settings` type are derived from it.
 */

import { HIDDEN, hideUrlSecrets } from '../base/printable.ts';
import { GROUP_BOUNDS, type GroupBounds, type GroupTime, type TimeBounds } from '../model/groups/group-settings.ts';
import { FRAME_BYTES_MAX, GIB, KIB, MIB } from '../model/limits.ts';
import type { Importance, SettingText } from '../model/manual/setting-descriptions.ts';
import { type Liveness, livenessOf } from '../model/metadata/live-settings.ts';
import { UNDO_KEEP_MS } from '../model/operations/undo.ts';
import {
  DEFAULTED_SETTINGS,
  type DefaultedSetting,
  TOPIC_DEFAULTS,
  TOPIC_SETTINGS,
  type TopicSettings,
} from '../model/topics/topic.ts';
import { NO_UNITS, parseQuantity, showBytes, showQuantity, unitsHelp, unitsOf } from '../model/units.ts';
import { adminRules } from './admin.ts';
import { amqpRules } from './amqp.ts';
import { authRules } from './auth.ts';
import { clusterRules } from './cluster.ts';
import { connectorRules } from './connectors.ts';
import { HIGH_IMPORTANCE, MEDIUM_IMPORTANCE } from './importance.ts';
import { listenerRules } from './listeners.ts';
import { CONNECTIONS_MAX, defaultConnections, defaultMemory, defaultShards, minimumMemory } from './memory.ts';
import { mqttRules } from './mqtt.ts';
import { oidcRules } from './oidc.ts';
import {
  address,
  boolean,
  bytes,
  integer,
  oneOf,
  type Parser,
  type Rule,
  ratio,
  type SettingsOf,
  setting,
  text,
  time,
} from './parsers.ts';
import { pluginRules, withoutOptions } from './plugins.ts';
import { remoteRules } from './remote.ts';
import { rocketmqRules } from './rocketmq.ts';
import { schedulerRules } from './scheduler.ts';
import { transportRules } from './transports.ts';

export type { Machine, Rule } from './parsers.ts';

export const TOPIC_PARTITIONS_DEFAULT = 4;

/** Defines the node-wide default of a topic setting. It uses the topic's validation and also accepts unit suffixes. */
function topicDefault<K extends keyof TopicSettings>(name: K): Rule<TopicSettings[K]> {
  const rule = TOPIC_SETTINGS[name];
  const units = unitsOf(name);
  const parse = (given: unknown): TopicSettings[K] | undefined => {
    const value = units === NO_UNITS ? normalize(given, TOPIC_DEFAULTS[name]) : parseQuantity(given, units);
    return rule.check(value) ? (value as TopicSettings[K]) : undefined;
  };
  return setting(rule.about, { allowed: rule.allowed + unitsHelp(units), parse }, TOPIC_DEFAULTS[name]);
}

const keepUnconsumed = setting<boolean | 'auto'>(
  TOPIC_SETTINGS.keepUnconsumed.about,
  {
    allowed: `${boolean.allowed}, or auto, which leaves it unset`,
    parse: (given) => (given === 'auto' ? given : boolean.parse(given)),
  },
  'auto',
);

const topicRules = Object.fromEntries(
  DEFAULTED_SETTINGS.map((name) => [`topics.${name}`, name === 'keepUnconsumed' ? keepUnconsumed : topicDefault(name)]),
) as {
  [K in DefaultedSetting as `topics.${K}`]: Rule<K extends 'keepUnconsumed' ? boolean | 'auto' : TopicSettings[K]>;
};

/** Converts a string to a number if the setting is numeric, and otherwise lower-cases it to match enum values. */
function normalize(given: unknown, like: unknown): unknown {
  if (typeof given !== 'string' || given.trim() === '') return given;
  if (typeof like === 'boolean' && /^(true|false)$/i.test(given)) return given.toLowerCase() === 'true';
  return typeof like === 'number' ? Number(given) : given.toLowerCase();
}

/** Accepted range of consumer session timeouts. */
const SESSION_MS = time(1_000, 1_800_000);
const orAuto = ({ allowed, parse }: Parser<number>): Parser<number | 'auto'> => ({
  allowed: `auto, or ${allowed}`,
  parse: (given) => (typeof given === 'string' && given.toLowerCase() === 'auto' ? 'auto' : parse(given)),
});
const HEARTBEAT_MS = time(100, 1_800_000);

/** All settings. The key `native.port` gives the variable CALLBOARD_NATIVE_PORT and the flag --native-port. */
export const rules = {
  data: setting('Directory in which the node stores its messages and metadata.', text, './data'),
  node: setting(
    "Node id. In a cluster, the default is the node's position in cluster.join. A data folder belongs to one node id.",
    integer(1, 65_535),
    1,
  ),
  shards: {
    description: 'Number of worker threads that serve partitions and connections. May change between restarts.',
    ...integer(1, 64),
    byDefault: ({ cores, memoryBytes }) => defaultShards(cores, memoryBytes / 2),
    defaultText: 'half of the cores and at most 16, but no more than can have 1GiB each',
  } satisfies Rule<number>,
  memory: {
    description: 'Upper limit on the resident memory of the process.',
    ...bytes(minimumMemory(1), 1024 * GIB),
    byDefault: (machine) => defaultMemory(machine.memoryBytes, 1),
    defaultText:
      '1GiB per shard, within half of the available memory (a quarter for one shard); more if the shards or the state in the data folder need it',
  } satisfies Rule<number>,
  host: setting(
    'Address of all listeners without a host setting of their own. 0.0.0.0 opens them to other machines.',
    text,
    '127.0.0.1',
  ),
  'native.host': setting('Address that the native protocol listens on.', text, '127.0.0.1'),
  'native.port': setting('Port of the native protocol; 0 picks a free one.', integer(0, 65_535), 7625),
  'native.advertised': setting(
    "Address at which the other nodes of a cluster tell native clients to reach this one. If empty, the node's name.",
    address,
    '',
  ),
  ...transportRules('native', 'the native protocol'),
  'kafka.enabled': setting('Serve Kafka clients.', boolean, true),
  'kafka.host': setting('Address that the Kafka protocol listens on.', text, '127.0.0.1'),
  'kafka.port': setting('Port for Kafka clients; 0 picks a free one.', integer(0, 65_535), 9092),
  'kafka.advertised': setting(
    'Address advertised to Kafka clients, as host or host:port. If empty, the address that the client connected to.',
    address,
    '',
  ),
  'kafka.outsidePort': setting(
    'Second Kafka port, for clients outside the container or network; 0 disables it.',
    integer(0, 65_535),
    0,
  ),
  'kafka.outsideAdvertised': setting('Address advertised to clients of kafka.outsidePort.', address, ''),
  'admin.host': setting('Address that the admin HTTP server listens on.', text, '127.0.0.1'),
  'admin.port': setting(
    'Port of the portal, the admin API, health checks and metrics; 0 picks a free one.',
    integer(0, 65_535),
    7680,
  ),
  ...adminRules,
  ...mqttRules,
  ...amqpRules,
  ...rocketmqRules,
  ...listenerRules,
  insecure: setting('Allow listening on non-loopback addresses without authentication.', boolean, false),
  ...authRules,
  ...oidcRules,
  ...clusterRules,
  ...schedulerRules,
  ...remoteRules,
  ...pluginRules,
  ...connectorRules,
  'topics.autoCreate': setting('Create a topic when it is first used.', boolean, true),
  'topics.partitions': setting('Default partition count of new topics.', integer(1, 10_000), TOPIC_PARTITIONS_DEFAULT),
  ...topicRules,
  'groups.initialRebalanceMs': setting(
    'How long an empty classic group waits for more members before its first rebalance. Each new member extends the wait.',
    time(0, 60_000),
    500,
  ),
  'groups.migration': setting(
    'Allowed online protocol changes of a group: upgrade (classic to KIP-848), downgrade, bidirectional or disabled.',
    oneOf('bidirectional', 'upgrade', 'downgrade', 'disabled'),
    'bidirectional',
  ),
  'groups.sessionMs': setting(
    'Session timeout for consumers that use the KIP-848 protocol.',
    SESSION_MS,
    GROUP_BOUNDS.sessionMs.default,
  ),
  'groups.sessionMsMin': setting(
    'Minimum session timeout that a group config may set.',
    SESSION_MS,
    GROUP_BOUNDS.sessionMs.least,
  ),
  'groups.sessionMsMax': setting(
    'Maximum session timeout that a group config may set.',
    SESSION_MS,
    GROUP_BOUNDS.sessionMs.most,
  ),
  'groups.heartbeatMs': setting(
    'Heartbeat interval for consumers that use the KIP-848 protocol.',
    HEARTBEAT_MS,
    GROUP_BOUNDS.heartbeatMs.default,
  ),
  'groups.heartbeatMsMin': setting(
    'Minimum heartbeat interval that a group config may set.',
    HEARTBEAT_MS,
    GROUP_BOUNDS.heartbeatMs.least,
  ),
  'groups.heartbeatMsMax': setting(
    'Maximum heartbeat interval that a group config may set.',
    HEARTBEAT_MS,
    GROUP_BOUNDS.heartbeatMs.most,
  ),
  'groups.offsetRetentionMs': setting(
    "How long committed offsets are kept once their group is empty or no longer subscribes to the topic. With auto, Kafka's groups keep them for a week, and other groups until they are deleted. With a time, those others also lose them, unless they have unread messages.",
    orAuto(time(1_000, Number.MAX_SAFE_INTEGER)),
    'auto',
  ),
  'undo.keepMs': setting(
    'How long a deletion, a purge, a reset or a shortened retention can be undone; 0 makes them final.',
    time(0, 30 * 86_400_000),
    UNDO_KEEP_MS,
  ),
  'transactions.timeoutMsMax': setting(
    'Maximum transaction timeout that a producer may request.',
    time(1_000, 86_400_000),
    900_000,
  ),
  'transactions.idRetentionMs': setting(
    'How long an unused transactional id is kept.',
    time(60_000, Number.MAX_SAFE_INTEGER),
    604_800_000,
  ),
  'limits.frameBytes': setting(
    'Maximum request size. A larger request closes its connection, except a Kafka Produce, which is processed in parts.',
    bytes(64 * KIB, 256 * MIB),
    FRAME_BYTES_MAX,
  ),
  'limits.connections': {
    description: 'Maximum open connections per port, divided evenly among the shards.',
    ...integer(1, CONNECTIONS_MAX),
    byDefault: () => defaultConnections(GIB),
    defaultText: '20000 per GiB of memory, and no fewer on a smaller node',
  } satisfies Rule<number>,
  'disk.freeBytesMin': setting(
    'Writes are rejected when free disk space falls below this size.',
    bytes(0, 1024 * GIB),
    256 * MIB,
  ),
  'disk.freeRatioMin': setting('Writes are rejected when free disk space falls below this fraction.', ratio, 0.01),
  'disk.packPartitionsMin': setting(
    'A shard on which this many partitions receive records flushes those with little data into shared packs. 0 turns packs off.',
    integer(0, 1_000_000),
    500,
  ),
  'log.level': setting(
    'Minimum log level: debug, info, warn or error.',
    oneOf('debug', 'info', 'warn', 'error'),
    'info',
  ),
  'log.format': {
    description: 'Log format. pretty is human-readable; json writes one object per line.',
    ...oneOf('pretty', 'json'),
    byDefault: (machine) => (machine.terminal ? 'pretty' : 'json'),
    defaultText: 'pretty on a terminal, else json',
  } satisfies Rule<'pretty' | 'json'>,
} as const;

export type SettingKey = keyof typeof rules;

/** The effective settings. Plain data, so it can be posted to a worker thread. */
export type Settings = SettingsOf<typeof rules>;

export const settingKeys = Object.keys(rules) as readonly SettingKey[];
const snake = (key: string): string => key.replace(/[A-Z]/g, '_$&').replaceAll('.', '_').toUpperCase();
export const environmentName = (key: string): string => `CALLBOARD_${snake(key)}`;
export const flagName = (key: string): string => `--${snake(key).toLowerCase().replaceAll('_', '-')}`;

function importanceOf(key: SettingKey): Importance {
  const isIn = (keys: readonly SettingKey[]): boolean => keys.includes(key);
  if (isIn(HIGH_IMPORTANCE)) return 'high';
  return isIn(MEDIUM_IMPORTANCE) ? 'medium' : 'low';
}

/** A setting as shown in help text and documentation. */
export interface SettingDescription extends SettingText {
  readonly key: SettingKey;
  /** When `callboard config set` takes effect; `restart` if it cannot change the setting. */
  readonly applies: Liveness;
}
export const settingDescriptions: readonly SettingDescription[] = settingKeys.map((key) => {
  const rule: Rule<unknown> = rules[key];
  const defaultText =
    rule.defaultText ??
    (key.endsWith('.host') ? 'as host' : undefined) ??
    showValue(key, rule.byDefault({ cores: 1, memoryBytes: GIB, terminal: false }));
  return {
    key,
    environment: environmentName(key),
    flag: flagName(key),
    description: rule.description,
    allowed: rule.allowed,
    defaultText,
    isSwitch: key === 'insecure',
    applies: livenessOf(key),
    importance: importanceOf(key),
  };
});

/** Formats a value with its unit, such as `7d` or `64MiB`. */
export function showValue(key: SettingKey, value: unknown): string {
  return key.endsWith('memory') && typeof value === 'number' ? showBytes(value) : showQuantity(key, value);
}

/** A setting's value as it may be shown: without a secret, also one inside a URL. */
export function publicValue(settings: Settings, key: SettingKey): unknown {
  const { secret }: Rule<unknown> = rules[key];
  const value = settings[key];
  if (secret && value !== '') return HIDDEN;
  if (key === 'plugins') return withoutOptions(settings.plugins);
  return typeof value === 'string' ? hideUrlSecrets(value) : value;
}

/** Default and allowed session timeouts and heartbeat intervals for KIP-848 consumers. */
export function groupBoundsOf(settings: Settings): GroupBounds {
  const bounds = (name: GroupTime): TimeBounds => ({
    least: settings[`groups.${name}Min`],
    most: settings[`groups.${name}Max`],
    default: settings[`groups.${name}`],
  });
  return { sessionMs: bounds('sessionMs'), heartbeatMs: bounds('heartbeatMs') };
}

/** Whether the second Kafka listener is enabled. */
export const hasOutsideListener = (settings: Settings): boolean =>
  settings['kafka.enabled'] && settings['kafka.outsidePort'] !== 0;

/** Collects the `topics.*` settings into the default configuration of new topics. */
export function topicDefaults(settings: Settings): TopicSettings {
  const entries = DEFAULTED_SETTINGS.map((name) => [name, settings[`topics.${name}`]]);
  return Object.fromEntries(entries.filter(([, value]) => value !== 'auto'));
}
