/** The requests that list and manage plugins on all nodes, and that precede requests to their keyed actors. */

import type { PluginAction, PluginStatus } from '../model/plugins.ts';
import type { ValidateOnly } from './validate-only.ts';

/** Only `remove` has a dry run, whose reply has the plugin's present status. */
export interface PluginsRequest extends ValidateOnly {
  readonly call: 'plugins';
  readonly action: PluginAction;
  /** Empty for `list` and `add`. */
  readonly name: string;
  /** For `add`: a module in `plugin.folder`, and its options as JSON. */
  readonly file?: string;
  readonly options?: string;
}

export interface PluginsReply {
  readonly call: 'plugins';
  readonly plugins: readonly PluginStatus[];
}

export const ACTOR_ACTIONS = ['requestIds', 'set', 'delete', 'migrate'] as const;

/**
 * A client sends this before a message that not every release understands: its first one with a request id, and each change
 * of an actor. The node refuses it if that message would be ignored or would expire, and audits a change.
 */
export interface CheckActorsRequest extends ValidateOnly {
  readonly call: 'checkActors';
  /** The plugin's name. */
  readonly name: string;
  readonly action: (typeof ACTOR_ACTIONS)[number];
  /** Absent for `requestIds`, and for a migration of all actors. */
  readonly key?: string;
}

export interface CheckActorsReply {
  readonly call: 'checkActors';
}
