/** The operators of the filter language, in SQL's three-valued logic. Null is both a missing value and UNKNOWN. */

import type { Step } from '../records/values/cursor.ts';

/** An object, an array or bytes. It is not NULL, and no comparison applies to it. */
export const OPAQUE = Symbol('opaque');

export type Value = string | number | bigint | boolean | typeof OPAQUE | null;
export interface Properties {
  /** Returns the text of a message's header. */
  (name: string): string | null;
  /** Present if the filter names fields of the value. */
  field?: (path: readonly Step[], asDigits?: boolean) => Value;
  /** It is not known whether a missing header or field is NULL. */
  isPartial?: boolean;
}
/** With `asDigits`, a decimal number is returned as its text. */
export type Operand = (properties: Properties, asDigits?: boolean) => Value;
export type Condition = (properties: Properties) => boolean | null;

const NUMBER_CHARS_MAX = 64;
const DECIMAL = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;

/** Large integers become bigints, so that 64-bit ids compare exactly. */
export function toNumber(value: Value): number | bigint | null {
  if (typeof value !== 'string') return typeof value === 'boolean' || value === OPAQUE ? null : value;
  if (value.length > NUMBER_CHARS_MAX || !DECIMAL.test(value)) return null;
  const number = Number(value);
  return Number.isSafeInteger(number) || /[.e]/i.test(value) ? number : BigInt(value);
}

export function toBoolean(value: Value): boolean | null {
  if (typeof value === 'boolean') return value;
  return typeof value === 'string' && /^(true|false)$/i.test(value) ? value.toLowerCase() === 'true' : null;
}

const comparing =
  <T>(convert: (value: Value) => T | null, test: (left: T, right: T) => boolean) =>
  (left: Value, right: Value): boolean | null => {
    const one = convert(left);
    const other = convert(right);
    return one === null || other === null ? null : test(one, other);
  };

const negate = (truth: boolean | null): boolean | null => (truth === null ? null : !truth);
const sameBoolean = comparing(toBoolean, (left, right) => left === right);
// `===` would tell a number from the equal bigint.
const sameNumber = comparing(toNumber, (left, right) => left <= right && left >= right);

function equals(left: Value, right: Value): boolean | null {
  if (typeof left === 'string' && typeof right === 'string') return left === right;
  return typeof left === 'boolean' || typeof right === 'boolean' ? sameBoolean(left, right) : sameNumber(left, right);
}

const differs = (left: Value, right: Value): boolean | null => negate(equals(left, right));

export const EQUALITIES = { '=': equals, '<>': differs, '!=': differs };

const toText = (value: Value): string | null => (typeof value === 'string' ? value : null);

const orderings = <T extends string | number | bigint>(convert: (value: Value) => T | null) => ({
  '<': comparing(convert, (left, right) => left < right),
  '<=': comparing(convert, (left, right) => left <= right),
  '>': comparing(convert, (left, right) => left > right),
  '>=': comparing(convert, (left, right) => left >= right),
});

export const ORDERINGS = orderings(toNumber);
/** For comparisons with a string literal that is not a number, such as a date. */
export const TEXT_ORDERINGS = orderings(toText);

export const TEXT_TESTS = {
  CONTAINS: comparing(toText, (text, part) => text.includes(part)),
  STARTSWITH: comparing(toText, (text, part) => text.startsWith(part)),
  ENDSWITH: comparing(toText, (text, part) => text.endsWith(part)),
};

export const compare =
  (left: Operand, test: typeof equals, right: Operand): Condition =>
  (properties) =>
    test(left(properties), right(properties));

export const not =
  (condition: Condition): Condition =>
  (properties) =>
    negate(condition(properties));

const junction =
  (decisive: boolean) =>
  (conditions: readonly Condition[]): Condition =>
  (properties) => {
    let result: boolean | null = !decisive;
    for (const condition of conditions) {
      const truth = condition(properties);
      if (truth === decisive) return decisive;
      if (truth === null) result = null;
    }
    return result;
  };

export const all = junction(false);
export const some = junction(true);

/** The members are all strings or all numbers. */
export function isIn(operand: Operand, members: readonly Value[]): Condition {
  const set = new Set(members);
  const convert = typeof members[0] === 'string' ? toText : toNumber;
  return (properties) => {
    const value = convert(operand(properties));
    return value === null ? null : set.has(value);
  };
}
