/** Reads and writes MQTT's data types (section 1.5). */
import { readUint32, writeInt16, writeInt32 } from '../../base/bytes.ts';
import { utf8Bytes, writeUtf8 } from '../../base/text.ts';
import { DISALLOWED_CHARACTER } from '../../model/mqtt/topics.ts';
import { joined, mayKeep } from '../../records/payload.ts';
import { malformed } from './reasons.ts';

/** A leading U+FEFF is part of the string [MQTT-1.5.4-3]. */
const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const EMPTY = new Uint8Array(0);

/** Returns null for ill-formed UTF-8, which includes encoded surrogates [MQTT-1.5.4-1]. */
export function decodeUtf8(bytes: Uint8Array): string | null {
  try {
    return strictDecoder.decode(bytes);
  } catch {
    return null;
  }
}

/** Whether the bytes at `at` spell `text`, which is false for any text outside ASCII. */
export function spellsAscii(bytes: Uint8Array, at: number, text: string): boolean {
  for (let index = text.length - 1; index >= 0; index--) {
    const unit = text.charCodeAt(index);
    if (unit > 0x7f || bytes[at + index] !== unit) return false;
  }
  return true;
}

export const varintSize = (value: number): number =>
  value < 0x80 ? 1 : value < 0x4000 ? 2 : value < 0x20_0000 ? 3 : 4;

/** Every method throws an `MqttError` if the field is malformed or crosses `end`. */
export class WireReader {
  #bytes: Uint8Array = EMPTY;
  at = 0;
  end = 0;

  reset(bytes: Uint8Array = EMPTY, at = 0, end = 0): void {
    this.#bytes = bytes;
    this.at = at;
    this.end = end;
  }

  get remaining(): number {
    return this.end - this.at;
  }

  byte(): number {
    return this.#bytes[this.#skip(1)] as number;
  }

  uint16(): number {
    return (this.byte() << 8) | this.byte();
  }

  uint32(): number {
    return readUint32(this.#bytes, this.#skip(4));
  }

  /** MQTT 5 requires the shortest encoding [MQTT-1.5.5-1]; older versions do not. */
  varint(mustBeShortest = true): number {
    let value = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = this.byte();
      value |= (byte & 0x7f) << shift;
      if (byte === 0 && shift > 0 && mustBeShortest) throw malformed('a variable byte integer is padded');
      if (byte < 0x80) return value;
    }
    throw malformed('a variable byte integer is longer than 4 bytes');
  }

  take(length: number): Uint8Array {
    return this.#bytes.subarray(this.#skip(length), this.at);
  }

  binary(): Uint8Array {
    return this.take(this.uint16());
  }

  /** @param likely a valid string that is returned without decoding if the field equals it. */
  string(likely = ''): string {
    const length = this.uint16();
    const start = this.#skip(length);
    if (length === likely.length && spellsAscii(this.#bytes, start, likely)) return likely;
    const text = decodeUtf8(this.#bytes.subarray(start, this.at));
    if (text === null) throw malformed('a string is not valid UTF-8');
    const disallowed = DISALLOWED_CHARACTER.exec(text)?.[0].codePointAt(0);
    if (disallowed === undefined) return text;
    const code = disallowed.toString(16).toUpperCase().padStart(4, '0');
    throw malformed(`a string contains U+${code}; control characters and noncharacters are not allowed`);
  }

  #skip(length: number): number {
    if (length > this.end - this.at) throw malformed('a field extends beyond the end of the packet');
    this.at += length;
    return this.at - length;
  }
}

/** Appends to a growing buffer. It holds no memory after {@link WireWriter.take}, so idle connections stay small. */
export class WireWriter {
  #bytes: Uint8Array = EMPTY;
  #lastLength = 0;
  /** What precedes {@link #bytes}, if a payload has been written. */
  #views: Uint8Array[] | null = null;
  #viewBytes = 0;
  #used = 0;

  get length(): number {
    return this.#viewBytes + this.#used;
  }

  take(): Uint8Array {
    return this.#views === null ? this.#takeBytes() : joined(this.takeViews());
  }

  /** Like {@link take}, without copying the payloads. */
  takeViews(): Uint8Array[] {
    const views = this.#views ?? [];
    if (this.#used > 0) views.push(this.#takeBytes());
    this.#views = null;
    this.#viewBytes = 0;
    return views;
  }

  /** Like {@link raw}, for bytes that never change. Large ones are kept instead of copied. */
  payload(bytes: Uint8Array): void {
    if (mayKeep(bytes)) this.#keep(bytes);
    else this.raw(bytes);
  }

  #keep(bytes: Uint8Array): void {
    const length = this.length + bytes.length;
    this.#views = this.takeViews();
    this.#views.push(bytes);
    this.#viewBytes = length;
  }

  #takeBytes(): Uint8Array {
    const written = this.#used === this.#bytes.length ? this.#bytes : this.#bytes.subarray(0, this.#used);
    this.#lastLength = Math.min(this.#used, 0x1_0000);
    this.#bytes = EMPTY;
    this.#used = 0;
    return written;
  }

  byte(value: number): void {
    const at = this.#extend(1);
    this.#bytes[at] = value;
  }

  uint16(value: number): void {
    const at = this.#extend(2);
    writeInt16(this.#bytes, at, value);
  }

  uint32(value: number): void {
    const at = this.#extend(4);
    writeInt32(this.#bytes, at, value);
  }

  varint(value: number): void {
    let rest = value;
    for (; rest >= 0x80; rest >>>= 7) this.byte(rest | 0x80);
    this.byte(rest);
  }

  raw(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    const at = this.#extend(bytes.length);
    this.#bytes.set(bytes, at);
  }

  binary(bytes: Uint8Array): void {
    this.uint16(bytes.length);
    this.raw(bytes);
  }

  string(text: string, length = utf8Bytes(text)): void {
    this.uint16(length);
    const at = this.#extend(length);
    writeUtf8(this.#bytes, at, text, length);
  }

  #extend(length: number): number {
    const at = this.#used;
    this.#used += length;
    if (this.#used > this.#bytes.length) this.#grow(at);
    return at;
  }

  /** Output often has the same size as the last, such as one acknowledgement. */
  #grow(used: number): void {
    const size = this.#used <= this.#lastLength ? this.#lastLength : Math.max(this.#used + 32, 2 * used);
    const larger = Buffer.allocUnsafe(size);
    if (used > 0) larger.set(this.#bytes);
    this.#bytes = larger;
  }
}
