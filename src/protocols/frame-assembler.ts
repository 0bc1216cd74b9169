/**
 * Reassembles socket chunks into frames, for any protocol. This is the first of the two copies of a produced byte. A
 * frame's length is validated before memory is allocated for it. If no memory is available, the rest of the chunk is
 * buffered and the caller must stop reading until `resume` succeeds.
 */
import { copyBytes, join } from '../base/copy.ts';
import type { Fault, Result } from '../model/faults.ts';
import { SHORT_FRAME_BYTES_MAX } from '../model/limits.ts';

/** A counted reference to shared memory. */
export interface Memory {
  readonly bytes: Uint8Array;
  release(): void;
}

/** Splits an oversized frame into several smaller frames. */
export interface FrameSplitter {
  /**
   * Consumes the next chunk, starting at the frame's first byte.
   * @returns the bytes to assemble instead. Bytes past the end of the frame are passed through unchanged.
   */
  split(chunk: Uint8Array): Result<readonly Uint8Array[]>;
  /** True once the whole oversized frame has been consumed. */
  readonly done: boolean;
}

/** Callbacks through which the assembler measures, allocates and delivers frames. */
export interface FrameSink<M extends Memory> {
  measure(head: Uint8Array): Result<number>;
  /** Returns a splitter for a frame that `measure` rejected, or null if the frame cannot be split. */
  splitter?(head: Uint8Array): FrameSplitter | null;
  /** Returns null if no memory is available. */
  allocate(length: number): M | null;
  /** Like `allocate`, for a short, fully received frame. On null, the assembler allocates from the heap instead. */
  allocateShort(length: number): M | null;
  /** Delivers a complete frame (heap frames have no arena reference). On false, the assembler keeps it until `resume`. */
  take(frame: Uint8Array, arenaRef: M | undefined): boolean;
}

export type Progress =
  | { readonly type: 'open' }
  /** `memory`: waiting for room in the arena. `taker`: the consumer declined the frame. */
  | { readonly type: 'blocked'; readonly by: 'memory' | 'taker' }
  | { readonly type: 'broken'; readonly fault: Fault; readonly head: Uint8Array };

const OPEN: Progress = { type: 'open' };
const NO_MEMORY: Progress = { type: 'blocked', by: 'memory' };
const NOT_TAKEN: Progress = { type: 'blocked', by: 'taker' };
const EMPTY = new Uint8Array(0);

export class Assembler<M extends Memory> {
  readonly #sink: FrameSink<M>;
  readonly #headBytes: number;
  /** Buffers a header that spans several chunks. Allocated lazily to keep idle connections small. */
  #head: Uint8Array = EMPTY;
  #headFilled = 0;
  /** The frame being assembled. */
  #frame: Uint8Array | null = null;
  #arenaRef: M | undefined;
  #filled = 0;
  /** Bytes received while blocked; bounded by what the socket delivered before it was paused. */
  #buffered: Uint8Array = EMPTY;
  /** Set while an oversized frame is being split. */
  #splitter: FrameSplitter | null = null;
  #framesTaken = 0;

  constructor(sink: FrameSink<M>, headBytes: number) {
    this.#sink = sink;
    this.#headBytes = headBytes;
  }

  /** True if a frame has been partly received. */
  get midFrame(): boolean {
    return this.#headFilled > 0 || this.#frame !== null || this.#splitter !== null;
  }

  /** Number of frames delivered. Lets the caller tell one partial frame from the next. */
  get framesTaken(): number {
    return this.#framesTaken;
  }

  /** Bytes received of the current frame. */
  get filled(): number {
    return this.#filled;
  }

  /** Consumes a chunk. Unused bytes are copied, so the caller may reuse the buffer. */
  push(chunk: Uint8Array): Progress {
    return this.#splitter === null ? this.#add(chunk) : this.#split(this.#splitter, chunk);
  }

  /** Retries after a `blocked` result. */
  resume(): Progress {
    const kept = this.#buffered;
    this.#buffered = EMPTY;
    return this.#run(kept);
  }

  /** Frees the buffers. `push` must not be called afterwards. */
  release(): void {
    this.#arenaRef?.release();
    this.#arenaRef = undefined;
    this.#frame = null;
    this.#buffered = EMPTY;
  }

  #add(chunk: Uint8Array): Progress {
    if (this.#buffered.length === 0) return this.#run(chunk);
    const both = join([this.#buffered, chunk]);
    this.#buffered = EMPTY;
    return this.#run(both);
  }

  #split(splitter: FrameSplitter, chunk: Uint8Array): Progress {
    const cut = splitter.split(chunk);
    if (!cut.ok) return { type: 'broken', fault: cut.fault, head: EMPTY };
    this.#splitter = splitter.done ? null : splitter;
    let progress = OPEN;
    for (let next = 0; next < cut.value.length; next++) {
      progress = this.#add(cut.value[next] ?? EMPTY);
      if (progress.type === 'open') continue;
      if (progress.type === 'blocked') this.#buffered = join([this.#buffered, ...cut.value.slice(next + 1)]);
      break;
    }
    return progress;
  }

  /** Starts splitting an oversized frame, if the protocol supports that. */
  #startSplit(broken: Progress & { readonly type: 'broken' }, rest: Uint8Array): Progress {
    const splitter = this.#sink.splitter?.(broken.head) ?? null;
    if (splitter === null) return broken;
    this.#headFilled = 0;
    return this.#split(splitter, join([broken.head, rest]));
  }

  #run(chunk: Uint8Array): Progress {
    let at = 0;
    for (;;) {
      if (this.#frame === null && this.#headFilled === 0) {
        const length = this.#takeShort(at === 0 ? chunk : chunk.subarray(at));
        at += length;
        if (this.#frame !== null) {
          this.#keep(chunk, at);
          return NOT_TAKEN;
        }
        if (length > 0 && at === chunk.length) return OPEN;
        if (length > 0) continue;
      }
      if (this.#frame === null) {
        const isWhole = this.#headFilled === 0 && chunk.length - at >= this.#headBytes;
        const from = at;
        at += isWhole ? this.#headBytes : this.#fillHead(chunk, at);
        const head = isWhole ? chunk.subarray(from, at) : this.#head.subarray(0, this.#headFilled);
        const opened = this.#allocate(head);
        // Keep the header too: it is measured again once memory is available.
        if (opened === NO_MEMORY) this.#keep(chunk, isWhole ? from : at);
        if (opened.type === 'broken') return this.#startSplit(opened, chunk.subarray(at));
        if (opened !== OPEN) return opened;
      }
      if (this.#frame !== null) {
        at += this.#copyIntoFrame(this.#frame, chunk, at);
        if (this.#filled === this.#frame.length && !this.#deliver(this.#frame, this.#arenaRef)) {
          this.#keep(chunk, at);
          return NOT_TAKEN;
        }
      }
      if (at === chunk.length) return OPEN;
    }
  }

  /**
   * Copies out a short frame that has arrived whole, and returns its length; 0 if `rest` starts with anything else. The
   * frame is kept only if the sink declines it. Short frames share a memory block, which a slow sender must not pin.
   */
  #takeShort(rest: Uint8Array): number {
    const length = rest.length < this.#headBytes ? null : this.#sink.measure(rest);
    if (!length?.ok || length.value > Math.min(rest.length, SHORT_FRAME_BYTES_MAX)) return 0;
    const arenaRef = this.#sink.allocateShort(length.value) ?? undefined;
    const frame = arenaRef?.bytes ?? new Uint8Array(length.value);
    this.#copyIntoFrame(frame, rest, 0);
    if (!this.#deliver(frame, arenaRef)) {
      this.#frame = frame;
      this.#arenaRef = arenaRef;
    }
    return length.value;
  }

  #fillHead(chunk: Uint8Array, at: number): number {
    if (this.#head.length === 0) this.#head = new Uint8Array(this.#headBytes);
    const length = Math.min(this.#headBytes - this.#headFilled, chunk.length - at);
    for (let i = 0; i < length; i++) this.#head[this.#headFilled + i] = chunk[at + i] ?? 0;
    this.#headFilled += length;
    return length;
  }

  /** Allocates the frame once its header is complete. A short one, which arrives in pieces, stays on the heap. */
  #allocate(head: Uint8Array): Progress {
    const length = this.#sink.measure(head);
    if (!length.ok) return { type: 'broken', fault: length.fault, head };
    if (head.length < this.#headBytes) return OPEN;
    const isShort = length.value <= SHORT_FRAME_BYTES_MAX;
    const arenaRef = isShort ? null : this.#sink.allocate(length.value);
    if (arenaRef === null && !isShort) return NO_MEMORY;
    this.#arenaRef = arenaRef ?? undefined;
    this.#frame = arenaRef?.bytes ?? new Uint8Array(length.value);
    this.#frame.set(head);
    this.#filled = head.length;
    return OPEN;
  }

  #copyIntoFrame(frame: Uint8Array, chunk: Uint8Array, at: number): number {
    const length = Math.min(frame.length - this.#filled, chunk.length - at);
    if (length === 0) return 0;
    const bytes = at === 0 && length === chunk.length ? chunk : chunk.subarray(at, at + length);
    copyBytes(frame, this.#filled, bytes);
    this.#filled += length;
    return length;
  }

  #deliver(frame: Uint8Array, arenaRef: M | undefined): boolean {
    if (!this.#sink.take(frame, arenaRef)) return false;
    this.#frame = null;
    this.#arenaRef = undefined;
    this.#headFilled = 0;
    this.#filled = 0;
    this.#framesTaken++;
    return true;
  }

  #keep(chunk: Uint8Array, at: number): void {
    this.#buffered = at === chunk.length ? EMPTY : chunk.slice(at);
  }
}
