/**
 * Stateless encoding and decoding of native requests and responses, for both client and broker. Ordering rules are in
 * session.ts.
 */
import { type Fault, failed, ok, type Result } from '../../model/faults.ts';
import type { NativeCallName, Reply, Request } from '../../requests/request.ts';
import { faultShape, type Shape, ValidationContext } from '../../requests/shapes/shape.ts';
import { callOfKind, calls } from './calls.ts';
import { withCompatibleTopics } from './compatible-topics.ts';
import { buildFrame, type FieldsCodec, type Frame, REFUSED_KIND, RESPONSE_BIT } from './frame.ts';
import { HELLO_KIND, type Hello, type HelloAnswer, hello, helloAnswer } from './hello.ts';
import { readProduceFast } from './produce-fields.ts';
import { isPlainMap } from './scan.ts';

/** A decoded client frame. */
export type Incoming =
  | { readonly type: 'hello'; readonly hello: Hello }
  | { readonly type: 'request'; readonly request: Request };
/** A decoded broker frame. */
export type DecodedResponse =
  | { readonly type: 'hello'; readonly hello: HelloAnswer }
  | { readonly type: 'reply'; readonly reply: Reply };

// ---- client side

export function encodeHello(codec: FieldsCodec, correlation: number, value: Hello): readonly Uint8Array[] {
  return buildFrame(HELLO_KIND, correlation, codec.encode(value), []);
}

export function encodeRequest(codec: FieldsCodec, correlation: number, request: Request): readonly Uint8Array[] {
  const call = calls[request.call as NativeCallName];
  const { fields, raw } = call.request.write(request);
  return buildFrame(call.kind, correlation, codec.encode(fields), raw);
}

/** Decodes a response; its raw bytes are views into the frame. A fault means that the broker violated the protocol. */
export function decodeResponse(codec: FieldsCodec, frame: Frame): Result<DecodedResponse> {
  const fields = codec.decode(frame.fields);
  if (frame.kind === (HELLO_KIND | RESPONSE_BIT)) {
    const value = readWhole(helloAnswer, fields, false);
    return value.ok ? ok({ type: 'hello', hello: value.value }) : value;
  }
  if (frame.kind === REFUSED_KIND) {
    const value = readWhole(faultShape, fields, false);
    return value.ok ? ok({ type: 'reply', reply: { call: 'refused', fault: value.value } }) : value;
  }
  const name = (frame.kind & RESPONSE_BIT) === 0 ? undefined : callOfKind(frame.kind & ~RESPONSE_BIT);
  if (name === undefined) return failed('BAD_FRAME', `unknown response kind ${frame.kind}`);
  const context = new ValidationContext(false);
  const reply = named(name, calls[name].reply.read(fields, frame.raw, context));
  return reply === undefined ? { ok: false, fault: context.fault() } : ok({ type: 'reply', reply });
}

// ---- broker side

/**
 * Decodes a request; its raw bytes are views into the frame. BAD_FRAME is fatal to the connection, while other faults
 * fail only this request.
 */
export function decodeRequest(codec: FieldsCodec, frame: Frame): Result<Incoming> {
  const name = callOfKind(frame.kind);
  if (name === undefined && frame.kind !== HELLO_KIND)
    return failed('UNKNOWN_CALL', `unknown request kind ${frame.kind}`);
  const usual = name === 'produce' ? readProduceFast(frame.fields, frame.raw) : undefined;
  if (usual !== undefined) return ok({ type: 'request', request: usual });
  if (!isPlainMap(frame.fields)) return failed('BAD_FRAME', 'fields must be a single plain msgpack map');
  const fields = codec.decode(frame.fields);
  if (fields === undefined) return failed('BAD_FRAME', 'fields are not msgpack');
  if (name === undefined) {
    if (frame.raw.length > 0) return failed('INVALID_REQUEST', 'hello must not have raw bytes');
    const value = readWhole(hello, fields, true);
    return value.ok ? ok({ type: 'hello', hello: value.value }) : value;
  }
  const context = new ValidationContext(true);
  const request = named(name, calls[name].request.read(fields, frame.raw, context));
  return request === undefined ? { ok: false, fault: context.fault() } : ok({ type: 'request', request });
}

export function encodeHelloResponse(
  codec: FieldsCodec,
  correlation: number,
  value: HelloAnswer,
): readonly Uint8Array[] {
  return buildFrame(HELLO_KIND | RESPONSE_BIT, correlation, codec.encode(value), []);
}

/** Returns buffers to write in order: the header and fields, then the reply's batches, which are not copied. */
export function encodeReply(codec: FieldsCodec, correlation: number, reply: Reply): readonly Uint8Array[] {
  if (reply.call === 'refused') return encodeFault(codec, correlation, reply.fault);
  const call = calls[reply.call as NativeCallName];
  const { fields, raw } = call.reply.write(withCompatibleTopics(reply));
  return buildFrame(call.kind | RESPONSE_BIT, correlation, codec.encode(fields), raw);
}

export function encodeFault(codec: FieldsCodec, correlation: number, fault: Fault): readonly Uint8Array[] {
  return buildFrame(REFUSED_KIND, correlation, codec.encode(fault), []);
}

/** A decoded message is a new object, so it need not be copied. */
function named<T extends { call: string }>(call: NativeCallName, message: T | undefined): T | undefined {
  if (message !== undefined) message.call = call;
  return message;
}

function readWhole<T>(shape: Shape<T>, fields: unknown, strict: boolean): Result<T> {
  const context = new ValidationContext(strict);
  const value = shape.read(fields, context);
  return value === undefined ? { ok: false, fault: context.fault() } : ok(value);
}
