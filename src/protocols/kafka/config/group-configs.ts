/**
 * Maps Kafka's consumer group configs to group settings, which default to the node's. Share group configs are in
 * share-configs.ts. Those of streams groups are rejected, because that group type is not implemented.
 */
import { failed, ok, type Result } from '../../../model/faults.ts';
import {
  checkChange,
  GROUP_BOUNDS,
  GROUP_TIMES,
  type GroupBounds,
  type GroupSettingsChange,
  type GroupTime,
} from '../../../model/groups/group-settings.ts';
import type { ReplyOf } from '../../../requests/request.ts';
import { configTypes } from './config-values.ts';
import { type ConfigEntry, configSources, type DescribedConfig } from './configs.ts';
import { shareConfigNames } from './share-configs.ts';

/** Group config names. The matching broker configs add the prefix `group.`. */
const names = {
  sessionMs: 'consumer.session.timeout.ms',
  heartbeatMs: 'consumer.heartbeat.interval.ms',
} as const satisfies Record<GroupTime, string>;
const about: Readonly<Record<GroupTime, string>> = {
  sessionMs: 'Session timeout for consumers that use the KIP-848 protocol.',
  heartbeatMs: 'Heartbeat interval for consumers that use the KIP-848 protocol.',
};
const times = new Map<string, GroupTime>(GROUP_TIMES.map((time) => [names[time], time]));

export const groupConfigNames: readonly string[] = [...times.keys(), ...shareConfigNames];

export function showGroupConfigs(
  { inForce, own }: Pick<ReplyOf<'groupSettings'>, 'inForce' | 'own'>,
  bounds: GroupBounds,
): DescribedConfig[] {
  return [...times].map(([name, time]) => {
    const ofNode = synonymsOf(time, bounds);
    const value = `${inForce[time]}`;
    const synonyms = own.includes(time) ? [{ name, value, source: configSources.group }, ...ofNode] : ofNode;
    const source = synonyms[0]?.source ?? configSources.byDefault;
    return { name, value, source, synonyms, type: configTypes.int, about: about[time] };
  });
}

/** The broker-level values of a group config: the configured one, if it differs, then the built-in default. */
function synonymsOf(time: GroupTime, bounds: GroupBounds): NonNullable<DescribedConfig['synonyms']>[number][] {
  const name = `group.${names[time]}`;
  const [set, byDefault] = [bounds[time].default, GROUP_BOUNDS[time].default];
  const builtIn = { name, value: `${byDefault}`, source: configSources.byDefault };
  return set === byDefault ? [builtIn] : [{ name, value: `${set}`, source: configSources.node }, builtIn];
}

export function groupChangeOf(given: readonly ConfigEntry[], bounds: GroupBounds): Result<GroupSettingsChange> {
  let change: GroupSettingsChange = {};
  for (const { name, value } of given) {
    if (shareConfigNames.includes(name)) continue;
    const time = times.get(name);
    if (time === undefined)
      return failed('INVALID_SETTING', `unknown group config ${name}; supported: ${groupConfigNames.join(', ')}`);
    const text = value?.trim() ?? null;
    if (text !== null && !/^\d{1,10}$/.test(text)) return failed('INVALID_SETTING', `${name} must be a whole number`);
    change = { ...change, [time]: text === null ? null : Number(text) };
  }
  const error = checkChange(change, bounds, names);
  return error === null ? ok(change) : { ok: false, fault: error };
}
