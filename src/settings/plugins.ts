/** The settings that load plugins and limit them. */
import { GIB, MIB } from '../model/limits.ts';
import { bytes, list, oneOf, setting, time } from './parsers.ts';

const isLocalModule = (path: string): boolean => /\.(m?ts|[cm]?js)$/.test(path) && !/^[a-z]{2,}:/i.test(path);

export const pluginRules = {
  plugins: setting(
    "Plugin modules on this node's disk. Interceptors run in this order.",
    list('paths of .ts or .js files', isLocalModule),
    '',
  ),
  'plugin.deadlineMs': setting(
    'A plugin restarts if one handler takes longer than this, unless it sets its own deadline.',
    time(100, 600_000),
    5_000,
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
