/**
 * What the readers of the three encodings share. They build only the selected parts of a value, so a filter's memory
 * does not depend on the value, and its time is linear in the value's size.
 */

/** A field's name, or an index into an array. */
export type Step = string | number;
/** The members to build. An array is built as a map by index, unless the selection is {@link EVERYTHING}. */
export type Selection = ReadonlyMap<Step, Selection>;
export const EVERYTHING: Selection = new Map();

/** Undefined means that the member is skipped. */
export const within = (selection: Selection | undefined, step: Step): Selection | undefined =>
  selection === EVERYTHING ? selection : selection?.get(step);

export class Decimal {
  readonly unscaled: bigint;
  readonly scale: number;

  constructor(unscaled: bigint, scale: number) {
    this.unscaled = unscaled;
    this.scale = scale;
  }

  toNumber(): number {
    return Number(`${this.unscaled}e-${this.scale}`);
  }
}

/** Integers are numbers if a double holds them. Records and maps are Maps, and unions are their branch's value. */
export type Decoded = null | boolean | number | bigint | string | Uint8Array | Decimal | Decoded[] | Members;
export type Members = Map<Step, Decoded>;

/** Not an Error, because a stack trace costs more than reading a value, and a topic may be full of such values. */
export class Unreadable {
  readonly message: string;

  constructor(message: string) {
    this.message = message;
  }
}

export const VALUE_DEPTH_MAX = 100;
export const TOO_DEEP = `more than ${VALUE_DEPTH_MAX} levels of nesting`;
/** Some values take no bytes, so the size alone does not limit their number. */
const ITEMS_PER_BYTE_MAX = 4;
const EMPTY_ITEMS_MAX = 256;
const SKIPPED_ITEMS_MAX = 4_000_000;
const BUILT_ITEMS_MAX = 1_000_000;
const SHORT_TEXT_BYTES = 24;

const decoder = new TextDecoder('utf-8', { ignoreBOM: true });
const strictDecoder = new TextDecoder('utf-8', { ignoreBOM: true, fatal: true });
const scratch = new DataView(new ArrayBuffer(8));

export const narrow = (integer: bigint): number | bigint =>
  Number.isSafeInteger(Number(integer)) ? Number(integer) : integer;

/** The shortest decimal that gives this float, so that a stored 30.1 equals 30.1. */
export function shortestFloat(float: number): number {
  for (let digits = 6; digits < 10 && !Number.isInteger(float); digits++) {
    const short = Number(float.toPrecision(digits));
    if (Math.fround(short) === float) return short;
  }
  return float;
}

export class Cursor {
  readonly bytes: Uint8Array;
  at: number;
  /** A JSON number is read as its text. */
  keepsDigits = false;
  #itemsLeft: number;
  /** A value that is read whole is passed on, so its text must not be repaired. */
  readonly #isStrict: boolean;

  constructor(bytes: Uint8Array, at: number, selection: Selection) {
    this.bytes = bytes;
    this.at = at;
    this.#isStrict = selection === EVERYTHING;
    this.#itemsLeft =
      selection === EVERYTHING
        ? BUILT_ITEMS_MAX
        : Math.min(SKIPPED_ITEMS_MAX, ITEMS_PER_BYTE_MAX * bytes.length + EMPTY_ITEMS_MAX);
  }

  fail(problem: string): never {
    throw new Unreadable(`${problem} at byte ${this.at}`);
  }

  /** Called for each item of the value. */
  count(depth: number): void {
    if (depth > VALUE_DEPTH_MAX) this.fail(TOO_DEEP);
    if (--this.#itemsLeft < 0) this.fail('too many items');
  }

  byte(): number {
    return this.bytes[this.at++] ?? this.fail('the value ends too early');
  }

  /** Returns the position of the skipped bytes. */
  skip(length: number | bigint): number {
    if (length < 0 || length > this.bytes.length - this.at) this.fail(`a length of ${length}`);
    const start = this.at;
    this.at += Number(length);
    return start;
  }

  /** An unsigned integer of up to 64 bits. It is a number if it has at most 49. */
  varint(): number | bigint {
    let small = 0;
    for (let factor = 1; factor < 2 ** 49; factor *= 128) {
      const byte = this.byte();
      small += (byte & 0x7f) * factor;
      if (byte < 0x80) return small;
    }
    let large = BigInt(small);
    for (let shift = 49n; shift < 70n; shift += 7n) {
      const byte = this.byte();
      large |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return BigInt.asUintN(64, large);
    }
    return this.fail('a number of more than 10 bytes');
  }

  zigzag(): number | bigint {
    const value = this.varint();
    if (typeof value === 'bigint') return narrow((value >> 1n) ^ -(value & 1n));
    return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
  }

  /** The next 4 or 8 bytes, until the next call. */
  word(length: 4 | 8): DataView {
    for (let index = 0; index < length; index++) scratch.setUint8(index, this.byte());
    return scratch;
  }

  text(start: number, end: number): string {
    if (end - start > SHORT_TEXT_BYTES) return this.#decode(start, end);
    let text = '';
    for (let at = start; at < end; at++) {
      const byte = this.bytes[at] as number;
      if (byte >= 0x80) return this.#decode(start, end);
      text += String.fromCharCode(byte);
    }
    return text;
  }

  #decode(start: number, end: number): string {
    try {
      return (this.#isStrict ? strictDecoder : decoder).decode(this.bytes.subarray(start, end));
    } catch {
      return this.fail('text that is not UTF-8');
    }
  }
}
