/** The broker configs and the logger that stand for live settings. A change applies to every node. */
import { failed, ok, type Result } from '../../../model/faults.ts';
import { OFFSET_RETENTION_MS } from '../../../model/groups/group-settings.ts';
import type { SettingChange, SettingValue } from '../../../model/metadata/live-settings.ts';
import { configTypes } from './config-values.ts';
import { type ConfigEntry, configSources, type DescribedConfig, shown } from './configs.ts';

interface SettingConfig {
  readonly key: string;
  readonly type?: number;
  /** The config counts this many milliseconds as one. */
  readonly unitMs?: number;
  /** What the setting's value `auto` means for Kafka's clients. */
  readonly autoMs?: number;
}

const { int, boolean, string } = configTypes;
const CONFIGS = new Map<string, SettingConfig>([
  ['num.partitions', { key: 'topics.partitions' }],
  ['auto.create.topics.enable', { key: 'topics.autoCreate', type: boolean }],
  ['offsets.retention.minutes', { key: 'groups.offsetRetentionMs', unitMs: 60_000, autoMs: OFFSET_RETENTION_MS }],
  ['group.initial.rebalance.delay.ms', { key: 'groups.initialRebalanceMs' }],
  ['group.consumer.migration.policy', { key: 'groups.migration', type: string }],
  ['group.consumer.session.timeout.ms', { key: 'groups.sessionMs' }],
  ['group.consumer.min.session.timeout.ms', { key: 'groups.sessionMsMin' }],
  ['group.consumer.max.session.timeout.ms', { key: 'groups.sessionMsMax' }],
  ['group.consumer.heartbeat.interval.ms', { key: 'groups.heartbeatMs' }],
  ['group.consumer.min.heartbeat.interval.ms', { key: 'groups.heartbeatMsMin' }],
  ['group.consumer.max.heartbeat.interval.ms', { key: 'groups.heartbeatMsMax' }],
  ['transaction.max.timeout.ms', { key: 'transactions.timeoutMsMax' }],
  ['transactional.id.expiration.ms', { key: 'transactions.idRetentionMs' }],
  ['max.connections', { key: 'limits.connections' }],
]);

export const settingConfigNames: readonly string[] = [...CONFIGS.keys()];

export function showSettings(settings: readonly SettingValue[]): DescribedConfig[] {
  return [...CONFIGS].flatMap(([name, { key, type = int, unitMs, autoMs }]) => {
    const setting = settings.find((one) => one.key === key);
    if (setting === undefined) return [];
    const value = JSON.parse(setting.json);
    const source = setting.from === 'cluster' ? configSources.altered : configSources.node;
    const text = String(unitMs === undefined ? value : Math.ceil((value === 'auto' ? autoMs : value) / unitMs));
    return [{ name, value: text, source, type, about: `The setting ${key}.` }];
  });
}

/** @param isClusterWide whether the request names all brokers. Otherwise it may only omit these configs. */
export function settingChangesOf(given: readonly ConfigEntry[], isClusterWide: boolean): Result<SettingChange[]> {
  const changes: SettingChange[] = [];
  for (const { name, value } of given) {
    const config = CONFIGS.get(name);
    if (config === undefined || (value === null && !isClusterWide)) continue;
    if (!isClusterWide)
      return failed('INVALID_REQUEST', `${name} is the same on all brokers; alter the default (--entity-default)`);
    const { key, type = int, unitMs = 1 } = config;
    const text = value?.trim() ?? null;
    if (text !== null && type === int && !/^\d{1,15}$/.test(text))
      return failed('INVALID_REQUEST', `${name} must be a whole number, got ${shown(text)}`);
    changes.push({ key, value: text !== null && type === int ? String(Number(text) * unitMs) : text });
  }
  return ok(changes);
}

const ROOT_LOGGER = 'root';
const LOG_LEVEL = 'log.level';

export const showLoggers = (settings: readonly SettingValue[]): DescribedConfig[] =>
  settings
    .filter(({ key }) => key === LOG_LEVEL)
    .map(({ text }) => ({
      name: ROOT_LOGGER,
      value: text.toUpperCase(),
      source: configSources.logger,
      type: string,
      about: `The setting ${LOG_LEVEL}.`,
    }));

export function loggerChangesOf(given: readonly ConfigEntry[]): Result<SettingChange[]> {
  const other = given.find(({ name }) => name !== ROOT_LOGGER);
  return other === undefined
    ? ok(given.map(({ value }) => ({ key: LOG_LEVEL, value })))
    : failed('INVALID_SETTING', `logger ${shown(other.name)} does not exist; the only logger is ${ROOT_LOGGER}`);
}
