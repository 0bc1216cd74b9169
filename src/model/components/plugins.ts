/** Plugin types and rules that the shards, the plugin host and the clients share. */

import { isRecord, tryParseJson } from '../../base/json.ts';
import { failed, ok, type Result } from '../faults.ts';
import { KIB } from '../limits.ts';
import type { MqttEvent } from '../mqtt/events.ts';
import { isInternal } from '../topics/topic.ts';
import { withStalledState } from './stalls.ts';

export const PLUGIN_STATES = [
  'starting',
  'running',
  'waiting',
  'stalled',
  'restarting',
  'disabled',
  'stopped',
] as const;
export const PLUGIN_ACTIONS = ['list', 'reload', 'disable', 'enable', 'add', 'remove'] as const;
export type PluginAction = (typeof PLUGIN_ACTIONS)[number];

/** With 100 patterns each, their JSON fits the table of hooks. */
export const PLUGINS_MAX = 32;
export const OPTIONS_CHARS_MAX = 64 * KIB;
/** The documents of the plugins that were added at run time. */
export const ADDED_PLUGINS = 'plugin-added';

/** Has the checkpoints of a plugin's forwarders, under `<topic>/<partition>`. */
export const routesNamespaceOf = (plugin: string) => `plugin-routes/${plugin}` as const;

/** In the `configText` of a state topic: the name of the topic whose keys decide which of its partitions holds a value. */
export const STORE_SOURCE = 'callboard.store-source';

/** Holds an interceptor's routing decision. A copy of the record must not have it, or it would be routed again. */
export const ROUTE_HEADER = 'callboard-route';

/** Stands for the source topic of a retry whose original cannot be read, so that a copy and a forgery look the same. */
export const UNVERIFIED_SOURCE = '?';
/** Why such a retry is refused. The client recognizes this text. */
export const ORIGINAL_DELETED =
  'the original of this retry has been deleted, and the interceptor does not pass the copy unchanged';

/** Marks a record in a plugin's retry topic that must not pass for one of the topic that its headers name. */
export const UNVERIFIED_ORIGIN = 'callboard.unverified-origin';

/** The fault does not quote the text, which may hold secrets. */
export function parseOptions(json: string): Result<object> {
  const refusal = failed('INVALID_PLUGIN', `options must be a JSON object of up to ${OPTIONS_CHARS_MAX} characters`);
  const options = tryParseJson(json);
  return isRecord(options) && json.length <= OPTIONS_CHARS_MAX ? ok(options) : refusal;
}

/** The options in the document of an added plugin. Part of the data format. */
export interface StoredOptions {
  /** Empty if they are encrypted. */
  readonly options: object;
  readonly sealedOptions?: { readonly keyId: string; readonly encrypted: string } | undefined;
}

/** The client that published a record. */
export interface RecordOrigin {
  /** `broker` for a message that the broker publishes itself, such as an MQTT event. */
  readonly protocol: 'native' | 'kafka' | 'mqtt' | 'amqp' | 'rocketmq' | 'broker';
  /** The logged-in user, or `ANONYMOUS`. */
  readonly user: string;
  /** Chosen by the client, and not verified. For AMQP, the connection's name. Empty if there is none. */
  readonly clientId: string;
  /** The client's IP address. Empty if it is not known. */
  readonly address: string;
}

export const BROKER_ORIGIN: RecordOrigin = { protocol: 'broker', user: 'ANONYMOUS', clientId: '', address: '' };

/** Also for the names of a plugin's children and metrics. */
export const PLUGIN_NAME = /^[A-Za-z][\w-]{0,63}$/;
export const PLUGIN_NAME_HELP = '1 to 64 letters, digits, _ or -, starting with a letter';

/** One plugin on one node. */
export interface PluginStatus {
  readonly name: string;
  readonly node: number;
  readonly file: string;
  /**
   * `stalled`: its process runs, but some of its work has failed or has not advanced for `plugin.stallMs`.
   * `waiting`: its process runs, but other nodes run its keyed actors, because they still have an older `version`.
   */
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
  /** It was added at run time, and not by the `plugins` setting. */
  readonly added: boolean;
  /** The app to which its keyed actors belong. */
  readonly app?: string;
  /** How many partitions its consumer reads on this node. */
  readonly partitions: number;
  /** Up to ten partitions that make no progress, each with the reason. */
  readonly stalled?: readonly string[];
  /** Since when the first of those has made no progress, in Unix ms. Absent if there are none. */
  readonly stalledSince?: number;
  /** A hash of the loaded file and the files that it imports, apart from installed packages. Absent until they have loaded. */
  readonly digest?: string;
  /** The `version` of its keyed actors in the loaded code. Absent if it has none. */
  readonly version?: number;
  /** For which nodes that version waits. Absent unless it does. */
  readonly waiting?: string;
}

/** Derives `stalled` and `waiting` from a host's report. */
export function withPluginState(sent: PluginStatus): PluginStatus {
  const status = withStalledState(sent);
  return status.state === 'running' && status.waiting !== undefined ? { ...status, state: 'waiting' } : status;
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

/** A plugin, with the topic patterns that it intercepts. */
export interface NamedInterceptor {
  readonly name: string;
  readonly patterns: readonly string[];
}

/** What the node's enabled plugins want to be called for. */
export interface PluginHooks {
  /** The topic patterns of each interceptor. */
  readonly intercepts: readonly (readonly string[])[];
  /** That option of each interceptor. */
  readonly guardMoves: readonly boolean[];
  /** The plugin of each interceptor. */
  readonly names: readonly string[];
  /** The interceptors that have `routesTo`. This includes disabled ones, which may have copies left to make. */
  readonly routers: readonly NamedInterceptor[];
  readonly events: boolean;
  /** The version of the added plugins that these hooks include. */
  readonly addedVersion: number;
}

export const NO_HOOKS: PluginHooks = {
  intercepts: [],
  guardMoves: [],
  names: [],
  routers: [],
  events: false,
  addedVersion: 0,
};

/** A pattern is a topic name, or a prefix followed by `*`. Internal topics never match. */
export const matchesTopic = (patterns: readonly string[], topic: string): boolean =>
  patterns.some((one) => (one.endsWith('*') ? topic.startsWith(one.slice(0, -1)) : one === topic)) &&
  !isInternal(topic);

/** Where earlier releases record the topic patterns of each plugin that consumes, by its group. */
export const PLUGIN_CONSUMERS = 'plugin-start/consumers';

/** The transactional id under which a plugin commits its work on one partition. */
export const taskIdOf = (group: string, topic: string, partition: number): string => `${group}/${topic}/${partition}`;

export const pluginOfGroup = (group: string): string => group.slice('plugin.'.length);

/** The plugin whose handler gets the records of this topic as if they came from another. */
export const pluginOfInput = (topic: string): string | undefined =>
  /^plugin\.([\w-]+)\.(?:repartition$|retry(?:$|\.))/.exec(topic)?.[1];

/** The key, in a shovel's state, of its position in a stream. A mirror promotes it with the position's `topic`. */
export const STREAM_POSITION = 'amqpStream';
