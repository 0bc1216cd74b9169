/** The calls that list and manage plugins on all nodes, and that precede requests to their keyed actors. */
import { actorTopicsOf } from '../../model/components/keyed-actors.ts';
import {
  OPTIONS_CHARS_MAX,
  PLUGIN_ACTIONS,
  PLUGIN_STATES,
  type PluginStatus,
  withPluginState,
} from '../../model/components/plugins.ts';
import { KIB } from '../../model/limits.ts';
import { byAction, destructiveCall } from '../call.ts';
import { need, onCluster } from '../needs.ts';
import { converted } from '../shapes/direction.ts';
import { anyString, flag, list, natural, oneOf, optional, struct, text } from '../shapes/shape.ts';

const ITEMS_MAX = 10_000;

const status = struct<PluginStatus>({
  name: anyString,
  node: natural(),
  file: anyString,
  state: oneOf(...PLUGIN_STATES),
  restarts: natural(),
  lastError: anyString,
  intercepts: list(anyString, ITEMS_MAX),
  consumes: list(anyString, ITEMS_MAX),
  onFailure: oneOf('open', 'closed'),
  memoryBytes: natural(),
  digest: optional(anyString),
  added: flag,
  partitions: natural(),
  stalled: optional(list(anyString, ITEMS_MAX)),
  stalledSince: optional(natural()),
  version: optional(natural()),
  waiting: optional(anyString),
  app: optional(anyString),
});

export const ACTOR_ACTIONS = ['requestIds', 'set', 'delete', 'migrate', 'skip'] as const;

export const pluginCalls = {
  /** Only `remove` has a dry run, whose reply has the plugin's present status. */
  plugins: destructiveCall({
    kind: 80,
    effect: byAction({
      list: 'read',
      reload: 'change',
      disable: 'change',
      enable: 'change',
      add: 'change',
      remove: 'destroy',
    }),
    // The handler of `list` checks the right, because an app sees its own actors.
    needs: (r) => (r.action === 'list' ? [] : onCluster('alter')()),
    audited: (r, { reply }) => ({ subject: ['plugin', r.name || (reply?.plugins[0]?.name ?? r.file ?? '')] }),
    request: {
      action: oneOf(...PLUGIN_ACTIONS),
      /** Empty for `list` and `add`. */
      name: text(0, 64),
      /** For `add`: a module in `plugin.folder`, and its options as JSON. */
      file: optional(text(1, 4_096)),
      options: optional(text(2, OPTIONS_CHARS_MAX)),
      /** For `add`: the app to which the keyed actors belong, and whether it may take over their existing topics. */
      app: optional(text(1, 63)),
      adopt: optional(flag),
    },
    // A node of 0.6.0 sends `stalled` and `waiting` as `running`.
    reply: { plugins: list(converted(status, withPluginState), ITEMS_MAX) },
  }),
  /**
   * A client sends this before a message that not every release understands: its first one with a request id, and each change
   * of an actor. The node refuses it if that message would be ignored or would expire, and audits a change.
   */
  checkActors: destructiveCall({
    kind: 24,
    effect: byAction({ requestIds: 'read', set: 'change', migrate: 'change', skip: 'change', delete: 'destroy' }),
    needs: ({ name, action }) => {
      const { control, reply } = actorTopicsOf(name);
      return action === 'requestIds' ? [] : [need('write', 'topic', control), need('read', 'topic', reply)];
    },
    audited: (r) => ({ subject: ['plugin', r.name] }),
    retry: 'safe',
    request: {
      /** The plugin's name. */
      name: text(1, 64),
      action: oneOf(...ACTOR_ACTIONS),
      /** Absent for `requestIds`, and for a migration of all actors. */
      key: optional(text(1, KIB)),
    },
    reply: {},
  }),
};
