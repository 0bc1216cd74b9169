/** The `settings` section: the live settings that were changed for the cluster. */
import type { SettingChange } from '../../model/live-settings.ts';
import { type Rule, rules, type SettingKey } from '../../settings.ts';
import type { Entry } from './entry.ts';
import { type Change, type Cluster, type Section, sortedBy } from './plan.ts';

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
      if (!wanted.some(([name]) => name === key)) changes.push({ key, value: null, action: 'delete', details: [text] });
    if (changes.length === 0) return;
    const alter = (validateOnly: boolean) =>
      plan.session.call({
        call: 'alterSettings',
        changes: changes.map(({ key, value }) => ({ key, value })),
        validateOnly,
      });
    await alter(true).catch((error: Error) => {
      // The settings are checked together, and the message starts with the one at fault.
      const named = /^(?:unknown setting ")?([\w.]+)/.exec(error.message)?.[1];
      return (wanted.find(([key]) => key === named)?.[1] ?? entry).check(() => Promise.reject(error));
    });
    plan.steps.push({
      changes: changes.map(({ key, action, details }) => ({ action, kind: 'setting', name: key, details })),
      run: () => alter(false),
    });
  },
};
