/** A node's settings with the cluster's changes on top, and the objects derived from them. */

import { didYouMean } from '../base/nearest.ts';
import { quoteShort } from '../base/text.ts';
import { failed, ok, type Result } from '../model/faults.ts';
import type { Documents } from '../model/metadata/documents.ts';
import {
  type AT_ONCE,
  type FOR_NEW_CONNECTIONS,
  livenessOf,
  type NodeSettings,
  SETTINGS_DOCUMENTS,
  type SettingChange,
  type SettingsPlan,
  type SettingValue,
  topicDefaultOf,
} from '../model/metadata/live-settings.ts';
import { UNDO_KEEP_MS } from '../model/operations/undo.ts';
import { type AlteredDefaults, effectiveDefaults } from '../model/topics/topic-defaults.ts';
import { checkSetting, conflictsOf } from './config.ts';
import {
  flagName,
  publicValue,
  rules,
  type SettingKey,
  type Settings,
  settingKeys,
  showValue,
  topicDefaults,
} from './settings.ts';

type Changed = Partial<Pick<Settings, (typeof AT_ONCE | typeof FOR_NEW_CONNECTIONS)[number]>>;

const isSetting = (key: string): key is SettingKey => Object.hasOwn(rules, key);

/** Release 0.6.0 could store `auto` for `undo.keepMs`, which stands for the default. */
const parseStored = (key: SettingKey, value: unknown): unknown =>
  key === 'undo.keepMs' && value === 'auto' ? UNDO_KEEP_MS : rules[key].parse(value);

export class LiveSettings implements NodeSettings {
  /** Replaced at each change. */
  current: Settings;
  readonly #own: Settings;
  #stored: Changed = {};
  #applied: Changed = {};
  #version = 0;
  readonly #listeners: (() => void)[] = [];

  /** @param own the settings that the node started with. */
  constructor(own: Settings) {
    this.#own = own;
    this.current = own;
  }

  /** Calls `listener` now and after each change. */
  watch(listener: (settings: Settings) => void): void {
    this.#listeners.push(() => listener(this.current));
    listener(this.current);
  }

  /** Returns an object whose fields are overwritten at each change, so its users must read them at each use. */
  view<T extends object>(derive: (settings: Settings) => T): T {
    const view = derive(this.current);
    this.#listeners.push(() => Object.assign(view, derive(this.current)));
    return view;
  }

  /** Returns a function that gives the latest object. An object that it has given never changes. */
  latest<T>(derive: (settings: Settings) => T): () => T {
    let latest: T;
    this.watch((settings) => {
      latest = derive(settings);
    });
    return () => latest;
  }

  delayMsMax(): number {
    return this.current['scheduler.delayMsMax'];
  }

  undoKeepMs(): number {
    return this.current['undo.keepMs'];
  }

  follow(documents: Pick<Documents, 'version' | 'list'>): readonly string[] {
    const version = documents.version(SETTINGS_DOCUMENTS);
    if (version === this.#version) return [];
    this.#version = version;
    const problems: string[] = [];
    const stored: Record<string, unknown> = {};
    for (const { key, json } of documents.list(SETTINGS_DOCUMENTS)) {
      const value = isSetting(key) && livenessOf(key) !== 'restart' ? parseStored(key, JSON.parse(json)) : undefined;
      if (value === undefined) problems.push(`${key}: this release cannot change it to ${json}`);
      else stored[key] = value;
    }
    this.#stored = stored;
    // A change is validated on one node. Another may have started with other bounds.
    const conflicts = conflictsOf({ ...this.#own, ...stored });
    const sections = conflicts.map(({ key }) => `${key.split('.')[0]}.`);
    this.#applied = Object.fromEntries(
      Object.entries(stored).filter(([key]) => !sections.some((section) => key.startsWith(section))),
    );
    this.current = { ...this.#own, ...this.#applied };
    for (const listener of this.#listeners) listener();
    return [...problems, ...conflicts.map(({ key, message }) => `${key}: ${message}`)];
  }

  report(altered: AlteredDefaults): SettingValue[] {
    const defaults = effectiveDefaults(topicDefaults(this.#own), altered);
    const overridden = { ...altered.all, ...altered.node };
    return settingKeys.map((key) => {
      const name = topicDefaultOf(key);
      const value = name === null ? publicValue(this.current, key) : (defaults[name] ?? 'auto');
      const isChanged = name === null ? key in this.#applied : name in overridden;
      const from = isChanged ? 'cluster' : 'node';
      return { key, json: JSON.stringify(value), text: showValue(key, value), from, applies: livenessOf(key) };
    });
  }

  plan(changes: readonly SettingChange[]): Result<SettingsPlan> {
    const parsed = new Map<SettingKey, unknown>();
    for (const { key, value } of changes) {
      if (!isSetting(key))
        return failed('INVALID_SETTING', `unknown setting ${quoteShort(key)}${didYouMean(key, settingKeys)}`);
      if (livenessOf(key) === 'restart')
        return failed(
          'INVALID_SETTING',
          `${key} is not a live setting; restart each node with ${flagName(key)}, or with it in the settings file`,
        );
      if (parsed.has(key)) return failed('INVALID_SETTING', `${key} is given twice`);
      const checked = value === null ? { value } : checkSetting(key, value);
      if (typeof checked === 'string') return failed('INVALID_SETTING', `${key} ${checked}`);
      const isUnset = key === 'topics.keepUnconsumed' && checked.value === 'auto';
      if (isUnset && this.#own[key] !== 'auto')
        return failed('INVALID_SETTING', `${key} cannot become auto while the node is started with ${this.#own[key]}`);
      parsed.set(key, isUnset ? null : checked.value);
    }
    const values = [...parsed].map(([key, value]) => [key, value ?? this.#own[key]]);
    const before = conflictsOf({ ...this.#own, ...this.#stored }).map(({ message }) => message);
    const conflict = conflictsOf({ ...this.#own, ...this.#stored, ...Object.fromEntries(values) }).find(
      ({ message }) => !before.includes(message),
    );
    if (conflict !== undefined) return failed('INVALID_SETTING', `${conflict.key} ${conflict.message}`);
    const entries = [...parsed].map(([key, value]) => ({ key, value, name: topicDefaultOf(key) }));
    return ok({
      writes: entries.flatMap(({ key, value, name }) =>
        name === null ? [{ key, json: value === null ? null : JSON.stringify(value) }] : [],
      ),
      defaults: Object.fromEntries(entries.flatMap(({ name, value }) => (name === null ? [] : [[name, value]]))),
    });
  }
}
