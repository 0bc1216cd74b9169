/**
 * Files of the ceiling: bytes are copied back to back into an aligned ring, whole blocks of it are written directly, the
 * last, partial block again with the next write; what arrived during a write goes out with the next one. The journal has two
 * writes at a time where much waits, as the broker's has; each begins a block there. A file grows by whatever comes: what a
 * log was sent it has to keep, and to write over older bytes would be faster. The ring is the tail cache, too. A ruler, not
 * a log: it has no recovery, and who overruns the ring is told so.
 */
import { closeSync, constants, fdatasync, ftruncateSync, openSync, writev } from 'node:fs';
import { createArena } from '../../runtime/memory/arena-memory.ts';
import { assert } from '../../src/model/assert.ts';
import { copyBytes } from '../../src/model/copy.ts';
import { BLOCK_BYTES, KIB, MIB } from '../../src/model/limits.ts';

/** Rings are used again: memory that is touched for the first time is slow. */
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
  /** How long it may be without an fsync; 0: durable before it is done. */
  readonly flushMs: number;
}

/** Writes that begin while others are on their way have so much at least. */
const BESIDE_BYTES_MIN = 128 * KIB;

interface Flight {
  readonly end: number;
  readonly waiting: readonly Waiting[];
  isOver: boolean;
}

/** A file of one partition, or the journal's. */
export class RingFile {
  readonly #descriptor: number;
  /** The same file with O_DSYNC: a write to it is durable when it is answered, as the broker's are. */
  readonly #durable: number;
  readonly #ring: Uint8Array;
  readonly #isJournal: boolean;
  #waiting: Waiting[] = [];
  #written = 0;
  /** Bytes that are written or on their way. */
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

  /** @param done once it is written, durably where `flushMs` is 0; else that follows within `flushMs`. */
  append(bytes: Uint8Array, flushMs: number, done: () => void): void {
    const ring = this.#ring;
    assert(this.position + bytes.length - this.#written <= ring.length - BLOCK_BYTES, 'the ring is full');
    const at = this.position % ring.length;
    const head = Math.min(bytes.length, ring.length - at);
    copyBytes(ring, at, head === bytes.length ? bytes : bytes.subarray(0, head));
    if (head < bytes.length) copyBytes(ring, 0, bytes.subarray(head));
    this.position += bytes.length;
    this.#waiting.push({ endsAt: this.position, done, flushMs });
    this.#goOn();
  }

  /** The bytes from `from` to `to`; null when the ring has others by now. */
  views(from: number, to: number): Uint8Array[] | null {
    const ring = this.#ring;
    if (from < this.position - ring.length) return null;
    const at = from % ring.length;
    const length = to - from;
    if (at + length <= ring.length) return [ring.subarray(at, at + length)];
    return [ring.subarray(at), ring.subarray(0, at + length - ring.length)];
  }

  /** Nobody needs what it has: it begins anew, so that a long benchmark does not fill the disk. */
  restart(): void {
    assert(this.#flights.length === 0 && this.#waiting.length === 0, 'nothing is on its way');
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
      this.#goOn();
    });
  }

  #flushLater(ms: number): void {
    this.#flushTimer ??= setTimeout(() => {
      this.#flushTimer = null;
      this.#flushDue = true;
      this.#goOn();
    }, ms);
  }

  #write(descriptor: number, from: number, to: number, done: () => void): void {
    const views = this.views(from, to);
    assert(views !== null, 'what is not written is in the ring');
    writev(descriptor, views, from, (error, count) => {
      if (error) throw error;
      assert(count === to - from, 'a write was cut short');
      done();
    });
  }

  #goOn(): void {
    if (this.#syncing) return;
    if (this.#flights.length > 0) {
      const isWorthIt = this.#isJournal && this.position - this.#begun >= BESIDE_BYTES_MIN;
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
      this.#goOn();
    });
  }
}

/** Enough for what the generator keeps in flight, and for the tail that is read again and again. */
export const LOG_RING_BYTES = 32 * MIB;
export const JOURNAL_RING_BYTES = 64 * MIB;
