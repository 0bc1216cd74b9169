/** Compiles the tag and SQL92 expressions of one connection, which clients repeat in every request. */
import { compileFilter, tagFilter } from '../../src/model/filter/filter.ts';
import type { MessageContent } from '../../src/model/message.ts';
import { quoteShort } from '../../src/model/text.ts';
import { RocketmqError } from '../../src/protocols/rocketmq/errors.ts';
import { remember } from './session.ts';

const FILTERS_KEPT = 32;
const EXPRESSION_CHARS_MAX = 8_192;

export interface Filter {
  /** The value for a queue's `filter` setting. */
  readonly setting: string;
  readonly matches: (message: MessageContent) => boolean;
}

export class Filters {
  readonly #compiled = new Map<string, Filter>();

  get(type: string, expression: string): Filter {
    const key = `${type}\n${expression}`;
    return this.#compiled.get(key) ?? remember(this.#compiled, key, compile(type || 'TAG', expression), FILTERS_KEPT);
  }
}

function compile(type: string, expression: string): Filter {
  if (type !== 'TAG' && type !== 'SQL92')
    throw new RocketmqError('illegalFilter', `the expression type must be TAG or SQL92, got ${quoteShort(type)}`);
  if (expression.length > EXPRESSION_CHARS_MAX)
    throw new RocketmqError(
      'illegalFilter',
      `the filter has ${expression.length} characters; the limit is ${EXPRESSION_CHARS_MAX}`,
    );
  const setting = type === 'TAG' ? tagFilter(expression) : expression;
  const compiled = compileFilter(setting);
  if (!compiled.ok) throw new RocketmqError('illegalFilter', compiled.fault.message);
  return { setting, matches: compiled.value };
}
