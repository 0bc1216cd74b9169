/**
 * A non-blocking single-producer, single-consumer ring buffer in shared memory. Records are contiguous and are
 * delivered once, in order. A writer that finds it full sets a flag, and the reader wakes the writer (see doorbell.ts)
 * once half of the ring is free.
 *
 *     control words (one cache line each): written | read | writer waits
 *     data: | length u32 | 4 bytes unused | record, padded to 8 | …      length 0xffffffff: wrap around
 *
 * Positions are byte counts modulo 2^32. The capacity is a power of two, so their difference is the space in use.
 */
import { assert } from '../../src/base/assert.ts';

const WRITTEN = 0;
const READ = 16;
const WAITS = 32;
const CONTROL_BYTES = 192;
const PREFIX_BYTES = 8;
const SKIP = 0xffffffff;

const padded = (length: number): number => PREFIX_BYTES + ((length + 7) & ~7);

/**
 * Allocates the shared memory for a ring.
 * @param capacityBytes a power of two, at least 64. A record may use slightly less than half of it.
 */
export function createRing(capacityBytes: number): SharedArrayBuffer {
  assert(
    capacityBytes >= 64 && (capacityBytes & (capacityBytes - 1)) === 0,
    'ring capacity must be a power of two, at least 64',
  );
  return new SharedArrayBuffer(CONTROL_BYTES + capacityBytes);
}

/** Empties a ring. Neither end may be in use. */
export function resetRing(memory: SharedArrayBuffer): void {
  new Int32Array(memory, 0, CONTROL_BYTES / 4).fill(0);
}

class RingEnd {
  protected readonly control: Int32Array;
  protected readonly lengths: Uint32Array;
  protected readonly capacity: number;
  /** The data area, without the control words. */
  readonly bytes: Uint8Array;

  constructor(memory: SharedArrayBuffer) {
    this.control = new Int32Array(memory, 0, CONTROL_BYTES / 4);
    this.bytes = new Uint8Array(memory, CONTROL_BYTES);
    this.lengths = new Uint32Array(memory, CONTROL_BYTES);
    this.capacity = this.bytes.length;
  }
}

/** The writer's end. Lives on: the sending shard. */
export class RingWriter extends RingEnd {
  readonly #recordMax: number;
  #written: number;
  /** Cached reader position, refreshed only when the ring appears full. */
  #read: number;
  #claimed = -1;

  constructor(memory: SharedArrayBuffer) {
    super(memory);
    this.#recordMax = this.capacity / 2 - PREFIX_BYTES;
    this.#written = Atomics.load(this.control, WRITTEN) >>> 0;
    this.#read = Atomics.load(this.control, READ) >>> 0;
  }

  get recordBytesMax(): number {
    return this.#recordMax;
  }

  /**
   * Reserves `length` bytes for a record that the caller fills and publishes. An unpublished claim, left by a caller
   * that threw, is overwritten.
   * @returns the offset in `bytes`, or -1 if the ring is full. The reader then signals when to retry.
   */
  claim(length: number): number {
    assert(length <= this.#recordMax, `a record of ${length} bytes does not fit the ring`);
    const size = padded(length);
    const position = this.#written & (this.capacity - 1);
    const toEnd = this.capacity - position;
    const skipped = toEnd < size ? toEnd : 0;
    if (!this.#hasSpace(size + skipped)) return -1;
    if (skipped > 0) this.lengths[position >> 2] = SKIP;
    const at = skipped > 0 ? 0 : position;
    this.lengths[at >> 2] = length;
    this.#claimed = skipped + size;
    return at + PREFIX_BYTES;
  }

  /**
   * True until the reader has freed space. A blocked shard must check this after arming its doorbell, because the
   * reader may have rung just before.
   */
  get waits(): boolean {
    return Atomics.load(this.control, WAITS) === 1;
  }

  /** Makes the claimed record visible to the reader. */
  publish(): void {
    assert(this.#claimed >= 0, 'publish() requires a successful claim()');
    this.#written = (this.#written + this.#claimed) >>> 0;
    this.#claimed = -1;
    Atomics.store(this.control, WRITTEN, this.#written | 0);
  }

  #hasSpace(size: number): boolean {
    if (this.#free() >= size) return true;
    this.#read = Atomics.load(this.control, READ) >>> 0;
    if (this.#free() >= size) return true;
    // Set the flag and check again: the reader may have freed space before it could see the flag.
    Atomics.store(this.control, WAITS, 1);
    this.#read = Atomics.load(this.control, READ) >>> 0;
    if (this.#free() < size) return false;
    Atomics.store(this.control, WAITS, 0);
    return true;
  }

  #free(): number {
    return this.capacity - ((this.#written - this.#read) >>> 0);
  }
}

/** The reader's end. Lives on: the receiving shard. */
export class RingReader extends RingEnd {
  #read: number;

  constructor(memory: SharedArrayBuffer) {
    super(memory);
    this.#read = Atomics.load(this.control, READ) >>> 0;
  }

  get empty(): boolean {
    return Atomics.load(this.control, WRITTEN) >>> 0 === this.#read;
  }

  /**
   * Consumes up to `recordsMax` records in order and returns their number.
   * @param take receives each record's location. The bytes are only valid during the call.
   */
  drain(recordsMax: number, take: (bytes: Uint8Array, at: number, length: number) => void): number {
    const written = Atomics.load(this.control, WRITTEN) >>> 0;
    let taken = 0;
    try {
      while (taken < recordsMax && this.#read !== written) {
        const position = this.#read & (this.capacity - 1);
        const length = this.lengths[position >> 2] as number;
        if (length === SKIP) {
          this.#read = (this.#read + this.capacity - position) >>> 0;
          continue;
        }
        this.#read = (this.#read + padded(length)) >>> 0;
        taken += 1;
        take(this.bytes, position + PREFIX_BYTES, length);
      }
    } finally {
      Atomics.store(this.control, READ, this.#read | 0);
    }
    return taken;
  }

  /** Returns true once when a blocked writer should be woken because half of the ring is free. */
  writerWaits(): boolean {
    if (Atomics.load(this.control, WAITS) === 0) return false;
    const fill = ((Atomics.load(this.control, WRITTEN) >>> 0) - this.#read) >>> 0;
    if (fill > this.capacity / 2) return false;
    return Atomics.exchange(this.control, WAITS, 0) === 1;
  }
}
