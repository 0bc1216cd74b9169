/**
 * Reads Kafka's primitive types from one message. Malformed input never causes a throw or an oversized allocation: the
 * reader sets `failed` and returns zeros and empty values from then on.
 */
import { readInt16, readInt32, readInt64 } from '../../../base/bytes.ts';
import { RECENT_TEXT_BYTES_MAX, readAscii } from '../../../base/recent-text.ts';
import { utf8Bytes, writeUtf8 } from '../../../base/text.ts';

export type Values = Record<string, unknown>;

/** A tagged field that the schema defines. */
export interface TaggedField {
  readonly tag: number;
  readonly name: string;
  readonly codec: { read(reader: Reader): unknown };
}

/** As in Kafka, the limit also applies to compact strings, whose length prefix could express more. */
export const STRING_BYTES_MAX = 0x7fff;
/**
 * Limit on array elements per message, because a 2-byte struct on the wire takes about 100 bytes of heap. Allows ten
 * elements for each partition that a request may name.
 */
export const ELEMENTS_MAX = 100_000;
/** The zero UUID, which means "no id". */
export const NO_UUID = '00000000000000000000000000000000';

const NO_TAGS: readonly TaggedField[] = [];
const NO_VALUES: Values = Object.freeze({});
const EMPTY = new Uint8Array(0);
/** Scratch buffer for character codes. */
const codes: number[] = [];
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });
const scratch = new DataView(new ArrayBuffer(8));

export class Reader {
  readonly bytes: Uint8Array;
  position: number;
  end: number;
  /** The input was malformed, and values read since then are meaningless. */
  failed = false;
  #elementsLeft: number;

  constructor(bytes: Uint8Array, from = 0, elementsMax = ELEMENTS_MAX) {
    this.#elementsLeft = elementsMax;
    this.bytes = bytes;
    this.position = from;
    this.end = bytes.length;
  }

  get left(): number {
    return this.end - this.position;
  }

  /** Marks the input as malformed and skips the rest of it. */
  fail(): number {
    this.failed = true;
    this.position = this.end;
    return 0;
  }

  int8(): number {
    const at = this.position;
    if (at >= this.end) return this.fail();
    this.position = at + 1;
    return ((this.bytes[at] ?? 0) << 24) >> 24;
  }

  int16(): number {
    const at = this.position;
    if (at + 2 > this.end) return this.fail();
    this.position = at + 2;
    return readInt16(this.bytes, at);
  }

  int32(): number {
    const at = this.position;
    if (at + 4 > this.end) return this.fail();
    this.position = at + 4;
    return readInt32(this.bytes, at);
  }

  /**
   * Saturates at ±(2^53 - 1). No real offset, timestamp or producer id is that large, so handlers treat the result as
   * out of range or unknown, as they would the exact value.
   */
  int64(): number {
    const at = this.position;
    if (at + 8 > this.end) return this.fail();
    this.position = at + 8;
    return Math.max(Number.MIN_SAFE_INTEGER, Math.min(Number.MAX_SAFE_INTEGER, readInt64(this.bytes, at)));
  }

  /** Returns a bigint only if the value is not a safe integer. */
  exactInt64(): number | bigint {
    const [high, low] = [this.int32(), this.int32() >>> 0];
    const value = high * 2 ** 32 + low;
    return Number.isSafeInteger(value) ? value : (BigInt(high) << 32n) + BigInt(low);
  }

  float64(): number {
    const high = this.int32();
    scratch.setInt32(0, high);
    scratch.setInt32(4, this.int32());
    return this.failed ? 0 : scratch.getFloat64(0);
  }

  /** Reads an unsigned 32-bit varint (at most 5 bytes). */
  varint(): number {
    let value = 0;
    for (let shift = 0; shift < 35; shift += 7) {
      const at = this.position;
      if (at >= this.end) return this.fail();
      this.position = at + 1;
      const byte = this.bytes[at] ?? 0;
      if (byte < 0x80 && shift === 0) return byte;
      if (shift === 28 && byte > 0x0f) break;
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value >>> 0;
    }
    return this.fail();
  }

  /** Reads a string length (int16, or a varint of length + 1 if compact); -1 means null. */
  stringLength(compact: boolean): number {
    const length = compact ? this.varint() - 1 : this.int16();
    return length > STRING_BYTES_MAX ? this.fail() : length;
  }

  /** Reads a bytes or array length (int32, or a varint of length + 1 if compact); -1 means null. */
  length(compact: boolean): number {
    return compact ? this.varint() - 1 : this.int32();
  }

  /** Reads an array length (-1 means null) and checks that as many elements of the given minimum size can follow. */
  count(compact: boolean, least: number): number {
    const count = this.length(compact);
    if (count <= 0) return count;
    if (count * least > this.left || count > this.#elementsLeft) return this.fail();
    this.#elementsLeft -= count;
    return count;
  }

  /** Returns the next `length` bytes without copying. */
  view(length: number): Uint8Array {
    const at = this.position;
    if (length < 0 || length > this.end - at) {
      this.fail();
      return EMPTY;
    }
    this.position = at + length;
    return this.bytes.subarray(at, at + length);
  }

  /**
   * Reads UTF-8. Malformed input fails, because replacement characters could merge distinct names or grow when echoed.
   */
  text(length: number): string {
    const at = this.position;
    if (length < 0 || length > this.end - at) {
      this.fail();
      return '';
    }
    this.position = at + length;
    if (length === 0) return '';
    return (length <= RECENT_TEXT_BYTES_MAX && readAscii(this.bytes, at, length)) || this.#decode(at, length);
  }

  /** 32 lower-case hexadecimal digits. */
  uuid(): string {
    const at = this.position;
    if (at + 16 > this.end) {
      this.fail();
      return NO_UUID;
    }
    this.position = at + 16;
    codes.length = 32;
    for (let index = 0; index < 16; index++) {
      const byte = this.bytes[at + index] ?? 0;
      codes[2 * index] = hexDigit(byte >> 4);
      codes[2 * index + 1] = hexDigit(byte & 0x0f);
    }
    return String.fromCharCode.apply(null, codes);
  }

  /** Reads a struct's tagged fields into `values`, skipping unknown ones. Tags must be ascending. */
  tagged(known: readonly TaggedField[], values: Values): void {
    const count = this.varint();
    if (count === 0) return;
    // A tagged field takes at least two bytes.
    if (count * 2 > this.left) this.fail();
    let last = -1;
    for (let left = count; left > 0 && !this.failed; left--) {
      const tag = this.varint();
      const size = this.varint();
      if (tag <= last || size > this.left) this.fail();
      else this.#sized(size, known, tag, values);
      last = tag;
    }
  }

  /** Skips tagged fields of which none is known. */
  skipTagged(): void {
    this.tagged(NO_TAGS, NO_VALUES);
  }

  /** Reads one tagged field, which must consume exactly its declared size. */
  #sized(size: number, known: readonly TaggedField[], tag: number, values: Values): void {
    const { end } = this;
    const next = this.position + size;
    const part = known.find((one) => one.tag === tag);
    if (part === undefined) {
      this.position = next;
      return;
    }
    this.end = next;
    values[part.name] = part.codec.read(this);
    this.end = end;
    if (this.failed || this.position !== next) this.fail();
  }

  #decode(at: number, length: number): string {
    // Copy first: TextDecoder rejects views of shared memory.
    const bytes = this.bytes.slice(at, at + length);
    const text = decoder.decode(bytes);
    if (text.includes('\ufffd') && !isEncoded(text, bytes)) this.fail();
    return this.failed ? '' : text;
  }
}

/** Character code of a digit below 16: `0` to `9`, `a` to `f`. */
const hexDigit = (digit: number): number => digit + (digit < 10 ? 0x30 : 0x57);

/** Whether `text` encodes back to `bytes`. Distinguishes a literal U+FFFD from one that replaced malformed input. */
function isEncoded(text: string, bytes: Uint8Array): boolean {
  const length = utf8Bytes(text);
  if (length !== bytes.length) return false;
  const again = new Uint8Array(length);
  writeUtf8(again, 0, text, length);
  return again.every((byte, index) => byte === bytes[index]);
}
