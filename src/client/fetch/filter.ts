/** The `filter` option of readers, consumers and queues. */

import { compileFilter, headerSetFilter } from '../../filter/filter.ts';
import { CallboardError, invalidOption } from '../errors.ts';

/**
 * An SQL92 condition on the headers and on fields of the value, or sets of accepted values. With several sets, a message must match each.
 * @example "region = 'eu' AND total > 100"
 * @example '$.temp > 30'
 * @example { tags: ['paid', 'shipped'], headers: { region: ['eu', 'us'] } }
 */
export type MessageFilter =
  | string
  | {
      /** Values of the `tag` header. */
      readonly tags?: readonly string[];
      readonly headers?: Readonly<Record<string, readonly string[]>>;
    };

/** Returns the filter as SQL92, or an empty string for none. @throws CallboardError INVALID_OPTION */
export function filterExpression(filter: MessageFilter = ''): string {
  const expression = typeof filter === 'string' ? filter : setsExpression(filter);
  const compiled = compileFilter(expression);
  if (!compiled.ok)
    throw new CallboardError('INVALID_OPTION', compiled.fault.message, {
      hint: 'See docs/reference/filters.md#expressions.',
    });
  return expression;
}

function setsExpression(filter: Exclude<MessageFilter, string>): string {
  const { tags, headers, ...unknown } = filter ?? {};
  const sets = Object.entries({ ...headers, ...(tags !== undefined && { TAGS: tags }) });
  if (sets.length === 0 || Object.keys(unknown).length > 0)
    throw invalidOption('filter must be a string, or an object with tags or headers');
  for (const [name, values] of sets)
    if (!Array.isArray(values) || values.length === 0 || values.some((value) => typeof value !== 'string'))
      throw invalidOption(`the filter values of ${name} must be an array of at least one string`);
  return sets
    .map(([name, values]) => headerSetFilter(name, values))
    .sort()
    .join(' AND ');
}
