/** The request that lists and manages plugins on all nodes. */
import type { PluginAction, PluginStatus } from '../model/plugins.ts';

export interface PluginsRequest {
  readonly call: 'plugins';
  readonly action: PluginAction;
  /** Empty for `list`. */
  readonly name: string;
}

export interface PluginsReply {
  readonly call: 'plugins';
  readonly plugins: readonly PluginStatus[];
}
