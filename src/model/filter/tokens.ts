/** Splits a filter expression into tokens, one at a time. */

export interface Token {
  /** A `word` is a keyword or a bare name. A `name` was written in double quotes. */
  readonly type: 'word' | 'name' | 'string' | 'number' | 'symbol' | 'end';
  /** Without quotes and escapes. */
  readonly text: string;
  readonly start: number;
  readonly end: number;
}

export class FilterSyntaxError extends Error {
  /** @param index counts from 0; the message counts from 1. */
  constructor(index: number, problem: string) {
    super(`invalid filter at position ${index + 1}: ${problem}`);
  }
}

const SPACE = /\s*/y;
const PATTERNS = [
  ['word', /[\p{L}_$][\p{L}\p{N}_$.]*/uy],
  ['number', /[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?/iy],
  ['symbol', /<>|!=|<=|>=|[=<>(),]/y],
] as const;

function matchAt(pattern: RegExp, source: string, at: number): string {
  pattern.lastIndex = at;
  return pattern.exec(source)?.[0] ?? '';
}

/** The first token at or after `from`. */
export function readToken(source: string, from: number): Token {
  const start = from + matchAt(SPACE, source, from).length;
  const first = source[start];
  if (first === undefined) return { type: 'end', text: '', start, end: start };
  if (first === "'" || first === '"') return readQuoted(source, start, first);
  for (const [type, pattern] of PATTERNS) {
    const text = matchAt(pattern, source, start);
    if (text !== '') return { type, text, start, end: start + text.length };
  }
  const advice = first === '-' ? '; write a name with a hyphen in double quotes' : '';
  throw new FilterSyntaxError(start, `unexpected character ${JSON.stringify(first)}${advice}`);
}

/** A quote inside the text is written twice. */
function readQuoted(source: string, start: number, quote: string): Token {
  let close = source.indexOf(quote, start + 1);
  while (close >= 0 && source[close + 1] === quote) close = source.indexOf(quote, close + 2);
  if (close < 0) throw new FilterSyntaxError(start, 'the quote is not closed');
  const text = source.slice(start + 1, close).replaceAll(quote + quote, quote);
  return { type: quote === "'" ? 'string' : 'name', text, start, end: close + 1 };
}
