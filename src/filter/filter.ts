/** Message filters. Tags and header sets are translated to SQL92, so the broker stores and evaluates only one form. */

import { failed, ok, type Result } from '../model/faults.ts';
import type { MessageContent } from '../model/message.ts';
import { headerText, PROPERTY } from '../records/properties.ts';
import type { LayoutOf } from '../records/values/layout.ts';
import type { Properties } from './conditions.ts';
import { fieldsOf, selectionOf } from './fields.ts';
import { parseCondition } from './parser.ts';
import { FilterSyntaxError } from './tokens.ts';

export interface Filter {
  (
    message: Pick<MessageContent, 'headers'> & { readonly value?: Uint8Array | null },
    layoutOf?: LayoutOf,
    onUnreadable?: (reason: string) => void,
  ): boolean;
  /** It names fields, so it needs the value, and the layout of the value's schema. */
  readonly readsValue?: true;
}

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
    const { condition, paths } = parseCondition(expression);
    if (paths.length === 0) return ok(({ headers }) => condition(propertiesOf(headers)) === true);
    const selection = selectionOf(paths);
    const filter: Filter = ({ headers, value }, layoutOf, onUnreadable) => {
      const properties = propertiesOf(headers);
      properties.field = fieldsOf(value, selection, layoutOf, onUnreadable);
      return condition(properties) === true;
    };
    return ok(Object.assign(filter, { readsValue: true } as const));
  } catch (error) {
    if (error instanceof FilterSyntaxError) return failed('INVALID_REQUEST', error.message);
    throw error;
  }
}

/** The 0.6.0 client ends a filter with fields in this. */
const FIELDS_MARK = '\n;';

export const unmarkFilter = (expression: string): string =>
  expression.endsWith(FIELDS_MARK) ? expression.slice(0, -FIELDS_MARK.length) : expression;

/** Remembers the last property, because long filters mostly test the same one many times. */
export function propertiesOf(headers: MessageContent['headers']): Properties {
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
