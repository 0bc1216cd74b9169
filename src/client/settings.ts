/** Lets topic and queue settings be written with units, as on the command line. */
import { parseBackoff } from '../model/queues/backoff.ts';
import type { QueueSettings } from '../model/queues/queue.ts';
import { BYTE_UNITS, NO_UNITS, parseQuantity, unitsOf } from '../model/units.ts';
import { CallboardError, invalidOption } from './errors.ts';

type HasUnits = `${string}${'Ms' | 'Bytes'}${'' | 'Max' | 'Min'}` | 'bytesPerSecondMax';

/** Times and sizes may be text such as `30s` or `64MiB`, and `backoff` may be ms, `5s`, `1s..10min` or `1s,5s,1min`. */
export type WithUnits<Settings> = {
  readonly [Name in keyof Settings]?: Name extends 'backoff'
    ? Settings[Name] | string | number
    : Name extends HasUnits
      ? Settings[Name] | string
      : Settings[Name];
};

/** A change of a queue's settings. Null resets a setting to the value that a new queue has. */
export type QueueSettingsChange = { readonly [Name in keyof QueueSettings]?: WithUnits<QueueSettings>[Name] | null };

/** @throws CallboardError INVALID_SETTING for text that is not a quantity. The node checks everything else. */
export function withoutUnits<Settings>(settings: WithUnits<Settings> | undefined): Partial<Settings> {
  if (settings !== undefined && typeof settings !== 'object')
    throw invalidOption(`settings must be an object, not ${typeof settings}`);
  const entries = Object.entries(settings ?? {}).map(([name, value]) => {
    if (name === 'backoff' && typeof value === 'number') return [name, { type: 'fixed', delayMs: value }];
    const units = name === 'bytesPerSecondMax' ? BYTE_UNITS : unitsOf(name);
    if (typeof value !== 'string' || (units === NO_UNITS && name !== 'backoff')) return [name, value];
    const parsed = name === 'backoff' ? parseBackoff(value) : parseQuantity(value, units);
    if (parsed !== undefined) return [name, parsed];
    const example = name === 'backoff' ? '5s, 1s..10min or 1s,5s,1min' : units === BYTE_UNITS ? '64MiB' : '30s or 7d';
    throw new CallboardError(
      'INVALID_SETTING',
      `${name} is ${JSON.stringify(value)}; expected a value like ${example}`,
    );
  });
  return Object.fromEntries(entries);
}

/** Leaves the nulls for `withDefaults`. */
export const queueSettingsOf = (change: QueueSettingsChange | undefined): Partial<QueueSettings> =>
  withoutUnits(change as WithUnits<QueueSettings>);
