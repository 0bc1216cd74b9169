/**
 * Resolves and validates a node's settings. Precedence: flags, environment, file, defaults. An invalid or unknown
 * setting prevents startup and is reported with its location.
 */

import { readFileSync } from 'node:fs';
import { BlockList, isIP } from 'node:net';
import { availableParallelism, totalmem } from 'node:os';
import { resolve } from 'node:path';
import { didYouMean } from '../base/nearest.ts';
import { HIDDEN, hideUrlSecrets } from '../base/printable.ts';
import { decodeText } from '../base/text-file.ts';
import { FRAME_OVERHEAD_BYTES } from '../model/limits.ts';
import { checkConflicts as checkTopic } from '../model/topics/topic.ts';
import { showBytes } from '../model/units.ts';
import { amqpBodyLimitOf } from './amqp.ts';
import { checkAuth } from './auth.ts';
import { checkCluster, defaultNodeId, isClustered, usesEmbeddedEndpoint } from './cluster.ts';
import { checkListeners, defaultOptionalProtocols, enabledListeners } from './listeners.ts';
import {
  batchLimitOf,
  defaultConnections,
  defaultMemory,
  defaultShards,
  frameBudgetOf,
  memoryFor,
  minimumMemory,
  planMemory,
  ROOM_FACTOR,
  stateBytesOf,
} from './memory.ts';
import { checkOidc } from './oidc.ts';
import type { Refuse } from './parsers.ts';
import { checkRemote } from './remote.ts';
import {
  environmentName,
  flagName,
  type Machine,
  publicValue,
  type Rule,
  rules,
  type SettingKey,
  type Settings,
  settingKeys,
  showValue,
  topicDefaults,
} from './settings.ts';
import type { Given, Problem, SettingsFile } from './settings-file.ts';
import { readStateSizes } from './state-size.ts';

export type { Problem } from './settings-file.ts';

/** Lists every configuration problem, so that all can be fixed before the next start. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
  readonly problems: readonly Problem[];
  constructor(problems: readonly Problem[]) {
    super(problems.map(({ where, key, message }) => `${where}: ${key === '' ? '' : `${key}: `}${message}`).join('\n'));
    this.problems = problems;
  }
}

/** Environment variables that the CLI reads and that are not node settings. */
const COMMAND_NAMES = [
  'CALLBOARD_CONFIG',
  'CALLBOARD_SERVER',
  'CALLBOARD_PROFILE',
  'CALLBOARD_USER',
  'CALLBOARD_PASSWORD',
  'CALLBOARD_TOKEN',
  'CALLBOARD_CA',
  'CALLBOARD_SCHEMAS_PASSWORD',
  'CALLBOARD_SOURCE_PASSWORD',
  'CALLBOARD_BACKUP_KEY',
];
/** Variables that Kubernetes injects for services named callboard or callboard-*. They are ignored. */
const SERVICE_LINK = /^CALLBOARD(_\w+)?_(SERVICE_(HOST|PORT)(_\w+)?|PORT_\d+_(TCP|UDP|SCTP)(_\w+)?)$/;
/** Kubernetes also injects CALLBOARD_KAFKA_PORT, which collides with a setting. Its value is a URL, not a number. */
const SERVICE_ADDRESS = /^(tcp|udp|sctp):\/\//;

export interface Origin {
  readonly from: 'default' | 'file' | 'environment' | 'flag';
  /** `default`, a file position such as `callboard.yaml:3`, an environment variable or a flag. */
  readonly where: string;
}
export interface SettingInForce extends Origin {
  readonly key: SettingKey;
  readonly value: unknown;
  /** The value formatted with units, such as `64MiB`. */
  readonly text: string;
}
export interface Sources {
  readonly file?: Omit<SettingsFile, 'locate'>;
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Keyed by setting name, such as `native.port`. */
  readonly flags?: Readonly<Record<string, unknown>>;
  readonly machine: Machine;
  /** Returns the state that each shard had in a data folder, which the defaults must have room for. */
  readonly stateSizesOf?: (folder: string) => readonly number[];
  /** The node runs inside an application, so it opens optional listeners only if they are configured. */
  readonly embedded?: boolean;
}
export interface Resolved {
  readonly settings: Settings;
  readonly origins: Readonly<Record<SettingKey, Origin>>;
  /** The settings file, if there is one and no flag or variable overrides its `connectors`. */
  readonly connectorFile?: string;
}

/**
 * Merges the sources in order of precedence.
 * @throws ConfigError listing every problem.
 */
export function resolveSettings(sources: Sources): Resolved {
  const problems: Problem[] = [];
  const values = new Map<string, unknown>(settingKeys.map((key) => [key, rules[key].byDefault(sources.machine)]));
  const origins = new Map<string, Origin>(settingKeys.map((key) => [key, { from: 'default', where: 'default' }]));
  const take = (from: Origin['from'], given: readonly Given[]): void => {
    for (const one of given) {
      // Skip an empty YAML section, such as one whose entries are all commented out.
      if (one.value === null && settingKeys.some((key) => key.startsWith(`${one.key}.`))) continue;
      const checked = Object.hasOwn(rules, one.key)
        ? checkSetting(one.key as SettingKey, one.value)
        : unknownName(one.key, settingKeys);
      if (typeof checked === 'string') problems.push({ where: one.where, key: one.key, message: checked });
      else values.set(one.key, checked.value);
      origins.set(one.key, { from, where: one.where });
    }
  };
  if (sources.file) {
    problems.push(...sources.file.problems);
    take('file', sources.file.given);
  }
  take('environment', readEnvironment(sources.environment ?? {}, problems));
  take(
    'flag',
    Object.entries(sources.flags ?? {}).map(([key, value]) => ({ key, value, where: flagName(key) })),
  );
  const isDefault = (key: string): boolean => origins.get(key)?.from === 'default';
  for (const key of settingKeys.filter((one) => one.endsWith('.host') && isDefault(one))) {
    values.set(key, values.get('host'));
    origins.set(key, origins.get('host') as Origin);
  }
  sizeNode(values, isDefault, sources);
  if (isDefault('limits.connections'))
    values.set('limits.connections', defaultConnections(values.get('memory') as number));
  const batchFrame = (values.get('topics.batchBytesMax') as number) + FRAME_OVERHEAD_BYTES;
  if (isDefault('limits.frameBytes'))
    values.set('limits.frameBytes', Math.max(values.get('limits.frameBytes') as number, batchFrame));
  // An embedded node takes no settings from the environment, but the AWS SDK finds its credentials there.
  const environment = sources.embedded ? process.env : (sources.environment ?? {});
  const awsRegion = ['AWS_REGION', 'AWS_DEFAULT_REGION'].find((name) => environment[name]);
  if (isDefault('remote.region') && awsRegion !== undefined)
    take('environment', [{ key: 'remote.region', value: environment[awsRegion], where: awsRegion }]);
  const hasDefaultPort = values.get('native.port') === rules['native.port'].byDefault(sources.machine);
  defaultOptionalProtocols(values, isDefault, hasDefaultPort && sources.embedded !== true);
  const merged = Object.fromEntries(values) as Settings;
  if (isDefault('node') && isClustered(merged)) values.set('node', defaultNodeId(merged));
  const resolved = {
    settings: Object.fromEntries(values),
    origins: Object.fromEntries(origins),
  } as unknown as Resolved;
  if (problems.length === 0) checkConstraints(resolved, problems);
  if (problems.length > 0) throw new ConfigError(problems);
  return resolved;
}

/** If only one of `memory` and `shards` is set, the other's default follows it. */
function sizeNode(values: Map<string, unknown>, isDefault: (key: string) => boolean, sources: Sources): void {
  const { cores, memoryBytes } = sources.machine;
  const clustered = values.get('cluster.join') !== '';
  let [memory, shards] = [values.get('memory') as number, values.get('shards') as number];
  if (isDefault('memory')) memory = defaultMemory(memoryBytes, shards);
  else if (isDefault('shards')) shards = defaultShards(cores, memory);
  // Earlier releases had other defaults, under which a folder may have gathered more state than these have room for.
  const sizes = sources.stateSizesOf?.(values.get('data') as string) ?? [];
  const fits = (count: number): boolean =>
    memory >= minimumMemory(count) &&
    stateBytesOf(sizes, count) <= planMemory(memory, count, clustered).heap.accountBytes;
  if (sizes.length > 0 && !fits(shards)) {
    const needed = memoryFor(ROOM_FACTOR * stateBytesOf(sizes, shards), shards, clustered);
    if (isDefault('memory') && needed <= memoryBytes) memory = needed;
    else if (isDefault('shards') && fits(sizes.length)) shards = sizes.length;
  }
  values.set('memory', memory).set('shards', shards);
}

const withoutSecrets = (key: string, value: unknown): unknown => {
  if (key === 'options') return HIDDEN;
  return typeof value === 'string' ? hideUrlSecrets(value.replace(/("options"\s*:).*/s, `$1${HIDDEN}`)) : value;
};

/** Returns the parsed value or an error message. */
export function checkSetting(key: SettingKey, value: unknown): string | { readonly value: unknown } {
  const rule: Rule<unknown> = rules[key];
  const parsed = rule.parse(value);
  return parsed === undefined
    ? `must be ${rule.allowed}; it is ${rule.secret ? HIDDEN : JSON.stringify(value, withoutSecrets)}`
    : { value: parsed };
}

/** Validates constraints that involve several settings. */
function checkConstraints({ settings, origins }: Resolved, problems: Problem[]): void {
  const refuse = (key: SettingKey, message: string): void => {
    problems.push({ where: origins[key].where, key, message });
  };
  const hosts = new Set(enabledListeners(settings).map(({ protocol }) => `${protocol}.host` as const));
  for (const key of [...hosts, 'admin.host'] as const) {
    if (settings.insecure || settings['auth.enabled'] || isLoopback(settings[key])) continue;
    if (origins[key] === origins.host && problems.some((problem) => problem.key === 'host')) continue;
    refuse(
      origins[key] === origins.host ? 'host' : key,
      `${settings[key]} can be reached from other machines, and there is no authentication: anyone could read, write and delete all data. Listen on 127.0.0.1, use --auth-enabled, or accept the risk with --insecure`,
    );
  }
  checkPorts(settings, refuse);
  checkListeners(settings, refuse);
  checkAuth(settings, refuse);
  checkOidc(settings, refuse);
  checkRemote(settings, refuse);
  checkCluster(settings, settings.insecure || isLoopback(settings['cluster.host']), refuse);
  checkGroupTimes(settings, refuse);
  if ([settings['mqtt.topic'], `${settings['mqtt.topic']}.retained`].includes(settings['mqtt.eventsTopic']))
    refuse('mqtt.eventsTopic', 'must not be a topic that stores MQTT messages');
  const topic = checkTopic(topicDefaults(settings));
  if (topic !== null)
    refuse(topic.message.startsWith('engine') ? 'topics.engine' : 'topics.compactionLagMsMin', topic.message);
  checkSizes(settings, refuse);
}

/** The broken constraints among those that involve live settings. The catalog checks the topic defaults. */
export function conflictsOf(settings: Settings): { readonly key: SettingKey; readonly message: string }[] {
  const conflicts: { key: SettingKey; message: string }[] = [];
  for (const check of [checkGroupTimes, checkSizes])
    check(settings, (key, message) => conflicts.push({ key, message }));
  return conflicts;
}

function checkSizes(settings: Settings, refuse: Refuse<Settings>): void {
  const { shards } = settings;
  const memory = minimumMemory(shards);
  if (settings.memory < memory)
    refuse(
      'memory',
      `must be at least ${showBytes(memory)} for ${shards} shard${shards === 1 ? '' : 's'}; raise memory or use fewer shards`,
    );
  const frameMin = settings['topics.batchBytesMax'] + FRAME_OVERHEAD_BYTES;
  if (settings['limits.frameBytes'] < frameMin)
    refuse('limits.frameBytes', `must be at least ${frameMin}, so that one batch of topics.batchBytesMax fits`);
  const { arenaBytes } = planMemory(Math.max(settings.memory, memory), shards);
  if (settings['topics.batchBytesMax'] > batchLimitOf(arenaBytes))
    refuse(
      'topics.batchBytesMax',
      `must be at most ${showBytes(batchLimitOf(arenaBytes))} with ${showBytes(settings.memory)} of memory; raise memory or use fewer shards`,
    );
  const bodyMax = amqpBodyLimitOf(batchLimitOf(arenaBytes));
  if (settings['amqp.messageBytesMax'] > bodyMax)
    refuse(
      'amqp.messageBytesMax',
      `must be at most ${showBytes(bodyMax)} with ${showBytes(settings.memory)} of memory; raise memory or use fewer shards`,
    );
  const frameMax = frameBudgetOf(arenaBytes);
  if (settings['limits.frameBytes'] > frameMax)
    refuse(
      'limits.frameBytes',
      `must be at most ${showBytes(frameMax)} with ${showBytes(settings.memory)} of memory for ${shards} shard${shards === 1 ? '' : 's'}: a larger frame could never be buffered; raise memory or use fewer shards`,
    );
}
/**
 * The default session timeout and heartbeat interval must be within their bounds, and the interval must be the shorter.
 */
function checkGroupTimes(settings: Settings, refuse: Refuse<Settings>): void {
  for (const key of ['groups.sessionMs', 'groups.heartbeatMs'] as const) {
    const [least, most] = [settings[`${key}Min`], settings[`${key}Max`]];
    if (settings[key] < least) refuse(key, `must be at least ${key}Min, which is ${least}; it is ${settings[key]}`);
    if (settings[key] > most) refuse(key, `must be at most ${key}Max, which is ${most}; it is ${settings[key]}`);
  }
  if (settings['groups.heartbeatMs'] >= settings['groups.sessionMs'])
    refuse('groups.heartbeatMs', `must be less than groups.sessionMs, which is ${settings['groups.sessionMs']}`);
}

function checkPorts(settings: Settings, refuse: Refuse<Settings>): void {
  const keys = [...enabledListeners(settings).map(({ port }) => port), 'admin.port', 'amqp.managementPort'] as const;
  keys.forEach((key, index) => {
    const other = keys
      .slice(0, index)
      .filter((earlier) => earlier.endsWith('.quicPort') === key.endsWith('.quicPort'))
      .find((earlier) => settings[earlier] !== 0 && settings[earlier] === settings[key]);
    if (other !== undefined) refuse(key, `must differ from ${other}, which is ${settings[other]} as well`);
  });
  if (!usesEmbeddedEndpoint(settings)) return;
  const [first, last] = [settings['cluster.port'], settings['cluster.port'] + settings.shards - 1];
  const isShardPort = (port: unknown): boolean => Number(port) >= first && Number(port) <= last;
  for (const key of keys.filter((one) => !one.endsWith('.quicPort') && isShardPort(settings[one])))
    refuse(
      key,
      `must not be among the ports ${first} to ${last}, which the shards use from cluster.port on; it is ${settings[key]}`,
    );
}

const loopback = new BlockList();
loopback.addSubnet('127.0.0.0', 8, 'ipv4');
loopback.addAddress('::1', 'ipv6');

/** Host names are not resolved, so `localhost` is the only name that counts as loopback. */
export function isLoopback(host: string): boolean {
  const family = isIP(host);
  return family === 0 ? host === 'localhost' : loopback.check(host, family === 4 ? 'ipv4' : 'ipv6');
}

/** Returns the host properties that determine default settings. */
export function thisMachine(): Machine {
  // Without a cgroup limit, this returns 0 or a value larger than physical memory.
  const limit = process.constrainedMemory();
  const memoryBytes = limit > 0 && limit < totalmem() ? limit : totalmem();
  return { cores: availableParallelism(), memoryBytes, terminal: process.stderr.isTTY === true };
}

/** Lists each setting's effective value and origin, for `callboard config`. */
export function effectiveSettings({ settings, origins }: Resolved): SettingInForce[] {
  return settingKeys.map((key) => {
    const value = publicValue(settings, key);
    return { key, value, text: showValue(key, value), ...origins[key] };
  });
}

/** Loads this process's settings. The file is `--config`, else CALLBOARD_CONFIG, else callboard.yaml if it exists. */
export async function loadSettings(
  flags: Readonly<Record<string, unknown>>,
  environment: Readonly<Record<string, string | undefined>>,
  config?: string,
): Promise<Resolved> {
  const named = config ?? (environment.CALLBOARD_CONFIG || undefined);
  const name = named ?? 'callboard.yaml';
  const sources = { environment, flags, machine: thisMachine(), stateSizesOf: readStateSizes };
  const text = readIfPresent(name, named !== undefined);
  if (text === undefined) return resolveSettings(sources);
  // Imported lazily: the YAML parser is slow to load, and most nodes have no settings file.
  const { readSettingsFile } = await import('./settings-file.ts');
  const resolved = resolveSettings({ ...sources, file: readSettingsFile(name, text) });
  return ['file', 'default'].includes(resolved.origins.connectors.from)
    ? { ...resolved, connectorFile: name }
    : resolved;
}

/** Returns undefined if the default file does not exist. A missing file that the user named is an error. */
function readIfPresent(name: string, named: boolean): string | undefined {
  try {
    return decodeText(readFileSync(resolve(name)));
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' && !named) return undefined;
    throw new ConfigError([{ where: name, key: '', message: `the settings file cannot be read (${code ?? message})` }]);
  }
}

/** Reads CALLBOARD_* variables. An empty value counts as unset, because Compose files often pass empty ones. */
function readEnvironment(environment: Readonly<Record<string, string | undefined>>, problems: Problem[]): Given[] {
  const keys = new Map<string, string>(settingKeys.map((key) => [environmentName(key), key]));
  const given: Given[] = [];
  for (const [name, value] of Object.entries(environment)) {
    if (!name.startsWith('CALLBOARD_') || value === undefined || value === '') continue;
    if (SERVICE_LINK.test(name) || (name.endsWith('_PORT') && SERVICE_ADDRESS.test(value))) continue;
    const key = keys.get(name);
    if (key !== undefined) given.push({ key, value, where: name });
    else if (!COMMAND_NAMES.includes(name))
      problems.push({ where: name, key: '', message: unknownName(name, [...keys.keys(), ...COMMAND_NAMES]) });
  }
  return given;
}

function unknownName(name: string, known: readonly string[]): string {
  const suggestion = didYouMean(name, known);
  // The full list fills a screen, so print it only if there is no close match to suggest.
  return `unknown setting${suggestion === '' ? `. Known settings: ${known.join(', ')}` : `${suggestion} "callboard start --help-all" lists all settings`}`;
}
