/** All work on the text of users' schemas. Its cost depends on the input, so it runs in a process with limits. */
import { createHash } from 'node:crypto';
import { JSON_DEPTH_MAX, nestsTooDeep, stringifyExact } from '../base/json.ts';
import { MIB } from '../model/limits.ts';
import type { Layout } from '../records/values/layout.ts';
import { formatOf, type TypedSource } from './registry.ts';

const DECODED_CHARS_MAX = 4 * MIB;

/** A call refused its input, or exceeded its time or memory. */
export class SchemaFailure extends Error {}

const fingerprintOf = async (source: TypedSource): Promise<string> =>
  createHash('sha256')
    .update((await formatOf(source)).canonical(source))
    .digest('base64');

/** A lower bound for the length of a value as JSON. A name from the schema takes no memory until it is written. */
function jsonChars(value: unknown): number {
  if (typeof value !== 'object' || value === null) return String(value).length;
  if (Array.isArray(value)) return value.reduce((sum: number, item) => sum + jsonChars(item), value.length);
  return Object.entries(value).reduce((sum, [key, member]) => sum + key.length + 3 + jsonChars(member), 0);
}

export const SCHEMA_FUNCTIONS = {
  /** Validates a submitted schema, and returns a hash that is the same for all its spellings. */
  async check(source: TypedSource): Promise<string> {
    if (source.schemaType !== 'PROTOBUF' && nestsTooDeep(source.text))
      throw new Error(`it nests more than ${JSON_DEPTH_MAX} levels deep`);
    (await formatOf(source)).check(source);
    return fingerprintOf(source);
  },

  /** The same hashes for stored schemas. Null stands for one that cannot be parsed. */
  fingerprints: (sources: readonly TypedSource[]): Promise<(string | null)[]> =>
    Promise.all(sources.map((source) => fingerprintOf(source).catch(() => null))),

  compare: async (reader: TypedSource, writer: TypedSource): Promise<string[]> =>
    (await formatOf(reader)).incompatibilities(reader, writer).slice(0, 10),

  /** Returns JSON text. */
  async decode(source: TypedSource, payload: Uint8Array): Promise<string> {
    const value = (await formatOf(source)).decode(source, Buffer.from(payload));
    const text = jsonChars(value) > DECODED_CHARS_MAX ? null : stringifyExact(value);
    if (text === null || text.length > DECODED_CHARS_MAX)
      throw new Error(`as JSON it would have more than ${DECODED_CHARS_MAX} characters`);
    return text;
  },

  layout: async (source: TypedSource): Promise<Layout> => (await formatOf(source)).layout(source),

  /** Turns `.proto` text into a base64 descriptor, or the reverse. */
  async convertProtobuf(source: TypedSource, to: 'serialized' | 'text'): Promise<string> {
    if (to === 'text') return (await formatOf(source)).canonical(source);
    return (await import('./formats/protobuf-file.ts')).serializeProtobuf(source);
  },
};

export type SchemaFunctionName = keyof typeof SCHEMA_FUNCTIONS;
/** @throws SchemaFailure, or another error if the call could not be started. */
export type RunSchemaCall = <Name extends SchemaFunctionName>(
  name: Name,
  ...args: Parameters<(typeof SCHEMA_FUNCTIONS)[Name]>
) => ReturnType<(typeof SCHEMA_FUNCTIONS)[Name]>;

export interface SchemaCall {
  readonly name: SchemaFunctionName;
  readonly args: readonly unknown[];
}
/** The first response has no members, and says that the process has started. */
export interface SchemaCallResult {
  readonly result?: unknown;
  readonly error?: string;
}

const ERROR_CHARS_MAX = 1_000;

export async function performCall({ name, args }: SchemaCall): Promise<SchemaCallResult> {
  try {
    return { result: await (SCHEMA_FUNCTIONS[name] as (...args: unknown[]) => Promise<unknown>)(...args) };
  } catch (error) {
    const { message } = error as Error;
    return { error: /call stack/.test(message) ? 'it is nested too deeply' : message.slice(0, ERROR_CHARS_MAX) };
  }
}
