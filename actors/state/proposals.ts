/**
 * The write queue of a state log. Packs proposed records into batches, keeps one batch in flight, holds callbacks until
 * their records commit, and decides when to write a snapshot.
 */
import { assert } from '../../src/base/assert.ts';
import type { Fault } from '../../src/model/faults.ts';
import { MIB } from '../../src/model/limits.ts';
import { type Packed, packSteps, type StateCodec, snapshotBatches } from './record.ts';

/** Called with null once all earlier proposals are committed, or with a fault if their outcome is unknown. */
export type Settled = (fault: Fault | null) => void;

/** A queued or in-flight batch. `snapshot` is set if it is part of a snapshot. */
export interface Outgoing {
  readonly bytes: Uint8Array;
  /** Number of records proposed since the replay, up to and including this batch. */
  readonly position: number;
  readonly flushIntervalMs: number;
  readonly snapshot?: { readonly first: boolean; readonly last: boolean };
}

/** In place of a flush interval: the record needs no write of its own. */
export const DEFERRED = -1;

/** A snapshot is due when the log has grown by this much, and by twice the size of the last snapshot. */
const SNAPSHOT_AFTER_BYTES = 4 * MIB;
/** Limit on responses waiting for a commit, so that a stalled disk cannot exhaust memory. */
const WAITING_MAX = 10_000;

export class StateProposals<Entry> {
  readonly #codec: StateCodec;
  #proposed = 0;
  #packed = 0;
  #committed = 0;
  /** Unpacked records, grouped into atomic steps. The last step is still open. */
  #steps: Entry[][] = [[]];
  #outgoing: Outgoing[] = [];
  #inFlight: Outgoing | null = null;
  #waiting: { readonly position: number; readonly settled: Settled }[] = [];
  /** The unpacked records must be written, and be durable within this time. Null while they may wait for others. */
  #dueIntervalMs: number | null = null;
  /** The last batch was committed, or will be, before its fsync. */
  mayBeUnsynced = false;
  #snapshotBytes = 0;
  #bytesSinceSnapshot = 0;

  constructor(codec: StateCodec) {
    this.#codec = codec;
  }

  /** Restarts positions at zero for a reload. Waiters must first be removed with {@link giveUp}. */
  reset(): void {
    assert(this.#waiting.length === 0, 'proposals were reset while commit callbacks were pending');
    this.#proposed = 0;
    this.#packed = 0;
    this.#committed = 0;
    this.#steps = [[]];
    this.#dueIntervalMs = null;
    this.#outgoing = [];
    this.#inFlight = null;
    this.#bytesSinceSnapshot = 0;
  }

  get overloaded(): boolean {
    return this.#waiting.length >= WAITING_MAX;
  }

  get uncommitted(): number {
    return this.#proposed - this.#committed;
  }

  /** No write is queued or in flight. */
  get idle(): boolean {
    return this.#proposed === this.#committed && this.#inFlight === null && this.#outgoing.length === 0;
  }

  add(record: Entry): void {
    this.#steps.at(-1)?.push(record);
    this.#proposed++;
  }

  get isAwaited(): boolean {
    return this.#waiting.length > 0;
  }

  /** Has the records so far written. The strictest of the requests for one batch applies. */
  write(flushIntervalMs: number): void {
    if (this.#packed === this.#proposed) return;
    this.#dueIntervalMs = Math.min(flushIntervalMs, this.#dueIntervalMs ?? flushIntervalMs);
    this.mayBeUnsynced = this.#dueIntervalMs > 0;
  }

  /** Closes the current step. Its records are written atomically. */
  endStep(): void {
    if (this.#steps.at(-1)?.length !== 0) this.#steps.push([]);
  }

  /** Counts replayed bytes towards the next snapshot. */
  noteRead(bytes: number): void {
    this.#bytesSinceSnapshot += bytes;
  }

  whenCommitted(settled: Settled): void {
    if (this.#proposed === this.#committed) settled(null);
    else this.#waiting.push({ position: this.#proposed, settled });
  }

  /** Takes the next batch and marks it in flight. Returns null if none is queued or one is already in flight. */
  next(now: number): Outgoing | null {
    if (this.#inFlight !== null) return null;
    if (this.#outgoing.length === 0 && this.#dueIntervalMs !== null) this.#pack(now, this.#dueIntervalMs);
    this.#inFlight = this.#outgoing.shift() ?? null;
    return this.#inFlight;
  }

  #pack(now: number, flushIntervalMs: number): void {
    this.#dueIntervalMs = null;
    if (this.#packed === this.#proposed) return;
    for (const { bytes, count } of packSteps(this.#steps, this.#codec, now)) {
      this.#packed += count;
      this.#outgoing.push({ bytes, position: this.#packed, flushIntervalMs });
    }
    this.#steps = [[]];
  }

  /** Marks the in-flight batch as committed. */
  appended(): Outgoing {
    const batch = this.#inFlight;
    assert(batch !== null, 'append response without a batch in flight');
    this.#inFlight = null;
    this.#bytesSinceSnapshot += batch.bytes.length;
    this.#committed = batch.position;
    return batch;
  }

  /** Runs the callbacks of committed records. A callback may propose and wait again. */
  settle(): void {
    const count = this.#waiting.findIndex(({ position }) => position > this.#committed);
    for (const { settled } of this.#waiting.splice(0, count < 0 ? this.#waiting.length : count)) settled(null);
  }

  /** Removes and returns all callbacks, so that the caller can fail them. */
  giveUp(): readonly Settled[] {
    const waiting = this.#waiting;
    this.#waiting = [];
    return waiting.map(({ settled }) => settled);
  }

  requestSnapshot(): void {
    this.#bytesSinceSnapshot = Number.POSITIVE_INFINITY;
  }

  get isSnapshotDue(): boolean {
    return (
      this.#bytesSinceSnapshot >= Math.max(SNAPSHOT_AFTER_BYTES, 2 * this.#snapshotBytes) && this.#outgoing.length === 0
    );
  }

  /**
   * Yields after each batch. Nothing may be proposed until it is done.
   * @param records rebuild the current state from empty.
   */
  *addSnapshot(records: Iterable<Entry>, now: number): Generator<void> {
    // The snapshot already reflects the pending proposals, so they must precede it in the log.
    this.#pack(now, 0);
    const batches: Packed[] = [];
    for (const batch of snapshotBatches(records, this.#codec, now)) {
      batches.push(batch);
      yield;
    }
    this.#snapshotBytes = 0;
    for (const [index, { bytes }] of batches.entries()) {
      const place = { first: index === 0, last: index === batches.length - 1 };
      this.#outgoing.push({ bytes, position: this.#packed, flushIntervalMs: 0, snapshot: place });
      this.#snapshotBytes += bytes.length;
    }
    this.#bytesSinceSnapshot = -this.#snapshotBytes;
  }
}
