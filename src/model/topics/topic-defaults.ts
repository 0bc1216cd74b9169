/**
 * Dynamic topic defaults. Per-node values override cluster-wide values, which override the static configuration. A
 * topic takes the defaults at creation, and follows later changes for settings that it does not override.
 */
import { failed, type Result } from '../faults.ts';
import { nextVersion } from './mapping-starts.ts';
import {
  type ConfigTextChange,
  checkConflicts,
  checkTopicSettings,
  type OwnSettings,
  TOPIC_DEFAULTS,
  type Topic,
  type TopicSettings,
} from './topic.ts';

export const DEFAULTS_SCOPES = ['all', 'node'] as const;
export type DefaultsScope = (typeof DEFAULTS_SCOPES)[number];
/** The dynamic overrides of each scope. */
export type AlteredDefaults = { readonly [S in DefaultsScope]: Partial<TopicSettings> } & {
  /** As {@link Topic.configText}. Absent in earlier releases. */
  readonly configText?: { readonly [S in DefaultsScope]?: Topic['configText'] };
};

export interface DefaultsChange {
  readonly scope: DefaultsScope;
  /** Null removes an override; an absent field is unchanged. */
  readonly settings: { readonly [K in keyof TopicSettings]?: TopicSettings[K] | null };
  readonly configText?: ConfigTextChange;
  /** For a change of one setting. */
  readonly ifVersion?: string;
}

export const UNALTERED: AlteredDefaults = { all: {}, node: {}, configText: { all: {}, node: {} } };

const withOverrides = (set: TopicSettings, { all, node }: AlteredDefaults): TopicSettings => ({
  ...set,
  ...all,
  ...node,
});

/**
 * Returns the static defaults, with the compaction lags reset if they conflict with the dynamic ones. A restart with a
 * new configuration can cause such a conflict, which would make every topic creation fail.
 */
export function compatibleDefaults(altered: AlteredDefaults, set: TopicSettings): TopicSettings {
  if (checkConflicts(withOverrides(set, altered)) === null) return set;
  const { compactionLagMsMin, compactionLagMsMax } = TOPIC_DEFAULTS;
  return { ...set, compactionLagMsMin, compactionLagMsMax };
}

export function effectiveDefaults(set: TopicSettings, altered: AlteredDefaults): TopicSettings {
  const inForce = withOverrides(compatibleDefaults(altered, set), altered);
  // The engine is a static setting, and the memory engine does not support compaction.
  return checkConflicts(inForce) === null ? inForce : { ...inForce, cleanup: 'delete' };
}

export const namesOf = (settings: Partial<TopicSettings>): OwnSettings =>
  Object.keys(settings) as (keyof TopicSettings)[];

/** Returns only the named settings. */
export function picked(settings: Partial<TopicSettings>, names: OwnSettings): Partial<TopicSettings> {
  return Object.fromEntries(names.map((name) => [name, settings[name]])) as Partial<TopicSettings>;
}

/** Returns the settings whose value differs in `after`. */
export function differences(before: TopicSettings, after: TopicSettings): Partial<TopicSettings> {
  const names = namesOf({ ...before, ...after }).filter((name) => before[name] !== after[name]);
  return picked(after, names);
}

/** A change without a value removes the setting. Once it has been stored or sent, such a change is null. */
export const withChanges = <Settings extends Partial<TopicSettings>>(
  settings: Settings,
  changes: Partial<TopicSettings>,
): Settings =>
  Object.fromEntries(
    Object.entries({ ...settings, ...changes }).filter(([, value]) => value !== undefined && value !== null),
  ) as Settings;

interface Configured<Settings> {
  readonly settings: Settings;
  readonly own?: OwnSettings;
}

const inheritsDiscarding = ({ settings, own }: Configured<Partial<TopicSettings>>): boolean =>
  settings.keepUnconsumed === false && !own?.includes('keepUnconsumed');

/** Call for each topic that is about to be stored; see {@link fromStored}. */
export const withDiscardMark = (topic: Topic): Topic =>
  inheritsDiscarding(topic) ? { ...topic, discardsByDefault: true } : topic;

/** Leaves out a `keepUnconsumed: false` that was not set on the topic itself. */
export const withoutInheritedDiscarding = <Settings extends Partial<TopicSettings>>(
  topic: Configured<Settings>,
): Settings =>
  inheritsDiscarding(topic) ? withChanges(topic.settings, picked({}, ['keepUnconsumed'])) : topic.settings;

/**
 * A topic stored by an earlier release lacks the settings that were added since. Up to 0.6.0, it also got
 * `keepUnconsumed: false` although no user had chosen that.
 */
export const fromStored = (topic: Topic): Topic => ({
  ...topic,
  settings: { ...TOPIC_DEFAULTS, ...(topic.discardsByDefault ? topic.settings : withoutInheritedDiscarding(topic)) },
});

/** Applies changed defaults to a topic, unless they conflict with its own overrides. */
export function applyDefaults(topic: Topic, changed: Partial<TopicSettings>): Topic {
  const { own } = topic;
  const names = own === undefined ? [] : namesOf(changed).filter((name) => !own.includes(name));
  const settings = withChanges(topic.settings, picked(changed, names));
  if (names.length === 0 || checkConflicts(settings) !== null) return topic;
  return nextVersion(topic, withDiscardMark({ ...topic, settings }));
}

/** Validates a change and returns the scope's new overrides. `set` holds the static defaults. */
export function changedDefaults(
  altered: AlteredDefaults,
  { scope, settings }: DefaultsChange,
  set: TopicSettings,
): Result<Partial<TopicSettings>> {
  const merged = Object.entries({ ...altered[scope], ...settings }).filter(([, value]) => value !== null);
  const after = checkTopicSettings(Object.fromEntries(merged));
  if (!after.ok) return after;
  if (after.value.engine !== undefined)
    return failed('INVALID_SETTING', "engine cannot be changed dynamically; set it in the node's configuration");
  if (after.value.tiered !== undefined || after.value.archive !== undefined)
    return failed('INVALID_SETTING', 'tiered and archive have no dynamic default; set them on each topic');
  if (after.value.eraseWithinMs !== undefined)
    return failed('INVALID_SETTING', 'eraseWithinMs has no dynamic default; set it on each topic');
  const left = compatibleDefaults(altered, set);
  const before = withOverrides(left, altered);
  const changed = withOverrides(left, { ...altered, [scope]: after.value });
  // The node may have restarted with the memory engine after compaction became the default. That existing conflict must
  // not block other changes, so validate them as if for the local engine.
  const wrong = checkConflicts(checkConflicts(before) === null ? changed : { ...changed, engine: 'local' });
  return wrong === null ? after : { ok: false, fault: wrong };
}
