/**
 * Writes a connection's responses in order, without copying. One bounded write is in flight at a time, and responses
 * queued meanwhile are combined into the next. Buffers stay pinned until written, so a payload that has to wait for a slow
 * client is first separated from the larger read that it is part of.
 */

import type { ArenaRef } from '../../runtime/actor.ts';
import type { Socket } from '../../runtime/ports.ts';
import { join } from '../../src/base/copy.ts';
import { KIB, PROGRESS_BYTES_MIN, WRITE_BYTES_MAX } from '../../src/model/limits.ts';
import { pinsMore, unpinned } from '../../src/records/payload.ts';

interface Piece {
  readonly view: Uint8Array;
  /** Set on the last piece of a response, and released once it is written. */
  readonly holds: readonly ArenaRef[];
}

const NO_HOLDS: readonly ArenaRef[] = [];
const NOTHING: readonly Piece[] = [];
/** Larger writes often exceed the send buffer, and their fixed cost does not matter. */
const IMMEDIATE_BYTES_MAX = 64 * KIB;

/** Starts a write. The owner calls {@link ResponseWriter.written} on completion. */
export interface Writer {
  write(views: readonly Uint8Array[]): void;
}

export class ResponseWriter {
  readonly #writer: Writer;
  readonly #queue: Piece[] = [];
  #writing: readonly Piece[] = NOTHING;
  #bytes = 0;
  #closed = false;
  #sentSeen = 0;
  /** Since the last flush, a payload has been queued that keeps a larger buffer in memory. */
  #pinsMore = false;

  constructor(writer: Writer) {
    this.#writer = writer;
  }

  /** Bytes not yet handed to the operating system. */
  get bytes(): number {
    return this.#bytes;
  }

  get writing(): boolean {
    return this.#writing.length > 0;
  }

  /** Whether the client has read something since the last call. */
  hasAdvanced({ sentBytes = 0 }: Pick<Socket, 'sentBytes'>): boolean {
    const before = this.#sentSeen;
    this.#sentSeen = sentBytes;
    return sentBytes - before >= PROGRESS_BYTES_MIN;
  }

  send(views: readonly Uint8Array[], holds: readonly ArenaRef[]): void {
    if (this.#closed) {
      for (const hold of holds) hold.release();
      return;
    }
    const last = views.length - 1;
    for (let index = 0; index <= last; index++)
      this.#enqueue(views[index] as Uint8Array, index === last ? holds : NO_HOLDS);
  }

  /** Like {@link send}, for views that must not be kept. They are written at once if possible, and otherwise copied. */
  sendTransient(socket: Pick<Socket, 'tryWrite'>, views: readonly Uint8Array[]): void {
    if (this.#closed || views.length === 0) return;
    const written = this.#bytes === 0 ? (socket.tryWrite?.(views) ?? 0) : 0;
    let bytes = 0;
    for (const view of views) bytes += view.length;
    if (written < bytes) this.#enqueue(join(views).subarray(written), NO_HOLDS);
  }

  /** Tries to write a short queue synchronously. Returns true if any bytes were written; {@link flush} sends the rest. */
  tryFlush(socket: Pick<Socket, 'tryWrite'>): boolean {
    if (this.#bytes === 0 || this.writing || (this.#bytes > IMMEDIATE_BYTES_MAX && !this.#pinsMore)) return false;
    let count = socket.tryWrite?.(this.#queue.map(({ view }) => view)) ?? 0;
    if (count === 0) return false;
    this.#bytes -= count;
    for (let piece = this.#queue[0]; piece !== undefined; piece = this.#queue[0]) {
      if (piece.view.length > count) {
        this.#queue[0] = { view: piece.view.subarray(count), holds: piece.holds };
        break;
      }
      count -= piece.view.length;
      this.#queue.shift();
      for (const hold of piece.holds) hold.release();
    }
    return true;
  }

  /** Starts the next write unless one is in flight. */
  flush(): void {
    if (this.#pinsMore) this.#unpin();
    if (!this.writing && this.#queue.length > 0) this.#writeNext();
  }

  #unpin(): void {
    this.#pinsMore = false;
    const queuedBytes = new Map<ArrayBufferLike, number>();
    for (const { view } of this.#queue) queuedBytes.set(view.buffer, (queuedBytes.get(view.buffer) ?? 0) + view.length);
    for (const [index, { view, holds }] of this.#queue.entries())
      if (pinsMore(view, queuedBytes.get(view.buffer))) this.#queue[index] = { view: unpinned(view), holds };
  }

  /** Releases the buffers of the completed write. */
  written(): void {
    for (const { view, holds } of this.#writing) {
      this.#bytes -= view.length;
      for (const hold of holds) hold.release();
    }
    this.#writing = NOTHING;
  }

  /** Discards queued and future responses. An in-flight write is unaffected. */
  close(): void {
    this.#closed = true;
    for (const { view, holds } of this.#queue.splice(0)) {
      this.#bytes -= view.length;
      for (const hold of holds) hold.release();
    }
  }

  /** Splits a view so that no write exceeds `WRITE_BYTES_MAX`. */
  #enqueue(view: Uint8Array, holds: readonly ArenaRef[]): void {
    let at = 0;
    for (; view.length - at > WRITE_BYTES_MAX; at += WRITE_BYTES_MAX)
      this.#queue.push({ view: view.subarray(at, at + WRITE_BYTES_MAX), holds: NO_HOLDS });
    this.#queue.push({ view: at === 0 ? view : view.subarray(at), holds });
    this.#bytes += view.length;
    this.#pinsMore ||= pinsMore(view);
  }

  #writeNext(): void {
    let bytes = 0;
    let count = 0;
    for (const { view } of this.#queue) {
      if (count > 0 && bytes + view.length > WRITE_BYTES_MAX) break;
      bytes += view.length;
      count++;
    }
    this.#writing = this.#queue.splice(0, count);
    this.#writer.write(this.#writing.map((piece) => piece.view).filter((view) => view.length > 0));
  }
}
