/** Option validators. Each returns the value, or throws INVALID_OPTION naming the option. */
import { CallboardError } from './errors.ts';

export function positive(name: string, value: number): number {
  if (Number.isFinite(value) && value > 0) return value;
  throw new CallboardError('INVALID_OPTION', `${name} must be a number above 0, not ${value}`);
}

export function notNegative(name: string, value: number): number {
  if (Number.isFinite(value) && value >= 0) return value;
  throw new CallboardError('INVALID_OPTION', `${name} must be a number of at least 0, not ${value}`);
}

/** Checks a string union at run time, for JavaScript callers. */
export function oneOf<T extends string>(name: string, value: T, choices: readonly T[]): T {
  if (choices.includes(value)) return value;
  throw new CallboardError('INVALID_OPTION', `${name} must be one of ${choices.join(', ')}, not ${String(value)}`);
}
