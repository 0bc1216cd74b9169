/** Checks of the numbers and words that callers set: what is wrong is named before anything starts. No state. */
import { CallboardError } from './errors.ts';

export function positive(name: string, value: number): number {
  if (Number.isFinite(value) && value > 0) return value;
  throw new CallboardError('INVALID_OPTION', `${name} must be a number above 0, not ${value}`);
}

export function notNegative(name: string, value: number): number {
  if (Number.isFinite(value) && value >= 0) return value;
  throw new CallboardError('INVALID_OPTION', `${name} must be a number from 0, not ${value}`);
}

/** Types keep wrong words out of TypeScript alone. */
export function oneOf<T extends string>(name: string, value: T, choices: readonly T[]): T {
  if (choices.includes(value)) return value;
  throw new CallboardError('INVALID_OPTION', `${name} must be one of ${choices.join(', ')}, not ${String(value)}`);
}
