/**
 * JSONata computes with doubles, which would round an id such as 9007199254740993. A number like that is replaced by a
 * nearby double that occurs nowhere else in the value, and gets its digits back wherever that double is in the result.
 */
import { Refusal } from '../kind.ts';

/** The replaced numbers as the value spelled them, by the text of their doubles. */
export type Originals = ReadonlyMap<string, string>;

/** Spelled out, which is ten times faster than a counted repetition. */
const MANY_DIGITS = new RegExp(String.raw`[\d.]`.repeat(16));
const LARGE_EXPONENT = /\d[eE][+-]?\d\d\d/;
const NUMBER = /-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?/g;
export const STRING_OR_NUMBER = new RegExp(String.raw`"[^"\\]*(?:\\.[^"\\]*)*"|${NUMBER.source}`, 'g');
const NEIGHBOURS_MAX = 256;

export const mayBeInexact = (text: string): boolean => MANY_DIGITS.test(text) || LARGE_EXPONENT.test(text);

/** 17 significant digits identify a double. */
const isPrintedDouble = (token: string, value: number): boolean =>
  Math.abs(value) < 2 ** 53 && !/[1-9]\d{16}0*[1-9]/.test(token.replace('.', ''));

function significantDigits(number: string): string {
  const digits = number.replace(/[eE].*|\D/g, '');
  let end = digits.length;
  while (digits[end - 1] === '0') end--;
  return digits.slice(Math.max(0, digits.search(/[1-9]/)), end);
}

/** Whether the JSON has a number, other than an integer of up to 20 digits, that changes when it is read as a double. */
export const hasRoundedFraction = (json: string): boolean =>
  mayBeInexact(json) &&
  (json.match(STRING_OR_NUMBER) ?? []).some(
    (token) => !/^("|-?\d{1,20}$)/.test(token) && significantDigits(token) !== significantDigits(String(Number(token))),
  );

export const hasRespelledNumber = (json: string): boolean =>
  (json.match(STRING_OR_NUMBER) ?? []).some((token) => token[0] !== '"' && String(Number(token)) !== token);

const double = new Float64Array(1);
const bits = new BigInt64Array(double.buffer);

/** @param json valid JSON. Returns undefined if doubles hold all its numbers. */
export function replaceInexact(json: string): { json: string; originals: Originals } | undefined {
  if (!mayBeInexact(json)) return undefined;
  const originals = new Map<string, string>();
  const replacements = new Map<string, string>();
  let taken: Set<string> | undefined;
  const replaced = json.replace(STRING_OR_NUMBER, (token) => {
    if (token[0] === '"' || !mayBeInexact(token) || String(Number(token)) === token) return token;
    const known = replacements.get(token);
    if (known !== undefined) return known;
    taken ??= new Set(json.match(NUMBER));
    double[0] = Math.max(-Number.MAX_VALUE, Math.min(Number.MAX_VALUE, Number(token)));
    // A fraction that only has trailing digits, such as 0.10000000000000001, is the double that it was printed from.
    if (/[.eE]/.test(token) && isPrintedDouble(token, double[0]) && taken.has(String(double[0]))) return token;
    for (let step = 0; taken.has(String(double[0])); step++) {
      if (step === NEIGHBOURS_MAX) throw new Refusal(`map cannot tell apart so many numbers close to ${token}`);
      bits[0] = (bits[0] as bigint) + (Math.abs(double[0]) > 1e308 ? -1n : 1n);
    }
    const text = String(double[0]);
    taken.add(text);
    originals.set(text, token);
    replacements.set(token, text);
    return text;
  });
  return originals.size === 0 ? undefined : { json: replaced, originals };
}

export const restoreInexact = (json: string, originals: Originals): string =>
  json.replace(STRING_OR_NUMBER, (token) => originals.get(token) ?? token);
