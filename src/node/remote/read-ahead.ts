/**
 * Recognizes consumers that read a remote log in order, and decides how far to download ahead of each. A first read
 * gets nothing beyond its block. The distance then doubles with each block, up to a fair share of the memory.
 */
import { MIB } from '../../model/limits.ts';
import type { Block } from './format.ts';

/** Two objects, so that one is downloaded while the other is read. */
const WINDOW_BYTES_MAX = 16 * MIB;
const STREAMS_MAX = 1_024;
/** After this long without a read, a consumer no longer has a share. */
const ACTIVE_MS = 10_000;

/** A small block may need a request of its own, so it counts as a full one. */
export const weightOf = ({ range }: Block): number => Math.max(range[1], MIB);

export interface Stream {
  /** How many bytes to keep ahead. */
  window: number;
  /** The offset up to which downloads have been started. */
  requestedTo: number;
  /** When it last moved on to another block. */
  movedAt: number;
}

export class ReadAhead {
  readonly #bytesMax: number;
  readonly #now: () => number;
  /** By the end of the block that was read last. Least recently used first. */
  readonly #streams = new Map<string, Stream>();

  /** @param bytesMax for all streams together, including the blocks that they are reading. */
  constructor(bytesMax: number, now: () => number) {
    this.#bytesMax = bytesMax;
    this.#now = now;
  }

  /** Records a read. Returns its stream if that has just moved on from the previous block. */
  advance(folder: string, block: Block, isCached: boolean): Stream | null {
    const [previous, current] = [`${folder}@${block.base}`, `${folder}@${block.end}`];
    const moved = this.#streams.get(previous);
    const stream = moved ?? this.#streams.get(current) ?? { window: 0, requestedTo: 0, movedAt: -ACTIVE_MS };
    this.#streams.delete(previous);
    this.#streams.delete(current);
    this.#streams.set(current, stream);
    if (this.#streams.size > STREAMS_MAX) this.#streams.delete(this.#streams.keys().next().value as string);
    if (moved === undefined) return null;
    stream.movedAt = this.#now();
    // The download failed, or was evicted before this consumer got to it.
    const wasWasted = !isCached && block.base < stream.requestedTo;
    if (wasWasted) stream.requestedTo = 0;
    const wanted = wasWasted ? 0 : Math.max(2 * stream.window, weightOf(block));
    const share = this.#bytesMax / this.#countActive(stream.movedAt);
    stream.window = Math.min(wanted, WINDOW_BYTES_MAX, share - weightOf(block));
    return stream;
  }

  #countActive(now: number): number {
    let active = 0;
    for (const { movedAt } of this.#streams.values()) if (now - movedAt < ACTIVE_MS) active++;
    return active;
  }
}
