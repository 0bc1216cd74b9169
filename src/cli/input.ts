/** Converts one line of `pub` input to a message: a plain value, a key and value, or the JSON that `sub --json` prints. */
import { isUtf8 } from 'node:buffer';
import { isRecord } from '../base/json.ts';
import { toError } from '../client/errors.ts';
import { usage } from './exit.ts';
import { expandEscapes, parseCount, parsePair } from './parse.ts';

export interface InputOptions {
  readonly input?: 'lines' | 'json';
  readonly key?: string;
  readonly keySeparator?: string;
  readonly header: readonly string[];
  readonly partition?: string;
  readonly repartition?: boolean;
}

type Header = readonly [name: string, value: Buffer | string | null];

export interface InputMessage {
  readonly topic: string;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers?: readonly Header[];
  readonly partition?: number;
  readonly timestamp?: number;
}

/**
 * Parses a line for a topic with the given partition count. Returns null for a blank line in a structured format.
 * @throws CommandError if the line is malformed.
 */
export type LineParser = (line: Buffer, partitions: number) => InputMessage | null;

export function lineParser(topic: string, options: InputOptions): LineParser {
  const headers = options.header.map((pair) => parsePair(pair, 'header'));
  const defaults: InputMessage = {
    topic,
    key: options.key === undefined ? null : Buffer.from(options.key),
    value: null,
    ...(headers.length > 0 && { headers }),
    ...(options.partition !== undefined && { partition: parseCount(options.partition, 0, 'partition') }),
  };
  if (options.input === 'json') {
    if (options.keySeparator !== undefined) throw usage('--key-separator cannot be used with --input json');
    return (line, partitions) => parseJsonLine(line, defaults, options.repartition ? 0 : partitions);
  }
  if (options.keySeparator === undefined) return (value) => ({ ...defaults, value });
  const separator = Buffer.from(expandEscapes(options.keySeparator));
  if (separator.length === 0) throw usage('--key-separator must not be empty');
  return (line) => {
    const at = line.indexOf(separator);
    if (at >= 0) return { ...defaults, key: line.subarray(0, at), value: line.subarray(at + separator.length) };
    if (line.toString().trim() === '') return null;
    if (defaults.key !== null) return { ...defaults, value: line };
    throw usage(`the key separator ${JSON.stringify(separator.toString())} is missing, and --key gives no default`);
  };
}

const JSON_FIELDS = ['topic', 'partition', 'offset', 'timestamp', 'key', 'value', 'headers'];

/** The line's partition is kept if it is below `partitions`. Its topic and offset are ignored. */
function parseJsonLine(line: Buffer, defaults: InputMessage, partitions: number): InputMessage | null {
  if (!isUtf8(line)) throw usage('the line is not valid UTF-8');
  const text = line.toString().trim();
  if (text === '') return null;
  const fields = parseEnvelope(text);
  const partition = integerField('partition', fields.partition);
  // `sub` prints -1 for a record without a timestamp.
  const timestamp = fields.timestamp === -1 ? undefined : integerField('timestamp', fields.timestamp);
  return {
    ...(partition !== undefined && partition < partitions && { partition }),
    ...(timestamp !== undefined && { timestamp }),
    ...defaults,
    key: bytesField('key', fields.key) ?? defaults.key,
    value: bytesField('value', fields.value),
    headers: [...headersField(fields.headers ?? []), ...(defaults.headers ?? [])],
  };
}

function parseEnvelope(text: string): Record<string, unknown> {
  let fields: unknown;
  try {
    fields = JSON.parse(text);
  } catch (error) {
    throw usage(`expected one JSON object per line: ${toError(error).message}`);
  }
  if (!isRecord(fields) || !('value' in fields))
    throw usage('expected an object with a "value" field; omit --input json to send each line as a value');
  const unknown = Object.keys(fields).find((name) => !JSON_FIELDS.includes(name));
  if (unknown === undefined) return fields;
  throw usage(`unknown field ${JSON.stringify(unknown.slice(0, 40))}; the fields are ${JSON_FIELDS.join(', ')}`);
}

function integerField(name: string, value: unknown): number | undefined {
  if (value === undefined || value === null) return undefined;
  if (typeof value === 'number' && Number.isSafeInteger(value) && value >= 0) return value;
  throw usage(`${name} must be a non-negative integer, not ${excerpt(value)}`);
}

function bytesField(name: string, value: unknown): Buffer | null {
  if (value === undefined || value === null) return null;
  if (typeof value === 'string') return Buffer.from(value);
  if (isRecord(value) && typeof value.base64 === 'string' && Object.keys(value).length === 1) {
    // Buffer.from skips invalid characters, so check that the bytes encode back to the input.
    const bytes = Buffer.from(value.base64, 'base64');
    if (bytes.toString('base64') === value.base64) return bytes;
  }
  throw usage(`${name} must be a string, null or {"base64": "<padded base64>"}, not ${excerpt(value)}`);
}

function headersField(headers: unknown): Header[] {
  const list = isRecord(headers) ? Object.entries(headers).map(([key, value]) => ({ key, value })) : headers;
  if (!Array.isArray(list)) throw usage(`headers must be an array or an object, not ${excerpt(headers)}`);
  return list.map((header: unknown) => {
    if (isRecord(header) && typeof header.key === 'string')
      return [header.key, bytesField('header value', header.value)];
    throw usage(`a header must be an object with a string "key", not ${excerpt(header)}`);
  });
}

const excerpt = (value: unknown): string => JSON.stringify(value).slice(0, 40);
