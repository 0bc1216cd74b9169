/** What is needed to read a schema's values. A layout is plain JSON, so that a shard can use it without a schema library. */

export interface LogicalType {
  readonly name: string;
  readonly precision?: number;
  readonly scale?: number;
}

/** Avro's primitive types and `fixed`, then those that only Protobuf has. Its `int32` and `int64` are `int` and `long`. */
export type ScalarKind =
  | ('null' | 'boolean' | 'int' | 'long' | 'float' | 'double' | 'bytes' | 'string' | 'fixed')
  | `${'uint' | 'sint' | 'fixed' | 'sfixed'}${32 | 64}`;

export interface ScalarType {
  readonly kind: ScalarKind;
  readonly size?: number;
  readonly logical?: LogicalType;
}

export interface LayoutField {
  readonly name: string;
  readonly type: number;
  /** Protobuf: the field's number, its `oneof`, and whether it has its type's default while it is absent. */
  readonly number?: number;
  readonly oneof?: string;
  readonly implicit?: true;
}

export interface RecordType {
  readonly kind: 'record';
  readonly name: string;
  readonly fields: readonly LayoutField[];
  /** Protobuf: the messages that are declared inside it. */
  readonly nested?: readonly number[];
}

/** Types refer to each other by their index in the layout. */
export type LayoutType =
  | ScalarType
  | RecordType
  | { readonly kind: 'enum'; readonly symbols: Readonly<Record<number, string>> }
  | { readonly kind: 'array'; readonly items: number }
  | { readonly kind: 'map'; readonly items: number; readonly keys?: number }
  | { readonly kind: 'union'; readonly branches: readonly number[] };

export interface Layout {
  readonly format: 'AVRO' | 'PROTOBUF' | 'JSON';
  readonly types: readonly LayoutType[];
  /** The type of an Avro value, or the top-level messages of a Protobuf file. */
  readonly roots: readonly number[];
}

/** Returns null if there is no such schema. */
export type LayoutOf = (schemaId: number) => Layout | null;

/** Confluent's wire format: a zero byte and the schema id as a big-endian int32. */
export const FRAME_BYTES = 5;

export function schemaIdOf(value: Uint8Array | null | undefined): number | null {
  if (!value || value.length < FRAME_BYTES || value[0] !== 0) return null;
  return (
    ((value[1] as number) << 24) | ((value[2] as number) << 16) | ((value[3] as number) << 8) | (value[4] as number)
  );
}

/** Numbers the types of a schema, which may be recursive. */
export function numberTypes<T>(convert: (type: T, indexOf: (type: T) => number) => LayoutType) {
  const indexes = new Map<T, number>();
  const indexOf = (type: T): number => indexes.get(type) ?? indexes.set(type, indexes.size).size - 1;
  return (format: Layout['format'], rootTypes: readonly T[]): Layout => {
    const roots = rootTypes.map(indexOf);
    return { format, roots, types: Array.from(indexes.keys(), (type) => convert(type, indexOf)) };
  };
}
