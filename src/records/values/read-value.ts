/** Reads a message's value, which is JSON or starts with the id of a registered schema. */
import { MIB } from '../../model/limits.ts';
import { readAvro } from './avro-value.ts';
import { Cursor, type Decoded, type Selection, TOO_DEEP, Unreadable } from './cursor.ts';
import { readJson } from './json-value.ts';
import { FRAME_BYTES, type Layout, type LayoutOf, schemaIdOf } from './layout.ts';
import { readProtobuf } from './protobuf-value.ts';

/** Bounds the time for which one value occupies a shard. */
export const READABLE_BYTES_MAX = 4 * MIB;

/** Tells an unreadable value that has a schema, or is JSON beyond a limit, from one without fields, such as plain text. */
export function mayHaveFields(value: Uint8Array, problem: string): boolean {
  if (schemaIdOf(value) !== null || problem.startsWith(TOO_DEEP)) return true;
  return value.length > READABLE_BYTES_MAX && /^\s*[{[]/.test(String.fromCharCode(...value.subarray(0, 64)));
}

/** @param plain the layout of a value without a schema id. Such a value is JSON by default. */
export function readValue(
  value: Uint8Array,
  selection: Selection,
  layoutOf?: LayoutOf,
  plain?: Layout,
  keepsDigits = false,
): Decoded | Unreadable {
  if (value.length > READABLE_BYTES_MAX)
    return new Unreadable(`the value has ${value.length} bytes; the limit is ${READABLE_BYTES_MAX}`);
  const id = plain === undefined ? schemaIdOf(value) : null;
  const layout = id === null ? plain : layoutOf?.(id);
  if (id !== null && !layout) return new Unreadable(`schema ${id} is not in the registry`);
  const cursor = new Cursor(value, id === null ? 0 : FRAME_BYTES, selection);
  cursor.keepsDigits = keepsDigits;
  try {
    if (layout?.format === 'AVRO') return readAvro(cursor, layout, selection);
    return layout?.format === 'PROTOBUF' ? readProtobuf(cursor, layout, selection) : readJson(cursor, selection);
  } catch (error) {
    if (error instanceof Unreadable) return error;
    throw error;
  }
}
