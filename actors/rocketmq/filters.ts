/** Compiles the tag and SQL92 expressions of one connection, which clients repeat in every request. */

import { quoteShort } from '../../src/base/text.ts';
import { type Filter as Compiled, compileFilter, FILTER_CHARS_MAX, tagFilter } from '../../src/filter/filter.ts';
import { RocketmqError } from '../../src/protocols/rocketmq/errors.ts';

const FILTERS_KEPT = 32;
const CHARS_KEPT = 2 * FILTER_CHARS_MAX;

export interface Filter {
  /** The value for a queue's `filter` setting. */
  readonly setting: string;
  readonly matches: Compiled;
}

export class Filters {
  readonly #compiled = new Map<string, Filter>();
  #chars = 0;

  get(type: string, expression: string): Filter {
    const key = `${type}\n${expression}`;
    const known = this.#compiled.get(key);
    if (known !== undefined) return known;
    const filter = compile(type || 'TAG', expression);
    this.#compiled.set(key, filter);
    this.#chars += key.length;
    for (const oldest of this.#compiled.keys()) {
      if (this.#compiled.size <= FILTERS_KEPT && this.#chars <= CHARS_KEPT) break;
      this.#compiled.delete(oldest);
      this.#chars -= oldest.length;
    }
    return filter;
  }
}

function compile(type: string, expression: string): Filter {
  if (type !== 'TAG' && type !== 'SQL92')
    throw new RocketmqError('illegalFilter', `the expression type must be TAG or SQL92, got ${quoteShort(type)}`);
  const setting = type === 'TAG' ? tagFilter(expression) : expression;
  const compiled = compileFilter(setting);
  if (!compiled.ok) throw new RocketmqError('illegalFilter', compiled.fault.message);
  return { setting, matches: compiled.value };
}
