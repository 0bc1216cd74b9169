/**
 * Splits socket data into frames with headers of any length. A read is copied to the heap once, and all its frames are
 * handled in one turn, which suits protocols with many small packets. A frame that spans reads gets a buffer of its own,
 * to which its later reads are copied directly.
 */
import type { Socket, SocketHandlers } from '../../runtime/ports.ts';
import { KIB, PROGRESS_BYTES_MIN } from '../../src/model/limits.ts';
import { allocate, copyOf } from '../../src/records/payload.ts';
import type { FrameBudget, PartialFrame } from './frame-budget.ts';

export interface Framing {
  /** While true, no frame is delivered, and the socket soon stops being read. */
  readonly paused: boolean;
  /**
   * Returns the size of the frame that starts at `at`, or 0 if its header is incomplete. For an invalid header or an
   * excessive size, it ends the connection and returns 0. May be called repeatedly for one frame.
   */
  measure(bytes: Uint8Array, at: number): number;
  /** `bytes` never changes, so views stay valid. A view that is kept for long pins the whole read or slab. */
  frame(bytes: Uint8Array, start: number, end: number): void;
}

/** The socket is paused once this much is waiting to be parsed. */
const QUEUED_BYTES_MAX = 16 * KIB;
/** Heap cost of a queued read, so that one-byte reads also reach the limit. */
const CHUNK_OVERHEAD_BYTES = 128;
/** Larger partial frames are charged to the listener's frame budget. */
const UNBUDGETED_BYTES_MAX = 4 * KIB;

const SLAB_BYTES = 8 * KIB;

/** Small reads of all connections share a buffer, because allocating one for each costs more than handling its frame. */
let slab = new Uint8Array(0);
let slabUsed = 0;

function copyToSlab(chunk: Uint8Array): Uint8Array {
  if (slabUsed + chunk.length > slab.length) {
    slab = new Uint8Array(Buffer.allocUnsafeSlow(SLAB_BYTES).buffer);
    slabUsed = 0;
  }
  slab.set(chunk, slabUsed);
  slabUsed += chunk.length;
  return slab.subarray(slabUsed - chunk.length, slabUsed);
}

export class PushReader implements SocketHandlers, PartialFrame {
  readonly #socket: Socket;
  readonly #budget: FrameBudget;
  readonly #wake: () => void;
  #chunks: Uint8Array[] = [];
  /** Parse position in the first chunk. */
  #at = 0;
  #queuedBytes = 0;
  #partial: Uint8Array | null = null;
  #socketPaused = false;
  #ended = false;
  #awaitsRead = false;
  filled = 0;
  #filledAtAdvance = 0;
  /** Counts the frames delivered so far, and the steps in which a long one arrives. */
  advances = 0;
  /** Whether the next frame is waiting for the frame budget. */
  starved = false;
  /** Set once the socket has closed. Frames that arrived earlier can still be read. */
  closeReason: string | null = null;

  /** @param wake schedules a turn of the owning actor, which then calls {@link PushReader.read}. */
  constructor(socket: Socket, budget: FrameBudget, wake: () => void) {
    this.#socket = socket;
    this.#budget = budget;
    this.#wake = wake;
  }

  get hasInput(): boolean {
    return this.#partial !== null || this.#chunks.length > 0;
  }

  data(chunk: Uint8Array): void {
    if (this.#ended || chunk.length === 0) return;
    const taken = this.#partial !== null && this.#chunks.length === 0 ? this.#fill(this.#partial, chunk) : 0;
    if (taken < chunk.length) this.#queue(taken === 0 ? chunk : chunk.subarray(taken));
    // TLS and gRPC deliver many chunks between two turns.
    if (this.#awaitsRead) return;
    this.#awaitsRead = true;
    this.#wake();
  }

  #queue(chunk: Uint8Array): void {
    // Input that queues up would pin a slab for each read.
    const isShared = this.#chunks.length === 0 && chunk.length <= SLAB_BYTES / 4;
    this.#chunks.push(isShared ? copyToSlab(chunk) : copyOf(chunk));
    this.#queuedBytes += chunk.length + CHUNK_OVERHEAD_BYTES;
    this.#regulate();
  }

  progressed(): void {
    this.advances++;
    if (!this.#awaitsRead) this.#wake();
    this.#awaitsRead = true;
  }

  closed(reason: string): void {
    this.closeReason ??= reason;
    this.#wake();
  }

  shed(): void {
    this.end();
    this.#socket.destroy();
    this.closed('memory is low and a frame is arriving too slowly');
  }

  budgetAvailable(): void {
    this.#wake();
  }

  /** Delivers complete frames until the input runs out or `framing` pauses. */
  read(framing: Framing): void {
    this.#awaitsRead = false;
    if (this.starved && framing.paused) this.#budget.release(this);
    this.starved = false;
    while (!framing.paused) {
      const chunk = this.#chunks[0];
      if (this.#partial?.length === this.filled) this.#complete(this.#partial, framing);
      else if (chunk === undefined) break;
      else if (this.#partial !== null) this.#advance(chunk, this.#fill(this.#partial, chunk.subarray(this.#at)));
      else if (!this.#next(chunk, framing)) break;
    }
    this.#regulate();
  }

  /** Discards all input from now on. The socket is still read, so that the client's close is detected. */
  end(): void {
    this.#ended = true;
    this.#chunks = [];
    this.#queuedBytes = 0;
    this.#partial = null;
    this.#budget.release(this);
    this.#regulate();
  }

  /** Starts the next frame. Returns false if that needs more input or memory. */
  #next(chunk: Uint8Array, framing: Framing): boolean {
    const start = this.#at;
    const size = framing.measure(chunk, start);
    if (size === 0) return this.#joinHeader(chunk);
    if (start + size <= chunk.length) {
      this.#advance(chunk, size);
      this.advances++;
      framing.frame(chunk, start, start + size);
      return true;
    }
    this.starved = size > UNBUDGETED_BYTES_MAX && !this.#budget.take(this, size);
    if (this.starved) return false;
    this.#partial = allocate(size);
    this.filled = 0;
    this.#filledAtAdvance = 0;
    return true;
  }

  #joinHeader(chunk: Uint8Array): boolean {
    const next = this.#chunks[1];
    if (next === undefined) return false;
    const head = chunk.subarray(this.#at);
    const joined = new Uint8Array(head.length + next.length);
    joined.set(head);
    joined.set(next, head.length);
    this.#chunks.splice(0, 2, joined);
    this.#queuedBytes -= CHUNK_OVERHEAD_BYTES;
    this.#at = 0;
    return true;
  }

  /** Returns the number of bytes that belong to the frame. */
  #fill(partial: Uint8Array, bytes: Uint8Array): number {
    const piece = bytes.subarray(0, partial.length - this.filled);
    partial.set(piece, this.filled);
    this.filled += piece.length;
    if (this.filled - this.#filledAtAdvance >= PROGRESS_BYTES_MIN) {
      this.#filledAtAdvance = this.filled;
      this.advances++;
    }
    return piece.length;
  }

  #complete(frame: Uint8Array, framing: Framing): void {
    this.#partial = null;
    this.#budget.release(this);
    this.advances++;
    framing.frame(frame, 0, frame.length);
  }

  #advance(chunk: Uint8Array, bytes: number): void {
    this.#at += bytes;
    this.#queuedBytes -= bytes;
    if (this.#at < chunk.length) return;
    this.#chunks.shift();
    this.#queuedBytes -= CHUNK_OVERHEAD_BYTES;
    this.#at = 0;
  }

  #regulate(): void {
    const isFull = this.#queuedBytes >= QUEUED_BYTES_MAX;
    if (isFull === this.#socketPaused || this.closeReason !== null) return;
    this.#socketPaused = isFull;
    if (isFull) this.#socket.pause();
    else this.#socket.resume();
  }
}
