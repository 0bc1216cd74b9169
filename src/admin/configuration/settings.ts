/** The `settings` section: the live settings that were changed for the cluster. */

import { type SettingChange, topicDefaultOf } from '../../model/metadata/live-settings.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { topicLosses } from '../../model/topics/topic-losses.ts';
import { type Rule, rules, type SettingKey } from '../../settings/settings.ts';
import type { Entry } from './entry.ts';
import { impactOf, lossOf } from './losses.ts';
import { type Change, type Cluster, type Loss, type Section, sortedBy } from './plan.ts';

async function changed({ session }: Cluster) {
  const { settings } = await session.call({ call: 'settings' });
  return sortedBy(
    settings.filter(({ from }) => from === 'cluster'),
    ({ key }) => key,
  );
}

/** Keys may be nested or dotted, as in a node's settings file. */
const flatten = (entry: Entry, prefix = ''): [string, Entry][] =>
  entry.entries().flatMap(([key, value]): [string, Entry][] => {
    const isMap = value.given && typeof value.value === 'object' && !Array.isArray(value.value);
    return isMap ? flatten(value, `${prefix}${key}.`) : [[prefix + key, value]];
  });

const NAMES_SHOWN = 10;

/** A topic follows the default of each setting that it does not have itself. */
function lossOfDefault({ api }: Cluster, { key, value }: SettingChange, topics: readonly Topic[]): Loss {
  const setting = topicDefaultOf(key);
  if (setting === null) return {};
  const after = value === null ? api.broker.settings[key as SettingKey] : rules[key as SettingKey].parse(value);
  const lossesOf = ({ settings }: Topic): string[] => topicLosses(settings, { ...settings, [setting]: after });
  const affected = topics.filter((topic) => topic.own?.includes(setting) === false && lossesOf(topic).length > 0);
  const names = affected.slice(0, NAMES_SHOWN).map(({ name }) => name);
  if (affected.length > NAMES_SHOWN) names.push(`${affected.length - NAMES_SHOWN} more topics`);
  const losses = [...new Set(affected.flatMap(lossesOf))].map((loss) => `${loss} in ${names.join(', ')}`);
  return lossOf(losses, null, value === null ? [] : losses);
}

export const settings: Section = {
  async read(cluster) {
    const all = await changed(cluster);
    return Object.fromEntries(all.map(({ key, json, text }) => [key, json === text ? JSON.parse(json) : text]));
  },

  async plan(entry, plan) {
    const current = new Map((await changed(plan)).map((setting) => [setting.key, setting]));
    const wanted = flatten(entry);
    const changes: (SettingChange & Pick<Change, 'action' | 'details'>)[] = [];
    for (const [key, given] of wanted) {
      const value = given.scalar();
      const before = current.get(key);
      const rule: Rule<unknown> | undefined = before && rules[key as SettingKey];
      if (before === undefined) changes.push({ key, value, action: 'create', details: [value] });
      else if (JSON.stringify(rule?.parse(value)) !== before.json)
        changes.push({ key, value, action: 'change', details: [`${before.text} -> ${value}`] });
    }
    for (const { key, text } of plan.prunes ? current.values() : [])
      if (key !== 'topics.protected' && !wanted.some(([name]) => name === key))
        changes.push({ key, value: null, action: 'delete', details: [text] });
    if (changes.length === 0) return;
    const requested = changes.map(({ key, value }) => ({ key, value }));
    const alter = (validateOnly: boolean) =>
      plan.session.call({ call: 'alterSettings', changes: requested, validateOnly });
    await alter(true).catch((error: Error) => {
      // The settings are checked together, and the message starts with the one at fault.
      const named = /^(?:unknown setting ")?([\w.]+)/.exec(error.message)?.[1];
      return (wanted.find(([key]) => key === named)?.[1] ?? entry).check(() => Promise.reject(error));
    });
    const { topics } = await plan.api.broker.call({ call: 'topics' });
    const planned = changes.map(
      ({ key, value, action, details }): Change => ({
        action,
        kind: 'setting',
        name: key,
        details,
        ...lossOfDefault(plan, { key, value }, topics),
      }),
    );
    // The settings take effect together, so the last one that destroys messages has the impact of all.
    const last = planned.findLast(({ destroys }) => destroys !== undefined);
    const impact = last && (await impactOf(plan, { call: 'alterSettings', changes: requested }));
    plan.steps.push({
      changes: planned.map((one) => (impact && one === last ? { ...one, impact } : one)),
      run: () => alter(false),
    });
  },
};
