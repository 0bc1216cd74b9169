/** Shorthands for native calls whose messages are just their fields. */
import type { NativeCallName, ReplyOf, RequestOf } from '../../requests/request.ts';
import { type Call, type Direction, define, plain } from './call.ts';
import { type ShapesOf, struct } from './shape.ts';

/** An optional field may be left out, which keeps it off the wire. */
type FieldsOf<T> = { [K in keyof T as Exclude<K, 'call'>]: ShapesOf<T>[K] };

export function plainFields<T extends { readonly call: NativeCallName }>(
  call: T['call'],
  fields: NoInfer<FieldsOf<T>>,
): Direction<T> {
  return plain<NativeCallName, T>(call, struct(fields as never));
}

/** Like {@link define}, but it does not demand the optional fields. */
export function plainCall<C extends NativeCallName>(
  call: C,
  kind: number,
  request: NoInfer<FieldsOf<RequestOf<C>>>,
  reply: NoInfer<FieldsOf<ReplyOf<C>>>,
): Call<C> {
  return define(call, kind, request as never, reply as never);
}
