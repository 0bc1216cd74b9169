/**
 * File writing for the reference servers (see ceiling.ts). Bytes are copied into an aligned ring buffer and written in
 * whole blocks with direct I/O; a partial last block is rewritten by the next write. Like the broker's, the journal
 * allows two block-aligned writes in flight. Files always grow, since overwriting would be unfairly fast. The ring is
 * also the read cache. There is no recovery, and overrunning the ring throws.
 */
import { closeSync, constants, fdatasync, ftruncateSync, openSync, writev } from 'node:fs';
import { createArena } from '../../runtime/memory/arena-memory.ts';
import { assert } from '../../src/base/assert.ts';
import { copyBytes } from '../../src/base/copy.ts';
import { BLOCK_BYTES, KIB, MIB } from '../../src/model/limits.ts';

/** Rings are pooled to avoid page faults on first use. */
const spare = new Map<number, Uint8Array[]>();

function takeRing(bytes: number): Uint8Array {
  const ring = spare.get(bytes)?.pop();
  if (ring !== undefined) return ring;
  const fresh = new Uint8Array(createArena(bytes).pages, 0, bytes);
  for (let at = 0; at < bytes; at += BLOCK_BYTES) fresh[at] = 1;
  return fresh;
}

interface Waiting {
  readonly endsAt: number;
  readonly done: () => void;
  /** Maximum delay before fsync; 0 means durable before `done` is called. */
  readonly flushMs: number;
}

/** Minimum size of a write that overlaps another. */
const OVERLAP_BYTES_MIN = 128 * KIB;

interface Flight {
  readonly end: number;
  readonly waiting: readonly Waiting[];
  isOver: boolean;
}

/** A partition file or the journal file. */
export class RingFile {
  readonly #descriptor: number;
  /** The same file opened with O_DSYNC, as the broker does for durable writes. */
  readonly #durable: number;
  readonly #ring: Uint8Array;
  readonly #isJournal: boolean;
  #waiting: Waiting[] = [];
  #written = 0;
  /** Bytes written or in flight. */
  #begun = 0;
  readonly #flights: Flight[] = [];
  #syncing = false;
  #closed = false;
  #flushTimer: NodeJS.Timeout | null = null;
  #flushDue = false;
  /** Bytes appended so far. */
  position = 0;

  constructor(path: string, ringBytes: number, isJournal = false) {
    const { O_RDWR, O_CREAT, O_TRUNC, O_DIRECT, O_DSYNC } = constants;
    this.#descriptor = openSync(path, O_RDWR | O_CREAT | O_TRUNC | O_DIRECT);
    this.#durable = openSync(path, O_RDWR | O_DIRECT | O_DSYNC);
    this.#ring = takeRing(ringBytes);
    this.#isJournal = isJournal;
  }

  /** Calls `done` once the bytes are written: durably if `flushMs` is 0, otherwise with an fsync within `flushMs`. */
  append(bytes: Uint8Array, flushMs: number, done: () => void): void {
    const ring = this.#ring;
    assert(this.position + bytes.length - this.#written <= ring.length - BLOCK_BYTES, 'the ring is full');
    const at = this.position % ring.length;
    const head = Math.min(bytes.length, ring.length - at);
    copyBytes(ring, at, head === bytes.length ? bytes : bytes.subarray(0, head));
    if (head < bytes.length) copyBytes(ring, 0, bytes.subarray(head));
    this.position += bytes.length;
    this.#waiting.push({ endsAt: this.position, done, flushMs });
    this.#advance();
  }

  /** Returns the bytes from `from` to `to`, or null if the ring has overwritten them. */
  views(from: number, to: number): Uint8Array[] | null {
    const ring = this.#ring;
    if (from < this.position - ring.length) return null;
    const at = from % ring.length;
    const length = to - from;
    if (at + length <= ring.length) return [ring.subarray(at, at + length)];
    return [ring.subarray(at), ring.subarray(0, at + length - ring.length)];
  }

  /** Empties the file, so that a long benchmark does not fill the disk. */
  restart(): void {
    assert(this.#flights.length === 0 && this.#waiting.length === 0, 'cannot restart with writes pending');
    ftruncateSync(this.#descriptor, 0);
    this.position = 0;
    this.#begun = 0;
    this.#written = 0;
  }

  close(): void {
    this.#closed = true;
    if (this.#syncing || this.#flights.length > 0) return;
    if (this.#flushTimer !== null) clearTimeout(this.#flushTimer);
    closeSync(this.#descriptor);
    closeSync(this.#durable);
    const rings = spare.get(this.#ring.length) ?? [];
    spare.set(this.#ring.length, rings);
    rings.push(this.#ring);
  }

  #flush(): void {
    const from = this.#begun - (this.#begun % BLOCK_BYTES);
    const to = Math.ceil(this.position / BLOCK_BYTES) * BLOCK_BYTES;
    if (this.#isJournal) this.position = to;
    const waiting = this.#waiting;
    this.#waiting = [];
    const flight: Flight = { end: this.position, waiting, isOver: false };
    this.#begun = flight.end;
    this.#flights.push(flight);
    const flushMs = waiting.reduce((least, one) => Math.min(least, one.flushMs), Number.POSITIVE_INFINITY);
    this.#write(flushMs === 0 ? this.#durable : this.#descriptor, from, to, () => {
      flight.isOver = true;
      if (flushMs > 0) this.#flushLater(flushMs);
      for (let first = this.#flights[0]; first?.isOver === true; first = this.#flights[0]) {
        this.#flights.shift();
        this.#written = first.end;
        for (const { done } of first.waiting) done();
      }
      this.#advance();
    });
  }

  #flushLater(ms: number): void {
    this.#flushTimer ??= setTimeout(() => {
      this.#flushTimer = null;
      this.#flushDue = true;
      this.#advance();
    }, ms);
  }

  #write(descriptor: number, from: number, to: number, done: () => void): void {
    const views = this.views(from, to);
    assert(views !== null, 'unwritten bytes were overwritten in the ring');
    writev(descriptor, views, from, (error, count) => {
      if (error) throw error;
      assert(count === to - from, 'a write was cut short');
      done();
    });
  }

  #advance(): void {
    if (this.#syncing) return;
    if (this.#flights.length > 0) {
      const isWorthIt = this.#isJournal && this.position - this.#begun >= OVERLAP_BYTES_MIN;
      if (isWorthIt && !this.#flushDue && this.#flights.length < 2) this.#flush();
    } else if (this.#flushDue) this.#sync();
    else if (this.#closed) this.close();
    else if (this.#waiting.length > 0) this.#flush();
  }

  #sync(): void {
    this.#flushDue = false;
    this.#syncing = true;
    fdatasync(this.#descriptor, (error) => {
      if (error) throw error;
      this.#syncing = false;
      this.#advance();
    });
  }
}

/** Large enough for the generator's in-flight data and for the tail that consumers reread. */
export const LOG_RING_BYTES = 32 * MIB;
export const JOURNAL_RING_BYTES = 64 * MIB;
