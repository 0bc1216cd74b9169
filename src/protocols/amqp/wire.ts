/** The primitive types of AMQP 0-9-1 (section 4.2.5). */

import { readUint32, writeInt16, writeInt32, writeInt64 } from '../../base/bytes.ts';
import { utf8Bytes, writeUtf8 } from '../../base/text.ts';
import { joined, mayKeep } from '../../records/payload.ts';
import { AmqpError } from './errors.ts';
import { decodeName, encodeName, hasRawBytes } from './names.ts';

export const EMPTY: Uint8Array = new Uint8Array(0);
export const SHORT_STRING_BYTES_MAX = 255;

/** Messages mostly repeat their names, so recent ASCII texts are kept, by hash. */
const recent = new Array<string>(1_024).fill('');

/** Undefined unless the bytes fit a short string. */
export function shortText(bytes: Uint8Array | null | undefined): string | undefined {
  return bytes && bytes.length <= SHORT_STRING_BYTES_MAX ? textAt(bytes, 0, bytes.length) : undefined;
}

function textAt(bytes: Uint8Array, start: number, length: number): string {
  let slot = length;
  for (let at = start; at < start + length; at++) slot = (31 * slot + (bytes[at] as number)) & (recent.length - 1);
  const known = recent[slot] as string;
  let same = 0;
  if (known.length === length) while (same < length && known.charCodeAt(same) === bytes[start + same]) same++;
  if (same === length) return length === 0 ? '' : known;
  const text = decodeName(bytes.subarray(start, start + length));
  if (utf8Bytes(text) === text.length) recent[slot] = text;
  return text;
}

export const bufferOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

export class Reader {
  readonly #bytes: Uint8Array;
  readonly #end: number;
  #at: number;

  constructor(bytes: Uint8Array, start = 0, end = bytes.length) {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
  }

  get remaining(): number {
    return this.#end - this.#at;
  }

  octet(): number {
    return this.#bytes[this.#advance(1)] as number;
  }

  short(): number {
    return (this.octet() << 8) | this.octet();
  }

  long(): number {
    return readUint32(this.#bytes, this.#advance(4));
  }

  /** Rounds values above 2^53, which no valid size or delivery tag reaches. */
  longlong(): number {
    return this.long() * 2 ** 32 + this.long();
  }

  raw(length: number): Uint8Array {
    return length === 0 ? EMPTY : this.#bytes.subarray(this.#advance(length), this.#at);
  }

  shortstr(): string {
    const text = this.name();
    if (hasRawBytes(text)) throw new AmqpError('SYNTAX_ERROR', 'a name is not valid UTF-8');
    return text;
  }

  /** A short string of any bytes. */
  name(): string {
    const length = this.octet();
    return textAt(this.#bytes, this.#advance(length), length);
  }

  longstr(): Uint8Array {
    return this.raw(this.long());
  }

  /** The same position in the same bytes. */
  fork(): Reader {
    return new Reader(this.#bytes, this.#at, this.#end);
  }

  hasSameRest(other: Reader): boolean {
    const length = this.remaining;
    if (length !== other.remaining) return false;
    for (let index = 0; index < length; index++)
      if (this.#bytes[this.#at + index] !== other.#bytes[other.#at + index]) return false;
    return true;
  }

  finish(): void {
    if (this.remaining > 0) throw new AmqpError('FRAME_ERROR', `${this.remaining} bytes follow the last field`);
  }

  #advance(length: number): number {
    if (length > this.remaining)
      throw new AmqpError('FRAME_ERROR', `a field needs ${length} bytes, but ${this.remaining} remain`);
    this.#at += length;
    return this.#at - length;
  }
}

/** Reuses the previous result for equal input, since publishers mostly repeat their properties. Input must be immutable. */
export function memoized<Value>(decode: (reader: Reader) => Value): (reader: Reader) => Value {
  let last: { readonly input: Reader; readonly value: Value } | undefined;
  return (reader) => {
    if (!last?.input.hasSameRest(reader)) last = { input: reader.fork(), value: decode(reader) };
    return last.value;
  };
}

export class Writer {
  /** What precedes {@link #bytes}, if a payload has been written. */
  #views: Uint8Array[] | null = null;
  #bytes = EMPTY;
  /** The number of bytes after the last payload. Positions count from there. */
  length = 0;

  octet(value: number): void {
    const at = this.#advance(1);
    this.#bytes[at] = value;
  }

  short(value: number): void {
    this.setShort(this.#advance(2), value);
  }

  long(value: number): void {
    this.setLong(this.#advance(4), value);
  }

  longlong(value: number): void {
    const at = this.#advance(8);
    writeInt64(this.#bytes, at, value);
  }

  raw(bytes: Uint8Array): void {
    const at = this.#advance(bytes.length);
    this.#bytes.set(bytes, at);
  }

  /** Like {@link raw}, for bytes that never change. Large ones are kept instead of copied. */
  payload(bytes: Uint8Array): void {
    if (mayKeep(bytes)) this.#keep(bytes);
    else this.raw(bytes);
  }

  #keep(bytes: Uint8Array): void {
    this.#views ??= [];
    if (this.length > 0) this.#views.push(this.#bytes.subarray(0, this.length));
    this.#views.push(bytes);
    this.#bytes = this.#bytes.subarray(this.length);
    this.length = 0;
  }

  shortstr(text: string): void {
    const { length } = text;
    const bytes = utf8Bytes(text) === length ? null : encodeName(text);
    this.octet(bytes?.length ?? length);
    if (bytes !== null) this.raw(bytes);
    else {
      const at = this.#advance(length);
      writeUtf8(this.#bytes, at, text, length);
    }
  }

  longstr(bytes: Uint8Array): void {
    this.long(bytes.length);
    this.raw(bytes);
  }

  setShort(at: number, value: number): void {
    writeInt16(this.#bytes, at, value);
  }

  setLong(at: number, value: number): void {
    writeInt32(this.#bytes, at, value);
  }

  /** Makes room for this many further bytes. */
  reserve(length: number): void {
    if (this.length + length <= this.#bytes.length) return;
    const grown = Buffer.allocUnsafe(Math.max(256, 2 * this.length, this.length + length));
    if (this.length > 0) grown.set(this.#bytes.subarray(0, this.length));
    this.#bytes = grown;
  }

  /** Returns what was written, and starts again. */
  take(): Uint8Array {
    return joined(this.takeViews());
  }

  /** Like {@link take}, without copying the payloads. */
  takeViews(): Uint8Array[] {
    const views = this.#views ?? [];
    if (this.length > 0 || views.length === 0) views.push(this.#bytes.subarray(0, this.length));
    this.#views = null;
    this.#bytes = EMPTY;
    this.length = 0;
    return views;
  }

  #advance(length: number): number {
    this.reserve(length);
    this.length += length;
    return this.length - length;
  }
}
