/** Parsers for command-line arguments. Each throws a usage error that describes the accepted forms. */

import { hideUrlSecrets } from '../base/printable.ts';
import { parseServer, splitServers } from '../client/network/address.ts';
import { TOPIC_SETTING_NAMES } from '../model/topics/topic.ts';
import { readTopicSetting } from '../model/topics/topic-setting-text.ts';
import { parseWithUnit, TIME_UNITS } from '../model/units.ts';
import { usage } from './exit.ts';

export const DEFAULT_SERVER = '127.0.0.1:7625';
export const DEFAULT_ADMIN_PORT = 7680;

/** Parses a duration such as `10s` or `2min` into milliseconds. */
export function parseDuration(text: string): number {
  const ms = parseWithUnit(text, TIME_UNITS);
  if (ms === undefined || ms <= 0 || ms > MS_MAX)
    throw usage(`"${text}" is not a valid duration`, 'Give a number with its unit, from 1ms to 24d: 500ms, 30s, 5min.');
  return ms;
}
/** The longest delay that Node's timers support. */
const MS_MAX = 2 ** 31 - 1;

/** Unlike a timeout, a delay may be 0 or last for months. */
export function parseDelay(text: string): number {
  const ms = parseWithUnit(text, TIME_UNITS);
  if (ms !== undefined && ms >= 0) return ms;
  throw usage(`"${text}" is not a valid duration`, 'Give a number with its unit: 500ms, 10s, 30d.');
}

/** Parses an integer that is at least `least`. `what` names the argument in the error. */
export function parseCount(text: string, least: number, what: string): number {
  const value = /^\d+$/.test(text) ? Number(text) : Number.NaN;
  if (!Number.isSafeInteger(value) || value < least)
    throw usage(`"${text}" is not a valid ${what}`, `Give an integer of at least ${least}.`);
  return value;
}

/** Splits `name=value` at the first equals sign. */
export function parsePair(text: string, what: string): readonly [name: string, value: string] {
  const at = text.indexOf('=');
  if (at <= 0) throw usage(`"${text}" is not a valid ${what}`, `Write it as name=value.`);
  return [text.slice(0, at), text.slice(at + 1)];
}

const SEE_SETTINGS = 'See docs/reference/topic-settings.md.';

/** Parses `--set name=value` topic settings, with units, and validates them by the same rules as the node. */
export function parseTopicSettings(pairs: readonly string[]): Record<string, unknown> {
  const settings = new Map<string, unknown>();
  for (const pair of pairs) {
    const read = readTopicSetting(...parsePair(pair, 'setting'));
    if (read.ok) settings.set(...read.value);
    else if (read.fault.code === 'INVALID_SETTING') throw usage(read.fault.message, SEE_SETTINGS);
    else throw usage(read.fault.message, `Known settings: ${TOPIC_SETTING_NAMES.join(', ')}. ${SEE_SETTINGS}`);
  }
  return Object.fromEntries(settings);
}

/** Parses a comma-separated list of `host[:port]` and WebSocket URLs. IPv6 addresses go in brackets. */
export function parseServers(text: string): string[] {
  if (/^https?:\/\//.test(text) && URL.canParse(text)) return [text];
  return asUsage(() => splitServers(text)).map((one) => {
    if (/^wss?:\/\//i.test(one)) {
      asUsage(() => parseServer(one));
      return one;
    }
    const [, scheme = '', host, port] =
      /^((?:tcp|tls|quic):\/\/)?(\[[0-9a-fA-F:.]+\]|[^\s:,[\]]+)(?::(\d+))?$/.exec(one) ?? [];
    if (host === undefined || Number(port ?? 1) < 1 || Number(port ?? 1) > 65_535)
      throw usage(
        `"${hideUrlSecrets(one)}" is not a valid server address`,
        `Write it as host:port, for example ${DEFAULT_SERVER}.`,
      );
    return `${scheme}${host}:${port ?? DEFAULT_SERVER.split(':')[1]}`;
  });
}

function asUsage<T>(parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw usage((error as Error).message);
  }
}

const ESCAPES: Readonly<Record<string, string>> = { n: '\n', t: '\t', r: '\r', 0: '\0', '\\': '\\' };

/** Expands backslash escapes for characters that are awkward to type in a shell. Unknown escapes are kept. */
export function expandEscapes(text: string): string {
  return text.replace(/\\(.)/g, (whole, letter: string) => ESCAPES[letter] ?? whole);
}

/** A list is whole unless the user gives a limit. */
export const parseLimit = (text: string | undefined, name = 'limit'): number | undefined =>
  text === undefined ? undefined : parseCount(text, 1, name);
