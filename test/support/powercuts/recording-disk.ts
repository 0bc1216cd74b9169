/**
 * Wraps a disk and records every change and sync, copying the bytes at call time. A failed call is recorded as started
 * but never completed.
 */

import { Replacements } from '../../../runtime/disk/atomic-replace.ts';
import { diskError } from '../../../runtime/disk/disk-error.ts';
import { folderOf } from '../../../runtime/disk/disk-rules.ts';
import type { Disk, DiskEntry, DiskFile, DiskSpace, Done, DoneWith, OpenOptions } from '../../../runtime/ports.ts';
import type { Change, Trace } from './trace.ts';

const nameOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);
const names = (path: string, entry: number | 'folder' | null): Change => ({
  type: 'names',
  folder: folderOf(path),
  names: [[nameOf(path), entry]],
});

export class RecordingDisk implements Disk {
  readonly #disk: Disk;
  readonly #trace: Trace;
  /** Current files and folders, by path. */
  readonly #entries = new Map<string, number | 'folder'>();
  readonly #numbers = new WeakMap<DiskFile, number>();
  /** Built on this disk, so that each step of an atomic replace is recorded. */
  readonly #replacements = new Replacements(this);
  #files = 0;

  /** `disk` must not contain files that will be written through this wrapper. */
  constructor(disk: Disk, trace: Trace) {
    this.#disk = disk;
    this.#trace = trace;
  }

  open(path: string, options: OpenOptions, done: DoneWith<DiskFile>): void {
    const known = this.#entries.get(path);
    if (known !== undefined || options.mode === 'read') {
      this.#disk.open(path, options, (error, file) => {
        if (file !== undefined && typeof known === 'number') this.#numbers.set(file, known);
        done(error, file);
      });
      return;
    }
    const number = ++this.#files;
    this.#entries.set(path, number);
    const call = this.#trace.begin([names(path, number)]);
    this.#disk.open(path, options, (error, file) => {
      if (file !== undefined) {
        this.#numbers.set(file, number);
        this.#trace.done(call);
      } else this.#entries.delete(path);
      done(error, file);
    });
  }

  close(file: DiskFile, done: Done): void {
    this.#disk.close(file, done);
  }

  write(file: DiskFile, views: readonly Uint8Array[], position: number, done: Done): void {
    const bytes = Uint8Array.from(Buffer.concat(views));
    const change: Change = { type: 'write', file: this.#number(file), position, bytes };
    const call = this.#trace.begin([change], file.durable ? file.path : null);
    this.#disk.write(file, views, position, this.#noted(call, done));
  }

  read(file: DiskFile, into: Uint8Array, position: number, done: DoneWith<number>): void {
    this.#disk.read(file, into, position, done);
  }

  sync(file: DiskFile, done: Done): void {
    this.#disk.sync(file, this.#noted(this.#trace.sync(this.#number(file), file.path), done));
  }

  size(file: DiskFile, done: DoneWith<number>): void {
    this.#disk.size(file, done);
  }

  truncate(file: DiskFile, length: number, done: Done): void {
    const call = this.#trace.begin([{ type: 'truncate', file: this.#number(file), length }]);
    this.#disk.truncate(file, length, this.#noted(call, done));
  }

  makeFolder(path: string, done: Done): void {
    const changes: Change[] = [];
    for (let folder = path; folder !== '.' && !this.#entries.has(folder); folder = folderOf(folder)) {
      this.#entries.set(folder, 'folder');
      changes.unshift(names(folder, 'folder'));
    }
    this.#disk.makeFolder(path, this.#noted(this.#trace.begin(changes), done));
  }

  syncFolder(path: string, done: Done): void {
    this.#disk.syncFolder(path, this.#noted(this.#trace.sync(path, path), done));
  }

  rename(from: string, to: string, done: Done): void {
    const number = this.#entries.get(from);
    // A deleted partition's folder can be removed while one of its files is being replaced.
    if (number === undefined && !this.#entries.has(folderOf(from))) {
      setImmediate(done, diskError('ENOENT', `${from} has been removed with its folder`));
      return;
    }
    if (typeof number !== 'number' || folderOf(from) !== folderOf(to))
      throw new Error(`only files can be renamed, and only within a folder: ${from} to ${to}`);
    this.#entries.delete(from);
    this.#entries.set(to, number);
    const both = [
      [nameOf(from), null],
      [nameOf(to), number],
    ] as const;
    const call = this.#trace.begin([{ type: 'names', folder: folderOf(from), names: both }]);
    this.#disk.rename(from, to, this.#noted(call, done));
  }

  /** Records each entry under a folder as a separate change, since any subset may survive a power cut. */
  remove(path: string, done: Done): void {
    const gone = [...this.#entries.keys()].filter((name) => name === path || name.startsWith(`${path}/`));
    for (const name of gone) this.#entries.delete(name);
    const call = this.#trace.begin(gone.map((name) => names(name, null)));
    this.#disk.remove(path, this.#noted(call, done));
  }

  list(path: string, done: DoneWith<readonly DiskEntry[]>): void {
    this.#disk.list(path, done);
  }

  readAll(path: string, done: DoneWith<Uint8Array>): void {
    this.#disk.readAll(path, done);
  }

  replace(path: string, bytes: Uint8Array, done: Done): void {
    this.#replacements.replace(path, bytes, done);
  }

  space(done: DoneWith<DiskSpace>): void {
    this.#disk.space(done);
  }

  #number(file: DiskFile): number {
    const number = this.#numbers.get(file);
    if (number === undefined) throw new Error(`${file.path} existed before the recording`);
    return number;
  }

  #noted(call: number, done: Done): Done {
    return (error) => {
      if (error === null) this.#trace.done(call);
      done(error);
    };
  }
}
