/**
 * Encodes the fields of messages for one ring. A layout is an object's list of keys. It crosses the ring once, and later
 * objects carry only its number and their values, so neither side spends time on keys.
 *
 *     value:  | 0 to 199, the integer itself | or | tag u8 | content, as listed with the tags |
 *
 * The result of a round trip equals that of msgpack. The format is never stored and never leaves the process.
 *
 * Fields that take more than 32 KiB are encoded with msgpack instead. If they take more than 64 KiB, they are put into the
 * sender's arena, and only a reference to them crosses the ring.
 */

import { readInt16, readInt32, writeInt16, writeInt32 } from '../../src/base/bytes.ts';
import { RECENT_TEXT_BYTES_MAX, readAscii } from '../../src/base/recent-text.ts';

const SMALL_INTEGER_MAX = 199;
const NULL = 200;
const FALSE = 201;
const TRUE = 202;
/** The value of an undefined property, which is left out of the decoded object. */
const ABSENT = 203;
/** i32 */
const INTEGER = 204;
/** f64 */
const FLOAT = 205;
/** length u8, characters */
const ASCII = 206;
/** length i16, bytes */
const BINARY = 207;
/** length i16, values */
const ARRAY = 208;
/** layout i16, values */
const OBJECT = 209;
/** layout i16, the keys as an array, values */
const NEW_OBJECT = 210;
/** length i16, msgpack. For rare values, such as dates and long or non-ASCII text. */
const PACKED = 211;

/** Larger or deeper fields are left to msgpack as a whole. */
const BYTES_MAX = 32_767;
const DEPTH_MAX = 32;
/** The most that a value writes before it checks the space again. */
const SLACK_BYTES = 16 + RECENT_TEXT_BYTES_MAX;
/** Clients choose the keys of some objects, so a shard forgets its layouts when it has this many. */
const LAYOUTS_MAX = 2_048;
const KEYS_MAX = 32;
const KEY_CHARS_MAX = 64;

export interface Msgpack {
  /** The returned bytes are only valid until the next call. */
  encode(value: unknown): Uint8Array;
  decode(bytes: Uint8Array): unknown;
}

/** A node in the tree of key lists. Each path from the root is a layout. */
class Layout {
  readonly number: number;
  readonly lastKey: string;
  readonly longer = new Map<string, Layout>();
  /** The entry of `longer` that was used last, which is nearly always the next one too. */
  likely: Layout | null = null;

  constructor(number: number, lastKey: string) {
    this.number = number;
    this.lastKey = lastKey;
  }
}

/** Numbers the layouts that one shard sends. */
export class Layouts {
  /** Replaced when the numbers begin again. */
  root = new Layout(0, '');
  #count = 1;

  /** Returns -1 if the object cannot have a layout now. */
  numberOf(object: object): number {
    let layout = this.root;
    let keys = 0;
    for (const key in object) {
      let next = layout.likely?.lastKey === key ? layout.likely : layout.longer.get(key);
      if (next === undefined) {
        if (keys === KEYS_MAX || key.length > KEY_CHARS_MAX || key === '__proto__') return -1;
        if (this.#count === LAYOUTS_MAX) {
          this.root = new Layout(0, '');
          this.#count = 1;
          return -1;
        }
        next = new Layout(this.#count++, key);
        layout.longer.set(key, next);
      }
      layout.likely = next;
      layout = next;
      keys++;
    }
    return layout.number;
  }
}

const out = new Uint8Array(BYTES_MAX + SLACK_BYTES);
const float = new Float64Array(1);
const floatBytes = new Uint8Array(float.buffer);
/** The result of a write that has given up. Every later write passes it on. */
const UNFIT = BYTES_MAX + 1;

export class LayoutEncoder {
  readonly #msgpack: Msgpack;
  readonly #layouts: Layouts;
  /** The root of the tree that {@link #known} refers to. */
  #root: Layout | null = null;
  /** By number: whether the ring's reader has the layout. */
  #known: boolean[] = [];
  /** The layouts that the latest result defines. */
  readonly #defined: number[] = [];

  constructor(layouts: Layouts, msgpack: Msgpack) {
    this.#layouts = layouts;
    this.#msgpack = msgpack;
  }

  /**
   * Returns null for fields that need msgpack. The bytes are only valid until the next call of any encoder.
   * @param omitsBody leaves out the message's `bytes` and `arenaRef`.
   */
  encode(message: object, omitsBody: boolean): Uint8Array | null {
    this.#forgetUnsent();
    if (this.#root !== this.#layouts.root) {
      this.#root = this.#layouts.root;
      this.#known = [];
    }
    const end = this.#object(message, 0, 0, omitsBody);
    if (end <= BYTES_MAX) return out.subarray(0, end);
    this.#forgetUnsent();
    return null;
  }

  /** Call when the latest result has been written to the ring. */
  sent(): void {
    if (this.#defined.length > 0) this.#defined.length = 0;
  }

  #forgetUnsent(): void {
    while (this.#defined.length > 0) this.#known[this.#defined.pop() as number] = false;
  }

  /** Like the methods below, returns the position after the value. */
  #value(value: unknown, at: number, depth: number): number {
    if (at > BYTES_MAX) return UNFIT;
    if (typeof value === 'number') return writeNumber(value, at);
    if (typeof value === 'string') return this.#text(value, at);
    if (typeof value === 'boolean') return writeTag(value ? TRUE : FALSE, at);
    if (value === null || value === undefined) return writeTag(NULL, at);
    if (depth === DEPTH_MAX) return UNFIT;
    if (Array.isArray(value)) return this.#array(value, at, depth);
    if (value instanceof Uint8Array) return writeBytes(BINARY, value, at);
    if (Object.getPrototypeOf(value) === Object.prototype) return this.#object(value as object, at, depth, false);
    return writeBytes(PACKED, this.#msgpack.encode(value), at);
  }

  #text(text: string, at: number): number {
    const { length } = text;
    let bits = length > RECENT_TEXT_BYTES_MAX ? 0x80 : 0;
    for (let index = 0; index < length && bits < 0x80; index++) {
      const unit = text.charCodeAt(index);
      out[at + 2 + index] = unit;
      bits |= unit;
    }
    if (bits >= 0x80) return length > BYTES_MAX ? UNFIT : writeBytes(PACKED, this.#msgpack.encode(text), at);
    out[at] = ASCII;
    out[at + 1] = length;
    return at + 2 + length;
  }

  #array(array: readonly unknown[], at: number, depth: number): number {
    let next = writeHead(ARRAY, array.length, at);
    for (let index = 0; index < array.length && next <= BYTES_MAX; index++)
      next = this.#value(array[index], next, depth + 1);
    return next;
  }

  #object(object: object, at: number, depth: number, omitsBody: boolean): number {
    const number = this.#layouts.numberOf(object);
    if (number < 0) return UNFIT;
    const isKnown = this.#known[number] === true;
    let next = writeHead(isKnown ? OBJECT : NEW_OBJECT, number, at);
    if (!isKnown) {
      this.#known[number] = true;
      this.#defined.push(number);
      next = this.#array(Object.keys(object), next, depth);
    }
    for (const key in object) {
      if (next > BYTES_MAX) break;
      const value = object[key as keyof object];
      const isAbsent = value === undefined || (omitsBody && (key === 'bytes' || key === 'arenaRef'));
      next = isAbsent ? writeTag(ABSENT, next) : this.#value(value, next, depth + 1);
    }
    return next;
  }
}

function writeTag(tag: number, at: number): number {
  out[at] = tag;
  return at + 1;
}

function writeHead(tag: number, count: number, at: number): number {
  out[at] = tag;
  writeInt16(out, at + 1, count);
  return at + 3;
}

function writeNumber(value: number, at: number): number {
  const isInteger = (value | 0) === value;
  if (isInteger && value >= 0 && value <= SMALL_INTEGER_MAX) return writeTag(value, at);
  out[at] = isInteger ? INTEGER : FLOAT;
  if (isInteger) {
    writeInt32(out, at + 1, value);
    return at + 5;
  }
  float[0] = value;
  for (let index = 0; index < 8; index++) out[at + 1 + index] = floatBytes[index] as number;
  return at + 9;
}

function writeBytes(tag: number, bytes: Uint8Array, at: number): number {
  if (at + bytes.length > BYTES_MAX) return UNFIT;
  out.set(bytes, writeHead(tag, bytes.length, at));
  return at + 3 + bytes.length;
}

/** Must decode every result that its ring's encoder has sent, in order. */
export class LayoutDecoder {
  readonly #msgpack: Msgpack;
  /** The keys of each layout, by number. */
  readonly #layouts: (readonly string[])[] = [];
  #bytes: Uint8Array = out;
  #at = 0;
  #end = 0;
  /** The rest of the fields from their first binary value on. Binary values point into it, because the ring is reused. */
  #copy: Uint8Array | null = null;

  constructor(msgpack: Msgpack) {
    this.#msgpack = msgpack;
  }

  decode(bytes: Uint8Array, at: number, length: number): unknown {
    this.#bytes = bytes;
    this.#at = at;
    this.#end = at + length;
    const value = this.#value();
    this.#copy = null;
    return value;
  }

  #value(): unknown {
    const tag = this.#bytes[this.#at++] as number;
    if (tag <= SMALL_INTEGER_MAX) return tag;
    switch (tag) {
      case NULL:
        return null;
      case FALSE:
        return false;
      case TRUE:
        return true;
      case ABSENT:
        return undefined;
      case INTEGER:
        return readInt32(this.#bytes, this.#skip(4));
      case FLOAT:
        for (let index = 0; index < 8; index++) floatBytes[index] = this.#bytes[this.#at++] as number;
        return float[0];
      case ASCII: {
        const length = this.#bytes[this.#at++] as number;
        return readAscii(this.#bytes, this.#skip(length), length);
      }
      case BINARY:
        return this.#binary();
      case ARRAY:
        return this.#array();
      case OBJECT:
        return this.#object(this.#layouts[this.#count()] as readonly string[]);
      case NEW_OBJECT: {
        const number = this.#count();
        const keys = this.#value() as string[];
        this.#layouts[number] = keys;
        return this.#object(keys);
      }
      case PACKED:
        return this.#msgpack.decode(this.#binary());
      default:
        throw new Error(`unknown tag ${tag} in a ring`);
    }
  }

  /** Returns the position before the skipped bytes. */
  #skip(length: number): number {
    this.#at += length;
    return this.#at - length;
  }

  #count(): number {
    return readInt16(this.#bytes, this.#skip(2));
  }

  #binary(): Uint8Array {
    const length = this.#count();
    this.#copy ??= this.#bytes.slice(this.#at, this.#end);
    const start = this.#skip(length) - (this.#end - this.#copy.length);
    return this.#copy.subarray(start, start + length);
  }

  #array(): unknown[] {
    const array = new Array<unknown>(this.#count());
    for (let index = 0; index < array.length; index++) array[index] = this.#value();
    return array;
  }

  #object(keys: readonly string[]): object {
    const object: Record<string, unknown> = {};
    for (const key of keys) {
      const value = this.#value();
      if (value !== undefined) object[key] = value;
    }
    return object;
  }
}
