/**
 * Maps topic configs to the broker configs that supply their defaults, resolves each value's source and synonyms, and
 * parses dynamic changes to those defaults.
 */
import { failed, ok, type Result } from '../../../model/faults.ts';
import type { MoveThrottle } from '../../../model/metadata/throttles.ts';
import { TOPIC_DEFAULTS, type Topic, type TopicSettings } from '../../../model/topics/topic.ts';
import {
  type AlteredDefaults,
  compatibleDefaults,
  type DefaultsChange,
  type DefaultsScope,
  effectiveDefaults,
} from '../../../model/topics/topic-defaults.ts';
import { ask, type HandlerSteps } from '../handler-steps.ts';
import type { Broker } from '../service.ts';
import { answersFor } from '../topology.ts';
import { configTypes, LONG_MAX } from './config-values.ts';
import {
  type Config,
  type ConfigEntry,
  configSources,
  configValue,
  type DescribedConfig,
  shown,
  topicConfigs,
} from './configs.ts';
import { settingConfigNames } from './setting-configs.ts';
import { throttleConfigNames } from './throttle-configs.ts';

const nodeConfigs: ReadonlyMap<string, Config> = new Map(
  [...topicConfigs.values()].flatMap((config) => (config.broker === undefined ? [] : [[config.broker, config]])),
);

/** The topic defaults that can be altered at runtime. */
export const nodeConfigNames: readonly string[] = [...nodeConfigs.keys()];

export interface Defaults {
  /** The node's static defaults, adjusted to be compatible with the dynamic overrides. */
  readonly set: TopicSettings;
  readonly altered: AlteredDefaults;
  readonly inForce: TopicSettings;
  readonly throttles: readonly MoveThrottle[];
}

/** Fetches the current topic defaults from the catalog. */
export function* askDefaults({ defaults: { settings: set } }: Broker): HandlerSteps<Result<Defaults>> {
  const reported = yield* ask<'defaults'>({ call: 'defaults' });
  if (!reported.ok) return reported;
  const { altered, throttles } = reported.value;
  return ok({ set: compatibleDefaults(altered, set), altered, inForce: effectiveDefaults(set, altered), throttles });
}

/**
 * Describes a topic's configs. A value counts as a topic override if it was set explicitly or differs from the current
 * default.
 */
export function showConfigs(
  topic: Pick<Topic, 'settings' | 'own' | 'configText'>,
  defaults: Defaults,
): DescribedConfig[] {
  const { own = [], configText = {} } = topic;
  const { set, altered } = defaults;
  // MirrorMaker deletes the configs that are at their default, which would end the protection of its target.
  const visible = [...topicConfigs].filter(([name, { setting }]) =>
    setting === 'protected' ? topic.settings.protected : !name.startsWith('internal.') || name in configText,
  );
  return visible.map(([name, config]) => {
    const value = configValue(topic, name);
    const ofNode = synonymsOf(config.broker ?? name, config, defaults);
    const isGiven = config.setting === null ? name in configText : own.includes(config.setting);
    const isDefault = !isGiven && value === config.show({ ...set, ...altered.all, ...altered.node });
    const shown = show(name, config, isDefault ? ofNode : [{ name, value, source: configSources.topic }, ...ofNode]);
    // MirrorMaker would otherwise pass these on to Kafka, which refuses the topic.
    return name.startsWith('callboard.') ? { ...shown, readOnly: true } : shown;
  });
}

/** Describes the broker configs that act as topic defaults. */
export function showDefaults(defaults: Defaults): DescribedConfig[] {
  return [...nodeConfigs].map(([name, config]) => show(name, config, synonymsOf(name, config, defaults)));
}

/** Describes the cluster-wide dynamic defaults. */
export function showAlteredForAll(defaults: Defaults): DescribedConfig[] {
  return [...nodeConfigs].flatMap(([name, config]) => {
    const synonyms = synonymsOf(name, config, defaults).filter(({ source }) => source === configSources.altered);
    return synonyms.length > 0 ? [show(name, config, synonyms)] : [];
  });
}

/** A broker config's value as reported to clients, for all brokers or for this one. */
export function defaultValue(name: string, scope: DefaultsScope, defaults: Defaults): string {
  const config = nodeConfigs.get(name);
  const synonyms = config === undefined ? [] : synonymsOf(name, config, defaults);
  return synonyms.find(({ source }) => scope === 'node' || source !== configSources.alteredHere)?.value ?? '';
}

type Synonym = NonNullable<DescribedConfig['synonyms']>[number];

function show(name: string, { type, about }: Config, synonyms: readonly Synonym[]): DescribedConfig {
  const { value, source } = synonyms[0] ?? { value: '', source: configSources.byDefault };
  return { name, value, source, synonyms, type, about };
}

/** Lists a config's values in order of precedence, ending with the built-in default. */
function synonymsOf(name: string, config: Config, { set, altered }: Defaults): Synonym[] {
  const written = (settings: TopicSettings): string => config.show(settings);
  const given = (scope: DefaultsScope): string =>
    altered.configText?.[scope]?.[config.setting ?? name] ?? written({ ...set, ...altered[scope] });
  const synonyms: Synonym[] = [];
  if (isIn(altered.node, config)) synonyms.push({ name, value: given('node'), source: configSources.alteredHere });
  if (isIn(altered.all, config)) synonyms.push({ name, value: given('all'), source: configSources.altered });
  const byDefault = written(TOPIC_DEFAULTS);
  if (written(set) !== byDefault) synonyms.push({ name, value: written(set), source: configSources.node });
  return [...synonyms, { name, value: byDefault, source: configSources.byDefault }];
}

const isIn = (settings: Partial<TopicSettings>, { setting }: Config): boolean =>
  setting !== null && settings[setting] !== undefined;

/** Parses a broker resource name: empty for the whole cluster, or the id of a node that this one answers for. */
export function scopeOf(resourceName: string, broker: Broker): Result<DefaultsScope> {
  if (resourceName === '') return ok('all');
  return resourceName === String(Number(resourceName)) && answersFor(broker, Number(resourceName))
    ? ok('node')
    : failed('INVALID_REQUEST', `broker resource name must be empty or ${broker.node}, got ${shown(resourceName)}`);
}

/**
 * Parses the topic defaults among a change of broker configs. As in Kafka, every error is INVALID_REQUEST.
 * @param isClusterWide whether the request names all brokers. Otherwise it may only delete, since a topic has one set of settings.
 */
export function defaultsChangeOf(
  given: readonly ConfigEntry[],
  scope: DefaultsScope,
  isClusterWide: boolean,
): Result<DefaultsChange> {
  let settings: DefaultsChange['settings'] = {};
  const configText: Record<string, string> = {};
  for (const { name, value } of given) {
    if (throttleConfigNames.includes(name) || settingConfigNames.includes(name)) continue;
    const config = nodeConfigs.get(name);
    if (config === undefined || config.setting === null)
      return failed(
        'INVALID_REQUEST',
        `${shown(name)} cannot be altered at runtime; dynamic configs: ${[...nodeConfigNames, ...settingConfigNames, ...throttleConfigNames].join(', ')}`,
      );
    if (value !== null && !isClusterWide)
      return failed('INVALID_REQUEST', `${name} is the same on all brokers; alter the default (--entity-default)`);
    const text = value === null ? null : config.normalize(value.trim());
    if (text === undefined)
      return failed('INVALID_REQUEST', `${name} must be ${config.allowed}, got ${shown(value ?? '')}`);
    const nearest = text === null ? null : approximation(config, text);
    if (nearest !== null)
      return failed('INVALID_REQUEST', `${name} cannot be ${text}; the nearest supported value is ${nearest}`);
    settings = { ...settings, ...(text === null ? { [config.setting]: null } : config.toSettings(text)) };
    if (text !== null && config.show({ ...TOPIC_DEFAULTS, ...config.toSettings(text) }) !== text)
      configText[config.setting] = text;
  }
  return ok({ scope, settings, configText });
}

/**
 * Returns the value that an integer would take effect as, or null if it is supported exactly. Unlike a topic's own
 * value, a broker default must be exact.
 */
function approximation(config: Config, text: string): string | null {
  if (config.type !== configTypes.int && config.type !== configTypes.long) return null;
  const settings = config.toSettings(text);
  const effective = config.show({ ...TOPIC_DEFAULTS, ...settings });
  const isUnlimited = text === LONG_MAX && effective === '-1';
  return effective === text || isUnlimited || Object.values(settings)[0] === Number(text) ? null : effective;
}
