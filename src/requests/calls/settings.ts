/** The calls for node settings, topic defaults and client quotas. */

import { HIDDEN } from '../../base/printable.ts';
import { ownerOfQuota, type Quota, type QuotaChange } from '../../model/budgets/quota.ts';
import { LIVENESS, livenessOf, type SettingChange, type SettingValue } from '../../model/metadata/live-settings.ts';
import type { MoveThrottle } from '../../model/metadata/throttles.ts';
import type { AlteredDefaults, DefaultsChange } from '../../model/topics/topic-defaults.ts';
import { call, destructiveCall, internalCall, internalDestructiveCall, type NoFields } from '../call.ts';
import { loginOnly, onCluster } from '../needs.ts';
import { ifVersion } from '../shapes/common.ts';
import { anyString, list, nullable, oneOf, optional, struct, text } from '../shapes/shape.ts';

const SETTING_CHANGES_MAX = 256;

const value = struct<SettingValue>({
  key: anyString,
  json: anyString,
  text: anyString,
  from: oneOf('cluster', 'node'),
  applies: oneOf(...LIVENESS),
  version: optional(anyString),
});
export const settingChanges = list(
  struct<SettingChange>({ key: text(1, 200), value: nullable(text(0, 1_000)) }),
  SETTING_CHANGES_MAX,
);

export const settingsCalls = {
  settings: call({
    kind: 118,
    effect: 'read',
    needs: onCluster('describeConfigs'),
    request: {},
    reply: { settings: list(value, 10_000) },
  }),
  /** Changes live settings on all nodes. That can shorten the retention of topics. */
  alterSettings: destructiveCall({
    kind: 119,
    effect: 'destroy',
    needs: onCluster('alterConfigs'),
    audited: ({ changes }) => ({
      subject: ['setting', changes.map(({ key }) => key)],
      action: changes.every(({ value }) => value === null) ? 'reset setting' : 'change setting',
      // The refused value of another setting may be a secret.
      redacted: {
        changes: changes.map(({ key, value }) => ({ key, value: livenessOf(key) === 'restart' ? HIDDEN : value })),
      },
    }),
    request: { changes: settingChanges, ifVersion },
    reply: {},
  }),
  /** Every description of a topic's configuration includes the defaults. Kafka describes the throttles with them. */
  defaults: internalCall<NoFields, { altered: AlteredDefaults; throttles: readonly MoveThrottle[] }>({
    effect: 'read',
    needs: loginOnly,
  }),
  alterDefaults: internalDestructiveCall<{ change: DefaultsChange }>({
    effect: 'destroy',
    needs: onCluster('alterConfigs'),
    audited: ({ change }) => ({ subject: ['topicDefault', Object.keys({ ...change.settings, ...change.configText })] }),
  }),
  quotas: internalCall<NoFields, { quotas: readonly Quota[] }>({ effect: 'read', needs: onCluster('describeConfigs') }),
  alterQuota: internalCall<{ change: QuotaChange; validateOnly: boolean }>({
    effect: 'change',
    needs: onCluster('alterConfigs'),
    audited: ({ change }) => ({ subject: ownerOfQuota(change.client) }),
  }),
  /**
   * Sent before each response to charge the request's processing time to the client's quota. The reply says how long the
   * client must back off, which is 0 if it is within its quota.
   */
  throttle: internalCall<NoFields, { throttleMs: number }>({ effect: 'read', needs: loginOnly }),
};
