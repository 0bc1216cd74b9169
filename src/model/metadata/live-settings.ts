/** The node settings that can be changed for the whole cluster while it runs. None is a path, a URL, a module or a secret. */
import type { Result } from '../faults.ts';
import { DEFAULTED_SETTINGS, type DefaultedSetting, type TopicSettings } from '../topics/topic.ts';
import type { AlteredDefaults, DefaultsChange } from '../topics/topic-defaults.ts';
import type { Documents, DocumentWrite } from './documents.ts';

/** One document for each changed setting, by its key. Topic defaults are in the catalog's `defaults` record instead. */
export const SETTINGS_DOCUMENTS = 'settings';

/** When a change takes effect. */
export const LIVENESS = ['at once', 'new connections', 'restart'] as const;
export type Liveness = (typeof LIVENESS)[number];

export const AT_ONCE = [
  'log.level',
  'limits.connections',
  'disk.freeBytesMin',
  'disk.freeRatioMin',
  'metrics.seriesMax',
  'cluster.autoRebalance',
  'topics.autoCreate',
  'topics.partitions',
  'groups.initialRebalanceMs',
  'groups.migration',
  'groups.sessionMs',
  'groups.sessionMsMin',
  'groups.sessionMsMax',
  'groups.heartbeatMs',
  'groups.heartbeatMsMin',
  'groups.heartbeatMsMax',
  'groups.offsetRetentionMs',
  'undo.keepMs',
  'transactions.timeoutMsMax',
  'transactions.idRetentionMs',
  'scheduler.delayMsMax',
  'scheduler.messagesMax',
  'scheduler.checkAfterMs',
  'scheduler.checkIntervalMs',
  'scheduler.checksMax',
  'mqtt.sessionsMax',
  'mqtt.subscriptionsMax',
  'mqtt.retainedMax',
  'mqtt.connectionsPerSecondMax',
  'mqtt.flappingConnectsMax',
  'mqtt.flappingWindowMs',
  'mqtt.flappingBanMs',
  'rocketmq.delayLevels',
] as const;

/** A connection keeps the limits that it was told when it opened. */
export const FOR_NEW_CONNECTIONS = [
  'mqtt.onDenied',
  'mqtt.inflightMax',
  'mqtt.receiveMax',
  'mqtt.topicAliasesMax',
  'mqtt.keepAliveMsMax',
  'mqtt.sessionExpiryMsMax',
  'mqtt.slowSubscriberMs',
  'amqp.channelsMax',
  'amqp.heartbeatMs',
  'amqp.ackTimeoutMs',
  'amqp.transactionBytesMax',
] as const;

/** The topic setting whose default the key is, if that default is live. */
export function topicDefaultOf(key: string): keyof TopicSettings | null {
  const name = key.slice('topics.'.length) as DefaultedSetting;
  return key.startsWith('topics.') && name !== 'engine' && DEFAULTED_SETTINGS.includes(name) ? name : null;
}

export function livenessOf(key: string): Liveness {
  if (topicDefaultOf(key) !== null || AT_ONCE.some((live) => live === key)) return 'at once';
  return FOR_NEW_CONNECTIONS.some((live) => live === key) ? 'new connections' : 'restart';
}

export interface SettingChange {
  readonly key: string;
  /** As in the settings file, such as `7d`. Null returns to each node's own value. */
  readonly value: string | null;
}

/** A setting's value on one node. Secrets are hidden. */
export interface SettingValue {
  readonly key: string;
  readonly json: string;
  /** With its unit, such as `64MiB`. */
  readonly text: string;
  /** `cluster` if it was changed while the cluster ran, and `node` if it is the value that the node started with. */
  readonly from: 'cluster' | 'node';
  readonly applies: Liveness;
  /** For `ifVersion`. Absent while a node runs release 0.6.0. */
  readonly version?: string;
}

export interface SettingsPlan {
  readonly writes: readonly DocumentWrite[];
  readonly defaults: DefaultsChange['settings'];
}

/** A shard's settings. The metadata cache keeps them current, between the messages of other actors. */
export interface NodeSettings {
  /** Applies the stored changes. Returns why some cannot apply on this node, once for each version. */
  follow(documents: Pick<Documents, 'version' | 'list'>): readonly string[];
  report(altered: AlteredDefaults): SettingValue[];
  plan(changes: readonly SettingChange[]): Result<SettingsPlan>;
  /** The present value of `scheduler.delayMsMax`. */
  delayMsMax(): number;
  /** The present value of `undo.keepMs`. */
  undoKeepMs(): number;
}
