/**
 * Session timeout and heartbeat interval for KIP-848 groups: broker bounds, per-group overrides and effective values.
 * Classic-protocol members send their own timeouts and are not affected.
 */
import { type Fault, fault } from '../faults.ts';

/** The session timeout and the heartbeat interval. */
export const GROUP_TIMES = ['sessionMs', 'heartbeatMs'] as const;
export type GroupTime = (typeof GROUP_TIMES)[number];

export interface TimeBounds {
  readonly least: number;
  readonly most: number;
  readonly default: number;
}
/** The broker's limits and defaults. */
export type GroupBounds = { readonly [K in GroupTime]: TimeBounds };

/** A group's overrides. An absent field uses the broker default. */
export type GroupSettings = { readonly [K in GroupTime]?: number };
/** Null removes an override; an absent field is unchanged. */
export type GroupSettingsChange = { readonly [K in GroupTime]?: number | null };
/** The effective values for a group. */
export type GroupTimes = { readonly [K in GroupTime]: number };

export const GROUP_BOUNDS: GroupBounds = {
  sessionMs: { least: 45_000, most: 60_000, default: 45_000 },
  heartbeatMs: { least: 5_000, most: 15_000, default: 5_000 },
};

/** Clamps overrides to the current bounds, which may have changed since the overrides were set. */
export function timesInForce(settings: GroupSettings, bounds: GroupBounds): GroupTimes {
  return { sessionMs: inForce('sessionMs', settings, bounds), heartbeatMs: inForce('heartbeatMs', settings, bounds) };
}

function inForce(name: GroupTime, settings: GroupSettings, bounds: GroupBounds): number {
  const { least, most, default: byDefault } = bounds[name];
  const own = settings[name];
  return own === undefined ? byDefault : Math.min(most, Math.max(least, own));
}

/** Returns the group's overrides after applying `change`. */
export function changed(settings: GroupSettings, change: GroupSettingsChange): GroupSettings {
  const after: { -readonly [K in GroupTime]?: number } = {};
  for (const name of GROUP_TIMES) {
    const value = change[name] === undefined ? settings[name] : change[name];
    if (typeof value === 'number') after[name] = value;
  }
  return after;
}

/** @param shown the setting names to use in error messages. */
export function checkChange(
  change: GroupSettingsChange,
  bounds: GroupBounds,
  shown: Readonly<Record<GroupTime, string>> = { sessionMs: 'sessionMs', heartbeatMs: 'heartbeatMs' },
): Fault | null {
  for (const name of GROUP_TIMES) {
    const { least, most } = bounds[name];
    const value = change[name] ?? least;
    if (Number.isSafeInteger(value) && value >= least && value <= most) continue;
    return fault('INVALID_SETTING', `${shown[name]} must be a whole number from ${least} to ${most}; it is ${value}`);
  }
  return null;
}

/** The session timeouts that members of classic groups may request. */
export const CLASSIC_SESSION_MS = { min: 6_000, max: 1_800_000 } as const;

/** What `groups.offsetRetentionMs: auto` stands for, as in Kafka. */
export const OFFSET_RETENTION_MS = 7 * 86_400_000;
