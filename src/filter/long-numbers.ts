/** Comparisons with a literal that a double may not hold. Where the doubles are equal, the digits decide. */
import { compareDecimals } from '../records/values/compare-decimals.ts';
import { type Condition, type Operand, toNumber, type Value } from './conditions.ts';

/** Bounds the work of a comparison. A longer number counts as its double. */
const DIGITS_MAX = 256;

export const isLong = (literal: string): boolean =>
  /[\d.]{16}|e-\d{3}/i.test(literal) || Math.abs(Number(literal)) >= 2 ** 53;

const doubleOf = (value: Value): number => Number(toNumber(value) ?? Number.NaN);

/** Undefined for a binary float, which has no digits beyond its double. */
const digitsOf = (value: Value): string | undefined =>
  typeof value === 'bigint' || (typeof value === 'string' && value.length <= DIGITS_MAX) ? String(value) : undefined;

export const compareLong =
  (left: Operand, test: (left: Value, right: Value) => boolean | null, right: Operand): Condition =>
  (properties) => {
    const [one, other]: [Value, Value] = [left(properties), right(properties)];
    if (doubleOf(one) !== doubleOf(other)) return test(one, other);
    const [first, second] = [digitsOf(left(properties, true)), digitsOf(right(properties, true))];
    return first && second ? test(compareDecimals(first, second), 0) : test(one, other);
  };

export function isInLong(operand: Operand, literals: readonly string[]): Condition {
  const doubles = new Set(literals.map(Number));
  const sorted = literals.toSorted((one, other) => Number(one) - Number(other) || compareDecimals(one, other));
  return (properties) => {
    const double = doubleOf(operand(properties));
    if (!doubles.has(double)) return Number.isNaN(double) ? null : false;
    const digits = digitsOf(operand(properties, true));
    if (digits === undefined) return true;
    for (let [low, high] = [0, sorted.length]; low < high; ) {
      const middle = (low + high) >> 1;
      const order = compareDecimals(digits, sorted[middle] as string);
      if (order === 0) return true;
      if (order < 0) high = middle;
      else low = middle + 1;
    }
    return false;
  };
}
