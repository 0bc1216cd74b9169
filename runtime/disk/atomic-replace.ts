/**
 * Replaces small files atomically: write and sync a temporary file, rename it over the target, then sync the directory.
 * Replacements of the same path run one at a time because they share the temporary file.
 */

import type { Disk, DiskFile, Done } from '../ports.ts';
import { folderOf } from './disk-rules.ts';

export class Replacements {
  readonly #disk: Disk;
  /** Replacements queued behind the running one, by path. */
  readonly #waiting = new Map<string, (() => void)[]>();

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  replace(path: string, bytes: Uint8Array, done: Done): void {
    const run = (): void => this.#create(path, bytes, (error) => this.#finish(path, error, done));
    const waiting = this.#waiting.get(path);
    if (waiting !== undefined) {
      waiting.push(run);
      return;
    }
    this.#waiting.set(path, []);
    run();
  }

  #finish(path: string, error: Parameters<Done>[0], done: Done): void {
    const next = this.#waiting.get(path)?.shift();
    if (next === undefined) this.#waiting.delete(path);
    else next();
    done(error);
  }

  #create(path: string, bytes: Uint8Array, done: Done): void {
    const temporary = `${path}.new`;
    this.#disk.open(temporary, { mode: 'write' }, (error, file) => {
      if (file === undefined) done(error);
      else
        this.#fill(file, bytes, (fillError) => {
          if (fillError === null) this.#move(temporary, path, done);
          else done(fillError);
        });
    });
  }

  /** Writes, syncs and closes the file. Truncates first, since an earlier attempt may have left a longer file. */
  #fill(file: DiskFile, bytes: Uint8Array, done: Done): void {
    const disk = this.#disk;
    const close: Done = (error) => disk.close(file, (closeError) => done(error ?? closeError));
    disk.truncate(file, 0, (truncateError) => {
      if (truncateError !== null) close(truncateError);
      else
        disk.write(file, [bytes], 0, (writeError) => {
          if (writeError !== null) close(writeError);
          else disk.sync(file, close);
        });
    });
  }

  #move(temporary: string, path: string, done: Done): void {
    this.#disk.rename(temporary, path, (error) => {
      if (error !== null) done(error);
      else this.#disk.syncFolder(folderOf(path), done);
    });
  }
}
