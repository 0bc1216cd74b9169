/**
 * Zigzag varints as used in Kafka records: 7 bits per byte, least significant first, with a continuation bit. On bad
 * input the reader sets `failed` and returns 0 instead of throwing.
 */

/** Numbers are split at this power of two, so that both halves stay exact without bigint. */
const HALF_BITS = 27;
const HALF = 2 ** HALF_BITS;

/** Values below this magnitude, which is nearly all of them, can use 32-bit operations. */
const SMALL = 2 ** 30;

/** Encoded size of a safe integer. */
export function varintBytes(value: number): number {
  // 7 bits per byte, rounded up. Zero also takes one byte.
  if (value >= -SMALL && value < SMALL) return Math.ceil((32 - Math.clz32(zigzag(value) | 1)) / 7);
  let bytes = 1;
  // The first byte holds the sign and 6 bits of the value.
  for (let rest = Math.floor(magnitude(value) / 64); rest > 0; rest = Math.floor(rest / 128)) bytes++;
  return bytes;
}

/** Writes a safe integer and returns the end position. Varint and varlong share this encoding. */
export function writeVarint(bytes: Uint8Array, at: number, value: number): number {
  if (value < -SMALL || value >= SMALL) return writeLarge(bytes, at, value);
  let position = at;
  let rest = zigzag(value);
  for (; rest > 0x7f; rest >>>= 7) bytes[position++] = (rest & 0x7f) | 0x80;
  bytes[position++] = rest;
  return position;
}

function writeLarge(bytes: Uint8Array, at: number, value: number): number {
  let low = (magnitude(value) % HALF) * 2 + (value < 0 ? 1 : 0);
  let rest = Math.floor(magnitude(value) / HALF);
  let position = at;
  // The low half fills four bytes (28 bits). The high half, which is non-zero here, follows.
  for (let group = 0; group < 4; group++) {
    bytes[position++] = (low & 0x7f) | 0x80;
    low >>>= 7;
  }
  for (; rest > 0x7f; rest = Math.floor(rest / 128)) bytes[position++] = (rest % 128) | 0x80;
  bytes[position++] = rest;
  return position;
}

/** Moves the sign to the lowest bit. Only valid for {@link SMALL} values. */
const zigzag = (value: number): number => ((value << 1) ^ (value >> 31)) >>> 0;
/** The zigzag value without its sign bit. */
const magnitude = (value: number): number => (value < 0 ? -value - 1 : value);

/** Reads varints and raw bytes between `position` and `end`. Call `over` to reuse it. */
export class VarintReader {
  bytes: Uint8Array = new Uint8Array(0);
  position = 0;
  end = 0;
  /** Set on malformed or truncated input. Values read afterwards are meaningless. */
  failed = false;
  /** The failure was a well-formed varlong that is not a safe integer. */
  overflowed = false;

  over(bytes: Uint8Array, from: number, to: number): this {
    this.bytes = bytes;
    this.position = from;
    this.end = to;
    this.failed = false;
    this.overflowed = false;
    return this;
  }

  /** Reads a 32-bit value of at most 5 bytes. */
  varint(): number {
    let value = 0;
    for (let shift = 0; shift < 35; shift += 7) {
      const byte = this.byte();
      if (shift === 28 && byte > 0x0f) break;
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return (value >>> 1) ^ -(value & 1);
    }
    return this.fail();
  }

  /** Reads a 64-bit value of at most 10 bytes. Fails unless it is a safe integer. */
  varlong(): number {
    let low = 0;
    let high = 0;
    let weight = 1;
    for (let group = 0; group < 10; group++) {
      const byte = this.byte();
      if (group < 4) low |= (byte & 0x7f) << (7 * group);
      else {
        high += (byte & 0x7f) * weight;
        weight *= 128;
      }
      if (byte >= 0x80) continue;
      const magnitude = high * HALF + (low >>> 1);
      const value = (low & 1) === 1 ? -magnitude - 1 : magnitude;
      if (Number.isSafeInteger(value)) return value;
      this.overflowed = !this.failed;
      break;
    }
    return this.fail();
  }

  /** Skips a 64-bit value of any size, and returns 0. */
  skipVarlong(): number {
    for (let group = 0; group < 10; group++) if (this.byte() < 0x80) return 0;
    return this.fail();
  }

  byte(): number {
    if (this.position >= this.end) return this.fail();
    return this.bytes[this.position++] ?? 0;
  }

  /** Skips `length` bytes and returns their start position. Fails on a negative or excessive length. */
  skip(length: number): number {
    if (length < 0 || length > this.end - this.position) return this.fail();
    const start = this.position;
    this.position += length;
    return start;
  }

  /** Marks the input as malformed. */
  fail(): number {
    this.failed = true;
    this.position = this.end;
    return 0;
  }
}
