/**
 * Writes a connection's responses in order, without copying. One bounded write is in flight at a time, and responses
 * queued meanwhile are combined into the next. Buffers stay pinned until written.
 */
import type { Lease } from '../../runtime/actor.ts';
import { WRITE_BYTES_MAX } from '../../src/model/limits.ts';

interface Piece {
  readonly view: Uint8Array;
  /** Set on the last piece of a response, and released once it is written. */
  readonly holds: readonly Lease[];
}

const NO_HOLDS: readonly Lease[] = [];
const NOTHING: readonly Piece[] = [];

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

  send(views: readonly Uint8Array[], holds: readonly Lease[]): void {
    if (this.#closed) {
      for (const hold of holds) hold.release();
      return;
    }
    const last = views.length - 1;
    for (let index = 0; index <= last; index++)
      this.#enqueue(views[index] as Uint8Array, index === last ? holds : NO_HOLDS);
  }

  /** Starts the next write unless one is in flight. */
  flush(): void {
    if (!this.writing && this.#queue.length > 0) this.#writeNext();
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
  #enqueue(view: Uint8Array, holds: readonly Lease[]): void {
    let at = 0;
    for (; view.length - at > WRITE_BYTES_MAX; at += WRITE_BYTES_MAX)
      this.#queue.push({ view: view.subarray(at, at + WRITE_BYTES_MAX), holds: NO_HOLDS });
    this.#queue.push({ view: at === 0 ? view : view.subarray(at), holds });
    this.#bytes += view.length;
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
