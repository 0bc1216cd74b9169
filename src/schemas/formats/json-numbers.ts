/** Arithmetic on JSON numbers, which are decimal and of any size. */
import { decimalOf, ExactNumber } from '../../base/json.ts';

export type JsonNumber = number | ExactNumber;

export const isNumber = (value: unknown): value is JsonNumber =>
  typeof value === 'number' || value instanceof ExactNumber;
export const textOf = (value: JsonNumber): string => (value instanceof ExactNumber ? value.text : String(value));

/** Returns a negative number, zero or a positive one. */
export function compareNumbers(a: JsonNumber, b: JsonNumber): number {
  if (typeof a === 'number' && typeof b === 'number') return a - b;
  const [left, right] = [partsOf(a), partsOf(b)];
  if (left.sign !== right.sign) return left.sign - right.sign;
  const byDigits = Number(left.digits > right.digits) - Number(left.digits < right.digits);
  return left.sign * (left.magnitude - right.magnitude || byDigits);
}

function partsOf(value: JsonNumber): { sign: number; digits: string; magnitude: number } {
  const { digits: signed, exponent } = decimalOf(textOf(value));
  const digits = signed.replace('-', '');
  return { sign: Math.sign(Number(signed)), digits, magnitude: digits.length + exponent };
}

export function isMultiple(value: JsonNumber, of: JsonNumber): boolean {
  if (Number.isSafeInteger(value) && Number.isSafeInteger(of)) return (value as number) % (of as number) === 0;
  const [dividend, divisor] = [decimalOf(textOf(value)), decimalOf(textOf(of))];
  if (dividend.digits === '0') return true;
  // A divisor has fewer than four factors of 2 or 5 per digit, so further powers of ten change nothing.
  const shift = Math.min(dividend.exponent - divisor.exponent, 4 * divisor.digits.length);
  return shift >= 0 && (BigInt(dividend.digits) * 10n ** BigInt(shift)) % BigInt(divisor.digits) === 0n;
}
