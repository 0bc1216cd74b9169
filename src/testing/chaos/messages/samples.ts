/**
 * Reads a file of sample messages. A template with a bare `{{id}}` is not valid JSON, and JSON.parse would round large numbers,
 * so the text of each value is kept as it was written.
 */

import { decodeText } from '../../../base/text-file.ts';
import { readLimitedFile } from '../../../cli/read-limited.ts';
import { MIB } from '../../../model/limits.ts';

export interface Sample {
  readonly value: string;
  readonly key?: string | undefined;
  readonly headers?: Readonly<Record<string, string>>;
}

export const PLACEHOLDER = /\{\{\s*(id|uuid|now)\s*\}\}/gi;
const FILE_BYTES_MAX = 16 * MIB;
/** The lines around a block of Markdown. */
const FENCE = /^[ \t]*```\w*[ \t]*$/gm;
const LEADING_COMMENTS = /^(?:\s*(?:#|\/\/)[^\r\n]*[\r\n])+/;
const ENVELOPE = ['key', 'headers', 'value'];

/** @throws RangeError */
export function readSamples(path: string): Sample[] {
  try {
    return parseSamples(decodeText(readLimitedFile(path, FILE_BYTES_MAX)));
  } catch (error) {
    throw new RangeError(`cannot read the samples in ${path}: ${(error as Error).message}`);
  }
}

/** Takes a JSON array, a sequence of JSON objects, or one text on each line. */
export function parseSamples(given: string): Sample[] {
  const text = given.replace(FENCE, '');
  // Before plain lines, a line that looks like a comment may be a sample.
  const json = text.replace(LEADING_COMMENTS, '');
  const samples = /^\s*(\{(?!\{)|\[\s*[[\]{"])/.test(json)
    ? jsonSamples(json)
    : text.split(/\r\n?|\n/).flatMap((value) => (value.trim() === '' ? [] : { value }));
  if (samples.length === 0) throw new Error('it has no samples');
  return samples;
}

/** Returns why the template does not give JSON, or undefined if it does. */
export function jsonProblemOf(template: string): string | undefined {
  try {
    JSON.parse(template.replace(PLACEHOLDER, (_, name: string) => (name.toLowerCase() === 'id' ? '1' : name)));
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

function jsonSamples(text: string): Sample[] {
  const values = splitValues(text);
  const [first = ''] = values;
  const isArray = values.length === 1 && first.startsWith('[') && first.endsWith(']');
  return (isArray ? splitValues(first.slice(1, -1)) : values).map((value, index) => {
    const problem = jsonProblemOf(value);
    if (problem !== undefined) throw new Error(`sample ${index + 1} is not valid JSON: ${problem}`);
    return sampleOf(value, index + 1);
  });
}

function sampleOf(json: string, number: number): Sample {
  const members = membersOf(json) ?? new Map<string, string>();
  const [key = 'null', headers = 'null', value] = ENVELOPE.map((name) => members.get(name));
  if (value === undefined || members.size === 1 || [...members.keys()].some((name) => !ENVELOPE.includes(name)))
    return { value: textOf(json) };
  const pairs = headers === 'null' ? [] : membersOf(headers);
  if (pairs === undefined) throw new Error(`the headers of sample ${number} are not a JSON object`);
  return {
    value: textOf(value),
    key: key === 'null' ? undefined : textOf(key),
    headers: Object.fromEntries([...pairs].map(([name, one]) => [name, textOf(one)])),
  };
}

const textOf = (json: string): string => (json.startsWith('"') ? JSON.parse(json) : json);

/** Undefined unless the value is an object. */
function membersOf(json: string): Map<string, string> | undefined {
  if (!/^\{(?!\{)/.test(json)) return undefined;
  const parts = splitValues(json.slice(1, -1));
  return new Map(parts.flatMap((part, at) => (at % 2 === 0 ? [[textOf(part), parts[at + 1] as string]] : [])));
}

/** Splits at the commas, colons and spaces that are outside all brackets and strings. */
function splitValues(text: string): string[] {
  const values: string[] = [];
  let [start, depth, isInString] = [0, 0, false];
  for (let at = 0; at < text.length; at++) {
    const character = text[at] as string;
    if (character === '"') isInString = !isInString;
    else if (isInString) at += Number(character === '\\');
    else if ('{['.includes(character)) depth++;
    else if ('}]'.includes(character)) depth--;
    else if (depth === 0 && /[\s,:]/.test(character)) {
      if (at > start) values.push(text.slice(start, at));
      start = at + 1;
    }
  }
  return start < text.length ? [...values, text.slice(start)] : values;
}
