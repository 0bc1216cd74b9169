/** Bounds-checked reading of big-endian data. */
import { invalid } from './errors.ts';

export const bufferOf = (bytes: Uint8Array, start = 0, end = bytes.length): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);

export class Reader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get remaining(): number {
    return this.#bytes.length - this.#at;
  }

  byte(): number {
    return this.#bytes.readUInt8(this.skip(1));
  }

  uint16(): number {
    return this.#bytes.readUInt16BE(this.skip(2));
  }

  int32(): number {
    return this.#bytes.readInt32BE(this.skip(4));
  }

  bytes(length: number): Buffer {
    return this.#bytes.subarray(this.skip(length), this.#at);
  }

  text(length: number): string {
    return this.#bytes.toString('utf8', this.skip(length), this.#at);
  }

  /** Returns the position before the skipped bytes. */
  skip(length: number): number {
    if (length < 0 || length > this.remaining)
      throw invalid(`a field has length ${length}, but ${this.remaining} bytes remain`);
    this.#at += length;
    return this.#at - length;
  }
}
