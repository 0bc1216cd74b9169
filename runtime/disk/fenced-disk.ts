/**
 * A disk that only modifies the data folder while this process holds its timed lock. Changes wait while the timed lock
 * is expired and fail with EIO once it is revoked. Writes and syncs are checked again on completion, so that data which
 * a new owner may not have seen is never reported as stored.
 */
import type { Disk, DiskEntry, DiskError, DiskFile, DiskSpace, Done, DoneWith, OpenOptions } from '../ports.ts';
import { Replacements } from './atomic-replace.ts';
import { diskError } from './disk-error.ts';
import { refuseEntry } from './disk-rules.ts';
import type { WriteFence } from './write-fence.ts';

const POLL_INTERVAL_MS = 10;
const EXPECTED_ERRORS: readonly DiskError['code'][] = ['ENOSPC', 'ENOENT', 'EEXIST'];
const LOCK_LOST = diskError('EIO', 'this process no longer holds the lease on the data folder');

export class FencedDisk implements Disk {
  readonly #disk: Disk;
  readonly #fence: WriteFence;
  /** Built on this disk, so that each step of a replacement is fenced. */
  readonly #replacements = new Replacements(this);
  /** Calls and completions that wait for a renewal, in order. */
  readonly #paused: { readonly run: () => void; readonly fail: Done }[] = [];

  constructor(disk: Disk, fence: WriteFence) {
    this.#disk = disk;
    this.#fence = fence;
  }

  open(path: string, options: OpenOptions, done: DoneWith<DiskFile>): void {
    if (options.mode === 'read') this.#disk.open(path, options, done);
    else
      this.#guard(done, () =>
        this.#disk.open(path, options, (error, file) => {
          this.#report(error);
          done(error, file);
        }),
      );
  }

  /** Works without the timed lock, but must not overtake a paused write. */
  close(file: DiskFile, done: Done): void {
    const close = (): void =>
      this.#disk.close(file, (error) => {
        const complete = (): void => done(error);
        this.#guard(complete, complete);
      });
    this.#guard(close, close);
  }

  write(file: DiskFile, views: readonly Uint8Array[], position: number, done: Done): void {
    this.#guard(done, () => this.#disk.write(file, views, position, this.#confirm(done)));
  }

  sync(file: DiskFile, done: Done): void {
    this.#guard(done, () => this.#disk.sync(file, this.#confirm(done)));
  }

  truncate(file: DiskFile, length: number, done: Done): void {
    this.#guard(done, () => this.#disk.truncate(file, length, done));
  }

  makeFolder(path: string, done: Done): void {
    this.#guard(done, () => this.#disk.makeFolder(path, done));
  }

  syncFolder(path: string, done: Done): void {
    this.#guard(done, () => this.#disk.syncFolder(path, this.#confirm(done)));
  }

  rename(from: string, to: string, done: Done): void {
    this.#guard(done, () => this.#disk.rename(from, to, done));
  }

  remove(path: string, done: Done): void {
    this.#guard(done, () => this.#disk.remove(path, done));
  }

  replace(path: string, bytes: Uint8Array, done: Done): void {
    const invalid = refuseEntry(path);
    if (invalid === null) this.#replacements.replace(path, bytes, done);
    else setImmediate(done, diskError('EACCES', invalid));
  }

  read(file: DiskFile, into: Uint8Array, position: number, done: DoneWith<number>): void {
    this.#disk.read(file, into, position, done);
  }

  size(file: DiskFile, done: DoneWith<number>): void {
    this.#disk.size(file, done);
  }

  list(path: string, done: DoneWith<readonly DiskEntry[]>): void {
    this.#disk.list(path, done);
  }

  readAll(path: string, done: DoneWith<Uint8Array>): void {
    this.#disk.readAll(path, done);
  }

  space(done: DoneWith<DiskSpace>): void {
    this.#disk.space(done);
  }

  #report(error: DiskError | null): void {
    if (error !== null && !EXPECTED_ERRORS.includes(error.code)) this.#fence.reportFailure();
  }

  #confirm(done: Done): Done {
    return (error) => {
      this.#report(error);
      this.#guard(done, () => done(error));
    };
  }

  /** Calls `run` as soon as the timed lock is valid, or `fail` (asynchronously) if it is revoked. */
  #guard(fail: Done, run: () => void): void {
    if (this.#paused.length === 0 && this.#fence.state === 'valid') run();
    else if (this.#paused.push({ run, fail }) === 1) setTimeout(this.#resume, POLL_INTERVAL_MS);
  }

  readonly #resume = (): void => {
    for (let next = this.#paused[0]; next !== undefined; next = this.#paused[0]) {
      const { state } = this.#fence;
      if (state === 'expired') {
        setTimeout(this.#resume, POLL_INTERVAL_MS);
        return;
      }
      if (state === 'valid') next.run();
      else next.fail(LOCK_LOST);
      // Removed last, so that calls made by the callback join this loop instead of starting another timer.
      this.#paused.shift();
    }
  };
}
