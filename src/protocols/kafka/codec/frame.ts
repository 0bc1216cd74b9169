/**
 * Kafka framing: the length prefix and the request and response headers. A request is laid out as:
 *
 *     int32 length          of what follows this field
 *     int16 key             API key
 *     int16 version
 *     int32 correlation     chosen by the client, repeated in the response
 *     nullable_string       client id; its length is never compact
 *     tagged fields         in flexible versions
 *     …     body
 *
 * A response has length, correlation and, in flexible versions of all calls but ApiVersions, tagged fields.
 */
import { readInt16, readInt32 } from '../../../base/bytes.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../model/faults.ts';
import type { AnyCall, RequestOf, ResponseOf } from './call.ts';
import { Reader } from './reader.ts';
import type { Codec } from './schema.ts';
import type { Writer } from './writer.ts';

/** Size of the length, API key, version and correlation id. */
export const HEAD_BYTES = 12;
/** Position of the API key. */
export const KEY_AT = 4;
/** Smallest valid value of the length prefix. */
const LEAST_BYTES = 8;
/** ApiVersions response headers never have tagged fields, because no version has been negotiated yet. */
export const API_VERSIONS_KEY = 18;

/** Returns the frame's size including its length prefix, or 0 if fewer than four bytes have arrived. */
export function measure(head: Uint8Array, frameBytesMax: number): Result<number> {
  if (head.length < 4) return ok(0);
  const counted = readInt32(head, 0);
  if (counted < LEAST_BYTES) return failed('BAD_FRAME', `frame length ${counted} is below ${LEAST_BYTES}`);
  if (counted + 4 > frameBytesMax) return failed('FRAME_TOO_LARGE', tooLong(counted, frameBytesMax));
  return ok(counted + 4);
}

/** A TLS handshake starts with 0x16 0x03 and looks like a huge length, so it gets a more helpful message. */
function tooLong(counted: number, frameBytesMax: number): string {
  if (counted >>> 16 === 0x1603)
    return 'the client started a TLS handshake on a plaintext listener; check security.protocol';
  return `frame of ${counted + 4} bytes; the limit is ${frameBytesMax}`;
}

/** The part of a header that all versions share. */
export interface Head {
  readonly key: number;
  readonly version: number;
  readonly correlation: number;
}

/** `frame` must be complete, with the size that {@link measure} returned. */
export function readHead(frame: Uint8Array): Head {
  return {
    key: readInt16(frame, KEY_AT),
    version: readInt16(frame, KEY_AT + 2),
    correlation: readInt32(frame, KEY_AT + 4),
  };
}

/** A decoded request. Its bytes and records fields are views into the frame. */
export interface DecodedRequest<R> {
  readonly client: string;
  readonly request: R;
}

/** Decodes a request of a supported version. Trailing bytes are ignored, as in Kafka. */
export function decodeRequest<C extends AnyCall>(
  call: C,
  version: number,
  frame: Uint8Array,
): Result<DecodedRequest<RequestOf<C>>> {
  const reader = new Reader(frame, HEAD_BYTES);
  const length = reader.stringLength(false);
  const client = length < 0 ? '' : reader.text(length);
  if (version >= call.flexible) reader.skipTagged();
  const codec = call.request.at(version) as Codec<RequestOf<C>, never>;
  const request = codec.read(reader);
  return reader.failed ? { ok: false, fault: malformed(call, version) } : ok({ client, request });
}

export const malformed = ({ name }: AnyCall, version: number): Fault =>
  fault('BAD_FRAME', `malformed ${name} request (version ${version})`);

/** Encodes a response frame as a list of buffers to write in order. */
export function buildResponse<C extends AnyCall>(
  writer: Writer,
  call: C,
  { version, correlation }: Omit<Head, 'key'>,
  response: ResponseOf<C>,
): readonly Uint8Array[] {
  writer.begin();
  writer.int32(correlation);
  if (version >= call.flexible && call.key !== API_VERSIONS_KEY) writer.varint(0);
  (call.response.at(version) as Codec<unknown, ResponseOf<C>>).write(writer, response);
  return writer.finish();
}
