/** Splits a filter expression into tokens, one at a time. */

import type { Step } from '../records/values/cursor.ts';

export interface Token {
  /** A `word` is a keyword or a bare name. A `name` was written in double quotes. A `field` starts with `$`. */
  readonly type: 'field' | 'word' | 'name' | 'string' | 'number' | 'symbol' | 'end';
  /** Without quotes and escapes. */
  readonly text: string;
  readonly start: number;
  readonly end: number;
  readonly path?: readonly Step[];
}

export class FilterSyntaxError extends Error {
  /** @param index counts from 0; the message counts from 1. */
  constructor(index: number, problem: string) {
    super(`invalid filter at position ${index + 1}: ${problem}`);
  }
}

const SPACE = /\s*/y;
const LINE_COMMENT = /--[^\r\n]*/y;
const NAME_END = /[\p{L}\p{N}_$]/u;
const PATTERNS = [
  ['word', /[\p{L}_$][\p{L}\p{N}_$.]*/uy],
  ['number', /[+-]?(?:\d+l|(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?)/iy],
  ['symbol', /<>|!=|<=|>=|[=<>(),;+-]/y],
] as const;
const FIELD_START = /\$(?![\p{L}\p{N}_$])/uy;
const FIELD_NAME = /[\p{L}\p{N}_$]+/uy;
const INDEX = /\d{1,9}/y;
const STEPS_MAX = 32;

function matchAt(pattern: RegExp, source: string, at: number): string {
  pattern.lastIndex = at;
  return pattern.exec(source)?.[0] ?? '';
}

/** Skips white space and comments. */
function startOfToken(source: string, from: number): number {
  for (let at = from; ; ) {
    at += matchAt(SPACE, source, at).length;
    if (source.startsWith('--', at)) at += matchAt(LINE_COMMENT, source, at).length;
    else if (!source.startsWith('/*', at)) return at;
    else {
      const close = source.indexOf('*/', at + 2);
      if (close < 0) throw new FilterSyntaxError(at, 'the comment is not closed');
      at = close + 2;
    }
  }
}

/** The first token at or after `from`. */
export function readToken(source: string, from: number): Token {
  const start = startOfToken(source, from);
  const first = source[start];
  if (first === undefined) return { type: 'end', text: '', start, end: start };
  if (first === "'" || first === '"') return readQuoted(source, start, first);
  if (first === '$' && matchAt(FIELD_START, source, start) !== '') return readField(source, start);
  const isHyphen = first === '-' && NAME_END.test(source[start - 1] ?? '') && /\p{L}/u.test(source[start + 1] ?? '');
  for (const [type, pattern] of isHyphen ? [] : PATTERNS) {
    const text = matchAt(pattern, source, start);
    // A number may have the suffix of a Java long.
    if (text !== '')
      return { type, text: type === 'number' ? text.replace(/l$/i, '') : text, start, end: start + text.length };
  }
  const advice = isHyphen ? '; write a name with a hyphen in double quotes' : '';
  throw new FilterSyntaxError(start, `unexpected character ${JSON.stringify(first)}${advice}`);
}

/** `$`, followed by steps such as `.name`, `."any name"`, `['any name']` and `[0]`. */
function readField(source: string, start: number): Token {
  const path: Step[] = [];
  let at = start + 1;
  while (source[at] === '.' || source[at] === '[') {
    if (path.length === STEPS_MAX) throw new FilterSyntaxError(at, `a field has more than ${STEPS_MAX} steps`);
    const isBracket = source[at++] === '[';
    const first = source[at];
    const quoted = first === '"' || first === "'" ? readQuoted(source, at, first) : null;
    const bare = quoted ? '' : matchAt(isBracket ? INDEX : FIELD_NAME, source, at);
    if (quoted === null && bare === '')
      throw new FilterSyntaxError(at, `expected ${isBracket ? 'an index from 0, or a quoted name' : "a field's name"}`);
    path.push(quoted?.text ?? (isBracket ? Number(bare) : bare));
    at = quoted?.end ?? at + bare.length;
    if (isBracket && source[at++] !== ']') throw new FilterSyntaxError(at - 1, 'expected ]');
  }
  return { type: 'field', text: source.slice(start, at), start, end: at, path };
}

/** A quote inside the text is written twice. */
function readQuoted(source: string, start: number, quote: string): Token {
  let close = source.indexOf(quote, start + 1);
  while (close >= 0 && source[close + 1] === quote) close = source.indexOf(quote, close + 2);
  if (close < 0) throw new FilterSyntaxError(start, 'the quote is not closed');
  const text = source.slice(start + 1, close).replaceAll(quote + quote, quote);
  return { type: quote === "'" ? 'string' : 'name', text, start, end: close + 1 };
}
