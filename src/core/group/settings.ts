/** Validates changes to per-group settings. The group does not have to exist. */
import type { Allowance } from '../../model/access/access.ts';
import { type Fault, fault, ok, type Result } from '../../model/faults.ts';
import {
  changed,
  checkChange,
  GROUP_TIMES,
  type GroupSettings,
  type GroupSettingsChange,
  timesInForce,
} from '../../model/groups/group-settings.ts';
import { GROUP_SETTINGS_PER_COORDINATOR_MAX } from '../../model/limits.ts';
import type { Groups } from './groups.ts';
import type { GroupRecord } from './record.ts';

/** Returns the record for the change, or null if it changes nothing. */
export function alterSettings(
  groups: Groups,
  group: string,
  change: GroupSettingsChange,
  allowance?: Allowance,
): Result<GroupRecord | null> {
  const before = groups.settingsOf(group);
  const after = changed(before, change);
  const error =
    checkChange(change, groups.bounds) ??
    checkTogether(groups, after) ??
    checkCapacity(groups, group, after, allowance);
  if (error !== null) return { ok: false, fault: error };
  if (GROUP_TIMES.every((name) => before[name] === after[name])) return ok(null);
  return ok({ group, type: 'settings', settings: after });
}

/** The session timeout must exceed the heartbeat interval, or healthy members would expire. */
function checkTogether(groups: Groups, after: GroupSettings): Fault | null {
  const { sessionMs, heartbeatMs } = timesInForce(after, groups.bounds);
  if (sessionMs > heartbeatMs) return null;
  return fault(
    'INVALID_SETTING',
    `the session timeout (${sessionMs} ms) must be longer than the heartbeat interval (${heartbeatMs} ms)`,
  );
}

function checkCapacity(groups: Groups, group: string, after: GroupSettings, allowance?: Allowance): Fault | null {
  const isNew = Object.keys(after).length > 0 && Object.keys(groups.settingsOf(group)).length === 0;
  if (!isNew) return null;
  const budget = {
    name: 'groupSettings',
    size: GROUP_SETTINGS_PER_COORDINATOR_MAX,
    used: groups.withSettings.size,
  } as const;
  if (budget.used < budget.size)
    return (
      groups.checkGrowth(1, 'INVALID_REQUEST', `the settings of ${group}`) ??
      groups.settingsByUser.check(allowance, 1, budget)
    );
  return fault('INVALID_REQUEST', `cannot configure ${group}: too many groups have their own settings`);
}
