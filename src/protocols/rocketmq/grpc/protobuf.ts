/** The subset of Protocol Buffers that RocketMQ uses. Schemas give the TypeScript types; none is recursive. */
import { invalid } from '../errors.ts';
import { Reader } from '../reader.ts';

const WIRE = { varint: 0, fixed64: 1, delimited: 2, fixed32: 5 } as const;
/** Bounds the objects that one request can allocate. */
const FIELDS_MAX = 200_000;

interface Budget {
  fields: number;
}

export interface Type<T> {
  readonly wire: number;
  /** For a delimited type, `reader` covers exactly the value. */
  read(reader: Reader, budget: Budget): T;
  write(value: T): Uint8Array;
}

type Field = readonly [number: number, type: Type<unknown>, label?: 'repeated'];
export type ValueOf<T> = T extends Type<infer Value> ? Value : never;
type Shape<Fields extends Record<string, Field>> = {
  -readonly [Name in keyof Fields]?:
    | (Fields[Name][2] extends 'repeated' ? ValueOf<Fields[Name][1]>[] : ValueOf<Fields[Name][1]>)
    | undefined;
};

function readVarint(reader: Reader): number {
  let byte = reader.byte();
  let low = byte & 0x7f;
  // The first seven bytes fit a safe integer.
  for (let unit = 2 ** 7; byte >= 0x80 && unit < 2 ** 49; unit *= 2 ** 7) {
    byte = reader.byte();
    low += (byte & 0x7f) * unit;
  }
  if (byte < 0x80) return low;
  let value = BigInt(low);
  for (let shift = 49n; byte >= 0x80; shift += 7n) {
    if (shift > 63n) throw invalid('a varint is longer than 10 bytes');
    byte = reader.byte();
    value |= BigInt(byte & 0x7f) << shift;
  }
  return Number(BigInt.asIntN(64, value));
}

/** Nearly all tags and lengths take one byte. */
const SHORT_VARINTS = Array.from({ length: 0x80 }, (_, value) => Uint8Array.of(value));

function varint(value: number): Uint8Array {
  const short = SHORT_VARINTS[value];
  if (short !== undefined) return short;
  const out: number[] = [];
  let rest = BigInt.asUintN(64, BigInt(value));
  for (; rest >= 0x80n; rest >>= 7n) out.push(Number(rest & 0x7fn) | 0x80);
  return Uint8Array.of(...out, Number(rest));
}

export const int: Type<number> = { wire: WIRE.varint, read: readVarint, write: varint };
export const bool: Type<boolean> = {
  wire: WIRE.varint,
  read: (reader) => readVarint(reader) !== 0,
  write: (value) => varint(Number(value)),
};
export const float: Type<number> = {
  wire: WIRE.fixed32,
  read: (reader) => reader.bytes(4).readFloatLE(),
  write(value) {
    const out = Buffer.alloc(4);
    out.writeFloatLE(value);
    return out;
  },
};
export const bytes: Type<Uint8Array> = {
  wire: WIRE.delimited,
  read: (reader) => reader.bytes(reader.remaining),
  write: (value) => value,
};
export const string: Type<string> = {
  wire: WIRE.delimited,
  read: (reader) => reader.text(reader.remaining),
  write: (value) => Buffer.from(value),
};

function skip(reader: Reader, wire: number): void {
  if (wire === WIRE.varint) readVarint(reader);
  else if (wire === WIRE.delimited) reader.skip(readVarint(reader));
  else if (wire === WIRE.fixed32) reader.skip(4);
  else if (wire === WIRE.fixed64) reader.skip(8);
  else throw invalid(`wire type ${wire} is not supported`);
}

/** Absent fields stay undefined, and unknown ones are skipped. */
export function message<const Fields extends Record<string, Field>>(fields: Fields): Type<Shape<Fields>> {
  const byTag = new Map(
    Object.entries(fields).map(([name, [number, type, label]]) => [number * 8 + type.wire, { name, type, label }]),
  );
  return {
    wire: WIRE.delimited,
    read(reader, budget) {
      const values: Record<string, unknown> = {};
      while (reader.remaining > 0) {
        if (--budget.fields < 0) throw invalid(`the request has more than ${FIELDS_MAX} fields`);
        const tag = readVarint(reader);
        const field = byTag.get(tag);
        if (field === undefined) {
          skip(reader, tag & 7);
          continue;
        }
        const { name, type, label } = field;
        const value = type.read(
          type.wire === WIRE.delimited ? new Reader(reader.bytes(readVarint(reader))) : reader,
          budget,
        );
        if (label === undefined) values[name] = value;
        else if (values[name] === undefined) values[name] = [value];
        else (values[name] as unknown[]).push(value);
      }
      return values as Shape<Fields>;
    },
    write(values) {
      const parts: Uint8Array[] = [];
      for (const [tag, { name, type, label }] of byTag) {
        if (values[name] === undefined) continue;
        for (const value of label === undefined ? [values[name]] : (values[name] as unknown[])) {
          const encoded = type.write(value);
          parts.push(varint(tag));
          if (type.wire === WIRE.delimited) parts.push(varint(encoded.length));
          parts.push(encoded);
        }
      }
      return Buffer.concat(parts);
    },
  };
}

const secondsAndNanos = message({ seconds: [1, int], nanos: [2, int] });

/** A `google.protobuf.Timestamp` or `Duration`, in non-negative ms. */
export const millis: Type<number> = {
  wire: WIRE.delimited,
  read(reader, budget) {
    const { seconds = 0, nanos = 0 } = secondsAndNanos.read(reader, budget);
    const ms = seconds * 1_000 + Math.ceil(nanos / 1e6);
    if (ms < 0 || !Number.isSafeInteger(ms)) throw invalid(`a time of ${ms} ms is out of range`);
    return ms;
  },
  write: (ms) => secondsAndNanos.write({ seconds: Math.floor(ms / 1_000), nanos: (ms % 1_000) * 1e6 }),
};

export const decode = <T>(type: Type<T>, encoded: Buffer): T => type.read(new Reader(encoded), { fields: FIELDS_MAX });
