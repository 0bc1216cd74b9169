/** The settings that load plugins and limit them. */

import { isRecord, tryParseJson } from '../base/json.ts';
import { HIDDEN } from '../base/printable.ts';
import type { OwnerChoice } from '../model/components/actor-owners.ts';
import { STALL_MS } from '../model/components/stalls.ts';
import { GIB, MIB } from '../model/limits.ts';
import { boolean, bytes, oneOf, optionalText, type Parser, setting, splitList, time } from './parsers.ts';

export interface ConfiguredPlugin extends OwnerChoice {
  readonly file: string;
  readonly options?: object;
}

export const isLocalModule = (path: string): boolean => /\.(m?ts|[cm]?js)$/.test(path) && !/^[a-z]{2,}:/i.test(path);

function isEntry(entry: unknown): entry is ConfiguredPlugin {
  const { file, options = {}, app, adopt, ...rest } = isRecord(entry) ? entry : {};
  const hasApp = typeof app === 'string' && app !== '' && typeof (adopt ?? false) === 'boolean';
  if (!hasApp && (app ?? adopt) !== undefined) return false;
  return typeof file === 'string' && isLocalModule(file) && isRecord(options) && Object.keys(rest).length === 0;
}

/** The setting holds paths separated by commas, or a JSON array if a plugin has options or an app. */
export const configuredPlugins = (value: string): ConfiguredPlugin[] =>
  value.startsWith('[') ? JSON.parse(value) : splitList(value).map((file) => ({ file }));

function itemsOf(given: unknown): unknown {
  if (typeof given !== 'string') return given;
  return /^\s*\[/.test(given) ? tryParseJson(given) : [given];
}

const pluginList: Parser<string> = {
  allowed:
    'a comma-separated list of paths of .ts or .js files, or a YAML or JSON list of paths and { file, options, app, adopt }',
  parse: (given) => {
    const items = itemsOf(given);
    if (!Array.isArray(items)) return undefined;
    const entries = items.flatMap((item) =>
      typeof item === 'string' ? splitList(item).map((file) => ({ file })) : [item],
    );
    if (!entries.every(isEntry)) return undefined;
    const isPlain = entries.every(({ file, options, app }) => (options ?? app) === undefined && !file.includes(','));
    return isPlain ? entries.map(({ file }) => file).join() : JSON.stringify(entries);
  },
};

/** Options may hold secrets under any name. */
export const withoutOptions = (value: string): string =>
  value.startsWith('[')
    ? JSON.stringify(
        configuredPlugins(value).map(({ options, ...entry }) => ({ ...entry, ...(options && { options: HIDDEN }) })),
      )
    : value;

export const pluginRules = {
  plugins: setting("Plugin modules on this node's disk. Interceptors run in this order.", pluginList, ''),
  'plugin.folder': setting(
    'The folder from which "callboard plugin add" may load modules. If empty, this node loads no added plugins.',
    optionalText,
    '',
  ),
  'plugin.watch': setting(
    'Reload a plugin when its file, or a file that it imports, changes. Meant for development.',
    boolean,
    false,
  ),
  'plugin.deadlineMs': setting(
    'A plugin restarts if one handler takes longer than this, unless it sets its own deadline.',
    time(100, 600_000),
    5_000,
  ),
  'plugin.stallMs': setting(
    'A plugin or connector is reported as stalled if it has work that has not advanced for this long.',
    time(500, 86_400_000),
    STALL_MS,
  ),
  'plugin.memory': setting(
    'Resident memory at which a plugin or the schema validator restarts. Not part of the memory setting.',
    bytes(256 * MIB, 64 * GIB),
    512 * MIB,
  ),
  'plugin.onFailure': setting(
    'Whether publishes are refused (closed) or stored unchanged (open) while their interceptor fails, unless it sets its own policy.',
    oneOf('closed', 'open'),
    'closed',
  ),
} as const;
