/** The request that lists and manages plugins on all nodes. */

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
