/**
 * Reassembles frames from socket chunks. A frame within one chunk is returned as a view; a frame that spans chunks is
 * copied once into a buffer of its exact size.
 */
import type { Result } from '../../model/faults.ts';

/** Returns the length of the frame that starts with `head`, or 0 if more bytes are needed. */
export type Measure = (head: Uint8Array) => Result<number>;

const NOTHING = new Uint8Array(0);

export class FrameAssembler {
  readonly #measure: Measure;
  /** An incomplete length prefix, under four bytes. */
  #head: Uint8Array = NOTHING;
  /** A partially received frame. */
  #frame: Uint8Array | null = null;
  #filled = 0;

  constructor(measure: Measure) {
    this.#measure = measure;
  }

  get isMidFrame(): boolean {
    return this.#frame !== null;
  }

  /** What has arrived of an incomplete frame. */
  get partial(): Uint8Array | undefined {
    return this.#frame?.subarray(0, this.#filled);
  }

  /** Returns the frames that this chunk completes, or a fault that must close the connection. */
  push(chunk: Uint8Array): Result<readonly Uint8Array[]> {
    const frames: Uint8Array[] = [];
    let rest = this.#fill(chunk, frames);
    if (this.#head.length > 0 && rest.length > 0) {
      rest = Buffer.concat([this.#head, rest]);
      this.#head = NOTHING;
    }
    while (rest.length > 0) {
      const length = this.#measure(rest);
      if (!length.ok) return length;
      if (length.value === 0) {
        this.#head = rest;
        break;
      }
      if (length.value > rest.length) {
        this.#begin(rest, length.value);
        break;
      }
      frames.push(rest.subarray(0, length.value));
      rest = rest.subarray(length.value);
    }
    return { ok: true, value: frames };
  }

  #begin(start: Uint8Array, length: number): void {
    this.#frame = Buffer.allocUnsafeSlow(length);
    this.#frame.set(start);
    this.#filled = start.length;
  }

  /** Copies bytes into the partial frame and returns the rest of the chunk. */
  #fill(chunk: Uint8Array, frames: Uint8Array[]): Uint8Array {
    if (this.#frame === null) return chunk;
    const wanted = this.#frame.length - this.#filled;
    this.#frame.set(wanted < chunk.length ? chunk.subarray(0, wanted) : chunk, this.#filled);
    this.#filled += Math.min(wanted, chunk.length);
    if (this.#filled < this.#frame.length) return NOTHING;
    frames.push(this.#frame);
    this.#frame = null;
    return chunk.subarray(wanted);
  }
}
