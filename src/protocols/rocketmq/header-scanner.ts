/**
 * Reads the subset of JSON in which clients write a header: no white space, and strings of printable ASCII. After
 * anything else `failed` is set, the results mean nothing, and the caller must use the general parser.
 */

const [QUOTE, COMMA, MINUS, ZERO, COLON, BACKSLASH, CLOSE] = [0x22, 0x2c, 0x2d, 0x30, 0x3a, 0x5c, 0x7d];
const OPEN = 0x7b;
const DIGITS_MAX = 15;
const NAME_CHARS_MAX = 255;

/** Recent names by their hash, so that a name that repeats needs no new string. */
const names = new Array<string>(256).fill('');

function spells(text: string, bytes: Uint8Array, start: number, end: number): boolean {
  if (text.length !== end - start) return false;
  for (let at = start; at < end; at++) if (bytes[at] !== text.charCodeAt(at - start)) return false;
  return true;
}

export class HeaderScanner {
  failed = false;
  /** Where the characters of the latest string or number are. */
  from = 0;
  to = 0;
  readonly #bytes: Uint8Array;
  readonly #end: number;
  #at: number;

  constructor(bytes: Uint8Array, start: number, end: number) {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
  }

  /** True if all input was read without a failure. */
  get succeeded(): boolean {
    return !this.failed && this.#at === this.#end;
  }

  /** Enters an object, which must not be empty. */
  open(): void {
    this.#expect(OPEN);
  }

  /** Call after a value. Returns false, and leaves the object, if that was its last. */
  hasNext(): boolean {
    if (!this.failed && this.#accept(COMMA)) return true;
    this.#expect(CLOSE);
    return false;
  }

  key(): string {
    const key = this.name();
    this.#expect(COLON);
    return key;
  }

  /** A short string that is likely to come again. */
  name(): string {
    this.skipString();
    return this.lastName();
  }

  lastName(): string {
    const { from, to } = this;
    const bytes = this.#bytes;
    if (to - from > NAME_CHARS_MAX) this.failed = true;
    if (this.failed) return '';
    let hash = 0;
    for (let at = from; at < to; at++) hash = (31 * hash + (bytes[at] as number)) & 0xff;
    if (!spells(names[hash] as string, bytes, from, to)) names[hash] = String.fromCharCode(...bytes.subarray(from, to));
    return names[hash] as string;
  }

  skipString(): void {
    this.quote();
    this.characters();
    this.quote();
  }

  quote(): void {
    this.#expect(QUOTE);
  }

  get isAtQuote(): boolean {
    return this.#bytes[this.#at] === QUOTE;
  }

  /** Inside a string, moves to its end or to the next escape. */
  characters(): void {
    const bytes = this.#bytes;
    let at = this.#at;
    this.from = at;
    for (; at < this.#end; at++) {
      const byte = bytes[at] as number;
      if (byte === QUOTE || byte === BACKSLASH || byte < 0x20 || byte > 0x7e) break;
    }
    this.#at = this.to = at;
  }

  literal(text: string): void {
    const end = this.#at + text.length;
    if (end <= this.#end && spells(text, this.#bytes, this.#at, end)) this.#at = end;
    else this.failed = true;
  }

  /** Accepts only the spelling that `String` gives the number. */
  integer(min: number, max: number): number {
    const bytes = this.#bytes;
    this.from = this.#at;
    const isNegative = this.#accept(MINUS);
    const first = this.#at;
    let value = 0;
    let at = first;
    for (; at < this.#end; at++) {
      const digit = (bytes[at] as number) - ZERO;
      if (digit < 0 || digit > 9) break;
      value = 10 * value + digit;
    }
    this.#at = this.to = at;
    if (isNegative) value = -value;
    const isPadded = bytes[first] === ZERO && at - this.from > 1;
    if (at === first || at - first > DIGITS_MAX || isPadded || value < min || value > max) this.failed = true;
    return value;
  }

  quotedInteger(min: number, max: number): number {
    this.quote();
    const value = this.integer(min, max);
    this.quote();
    return value;
  }

  #accept(byte: number): boolean {
    if (this.#at >= this.#end || this.#bytes[this.#at] !== byte) return false;
    this.#at++;
    return true;
  }

  #expect(byte: number): void {
    if (!this.#accept(byte)) this.failed = true;
  }
}
