/** Parses due times and queue settings. */
import type { Command } from 'commander';
import type { DueTime, QueueSettings, QueueSettingsChange } from '../../client/index.ts';
import { QUEUE_SETTING_NAMES, readQueueSetting } from '../../model/queues/queue-setting-text.ts';
import { mergeQueueSettings } from '../../model/queues/queue-settings.ts';
import { usage } from '../exit.ts';
import { parseDelay, parsePair } from '../parse.ts';
import { parseTime } from '../position.ts';

const SEE_SETTINGS = 'See docs/reference/topic-settings.md#queue-settings.';

export interface DueOptions {
  readonly delay?: string;
  readonly at?: string;
}

export const withDueOptions = (target: Command): Command =>
  target
    .option('--delay <duration>', 'deliver after this long, such as 10s or 30d')
    .option('--at <time>', 'deliver at this time, such as 2027-01-01T08:00Z, or at ms since 1970');

/** Returns null if neither option is given. */
export function parseDue({ delay, at }: DueOptions): DueTime | null {
  if (delay !== undefined && at !== undefined) throw usage('--delay cannot be used with --at');
  if (delay !== undefined) return { delayMs: parseDelay(delay) };
  if (at === undefined) return null;
  const time = /^(@\d{1,15}|\d{13,15})$/.test(at) ? Number(at.replace('@', '')) : parseTime(at);
  if (time >= 0) return { at: time };
  throw usage(`"${at}" is not a valid time`, 'Give a time such as 2027-01-01T08:00Z, or milliseconds since 1970.');
}

function parseSetting(name: string, text: string): unknown {
  const read = readQueueSetting(name, text);
  if (read.ok) return read.value;
  const { code, message } = read.fault;
  throw usage(
    message,
    code === 'INVALID_NAME' ? `Known settings: ${QUEUE_SETTING_NAMES.join(', ')}. ${SEE_SETTINGS}` : SEE_SETTINGS,
  );
}

/** Parses `--set name=value` pairs, and validates them by the same rules as the node. */
export function parseQueueSettings(pairs: readonly string[]): Partial<QueueSettings> {
  const settings = Object.fromEntries(
    pairs.map((pair) => parsePair(pair, 'setting')).map(([name, text]) => [name, parseSetting(name, text)]),
  );
  const checked = mergeQueueSettings(undefined, settings, true);
  if (!checked.ok) throw usage(checked.fault.message, SEE_SETTINGS);
  return settings;
}

export function parseResets(names: readonly string[]): QueueSettingsChange {
  const unknown = names.find((name) => !QUEUE_SETTING_NAMES.includes(name));
  if (unknown !== undefined) parseSetting(unknown, '');
  return Object.fromEntries(names.map((name) => [name, null]));
}
