/** Encodes native protocol requests and decodes responses. No other client file depends on the codec or on msgpack. */
import { failed, ok, type Result } from '../../model/faults.ts';
import { FRAME_BYTES_MAX } from '../../model/limits.ts';
import type { HelloAnswer } from '../../protocols/native/calls/hello.ts';
import { type Answer, decodeAnswer, encodeHello, encodeRequest } from '../../protocols/native/codec.ts';
import { FRAME_VERSION, measure, openFrame } from '../../protocols/native/frame.ts';
import type { Reply, Request } from '../../protocols/request.ts';
import { msgpack } from './msgpack.ts';

/** The node's handshake response. */
export type Greeting = HelloAnswer;

/**
 * Larger than the request limit, because a fetch response may exceed the requested size by one batch plus its metadata.
 */
const ANSWER_BYTES_MAX = 8 * FRAME_BYTES_MAX;

export interface Answered {
  readonly correlation: number;
  readonly reply: Reply;
}

/** Returns the length of the response frame that starts with `head`, or 0 if more bytes are needed. */
export const measureAnswer = (head: Uint8Array): Result<number> => measure(head, ANSWER_BYTES_MAX);

export function writeHello(clientId: string): readonly Uint8Array[] {
  return encodeHello(msgpack, 0, { versions: [FRAME_VERSION], client: clientId, features: [] });
}

/** Decodes the handshake response, or returns the fault with which the node rejected the handshake. */
export function readGreeting(frame: Uint8Array): Result<Greeting> {
  const read = readFrame(frame);
  if (!read.ok) return read;
  const { answer } = read.value;
  if (answer.type === 'hello') return ok(answer.hello);
  if (answer.reply.call === 'refused') return { ok: false, fault: answer.reply.fault };
  return failed('BAD_FRAME', `expected a hello response, got ${answer.reply.call}`);
}

export function writeRequest(correlation: number, request: Request): readonly Uint8Array[] {
  return encodeRequest(msgpack, correlation, request);
}

/** Decodes a response. Its byte fields are views of `frame`. */
export function readAnswer(frame: Uint8Array): Result<Answered> {
  const read = readFrame(frame);
  if (!read.ok) return read;
  const { answer, correlation } = read.value;
  return answer.type === 'reply'
    ? ok({ correlation, reply: answer.reply })
    : failed('BAD_FRAME', 'unexpected second hello response');
}

function readFrame(bytes: Uint8Array): Result<{ readonly correlation: number; readonly answer: Answer }> {
  const frame = openFrame(bytes);
  if (!frame.ok) return frame;
  const answer = decodeAnswer(msgpack, frame.value);
  return answer.ok ? ok({ correlation: frame.value.correlation, answer: answer.value }) : answer;
}
