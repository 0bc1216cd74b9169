/** Plugin types and rules that the shards, the plugin host and the clients share. */
import type { MqttEvent } from './mqtt/events.ts';
import { isInternal } from './topic.ts';

export const PLUGIN_STATES = ['starting', 'running', 'restarting', 'disabled', 'stopped'] as const;
export const PLUGIN_ACTIONS = ['list', 'reload', 'disable', 'enable'] as const;
export type PluginAction = (typeof PLUGIN_ACTIONS)[number];

/** One plugin on one node. */
export interface PluginStatus {
  readonly name: string;
  readonly node: number;
  readonly file: string;
  readonly state: (typeof PLUGIN_STATES)[number];
  readonly restarts: number;
  /** Why the plugin last failed; empty if it never did. */
  readonly lastError: string;
  /** Topic patterns. */
  readonly intercepts: readonly string[];
  readonly consumes: readonly string[];
  readonly onFailure: 'open' | 'closed';
  /** Resident memory of its process. */
  readonly memoryBytes: number;
}

export type BrokerEvent =
  | MqttEvent
  | { readonly type: 'topicCreated' | 'topicDeleted'; readonly topic: string }
  /** `leader` is null if no replica can lead. */
  | {
      readonly type: 'leaderChanged';
      readonly topic: string;
      readonly partition: number;
      readonly leader: number | null;
    }
  /** A listener accepted a connection from `address`, which has not authenticated yet. */
  | { readonly type: 'clientConnected'; readonly protocol: string; readonly address: string };

/** What the node's enabled plugins want to be called for. */
export interface PluginHooks {
  readonly intercepts: readonly string[];
  readonly events: boolean;
}

export const NO_HOOKS: PluginHooks = { intercepts: [], events: false };

/** A pattern is a topic name, or a prefix followed by `*`. Internal topics never match. */
export const matchesTopic = (patterns: readonly string[], topic: string): boolean =>
  patterns.some((one) => (one.endsWith('*') ? topic.startsWith(one.slice(0, -1)) : one === topic)) &&
  !isInternal(topic);
