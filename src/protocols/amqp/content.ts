/** Assembles a published message from its content header and body frames (section 4.2.6). */
import { unpinned } from '../../records/payload.ts';
import type { RecordHeader } from '../../records/record.ts';
import { AmqpError } from './errors.ts';
import { BASIC_CLASS, FRAME } from './frames.ts';
import type { Method } from './methods.ts';
import { readProperties } from './properties.ts';
import { EMPTY, memoized, type Reader, Writer } from './wire.ts';

/** Heap estimates. */
const MESSAGE_BYTES = 400;
const HEADER_BYTES = 150;

const readHeaders = memoized(readProperties);

export class IncomingMessage {
  readonly method: Method<'basic.publish'>;
  headers: readonly RecordHeader[] = [];
  body = EMPTY;
  /** The memory in use. It grows with the frames received, not with the announced size. */
  bytes = MESSAGE_BYTES;
  #missing: number | null = null;
  #parts: Writer | null = null;

  constructor(method: Method<'basic.publish'>) {
    this.method = method;
  }

  /** Returns true once the message is complete. */
  add(type: number, payload: Reader, bodyBytesMax: number): boolean {
    const expected = this.#missing === null ? 'header' : 'body';
    if (type !== FRAME[expected])
      throw new AmqpError('UNEXPECTED_FRAME', `expected content ${expected}, got a frame of type ${type}`);
    this.bytes += payload.remaining;
    this.#missing =
      this.#missing === null ? this.#readHeader(payload, bodyBytesMax) : this.#readBody(payload, this.#missing);
    return this.#missing === 0;
  }

  #readHeader(payload: Reader, bodyBytesMax: number): number {
    const classId = payload.long() >>> 16;
    if (classId !== BASIC_CLASS)
      throw new AmqpError('UNEXPECTED_FRAME', `expected content header for class ${BASIC_CLASS}, got class ${classId}`);
    const size = payload.longlong();
    if (size > bodyBytesMax)
      throw new AmqpError(
        'PRECONDITION_FAILED',
        `message size ${size} is larger than configured max size ${bodyBytesMax}`,
      );
    this.headers = readHeaders(payload);
    this.bytes += this.headers.length * HEADER_BYTES;
    return size;
  }

  #readBody(payload: Reader, missing: number): number {
    const part = payload.raw(payload.remaining);
    if (part.length > missing)
      throw new AmqpError('FRAME_ERROR', `a body frame has ${part.length} bytes, but only ${missing} are missing`);
    if (part.length < missing) this.#parts ??= new Writer();
    this.#parts?.payload(unpinned(part));
    if (part.length === missing) this.body = this.#parts?.take() ?? part;
    return missing - part.length;
  }
}
