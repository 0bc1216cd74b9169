/** Defines a Kafka API: its key, name, version range, and request and response schemas. */
import { int16, message, nullable, or, struct } from './schema.ts';
import { isIn } from './struct.ts';
import type { Codec, Member, Members, ReadOf, WriteOf } from './types.ts';

/** The `flexible` value of an API that has no flexible versions. */
export const NEVER: number = Number.POSITIVE_INFINITY;

/** Value of an authorized-operations field that the client did not request. */
export const NO_OPERATIONS = -2_147_483_648;

/** An error code and its message, as most responses and their entries have them. */
export const ERROR_FIELDS = { errorCode: int16, errorMessage: or(nullable(message), null) };

/** The request or the response of an API. */
export interface Message<R, W> {
  /** Returns the codec of a supported version, compiling it on first use. */
  at(version: number): Codec<R, W>;
}

export interface Call<Q extends Members = Members, S extends Members = Members> {
  readonly key: number;
  readonly name: string;
  /** Lowest and highest supported version, inclusive. */
  readonly versions: readonly [number, number];
  /** From this version on lengths are compact and structs have tagged fields. */
  readonly flexible: number;
  readonly request: Message<ReadOf<Q>, WriteOf<Q>>;
  readonly response: Message<ReadOf<S>, WriteOf<S>>;
  /** Whether this response version has a top-level error code. */
  hasError(version: number): boolean;
}

/** An API with its message types erased. */
export type AnyCall = Omit<Call, 'request' | 'response'> & {
  readonly request: Message<unknown, never>;
  readonly response: Message<unknown, never>;
};

/** The decoded request type of an API. */
export type RequestOf<C> = C extends { readonly request: Message<infer R, never> } ? R : never;
/** The response type to encode; fields with defaults are optional. */
export type ResponseOf<C> = C extends { readonly response: { at(version: number): Codec<unknown, infer W> } }
  ? W
  : never;

export function call<const Q extends Members, const S extends Members>(about: {
  readonly key: number;
  readonly name: string;
  readonly versions: readonly [number, number];
  readonly flexible: number;
  readonly request: Q;
  readonly response: S;
}): Call<Q, S> {
  const { flexible } = about;
  const error: Member | undefined = about.response.errorCode;
  return {
    ...about,
    request: compiled(about.request, flexible),
    response: compiled(about.response, flexible),
    hasError: (version) => error !== undefined && isIn(error, version),
  };
}

function compiled<F extends Members>(members: F, flexible: number): Message<ReadOf<F>, WriteOf<F>> {
  const type = struct(members);
  const codecs: Codec<ReadOf<F>, WriteOf<F>>[] = [];
  const at = (version: number): Codec<ReadOf<F>, WriteOf<F>> => {
    const known = codecs[version];
    if (known !== undefined) return known;
    const codec = type.compile({ version, flexible: version >= flexible, nullable: false });
    codecs[version] = codec;
    return codec;
  };
  return { at };
}
