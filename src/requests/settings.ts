/** The requests that read a node's settings and change the live ones on all nodes. */
import type { SettingChange, SettingValue } from '../model/live-settings.ts';

export const SETTING_CHANGES_MAX = 256;

export interface SettingsRequest {
  readonly call: 'settings';
}
export interface SettingsReply {
  readonly call: 'settings';
  readonly settings: readonly SettingValue[];
}

export interface AlterSettingsRequest {
  readonly call: 'alterSettings';
  readonly changes: readonly SettingChange[];
  /** Validate the changes without applying them. */
  readonly validateOnly: boolean;
  /** The id for the undo entry, if the changes shorten the retention of topics. */
  readonly undo?: string;
}
export interface AlterSettingsReply {
  readonly call: 'alterSettings';
}
