/** Checked access to the header fields and JSON bodies of remoting requests, and the JSON dialect of responses. */

import { quoteShort } from '../../base/text.ts';
import { MIB } from '../../model/limits.ts';
import { invalid } from './errors.ts';

const JSON_BYTES_MAX = MIB;
const LIST_LENGTH_MAX = 10_000;
export const INT32_MAX = 2 ** 31 - 1;

export function parseInteger(name: string, text: string, min = 0, max = Number.MAX_SAFE_INTEGER): number {
  const value = /^-?\d{1,19}$/.test(text) ? Number(text) : Number.NaN;
  if (value >= min && value <= max) return value;
  throw invalid(`${name} must be a whole number from ${min} to ${max}, got ${quoteShort(text)}`);
}

/** A getter without a fallback requires its field. Clients disagree on whether numbers are quoted, so both work. */
export class Fields {
  readonly #values: Readonly<Record<string, unknown>>;

  constructor(values: unknown, name = 'the JSON text') {
    if (typeof values !== 'object' || values === null || Array.isArray(values))
      throw invalid(`${name} must be an object`);
    this.#values = values as Record<string, unknown>;
  }

  static parse(json: Buffer): Fields {
    if (json.length > JSON_BYTES_MAX)
      throw invalid(`the JSON text has ${json.length} bytes; the limit is ${JSON_BYTES_MAX}`);
    try {
      return new Fields(JSON.parse(json.toString()));
    } catch {
      throw invalid('expected a JSON object');
    }
  }

  get names(): string[] {
    return Object.keys(this.#values);
  }

  has(name: string): boolean {
    return this.#get(name) !== undefined;
  }

  text(name: string, fallback?: string | number | boolean): string {
    const value = this.#get(name) ?? fallback;
    if (value === undefined) throw invalid(`the field ${name} is missing`);
    if (typeof value === 'object') throw invalid(`the field ${quoteShort(name)} must be a string or a number`);
    return String(value);
  }

  /** A non-negative safe integer. */
  count(name: string, fallback?: number): number {
    return this.#integer(name, fallback, 0, Number.MAX_SAFE_INTEGER);
  }

  int32(name: string, fallback?: number): number {
    return this.#integer(name, fallback, -INT32_MAX - 1, INT32_MAX);
  }

  /** A Java long, clamped to the safe integers from -1 up. Clients use Long.MAX_VALUE for "no limit". */
  long(name: string, fallback?: number): number {
    const value = parseInteger(name, this.text(name, fallback), -(2 ** 63), 2 ** 63);
    return Math.max(-1, Math.min(value, Number.MAX_SAFE_INTEGER));
  }

  bigint(name: string): bigint {
    parseInteger(name, this.text(name), 0, 2 ** 63);
    return BigInt(this.text(name));
  }

  flag(name: string, fallback = false): boolean {
    return this.text(name, fallback) === 'true';
  }

  /** A missing object is empty. */
  object(name: string): Fields {
    return new Fields(this.#get(name) ?? {}, name);
  }

  objects(name: string): Fields[] {
    return this.#list(name).map((item) => new Fields(item, `each item of ${name}`));
  }

  counts(name: string): number[] {
    return this.#list(name).map((item) => new Fields({ [name]: item }).count(name));
  }

  #integer(name: string, fallback: number | undefined, min: number, max: number): number {
    const value = this.#get(name) ?? fallback;
    // Adding 0 turns -0 into 0.
    if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) return value + 0;
    return parseInteger(name, typeof value === 'string' ? value : this.text(name, fallback), min, max);
  }

  #list(name: string): unknown[] {
    const list = this.#get(name) ?? [];
    if (!Array.isArray(list) || list.length > LIST_LENGTH_MAX)
      throw invalid(`${name} must be a list of at most ${LIST_LENGTH_MAX} items`);
    return list;
  }

  #get(name: string): unknown {
    return Object.hasOwn(this.#values, name) ? (this.#values[name] ?? undefined) : undefined;
  }
}

export const jsonBody = (value: object): Buffer => Buffer.from(JSON.stringify(value));

/** RocketMQ writes maps with objects as keys, which is not JSON, and its clients expect exactly that. */
export function offsetTableBody(
  entries: readonly (readonly [queue: object, value: unknown])[],
  more: Record<string, number> = {},
): Buffer {
  const pairs = entries.map(([queue, value]) => `${JSON.stringify(queue)}:${JSON.stringify(value)}`);
  const others = Object.entries(more).map(([name, value]) => `"${name}":${value},`);
  return Buffer.from(`{${others.join('')}"offsetTable":{${pairs.join()}}}`);
}

export const jsonResponse = (value: object) => ({ body: jsonBody(value) });
