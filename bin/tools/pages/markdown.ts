/** Formatting that the generated reference pages share. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { showBytes, showTime } from '../../../src/model/units.ts';

export const code = (text: string): string => (text === '' ? '' : `\`${text}\``);

export function table(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  return [line(titles), `|${'---|'.repeat(titles.length)}`, ...rows.map(line)].join('\n');
}

/** Reads the template `name` from this folder, and replaces each `{{PLACEHOLDER}}`. */
export function fillTemplate(name: string, textFor: (placeholder: string) => string | undefined): string {
  const note = `<!-- Generated from bin/tools/pages/${name} by "npm run generate -- settings". Do not edit. -->`;
  return readFileSync(join(import.meta.dirname, name), 'utf8')
    .replace(/\{\{(.+?)\}\}/g, (_, placeholder: string) => {
      const text = textFor(placeholder);
      if (text === undefined) throw new Error(`${name} has the unknown placeholder ${placeholder}`);
      return text;
    })
    .replace('\n', `\n\n${note}\n`);
}

/** Shortens a parser's description of its values, which is written for error messages, to fit a table cell. */
export function shortValues(allowed: string): string {
  const showNumber = allowed.includes(' (ms,') ? showTime : allowed.includes(' (bytes,') ? showBytes : String;
  const show = (digits: string): string => (Number(digits) > 0 ? showNumber(Number(digits)) : digits);
  return allowed
    .replace(/ \((ms|bytes), or like .*\)|, as a number or like .*|^bytes from |"/g, '')
    .replace(/a whole number from (-?\d+) to (\d+)/, (_, least: string, most: string) =>
      Number(most) === Number.MAX_SAFE_INTEGER ? `${show(least)} or more` : `${show(least)} to ${show(most)}`,
    )
    .replace(/a whole number of at least (\d+)/, 'at least $1')
    .replace(/^a (non-empty string|string, or empty)$/, 'text')
    .replace(/,? or (?=\S+ or \S+( or \S+)*$)/g, ', ')
    .replace(/^a comma-separated list/, 'a list');
}

/** Values that follow from a setting's name and default, as the pages explain once. */
const EVIDENT_VALUES = new Set(['text', 'true or false', '0 or more', '-1 or more', '-1 or at least 0']);

/** A setting's description, followed by its values unless they are evident or the description names each choice. */
export function withValues(description: string, values: string): string {
  const words = new Set(description.split(/[\s.,;:()]+/));
  const isListed = values.split(/, ?| or /).every((choice) => words.has(choice));
  if (isListed || EVIDENT_VALUES.has(values)) return description;
  return `${description} Takes ${values.replace(/^a number from /, '')}.`;
}
