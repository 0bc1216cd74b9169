/** Reads and shows a queue setting as people write it. */

import { didYouMean } from '../../base/nearest.ts';
import { failed, ok, type Result } from '../faults.ts';
import { BYTE_UNITS, lacksUnit, parseQuantity, unitsOf } from '../units.ts';
import { parseBackoff } from './backoff.ts';
import { QUEUE_DEFAULTS, type QueueSettings } from './queue.ts';

export const QUEUE_SETTING_NAMES = Object.keys(QUEUE_DEFAULTS);

/** Converts the text to the setting's type. `mergeQueueSettings` validates the result. */
export function readQueueSetting(name: string, text: string): Result<unknown> {
  if (!QUEUE_SETTING_NAMES.includes(name))
    return failed(
      'INVALID_NAME',
      `unknown queue setting ${JSON.stringify(name)}${didYouMean(name, QUEUE_SETTING_NAMES)}`,
    );
  if (name === 'backoff') {
    const backoff = parseBackoff(text);
    if (backoff !== undefined && !text.split(/\.\.|,/).some(lacksUnit)) return ok(backoff);
    return failed(
      'INVALID_SETTING',
      `"${text}" is not a valid delay; give a backoff such as 5s, 1s..10min or 1s,5s,1min`,
    );
  }
  const type = typeof QUEUE_DEFAULTS[name as keyof QueueSettings];
  if (type !== 'number') return ok(type === 'boolean' && /^(true|false)$/.test(text) ? text === 'true' : text);
  const units = name === 'bytesPerSecondMax' ? BYTE_UNITS : unitsOf(name);
  return ok(parseQuantity(text, units) ?? (/^\d*\.\d+$/.test(text) ? Number(text) : text));
}
