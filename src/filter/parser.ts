/**
 * Parses the SQL92 subset of RocketMQ's filters by recursive descent.
 *
 * ```
 * or        = and {OR and}
 * and       = unary {AND unary}
 * unary     = NOT unary | predicate
 * predicate = operand [comparison operand | IS [NOT] NULL | [NOT] test]
 * operand   = ("+" | "-") operand | "(" or ")" | literal | name | field
 * test      = BETWEEN operand AND operand | IN "(" literal {"," literal} ")" | (CONTAINS | STARTSWITH | ENDSWITH) string
 * ```
 */

import type { Step } from '../records/values/cursor.ts';
import {
  all,
  type Condition,
  compare,
  EQUALITIES,
  isIn,
  not,
  type Operand,
  ORDERINGS,
  some,
  TEXT_ORDERINGS,
  TEXT_TESTS,
  toBoolean,
  toNumber,
  type Value,
} from './conditions.ts';
import { compareLong, isInLong, isLong } from './long-numbers.ts';
import { FilterSyntaxError, readToken, type Token } from './tokens.ts';

/** These limits bound the stack, the work per message and the memory of a compiled filter. */
const DEPTH_MAX = 32;
const PREDICATES_MAX = 2_048;
const MEMBERS_MAX = 20_000;
const FIELDS_MAX = 256;
/** For filters with fields, because each of these tests may search megabytes. */
const CONTAINS_MAX = 16;

const CONSTANTS = { TRUE: true, FALSE: false, NULL: null };
const RESERVED = new Set(['AND', 'OR', 'NOT', 'IS', 'IN', 'BETWEEN', ...Object.keys(TEXT_TESTS)]);

const isOrdering = (symbol: string): symbol is keyof typeof ORDERINGS => Object.hasOwn(ORDERINGS, symbol);

const asCondition =
  (operand: Operand): Condition =>
  (properties) =>
    toBoolean(operand(properties));

const negative =
  (operand: Operand): Operand =>
  (properties, asDigits) => {
    const value = operand(properties, asDigits);
    if (asDigits && typeof value === 'string') return value[0] === '-' ? value.slice(1) : value.replace(/^\+?/, '-');
    const number = toNumber(value);
    return number === null ? null : -number;
  };

/** @throws FilterSyntaxError */
export const parseCondition = (source: string): Parsed => new Parser(source).parse();

export interface Parsed {
  readonly condition: Condition;
  /** The fields of the value that the condition reads. */
  readonly paths: readonly (readonly Step[])[];
  /** The headers that it reads, each with whether it is in double quotes after a comparison operator. */
  readonly headers: ReadonlyMap<string, boolean>;
}

class Parser {
  readonly #source: string;
  #token: Token;
  #predicates = 0;
  #members = 0;
  #searches = 0;
  #previous = '';
  /** The operands that are long number literals. */
  readonly #long = new Set<Operand>();
  readonly #headers = new Map<string, boolean>();
  readonly #paths: (readonly Step[])[] = [];

  constructor(source: string) {
    this.#source = source;
    this.#token = readToken(source, 0);
  }

  parse(): Parsed {
    const condition = asCondition(this.#or(0));
    const paths = this.#paths;
    if (paths.length > 0 && this.#searches > CONTAINS_MAX)
      this.#fail(`more than ${CONTAINS_MAX} CONTAINS tests in a filter with fields`);
    if (paths.length > 0) this.#accept(';');
    return this.#token.type === 'end'
      ? { condition, paths, headers: this.#headers }
      : this.#expected('AND, OR or the end');
  }

  #or(depth: number): Operand {
    return this.#joined('OR', some, () => this.#joined('AND', all, () => this.#unary(depth)));
  }

  /** A single item keeps its value, because it may be an operand in parentheses. */
  #joined(keyword: string, join: (conditions: Condition[]) => Condition, item: () => Operand): Operand {
    const items = this.#separated(keyword, item);
    return items.length === 1 ? (items[0] as Operand) : join(items.map(asCondition));
  }

  #unary(depth: number): Operand {
    if (depth > DEPTH_MAX) this.#fail(`more than ${DEPTH_MAX} levels of nesting`);
    return this.#accept('NOT') ? not(asCondition(this.#unary(depth + 1))) : this.#predicate(depth);
  }

  #predicate(depth: number): Operand {
    if (this.#keyword !== '(' && ++this.#predicates > PREDICATES_MAX)
      this.#fail(`more than ${PREDICATES_MAX} conditions`);
    const { type } = this.#token;
    const isText = this.#isText;
    const left = this.#operand(depth);
    const equality = this.#acceptFrom(EQUALITIES);
    if (equality !== undefined) return this.#compare(left, equality, this.#operand(depth));
    const symbol = this.#keyword;
    if (isOrdering(symbol)) {
      this.#advance();
      return this.#ordering(left, symbol, depth, isText);
    }
    if (this.#accept('IS')) {
      const negated = this.#accept('NOT');
      this.#require('NULL');
      return (properties) => (left(properties) !== null ? negated : properties.isPartial ? null : !negated);
    }
    const endsHere = this.#token.type === 'end' || symbol === 'AND' || symbol === 'OR' || symbol === ';';
    if (symbol === ')' || (endsHere && type !== 'string' && type !== 'number')) return left;
    return this.#accept('NOT') ? not(this.#test(left, depth)) : this.#test(left, depth);
  }

  #test(left: Operand, depth: number): Condition {
    if (this.#accept('IN')) return this.#list(left);
    if (this.#accept('BETWEEN')) {
      const low = this.#ordering(left, '>=', depth);
      this.#require('AND');
      return all([low, this.#ordering(left, '<=', depth)]);
    }
    const test = this.#acceptFrom(TEXT_TESTS) ?? this.#expected('an operator such as =, IN or IS NULL');
    if (test === TEXT_TESTS.CONTAINS) this.#searches++;
    const part = this.#literal('string');
    return compare(left, test, () => part);
  }

  #ordering(left: Operand, symbol: keyof typeof ORDERINGS, depth: number, isText = false): Condition {
    const test = (isText || this.#isText ? TEXT_ORDERINGS : ORDERINGS)[symbol];
    return this.#compare(left, test, this.#operand(depth));
  }

  #compare(...[left, test, right]: Parameters<typeof compare>): Condition {
    return (this.#long.has(left) || this.#long.has(right) ? compareLong : compare)(left, test, right);
  }

  /** Whether the current token is a string that is not a number. */
  get #isText(): boolean {
    return this.#token.type === 'string' && toNumber(this.#token.text) === null;
  }

  #list(left: Operand): Condition {
    this.#require('(');
    const type = this.#token.type === 'number' ? 'number' : 'string';
    const texts: string[] = [];
    const members = this.#separated(',', () => {
      texts.push(this.#token.text);
      return ++this.#members > MEMBERS_MAX ? this.#fail(`more than ${MEMBERS_MAX} list values`) : this.#literal(type);
    });
    this.#require(')');
    return type === 'number' && texts.some(isLong) ? isInLong(left, texts) : isIn(left, members);
  }

  #operand(depth: number): Operand {
    if (depth > DEPTH_MAX) this.#fail(`more than ${DEPTH_MAX} levels of nesting`);
    if (this.#accept('+')) return this.#operand(depth + 1);
    if (this.#accept('-')) {
      const inner = this.#operand(depth + 1);
      return this.#marked(negative(inner), this.#long.has(inner));
    }
    if (this.#accept('(')) {
      const inner = this.#or(depth + 1);
      this.#require(')');
      return inner;
    }
    const { type, text, path } = this.#token;
    if (path !== undefined) return this.#field(path, text);
    const value = type === 'string' || type === 'number' ? this.#literal(type) : this.#acceptFrom(CONSTANTS);
    if (type === 'number') return this.#marked((_, asDigits) => (asDigits ? text : (value as Value)), isLong(text));
    if (value !== undefined) return () => value;
    if (type === 'symbol' || type === 'end' || RESERVED.has(this.#keyword)) this.#expected('a name or a value');
    this.#headers.set(text, type === 'name' && /[=<>]$/.test(this.#previous));
    this.#advance();
    return (properties) => properties(text);
  }

  #marked(operand: Operand, isLongLiteral: boolean): Operand {
    if (isLongLiteral) this.#long.add(operand);
    return operand;
  }

  /** Earlier releases read `$.a` as a header's name, so that header stands in for a missing field. */
  #field(path: readonly Step[], text: string): Operand {
    if (this.#paths.push(path) > FIELDS_MAX) this.#fail(`more than ${FIELDS_MAX} fields`);
    this.#advance();
    return (properties, asDigits) => properties.field?.(path, asDigits) ?? properties(text);
  }

  #literal(type: 'string' | 'number'): Value {
    if (this.#token.type !== type) this.#expected(type === 'string' ? 'a string in single quotes' : 'a number');
    const { text } = this.#token;
    const value = type === 'string' ? text : (toNumber(text) ?? this.#fail('the number is too long'));
    this.#advance();
    return value;
  }

  #separated<T>(separator: string, item: () => T): T[] {
    const items = [item()];
    while (this.#accept(separator)) items.push(item());
    return items;
  }

  /** The current word or symbol in upper case; empty for other tokens. */
  get #keyword(): string {
    const { type, text } = this.#token;
    return type === 'word' || type === 'symbol' ? text.toUpperCase() : '';
  }

  #accept(keyword: string): boolean {
    if (this.#keyword !== keyword) return false;
    this.#advance();
    return true;
  }

  #acceptFrom<T>(table: Readonly<Record<string, T>>): T | undefined {
    const keyword = this.#keyword;
    if (!Object.hasOwn(table, keyword)) return undefined;
    this.#advance();
    return table[keyword];
  }

  #require(keyword: string): void {
    if (!this.#accept(keyword)) this.#expected(keyword);
  }

  #advance(): void {
    this.#previous = this.#token.text;
    this.#token = readToken(this.#source, this.#token.end);
  }

  #expected(wanted: string): never {
    const { type, text } = this.#token;
    return this.#fail(`expected ${wanted}, got ${type === 'end' ? 'the end' : JSON.stringify(text.slice(0, 32))}`);
  }

  #fail(problem: string): never {
    throw new FilterSyntaxError(this.#token.start, problem);
  }
}
