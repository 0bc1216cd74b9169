/** A simulated file: its visible contents, its durable contents, and the unsynced changes between the two. */
import { SparseBytes } from './bytes.ts';
import type { SeededRandom } from './random.ts';

/** The unit of atomic writes. */
const SECTOR_BYTES = 512;

type Change =
  | { readonly kind: 'write'; readonly position: number; readonly bytes: Uint8Array }
  | { readonly kind: 'truncate'; readonly length: number };

/** What a power loss does to unsynced changes: drops all, keeps all, or keeps random sectors. */
const OUTCOMES = ['lost', 'kept', 'torn'] as const;
type PowerLossOutcome = (typeof OUTCOMES)[number];

export const randomOutcome = (random: SeededRandom) => OUTCOMES[random.below(OUTCOMES.length)] as PowerLossOutcome;

export class Inode {
  readonly kind = 'file';
  /** True while linked in a directory. Only then does the file count against the capacity. */
  named = false;
  /** A write has been refused for lack of space. */
  wasRefusedSpace = false;
  readonly live: SparseBytes;
  readonly #durable: SparseBytes;
  /** Unsynced changes in order. The first has sequence number `#synced`. */
  #changes: Change[] = [];
  #synced = 0;

  constructor(live = new SparseBytes(), durable = new SparseBytes()) {
    this.live = live;
    this.#durable = durable;
  }

  write(position: number, bytes: Uint8Array): void {
    this.live.write(position, bytes);
    this.#changes.push({ kind: 'write', position, bytes: bytes.slice() });
  }

  /** An O_DSYNC write, which is durable even if earlier unsynced writes are lost. */
  writeThrough(position: number, bytes: Uint8Array): void {
    if (this.#changes.some((change) => change.kind === 'truncate')) this.sync(this.mark());
    for (const change of this.#changes) if (change.kind === 'write') overwrite(change, position, bytes);
    this.live.write(position, bytes);
    this.#durable.write(position, bytes);
  }

  /** A write whose sync failed: visible to reads, but never persisted. */
  writeLost(position: number, bytes: Uint8Array): void {
    this.live.write(position, bytes);
  }

  truncate(length: number): void {
    this.live.truncate(length);
    this.#changes.push({ kind: 'truncate', length });
  }

  /** Silently flips a bit in both the visible and the durable contents. */
  flip(position: number, bit: number): void {
    const byte = new Uint8Array(1);
    if (this.live.read(position, byte) === 1) this.live.write(position, flipped(byte, bit));
    if (this.#durable.read(position, byte) === 1) this.#durable.write(position, flipped(byte, bit));
    for (const change of this.#changes) {
      if (change.kind !== 'write') continue;
      const index = position - change.position;
      if (index >= 0 && index < change.bytes.length) change.bytes[index] = (change.bytes[index] as number) ^ (1 << bit);
    }
  }

  /** Silently truncates both the visible and the durable contents. */
  cut(length: number): void {
    this.truncate(Math.min(length, this.live.length));
    if (this.#durable.length > length) this.#durable.truncate(length);
  }

  /** Returns the sequence number of the next change, for {@link sync}. */
  mark(): number {
    return this.#synced + this.#changes.length;
  }

  /** Makes all changes before `mark` durable. */
  sync(mark: number): void {
    for (const change of this.#take(mark)) apply(change, this.#durable);
  }

  /**
   * Models a failed fsync on Linux, which marks the pages clean: reads still see them, but later syncs succeed without
   * persisting them.
   */
  forget(mark: number): void {
    this.#take(mark);
  }

  /** The contents below the page cache, once the pending changes are written. Writes whose sync has failed are missing. */
  uncached(): SparseBytes {
    const bytes = this.#durable.copy();
    for (const change of this.#changes) apply(change, bytes);
    return bytes;
  }

  /** Returns the file as it is after a power loss. */
  survivor(outcome: PowerLossOutcome, random: SeededRandom): Inode {
    const left = this.#durable.copy();
    if (outcome !== 'lost') {
      for (const change of this.#changes) {
        if (outcome === 'kept') apply(change, left);
        else tear(change, left, random);
      }
      // The new length may be persisted before the data, which then reads as zeros.
      if (outcome === 'torn' && left.length < this.live.length && random.chance(0.5)) left.truncate(this.live.length);
    }
    return new Inode(left.copy(), left);
  }

  #take(mark: number): Change[] {
    const count = Math.max(0, mark - this.#synced);
    this.#synced += count;
    return this.#changes.splice(0, count);
  }
}

function apply(change: Change, to: SparseBytes): void {
  if (change.kind === 'write') to.write(change.position, change.bytes);
  else to.truncate(change.length);
}

/** Patches an earlier unsynced write, so that applying it later cannot undo a newer durable write. */
function overwrite(change: Change & { kind: 'write' }, position: number, bytes: Uint8Array): void {
  const from = Math.max(change.position, position);
  const to = Math.min(change.position + change.bytes.length, position + bytes.length);
  if (from < to) change.bytes.set(bytes.subarray(from - position, to - position), from - change.position);
}

function tear(change: Change, to: SparseBytes, random: SeededRandom): void {
  if (change.kind === 'truncate') {
    if (random.chance(0.5)) to.truncate(change.length);
    return;
  }
  const { position, bytes } = change;
  for (let at = 0; at < bytes.length; ) {
    const step = Math.min(SECTOR_BYTES - ((position + at) % SECTOR_BYTES), bytes.length - at);
    if (random.chance(0.5)) to.write(position + at, bytes.subarray(at, at + step));
    at += step;
  }
}

function flipped(byte: Uint8Array, bit: number): Uint8Array {
  byte[0] = (byte[0] as number) ^ (1 << bit);
  return byte;
}
