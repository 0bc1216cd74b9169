/** Encodes native protocol requests and decodes responses. No other client file depends on the codec or on msgpack. */

import { Decoder, Encoder } from '@msgpack/msgpack';
import { failed, ok, type Result } from '../../model/faults.ts';
import { FRAME_BYTES_MAX } from '../../model/limits.ts';
import { INDEXED_START } from '../../model/queues/named-queue.ts';
import { calls } from '../../protocols/native/calls.ts';
import { type DecodedResponse, decodeResponse, encodeHello, encodeRequest } from '../../protocols/native/codec.ts';
import {
  type FieldsCodec,
  FRAME_VERSION,
  fieldsOfPartial,
  KIND_AT,
  measure,
  openFrame,
  PROGRESS_KIND,
  RESPONSE_BIT,
} from '../../protocols/native/frame.ts';
import type { HelloAnswer } from '../../protocols/native/hello.ts';
import {
  CONFIRMED_JOBS,
  DELAYED_JOBS,
  PROGRESS_NOTICES,
  STOP_NOTICE,
  TOPICS_BY_ID,
} from '../../protocols/native/hello.ts';
import { RACK_READS } from '../../requests/calls/cluster.ts';
import { leasesOfResponse } from '../../requests/calls/named-queues.ts';
import type { Reply, Request } from '../../requests/request.ts';

const encoder = new Encoder({ ignoreUndefined: true });
const decoder = new Decoder();

export const msgpack: FieldsCodec = {
  encode: (value) => encoder.encodeSharedRef(value),
  decode: (bytes) => {
    try {
      return decoder.decode(bytes);
    } catch {
      // Invalid msgpack: the frame decoder turns undefined into a fault.
      return undefined;
    }
  },
};

/** The node's handshake response. */
export type Greeting = HelloAnswer;

/**
 * Larger than the request limit, because a fetch response may exceed the requested size by one batch plus its metadata.
 */
const RESPONSE_BYTES_MAX = 8 * FRAME_BYTES_MAX;

export interface Answered {
  readonly correlation: number;
  readonly reply: Reply;
}

/** Returns the length of the response frame that starts with `head`, or 0 if more bytes are needed. */
export const measureResponse = (head: Uint8Array): Result<number> => measure(head, RESPONSE_BYTES_MAX);

export function writeHello(clientId: string): readonly Uint8Array[] {
  return encodeHello(msgpack, 0, {
    versions: [FRAME_VERSION],
    client: clientId,
    features: [INDEXED_START, STOP_NOTICE, RACK_READS, DELAYED_JOBS, PROGRESS_NOTICES, CONFIRMED_JOBS, TOPICS_BY_ID],
  });
}

/** Decodes the handshake response, or returns the fault with which the node rejected the handshake. */
export function readGreeting(frame: Uint8Array): Result<Greeting> {
  const read = readFrame(frame);
  if (!read.ok) return read;
  const { answer: response } = read.value;
  if (response.type === 'hello') return ok(response.hello);
  if (response.reply.call === 'refused') return { ok: false, fault: response.reply.fault };
  return failed('BAD_FRAME', `expected a hello response, got ${response.reply.call}`);
}

/** Whether the node's release is older than 0.6.0, which added this feature. */
export const isTooOld = ({ features }: Greeting): boolean => !features.includes(TOPICS_BY_ID);

export function writeRequest(correlation: number, request: Request): readonly Uint8Array[] {
  return encodeRequest(msgpack, correlation, request);
}

/** Decodes a response. Its byte fields are views of `frame`. */
export function readResponse(frame: Uint8Array): Result<Answered> {
  const read = readFrame(frame);
  if (!read.ok) return read;
  const { answer: response, correlation } = read.value;
  return response.type === 'reply'
    ? ok({ correlation, reply: response.reply })
    : failed('BAD_FRAME', 'unexpected second hello response');
}

export const isProgressNotice = (frame: Uint8Array): boolean => frame[KIND_AT] === PROGRESS_KIND;

/** The leases of a `receive` response whose messages have yet to arrive. */
export function readArrivingLeases(partial: Uint8Array): ReturnType<typeof leasesOfResponse> {
  const fields = partial[KIND_AT] === (calls.receive.kind | RESPONSE_BIT) ? fieldsOfPartial(partial) : undefined;
  return fields && leasesOfResponse(msgpack.decode(fields));
}

function readFrame(bytes: Uint8Array): Result<{ readonly correlation: number; readonly answer: DecodedResponse }> {
  const frame = openFrame(bytes);
  if (!frame.ok) return frame;
  const response = decodeResponse(msgpack, frame.value);
  return response.ok ? ok({ correlation: frame.value.correlation, answer: response.value }) : response;
}
