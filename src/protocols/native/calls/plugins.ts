/** The calls that list and manage plugins, and that check a request to keyed actors. */
import { KIB } from '../../../model/limits.ts';
import {
  OPTIONS_CHARS_MAX,
  PLUGIN_ACTIONS,
  PLUGIN_STATES,
  type PluginStatus,
  withPluginState,
} from '../../../model/plugins.ts';
import { ACTOR_ACTIONS } from '../../../requests/plugins.ts';
import { define, withConvertedReply } from '../call.ts';
import { anyString, flag, list, natural, oneOf, optional, struct, text } from '../shape.ts';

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
});

const pluginsCall = define(
  'plugins',
  80,
  {
    action: oneOf(...PLUGIN_ACTIONS),
    name: text(0, 64),
    file: optional(text(1, 4_096)),
    options: optional(text(2, OPTIONS_CHARS_MAX)),
    validateOnly: optional(flag),
  },
  { plugins: list(status, ITEMS_MAX) },
);

/** A node of 0.6.0 sends `stalled` and `waiting` as `running`. */
export const plugins = withConvertedReply(pluginsCall, (reply) => ({
  ...reply,
  plugins: reply.plugins.map(withPluginState),
}));

export const checkActors = define(
  'checkActors',
  24,
  { name: text(1, 64), action: oneOf(...ACTOR_ACTIONS), key: optional(text(1, KIB)), validateOnly: optional(flag) },
  {},
);
