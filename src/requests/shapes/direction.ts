/** How a request or a reply of the native protocol maps to a frame's msgpack fields and raw bytes. */
import { type Fields, type Shape, structOf, type ValidationContext, type ValueOf } from './shape.ts';

/** A message ready to be framed. */
export interface Written {
  readonly fields: unknown;
  /** Appended unchanged after the fields. */
  readonly raw: readonly Uint8Array[];
}

/** The frame's kind stands for the property `call`, so `write` leaves that out, and the codec adds it after `read`. */
export interface Direction<T> {
  write(value: T & { readonly call?: string }): Written;
  /** Validates a decoded message. On failure, records the error in the context and returns undefined. */
  read(fields: unknown, raw: Uint8Array, context: ValidationContext): T | undefined;
}

/** A message that has no raw bytes is given by its fields, or by the shape of a named type. */
export type Layout = Fields | Shape<object> | Direction<object>;

export type ValueIn<L> = L extends Direction<infer T> & { write: unknown }
  ? T
  : L extends Shape<infer T>
    ? T
    : ValueOf<L>;

const NO_RAW: readonly Uint8Array[] = [];

/** Each property except `call` is a field of the same name. */
export const plain = <T>(shape: Shape<T>): Direction<T> => ({
  write: ({ call: _, ...fields }) => ({ fields, raw: NO_RAW }),
  read: (fields, raw, context) =>
    raw.length > 0 ? context.refuse(`this call takes no raw bytes, got ${raw.length}`) : shape.read(fields, context),
});

export function directionOf<L extends Layout>(layout: L): Direction<ValueIn<L>> {
  if (typeof layout.read !== 'function') return plain(structOf(layout as Fields)) as never;
  return ('write' in layout ? layout : plain(layout as Shape<object>)) as never;
}

/** Converts a message after it is read. */
export function converted<T>(shape: Shape<T>, fromWire: (value: T) => T): Shape<T> {
  return {
    read(given, context) {
      const value = shape.read(given, context);
      return value && fromWire(value);
    },
  };
}

/** The frame's raw bytes are the property `key`. They are copied, because they outlive their frame. */
export function withBytes<Key extends string, F extends Fields>(
  key: Key,
  fields: F,
  bytesMax = Number.POSITIVE_INFINITY,
): Direction<ValueOf<F> & Readonly<Record<Key, Uint8Array>>> {
  const shape = structOf(fields);
  return {
    write: ({ call: _, [key]: bytes, ...rest }) => ({ fields: rest, raw: [bytes] }),
    read(given, raw, context) {
      if (raw.length > bytesMax)
        return context.refuse(`the batch has ${raw.length} bytes; the limit is ${bytesMax}`, 'BATCH_TOO_LARGE');
      const value = shape.read(given, context);
      return value && ({ ...value, [key]: new Uint8Array(raw) } as never);
    },
  };
}

/** Splits a frame's raw bytes among the parts, according to each part's `length`. */
export function splitRaw<P extends { readonly length: number }, Q>(
  parts: readonly P[],
  raw: Uint8Array,
  context: ValidationContext,
  join: (part: P, bytes: Uint8Array) => Q,
): readonly Q[] | undefined {
  let at = 0;
  const out: Q[] = [];
  for (const part of parts) {
    if (part.length > raw.length - at) return context.refuse('parts are longer than the raw bytes');
    out.push(join(part, raw.subarray(at, at + part.length)));
    at += part.length;
  }
  return at === raw.length ? out : context.refuse(`${raw.length - at} raw bytes belong to no part`);
}
