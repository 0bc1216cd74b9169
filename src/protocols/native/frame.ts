/**
 * Native protocol framing. A frame's size is validated before memory is leased for it, and raw bytes are never copied.
 *
 *     u32 length          of what follows this field
 *     u8  version         1
 *     u8  kind            the call; 0x80 added in its response; 0xff: error
 *     u16 flags           0
 *     u32 correlation     chosen by the client, repeated in the response
 *     u32 fields length
 *     …   fields          one msgpack map
 *     …   raw bytes       record batches, one after the other
 *
 * All numbers are big-endian.
 */
import { readUint32, writeInt32 } from '../../base/bytes.ts';
import { type Fault, failed, fault, ok, type Result } from '../../model/faults.ts';
import { FIELDS_BYTES_MAX } from '../../model/limits.ts';

export const FRAME_VERSION = 1;
export const HEADER_BYTES = 16;
/** Position of the kind. */
export const KIND_AT = 5;
/** Header bytes included in the length prefix. */
const COUNTED_HEADER_BYTES = HEADER_BYTES - 4;
/** Set in the kind of every response. */
export const RESPONSE_BIT = 0x80;
/** Kind of an error response, whose fields are a `Fault`. */
export const REFUSED_KIND = 0xff;
/** Kind of a progress notice, whose fields are empty. No call can have it, because of {@link REFUSED_KIND}. */
export const PROGRESS_KIND = 0x7f;

export interface Frame {
  readonly kind: number;
  readonly correlation: number;
  /** One msgpack map. */
  readonly fields: Uint8Array;
  readonly raw: Uint8Array;
}

/** The msgpack implementation, injected so that this layer depends on no package. */
export interface FieldsCodec {
  /** The returned buffer may be overwritten by the next call. */
  encode(value: unknown): Uint8Array;
  /** Returns undefined for invalid msgpack or trailing bytes. Never throws. */
  decode(bytes: Uint8Array): unknown;
}

/**
 * Returns the frame's size, or 0 if fewer than four bytes have arrived. Also validates the header bytes received so
 * far; a fault is fatal to the connection.
 */
export function measure(head: Uint8Array, frameBytesMax: number): Result<number> {
  if (head.length < 4) return ok(0);
  const counted = readUint32(head, 0);
  if (counted < COUNTED_HEADER_BYTES)
    return failed('BAD_FRAME', `frame length ${counted} is below ${COUNTED_HEADER_BYTES}`);
  if (counted + 4 > frameBytesMax)
    return failed('FRAME_TOO_LARGE', `frame of ${counted + 4} bytes; the limit is ${frameBytesMax}`);
  const error = checkHeader(head, counted);
  return error === null ? ok(counted + 4) : { ok: false, fault: error };
}

function checkHeader(head: Uint8Array, counted: number): Fault | null {
  if (head.length >= 5 && head[4] !== FRAME_VERSION)
    return fault(
      'UNSUPPORTED_VERSION',
      `unsupported frame version ${head[4]}; this port serves native protocol ${FRAME_VERSION}, not Kafka's protocol`,
    );
  if (head.length >= 8 && (head[6] !== 0 || head[7] !== 0)) return fault('BAD_FRAME', 'flags must be 0');
  if (head.length < HEADER_BYTES) return null;
  const fields = readUint32(head, 12);
  if (fields > counted - COUNTED_HEADER_BYTES)
    return fault('BAD_FRAME', `fields of ${fields} bytes do not fit in the frame`);
  if (fields > FIELDS_BYTES_MAX && ((head[KIND_AT] ?? 0) & RESPONSE_BIT) === 0)
    return fault('FRAME_TOO_LARGE', `fields of ${fields} bytes; the limit is ${FIELDS_BYTES_MAX}`);
  return null;
}

/** Splits a complete frame into its sections, which are views into `bytes`. */
export function openFrame(bytes: Uint8Array): Result<Frame> {
  const length = measure(bytes, Number.MAX_SAFE_INTEGER);
  if (!length.ok) return length;
  if (bytes.length < HEADER_BYTES || length.value !== bytes.length)
    return failed('BAD_FRAME', `frame has ${bytes.length} bytes but declares ${length.value}`);
  const fieldsEnd = HEADER_BYTES + readUint32(bytes, 12);
  return ok({
    kind: bytes[KIND_AT] ?? 0,
    correlation: readUint32(bytes, 8),
    fields: bytes.subarray(HEADER_BYTES, fieldsEnd),
    raw: bytes.subarray(fieldsEnd),
  });
}

/** The fields of a frame of which only the start has arrived, if they are complete. */
export function fieldsOfPartial(start: Uint8Array): Uint8Array | undefined {
  const end = start.length < HEADER_BYTES ? Infinity : HEADER_BYTES + readUint32(start, 12);
  return end <= start.length ? start.subarray(HEADER_BYTES, end) : undefined;
}

/** Returns buffers to write in order: the header and fields, then the raw bytes, which are not copied. */
export function buildFrame(
  kind: number,
  correlation: number,
  fields: Uint8Array,
  raw: readonly Uint8Array[],
): readonly Uint8Array[] {
  let rawBytes = 0;
  for (const part of raw) rawBytes += part.length;
  // Use Node's buffer pool: the GC bookkeeping for a separate ArrayBuffer would dominate the cost of a frame.
  const head = Buffer.allocUnsafe(HEADER_BYTES + fields.length);
  writeInt32(head, 0, COUNTED_HEADER_BYTES + fields.length + rawBytes);
  head[4] = FRAME_VERSION;
  head[KIND_AT] = kind;
  head[6] = 0;
  head[7] = 0;
  writeInt32(head, 8, correlation);
  writeInt32(head, 12, fields.length);
  head.set(fields, HEADER_BYTES);
  return [head, ...raw];
}

/** The correlation id for the error response to a bad header; 0 if it has not been received. */
export function correlationOf(head: Uint8Array): number {
  return head.length >= 12 ? readUint32(head, 8) : 0;
}
