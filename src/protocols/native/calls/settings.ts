/** The calls that read and change node settings. */

import { LIVENESS, type SettingChange, type SettingValue } from '../../../model/live-settings.ts';
import { SETTING_CHANGES_MAX } from '../../../requests/settings.ts';
import { define } from '../call.ts';
import { anyString, flag, list, nullable, oneOf, optional, struct, text } from '../shape.ts';

const value = struct<SettingValue>({
  key: anyString,
  json: anyString,
  text: anyString,
  from: oneOf('cluster', 'node'),
  applies: oneOf(...LIVENESS),
});
const change = struct<SettingChange>({ key: text(1, 200), value: nullable(text(0, 1_000)) });

export const settingChanges = list(change, SETTING_CHANGES_MAX);

export const settingsCalls = {
  settings: define('settings', 118, {}, { settings: list(value, 10_000) }),
  alterSettings: define(
    'alterSettings',
    119,
    { changes: settingChanges, validateOnly: flag, undo: optional(text(1, 64)) },
    {},
  ),
};
