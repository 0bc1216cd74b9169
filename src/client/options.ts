/** Option validators. Each returns the value, or throws INVALID_OPTION naming the option. */
import { parseQuantity, TIME_UNITS } from '../model/units.ts';
import { invalidOption } from './errors.ts';

const shown = (value: unknown): string =>
  typeof value === 'string' ? `the text ${JSON.stringify(value)}` : String(value);

export function positive(name: string, value: number): number {
  if (Number.isFinite(value) && value > 0) return value;
  throw invalidOption(`${name} must be a number above 0, not ${shown(value)}`);
}

export function notNegative(name: string, value: number): number {
  if (Number.isFinite(value) && value >= 0) return value;
  throw invalidOption(`${name} must be a number of at least 0, not ${shown(value)}`);
}

/** Checks a string union at run time, for JavaScript callers. */
export function oneOf<T extends string>(name: string, value: T, choices: readonly T[]): T {
  if (choices.includes(value)) return value;
  throw invalidOption(`${name} must be one of ${choices.join(', ')}, not ${String(value)}`);
}

/** Milliseconds, or text with a unit such as `30s`, `10min` or `7d`. */
export type Duration = number | string;

/** Returns whole milliseconds. */
export function duration(name: string, value: Duration): number {
  const ms = typeof value === 'string' ? parseQuantity(value, TIME_UNITS) : value;
  if (ms !== undefined) return Math.ceil(notNegative(name, ms));
  throw invalidOption(`${name} must be milliseconds or a time like 30s, not ${JSON.stringify(value)}`);
}

export function requiredName(option: string, value: string): string {
  if (typeof value === 'string') return value;
  throw invalidOption(`${option} must be a name, not ${value === undefined ? 'missing' : typeof value}`);
}
