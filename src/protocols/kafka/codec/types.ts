/** Interfaces of the Kafka schema language, and the value types inferred from a schema. */
import type { Reader } from './reader.ts';
import type { Writer } from './writer.ts';

/** One version's reader and writer. */
export interface Codec<R, W = R> {
  /** Minimum encoded size in bytes, used to validate array lengths. */
  readonly minBytes: number;
  read(reader: Reader): R;
  write(writer: Writer, value: W): void;
}

/** The options that a codec is compiled for. */
export interface CodecOptions {
  readonly version: number;
  readonly flexible: boolean;
  readonly nullable: boolean;
}

/** A wire type that decodes to `R` and encodes from `W`. */
export interface Type<R, W = R> {
  /** Value of a field that is absent from a version and has no explicit default. */
  readonly zero: R;
  compile(options: CodecOptions): Codec<R, W>;
}

/** A type whose encoding can represent null. */
export interface Nullable<R, W = R> extends Type<R, W> {
  /** The codec handles null when compiled with `nullable`. */
  readonly canBeNull: true;
}

/** A type together with the version range in which the field exists. */
export interface Field<R, W = R, Left extends boolean = boolean> {
  readonly type: Type<R, W>;
  readonly from: number;
  readonly to: number;
  /** Has a default, and so may be left out when writing. */
  readonly optional: Left;
  readonly default: R;
  /** Tag number, or -1 for an untagged field. */
  readonly tag: number;
}

export type Member = Type<unknown, never> | Field<unknown, never>;
export type Members = Readonly<Record<string, Member>>;

type ReadOfMember<M> = M extends Field<infer R, never> ? R : M extends Type<infer R, never> ? R : never;
type WriteOfMember<M> =
  M extends Field<unknown, infer W>
    ? W
    : M extends { compile(options: CodecOptions): Codec<unknown, infer W> }
      ? W
      : never;
type MayBeLeftOut<F extends Members> = {
  [K in keyof F]: F[K] extends { readonly optional: true } ? K : never;
}[keyof F];

export type ReadOf<F extends Members> = { readonly [K in keyof F]: ReadOfMember<F[K]> };
export type WriteOf<F extends Members> = {
  readonly [K in Exclude<keyof F, MayBeLeftOut<F>>]: WriteOfMember<F[K]>;
} & { readonly [K in MayBeLeftOut<F>]?: WriteOfMember<F[K]> };
