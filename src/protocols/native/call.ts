/** Defines a native call: its kind number, and how its request and response map to msgpack fields and raw bytes. */
import type { NativeCallName, ReplyOf, RequestOf } from '../../requests/request.ts';
import { type Shape, type ShapesOf, struct, type ValidationContext } from './shape.ts';

/** A message ready to be framed. */
export interface Written {
  readonly fields: unknown;
  /** Appended unchanged after the fields. */
  readonly raw: readonly Uint8Array[];
}

export interface Direction<T> {
  write(value: T): Written;
  /** Validates a decoded message. On failure, records the error in the context and returns undefined. */
  read(fields: unknown, raw: Uint8Array, context: ValidationContext): T | undefined;
}

export interface Call<C extends NativeCallName> {
  readonly kind: number;
  readonly request: Direction<RequestOf<C>>;
  readonly reply: Direction<ReplyOf<C>>;
}

const NO_RAW: readonly Uint8Array[] = [];

/** A message without raw bytes, in which every property except `call` is a field of the same name. */
export function plain<C extends NativeCallName, T extends { readonly call: C }>(
  call: C,
  shape: Shape<Omit<T, 'call'>>,
): Direction<T> {
  return {
    write({ call: _, ...fields }) {
      return { fields, raw: NO_RAW };
    },
    read(fields, raw, context) {
      if (raw.length > 0) return context.refuse(`this call takes no raw bytes, got ${raw.length}`);
      const value = shape.read(fields, context);
      return value === undefined ? undefined : ({ call, ...value } as unknown as T);
    },
  };
}

/** Converts a call's reply after it is read. */
export function withConvertedReply<C extends NativeCallName>(
  call: Call<C>,
  fromWire: (reply: ReplyOf<C>) => ReplyOf<C>,
): Call<C> {
  const read: Call<C>['reply']['read'] = (fields, raw, context) => {
    const value = call.reply.read(fields, raw, context);
    return value && fromWire(value);
  };
  return { ...call, reply: { ...call.reply, read } };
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

/** Defines a call whose request and reply are plain maps. `Internal` names the request's fields that a client cannot send. */
export function define<C extends NativeCallName, Internal extends keyof RequestOf<C> = never>(
  call: C,
  kind: number,
  request: NoInfer<ShapesOf<Omit<RequestOf<C>, 'call' | Internal>>>,
  reply: ShapesOf<Omit<ReplyOf<C>, 'call'>>,
): Call<C> {
  return {
    kind,
    request: plain<C, RequestOf<C>>(call, struct(request as never)),
    reply: plain<C, ReplyOf<C>>(call, struct(reply)),
  };
}
