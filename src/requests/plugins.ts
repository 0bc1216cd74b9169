/** The request that lists and manages plugins on all nodes. */
import type { PluginAction, PluginStatus } from '../model/plugins.ts';

export interface PluginsRequest {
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
