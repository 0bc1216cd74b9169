/** Untrusted JSON: parsing, a limit on its nesting, and numbers that a double cannot hold. */

/** Code that walks a value recursively, `JSON.stringify` included, is far from the end of the stack at this depth. */
export const JSON_DEPTH_MAX = 256;

/** A double holds every decimal with this many digits. */
const EXACT_DIGITS = 15;

/** A number as it was written. */
export class ExactNumber {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** Returns the position after the string that opens at `start`. */
function endOfString(text: string, start: number): number {
  let at = start + 1;
  while (at < text.length && text[at] !== '"') at += text[at] === '\\' ? 2 : 1;
  return at + 1;
}

/** Works on any text, and before it is parsed. */
export function nestsTooDeep(text: string): boolean {
  let depth = 0;
  for (let at = 0; at < text.length; at++) {
    const char = text[at];
    if (char === '"') at = endOfString(text, at) - 1;
    else if (char === ']' || char === '}') depth--;
    else if ((char === '[' || char === '{') && ++depth > JSON_DEPTH_MAX) return true;
  }
  return false;
}

/** Returns undefined if the text is not JSON. */
export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

export const isJson = (text: string): boolean => tryParseJson(text) !== undefined;

/** Whether a value is an object other than null or an array. */
export const isRecord = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Splits a JSON number into `digits` × 10^`exponent`. Equal numbers give equal parts. */
export function decimalOf(literal: string): { digits: string; exponent: number } {
  const [, sign = '', whole = '', fraction = '', power = '0'] =
    /^(-?)(\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(literal) ?? [];
  const all = (whole + fraction).replace(/^0+/, '');
  let end = all.length;
  while (all[end - 1] === '0') end--;
  if (end === 0) return { digits: '0', exponent: 0 };
  return { digits: sign + all.slice(0, end), exponent: Number(power) - fraction.length + all.length - end };
}

function fitsDouble(literal: string): boolean {
  if (literal.length <= EXACT_DIGITS && !/e/i.test(literal)) return true;
  const [written, held] = [decimalOf(literal), decimalOf(String(Number(literal)))];
  return written.digits === held.digits && written.exponent === held.exponent;
}

/** The numbers of valid JSON that a double would change. */
function* inexactNumbers(text: string): Generator<RegExpExecArray> {
  const token = /"|-?\d[\d.e+-]*/gi;
  for (let match = token.exec(text); match !== null; match = token.exec(text)) {
    if (match[0] === '"') token.lastIndex = endOfString(text, match.index);
    else if (!fitsDouble(match[0])) yield match;
  }
}

/** If `JSON.parse` would change a number of this valid JSON, returns the predicate of an error message that says so. */
export function inexactNumberIn(text: string): string | undefined {
  const [match] = inexactNumbers(text);
  return (
    match && `has the number ${match[0].slice(0, 40)}, which would become ${Number(match[0])}; write it as a string`
  );
}

/**
 * Like `JSON.parse`, but a number that a double would change becomes an {@link ExactNumber}.
 * @throws SyntaxError
 */
export function parseExact(text: string): unknown {
  const rounded: unknown = JSON.parse(text);
  // Node 20 does not show a reviver the source text. Parse a copy in which those numbers are strings, and compare.
  let quoted = '';
  let copied = 0;
  for (const { 0: literal, index } of inexactNumbers(text)) {
    quoted += `${text.slice(copied, index)}"${literal}"`;
    copied = index + literal.length;
  }
  return copied === 0 ? rounded : withDigits(rounded, JSON.parse(quoted + text.slice(copied)));
}

function withDigits(rounded: unknown, quoted: unknown): unknown {
  if (typeof rounded === 'number' && typeof quoted === 'string') return new ExactNumber(quoted);
  if (typeof rounded !== 'object' || rounded === null) return rounded;
  const members = rounded as Record<string, unknown>;
  for (const key of Object.keys(members)) members[key] = withDigits(members[key], Reflect.get(quoted as object, key));
  return members;
}

/**
 * The inverse of {@link parseExact}.
 * @param canonical sorts members and gives each number one spelling, so that equal values have equal texts.
 */
export function stringifyExact(value: unknown, canonical = false): string {
  if (value instanceof ExactNumber) return canonical ? Object.values(decimalOf(value.text)).join('e') : value.text;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value) ?? 'null';
  if (Array.isArray(value)) return `[${value.map((item) => stringifyExact(item, canonical)).join()}]`;
  const members = Object.entries(value).filter(([, member]) => member !== undefined);
  if (canonical) members.sort(([a], [b]) => (a < b ? -1 : 1));
  return `{${members.map(([key, member]) => `${JSON.stringify(key)}:${stringifyExact(member, canonical)}`).join()}}`;
}
