/** Message filters. Tags and header sets are translated to SQL92, so the broker stores and evaluates only one form. */

import { failed, ok, type Result } from '../faults.ts';
import type { MessageContent } from '../message.ts';
import { headerText, PROPERTY } from '../properties.ts';
import type { Properties } from './conditions.ts';
import { parseCondition } from './parser.ts';
import { FilterSyntaxError } from './tokens.ts';

export type Filter = (message: Pick<MessageContent, 'headers'>) => boolean;

/** Room for a set of 500 values of 256 characters. */
export const FILTER_CHARS_MAX = 131_072;

/** RocketMQ's names for shared properties. */
const ALIASES = new Map<string, string>([
  ['TAGS', PROPERTY.tag],
  ['KEYS', PROPERTY.keys],
  ['UNIQ_KEY', PROPERTY.messageId],
]);

/** A message matches if the expression is TRUE. The empty expression matches all messages. */
export function compileFilter(expression: string): Result<Filter> {
  if (expression === '') return ok(() => true);
  if (expression.length > FILTER_CHARS_MAX)
    return failed(
      'INVALID_REQUEST',
      `the filter has ${expression.length} characters; the limit is ${FILTER_CHARS_MAX}`,
    );
  try {
    const condition = parseCondition(expression);
    return ok(({ headers }) => condition(propertiesOf(headers)) === true);
  } catch (error) {
    if (error instanceof FilterSyntaxError) return failed('INVALID_REQUEST', error.message);
    throw error;
  }
}

/** Remembers the last property, because long filters mostly test the same one many times. */
function propertiesOf(headers: MessageContent['headers']): Properties {
  let lastName: string | undefined;
  let text: string | null = null;
  return (name) => {
    if (name !== lastName)
      text = headerText(headers, `user.${name}`) ?? headerText(headers, ALIASES.get(name) ?? name) ?? null;
    lastName = name;
    return text;
  };
}

const quoted = (text: string, quote: string): string => quote + text.replaceAll(quote, quote + quote) + quote;

/** Matches messages whose header has one of the values. Equal sets give equal expressions. */
export function headerSetFilter(name: string, values: readonly string[]): string {
  const members = [...new Set(values)].sort().map((value) => quoted(value, "'"));
  return `${quoted(name, '"')} IN (${members.join(',')})`;
}

/** Translates a RocketMQ tag expression: `*`, or tags joined by `||`. */
export function tagFilter(expression: string): string {
  if (['', '*'].includes(expression.trim())) return '';
  return headerSetFilter(
    'TAGS',
    expression
      .split('||')
      .map((tag) => tag.trim())
      .filter((tag) => tag !== ''),
  );
}
