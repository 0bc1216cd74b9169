/**
 * File I/O for the journal actor: writes the current file and preallocates the next. Synchronous writes and
 * preallocation bypass the page cache, and all other writes use it, so a file has a handle for each.
 */

import type { ArenaRef, Context } from '../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../runtime/ports.ts';
import { assert } from '../../src/base/assert.ts';
import { JOURNAL_FOLDER } from '../../src/core/log/format/paths.ts';
import type { Ending, Preparation } from '../../src/core/log/journal/files.ts';
import { KIB } from '../../src/model/limits.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../messaging/continuation.ts';
import { removeFile } from './removal.ts';

type OnDisk = (error: DiskError | null) => void;

interface Handles {
  readonly plain: DiskFile;
  readonly durable: DiskFile;
}

/** Preallocation writes in small pieces so that it does not stall writes to the current file. */
const PIECE_BYTES = 256 * KIB;

export class JournalFile {
  readonly #context: Context<Continuation>;
  #handles: Handles | null = null;
  #next: Handles | null = null;
  #failed: { readonly handles: Handles; readonly from: number } | null = null;

  constructor(context: Context<Continuation>) {
    this.#context = context;
  }

  /** Creates the next file, or reuses the file named `recycle`. Its directory entry is fsynced before use. */
  prepare({ name, recycle, fillBytes }: Preparation, done: OnDisk): void {
    const path = `${JOURNAL_FOLDER}/${name}`;
    if (recycle === null) this.#create(path, fillBytes, done);
    else this.#recycle(`${JOURNAL_FOLDER}/${recycle}`, path, fillBytes, done);
  }

  #recycle(oldPath: string, path: string, fillBytes: number, done: OnDisk): void {
    this.#context.disk.rename(oldPath, path, (error) =>
      resume(() => {
        if (error === null) this.#create(path, fillBytes, done);
        else this.#discardNext(oldPath, error, done);
      }),
    );
  }

  #create(path: string, fillBytes: number, done: OnDisk): void {
    const finish: OnDisk = (error) => (error === null ? done(null) : this.#discardNext(path, error, done));
    const filled: OnDisk = (error) => (error === null ? this.#syncFolder(finish) : finish(error));
    this.#open(path, (error) => (error === null ? this.#fill(path, fillBytes, filled) : finish(error)));
  }

  #syncFolder(done: OnDisk): void {
    this.#context.disk.syncFolder(JOURNAL_FOLDER, (error) => resume(() => done(error)));
  }

  /** Switches to the prepared file. */
  use(): void {
    assert(
      this.#handles === null && this.#next !== null,
      'the previous journal file must be closed and the next one prepared',
    );
    this.#handles = this.#next;
    this.#next = null;
  }

  write(bytes: Uint8Array, position: number, durable: boolean, done: OnDisk): void {
    assert(this.#handles !== null, 'a journal file must be open for a write');
    const file = durable ? this.#handles.durable : this.#handles.plain;
    this.#context.disk.write(file, [bytes], position, (error) => resume(() => done(error)));
  }

  /** Makes the writes that have ended durable. */
  sync(done: OnDisk): void {
    assert(this.#handles !== null, 'a journal file must be open for an fsync');
    this.#context.disk.sync(this.#handles.plain, (error) => resume(() => done(error)));
  }

  /**
   * Truncates and closes the current file. If truncation fails, recovery may report the leftover bytes as damage. A
   * file with a failed write stays open for {@link truncateFailed}.
   */
  close({ cutAt, replacedFrom }: Ending): void {
    const handles = this.#handles;
    this.#handles = null;
    if (handles === null) return;
    if (replacedFrom !== null) this.#failed = { handles, from: replacedFrom };
    const done = (): void => {
      if (replacedFrom === null) this.#closeBoth(handles);
    };
    if (cutAt === null) done();
    else this.#context.disk.truncate(handles.plain, cutAt, () => resume(done));
  }

  /** Truncates the failed file once its lost batches have been rewritten to the next file or rejected. */
  truncateFailed(): void {
    if (this.#failed === null) return;
    const { handles, from } = this.#failed;
    this.#failed = null;
    const { disk } = this.#context;
    const close = resume(() => this.#closeBoth(handles));
    disk.truncate(handles.plain, from, () => resume(() => disk.sync(handles.plain, () => close)));
  }

  /** Deletes a partly prepared file: its directory entry may not be durable, and the disk may be full. */
  #discardNext(path: string, error: DiskError, done: OnDisk): void {
    this.#closeBoth(this.#next);
    this.#next = null;
    this.#context.disk.remove(path, (failure) =>
      resume(() => {
        if (failure !== null && failure.code !== 'ENOENT') removeFile(this.#context, path);
        done(error);
      }),
    );
  }

  #open(path: string, done: OnDisk): void {
    this.#context.disk.open(path, { mode: 'write' }, (error, plain) =>
      resume(() => (plain === undefined ? done(error) : this.#openDurable(path, plain, done))),
    );
  }

  #openDurable(path: string, plain: DiskFile, done: OnDisk): void {
    this.#context.disk.open(path, { mode: 'write', direct: true, durable: true }, (error, durable) =>
      resume(() => {
        if (durable === undefined) this.#closeOne(plain);
        else this.#next = { plain, durable };
        done(error);
      }),
    );
  }

  /** Preallocates the file with zeros. Skipped if no buffer is available; the file then grows with each write. */
  #fill(path: string, bytes: number, done: OnDisk): void {
    const arenaRef = bytes === 0 ? null : this.#context.allocate(PIECE_BYTES);
    if (arenaRef === null) {
      done(null);
      return;
    }
    arenaRef.bytes.fill(0);
    this.#context.disk.open(path, { mode: 'write', direct: true }, (error, file) => {
      const finish: OnDisk = (failure) => {
        arenaRef.release();
        if (file !== undefined) this.#closeOne(file);
        done(failure);
      };
      return resume(() => (file === undefined ? finish(error) : this.#fillFrom(file, 0, bytes, arenaRef, finish)));
    });
  }

  #fillFrom(file: DiskFile, position: number, end: number, arenaRef: ArenaRef, done: OnDisk): void {
    const { disk } = this.#context;
    if (position >= end) {
      disk.sync(file, (error) => resume(() => done(error)));
      return;
    }
    const piece = arenaRef.bytes.subarray(0, Math.min(PIECE_BYTES, end - position));
    disk.write(file, [piece], position, (error) =>
      resume(() => {
        if (error !== null) done(error);
        else this.#fillFrom(file, position + piece.length, end, arenaRef, done);
      }),
    );
  }

  #closeBoth(handles: Handles | null): void {
    if (handles === null) return;
    this.#closeOne(handles.plain);
    this.#closeOne(handles.durable);
  }

  #closeOne(file: DiskFile): void {
    this.#context.disk.close(file, IGNORE_RESULT);
  }
}
