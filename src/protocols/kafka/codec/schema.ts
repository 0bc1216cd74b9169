/**
 * A schema language for Kafka messages, from which TypeScript infers the value types. Each version is compiled once
 * into read and write closures with no version checks. Property names come only from schemas, never from the wire. A
 * field with a default is optional when writing, and reads as that default in versions that lack it.
 */
import { assert } from '../../../base/assert.ts';
import { NO_UUID, type Reader } from './reader.ts';
import { compileStruct } from './struct.ts';
import type { Codec, CodecOptions, Field, Members, Nullable, ReadOf, Type, WriteOf } from './types.ts';
import type { Writer } from './writer.ts';

export type { Codec, Members, ReadOf, WriteOf } from './types.ts';

// ---- version ranges

const ALWAYS = Number.POSITIVE_INFINITY;

/** A field present in versions `from` to `to`, inclusive. */
export function range<R, W>(from: number, to: number, type: Type<R, W>): Field<R, W, false>;
export function range<R, W>(from: number, to: number, type: Type<R, W>, absent: NoInfer<R>): Field<R, W, true>;
export function range<R, W>(from: number, to: number, type: Type<R, W>, absent?: R): Field<R, W> {
  const optional = absent !== undefined;
  return { type, from, to, optional, default: optional ? absent : type.zero, tag: -1 };
}

/** A field added in version `from`. */
export function since<R, W>(from: number, type: Type<R, W>): Field<R, W, false>;
export function since<R, W>(from: number, type: Type<R, W>, absent: NoInfer<R>): Field<R, W, true>;
export function since<R, W>(from: number, type: Type<R, W>, absent?: R): Field<R, W> {
  return absent === undefined ? range(from, ALWAYS, type) : range(from, ALWAYS, type, absent);
}

/** A field removed after version `to`. */
export function until<R, W>(to: number, type: Type<R, W>): Field<R, W, false>;
export function until<R, W>(to: number, type: Type<R, W>, absent: NoInfer<R>): Field<R, W, true>;
export function until<R, W>(to: number, type: Type<R, W>, absent?: R): Field<R, W> {
  return absent === undefined ? range(0, to, type) : range(0, to, type, absent);
}

/** A field present in all versions, with `absent` as its default. */
export const or = <R, W>(type: Type<R, W>, absent: NoInfer<R>): Field<R, W, true> => range(0, ALWAYS, type, absent);

/** A tagged field, which is encoded only if it differs from its default. */
export const tag = <R, W>(tag: number, field: Field<R, W, true>): Field<R, W, true> => ({ ...field, tag });

/** Makes a type nullable, starting at version `from`. */
export function nullable<R, W>(type: Nullable<R, W>, from = 0): Type<R | null, W | null> {
  return {
    zero: from === 0 ? null : type.zero,
    compile: (options) => {
      const codec = type.compile({ ...options, nullable: options.version >= from });
      // The cast is safe: a codec compiled as nullable handles null.
      return codec as Codec<R | null, W | null>;
    },
  };
}

// ---- primitive types

function primitive<T>(
  zero: T,
  minBytes: number,
  read: (reader: Reader) => T,
  write: (writer: Writer, value: T) => void,
): Type<T> {
  const codec: Codec<T> = { minBytes, read, write };
  return { zero, compile: () => codec };
}

export const int8: Type<number> = primitive(
  0,
  1,
  (r) => r.int8(),
  (w, value) => w.int8(value),
);
export const int16: Type<number> = primitive(
  0,
  2,
  (r) => r.int16(),
  (w, value) => w.int16(value),
);
export const uint16: Type<number> = primitive(
  0,
  2,
  (r) => r.int16() & 0xffff,
  (w, value) => w.int16(value),
);
export const int32: Type<number> = primitive(
  0,
  4,
  (r) => r.int32(),
  (w, value) => w.int32(value),
);
/** Saturates at ±(2^53 - 1) when read. */
export const int64: Type<number> = primitive(
  0,
  8,
  (r) => r.int64(),
  (w, value) => w.int64(value),
);
/** For a value that the broker stores and returns. It is a bigint if it is not a safe integer. */
export const exactInt64: Type<number | bigint> = primitive<number | bigint>(
  0,
  8,
  (r) => r.exactInt64(),
  (w, value) => w.int64(value),
);
export const float64: Type<number> = primitive(
  0,
  8,
  (r) => r.float64(),
  (w, value) => w.float64(value),
);
export const boolean: Type<boolean> = primitive(
  false,
  1,
  (r) => r.int8() !== 0,
  (w, value) => w.int8(value ? 1 : 0),
);
/** 32 lower-case hexadecimal digits. */
export const uuid: Type<string> = primitive(
  NO_UUID,
  16,
  (r) => r.uuid(),
  (w, value) => w.uuid(value),
);

// ---- length-prefixed types; a length of -1 means null

/** Builds a length-prefixed type and adds null handling. Reading null from a non-nullable field fails. */
function lengthPrefixed<R, W>(
  zero: R,
  minBytes: (flexible: boolean) => number,
  body: (options: CodecOptions) => {
    length(reader: Reader): number;
    read(reader: Reader, length: number): R;
    write(writer: Writer, value: W): void;
    writeNull(writer: Writer): void;
  },
): Nullable<R, W> {
  const compile = (options: CodecOptions): Codec<R, W> => {
    const { length, read, write, writeNull } = body(options);
    const { nullable } = options;
    return {
      minBytes: minBytes(options.flexible),
      read(reader) {
        const found = length(reader);
        if (found >= 0) return read(reader, found);
        if (found !== -1 || !nullable) reader.fail();
        return (nullable ? null : zero) as R;
      },
      write(writer, value) {
        if (value !== null) return write(writer, value);
        assert(nullable, 'field is not nullable in this version');
        writeNull(writer);
      },
    };
  };
  return { zero, canBeNull: true, compile };
}

export const string: Nullable<string> = lengthPrefixed(
  '',
  (flexible) => (flexible ? 1 : 2),
  ({ flexible }) => ({
    length: (r) => r.stringLength(flexible),
    read: (r, length) => r.text(length),
    write: (w, value) => w.string(flexible, value),
    writeNull: (w) => w.stringLength(flexible, -1),
  }),
);

/** Error messages are truncated to this length, because they may quote client input. */
const MESSAGE_CHARS_MAX = 1_000;
/** A human-readable error message. */
export const message: Nullable<string> = {
  ...string,
  compile: (options) => {
    const codec = string.compile(options);
    const write = (writer: Writer, value: string): void =>
      codec.write(writer, value === null ? value : value.slice(0, MESSAGE_CHARS_MAX));
    return { ...codec, write };
  },
};

const EMPTY = new Uint8Array(0);

/** Read as a view into the message; copied when written. */
export const bytes: Nullable<Uint8Array> = lengthPrefixed(
  EMPTY,
  (flexible) => (flexible ? 1 : 4),
  ({ flexible }) => ({
    length: (r) => r.length(flexible),
    read: (r, length) => r.view(length),
    write: (w, value) => {
      w.length(flexible, value.length);
      w.bytes(value);
    },
    writeNull: (w) => w.length(flexible, -1),
  }),
);

/** Concatenated record batches. Neither reading nor writing copies them. */
export const records: Nullable<Uint8Array, Uint8Array | readonly Uint8Array[]> = lengthPrefixed<
  Uint8Array,
  Uint8Array | readonly Uint8Array[]
>(
  EMPTY,
  (flexible) => (flexible ? 1 : 4),
  ({ flexible }) => ({
    length: (r) => r.length(flexible),
    read: (r, length) => r.view(length),
    write: (w, value) => {
      const views = value instanceof Uint8Array ? [value] : value;
      let length = 0;
      for (const view of views) length += view.length;
      w.length(flexible, length);
      for (const view of views) w.view(view);
    },
    writeNull: (w) => w.length(flexible, -1),
  }),
);

// ---- composite types

export function arrayOf<R, W>(type: Type<R, W>): Nullable<readonly R[], readonly W[]> {
  return lengthPrefixed<readonly R[], readonly W[]>(
    [],
    (flexible) => (flexible ? 1 : 4),
    (options) => {
      const { flexible } = options;
      const item = type.compile({ ...options, nullable: false });
      return {
        length: (reader) => reader.count(flexible, item.minBytes),
        read(reader, count) {
          const items: R[] = [];
          for (let left = count; left > 0 && !reader.failed; left--) items.push(item.read(reader));
          return items;
        },
        write(writer, items) {
          writer.length(flexible, items.length);
          for (let index = 0; index < items.length; index++) item.write(writer, items[index] as W);
        },
        writeNull: (writer) => writer.length(flexible, -1),
      };
    },
  );
}

/** A nullable struct is prefixed with one byte: 1 if present, -1 if null. */
export function struct<F extends Members>(members: F): Nullable<ReadOf<F>, WriteOf<F>> {
  const zero = Object.freeze(
    Object.fromEntries(Object.entries(members).map(([name, one]) => [name, 'tag' in one ? one.default : one.zero])),
  ) as ReadOf<F>;
  const compile = (options: CodecOptions): Codec<ReadOf<F>, WriteOf<F>> => {
    const plain = compileStruct<ReadOf<F>, WriteOf<F>>(members, options);
    if (!options.nullable) return plain;
    return {
      minBytes: 1,
      read(reader) {
        if (reader.int8() >= 0) return plain.read(reader);
        return null as unknown as ReadOf<F>;
      },
      write(writer, value) {
        writer.int8(value === null ? -1 : 1);
        if (value !== null) plain.write(writer, value);
      },
    };
  };
  return { zero, canBeNull: true, compile };
}

/** An array of structs. */
export const array = <F extends Members>(members: F): Nullable<readonly ReadOf<F>[], readonly WriteOf<F>[]> =>
  arrayOf(struct(members));
