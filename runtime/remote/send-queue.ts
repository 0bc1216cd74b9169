/** A link's outgoing byte stream, written straight into reusable frames to spare the garbage collector. */
import { copyBytes } from '../../src/base/copy.ts';
import { FRAME_HEADER_BYTES } from './frame.ts';
import { PEER_FRAME_BYTES_MAX } from './peer-transport.ts';

const PAYLOAD_BYTES_MAX = PEER_FRAME_BYTES_MAX - FRAME_HEADER_BYTES;
/** A shorter frame is sent as a copy, so that it does not hold a whole buffer until it is acknowledged. */
const COPIED_BYTES_MAX = 32 * 1024;
const FREE_BUFFERS_MAX = 32;

/** Shared by the links of one thread. */
const freeBuffers: Buffer[] = [];

function recycle(buffer: Buffer): void {
  if (freeBuffers.length < FREE_BUFFERS_MAX) freeBuffers.push(buffer);
}

export class SendQueue {
  queuedBytes = 0;
  /** Stream positions. */
  sent = 0;
  acknowledged = 0;
  /** All but the last are full. */
  readonly #queued: Buffer[] = [];
  /** The bytes of the first queued buffer that have been sent. */
  #taken = 0;
  /** The transport may read a frame until the peer has acknowledged it. */
  readonly #inFlight: { readonly buffer: Buffer; readonly end: number }[] = [];

  append(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length; ) {
      const used = (this.#taken + this.queuedBytes) % PAYLOAD_BYTES_MAX;
      if (used === 0) this.#queued.push(freeBuffers.pop() ?? Buffer.allocUnsafe(PEER_FRAME_BYTES_MAX));
      const part = bytes.subarray(at, at + PAYLOAD_BYTES_MAX - used);
      copyBytes(this.#queued.at(-1) as Buffer, FRAME_HEADER_BYTES + used, part);
      at += part.length;
      this.queuedBytes += part.length;
    }
  }

  /** Returns the next frame with space for its header. There must be queued bytes. */
  takeFrame(payloadBytesMax: number): Buffer {
    const buffer = this.#queued[0] as Buffer;
    const start = this.#taken;
    const rest = Math.min(this.queuedBytes, PAYLOAD_BYTES_MAX - start);
    const length = Math.min(rest, payloadBytesMax);
    // The header of a later part takes the place of bytes that were sent as a copy.
    const frame = buffer.subarray(start, start + FRAME_HEADER_BYTES + length);
    this.queuedBytes -= length;
    this.sent += length;
    this.#taken = length < rest ? start + length : 0;
    if (length < rest) return Buffer.from(frame);
    this.#queued.shift();
    if (length > COPIED_BYTES_MAX) {
      this.#inFlight.push({ buffer, end: this.sent });
      return frame;
    }
    recycle(buffer);
    return Buffer.from(frame);
  }

  acknowledge(position: number): void {
    if (position > this.acknowledged) this.acknowledged = position;
    for (let oldest = this.#inFlight[0]; oldest !== undefined && oldest.end <= position; oldest = this.#inFlight[0]) {
      recycle(oldest.buffer);
      this.#inFlight.shift();
    }
  }
}
