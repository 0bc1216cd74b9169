/** Implements the disk port with node:fs callbacks on libuv's thread pool. All paths are inside the data folder. */
import * as fs from 'node:fs';
import { join } from 'node:path';
import { assert } from '../../src/base/assert.ts';
import { BLOCK_BYTES } from '../../src/model/limits.ts';
import type { Disk, DiskEntry, DiskFile, DiskSpace, Done, DoneWith, OpenOptions } from '../ports.ts';
import { Replacements } from './atomic-replace.ts';
import { O_DIRECT, probeDirect } from './direct-io.ts';
import { diskError, fromErrno } from './disk-error.ts';
import { assertAligned, assertPosition, refuseEntry, refusePath } from './disk-rules.ts';

/** On other platforms O_DSYNC is missing or does not flush the drive's cache. */
const HAS_DSYNC = process.platform === 'linux';

/** The owner can write, the group can read, and other users have no access. */
const FILE_MODE = 0o640;
const FOLDER_MODE = 0o750;

const FLAGS: Readonly<Record<OpenOptions['mode'], number>> = {
  read: fs.constants.O_RDONLY,
  write: fs.constants.O_RDWR | fs.constants.O_CREAT,
  exclusive: fs.constants.O_RDWR | fs.constants.O_CREAT | fs.constants.O_EXCL,
};

type FileKind = Pick<DiskFile, 'direct' | 'durable'>;

class NodeFile implements DiskFile {
  readonly owner: NodeDisk;
  readonly path: string;
  readonly direct: boolean;
  readonly durable: boolean;
  readonly incarnation: number;
  readonly descriptor: number;
  /** Pending operations. Closing waits for them, since a reused descriptor number would send them to another file. */
  busy = 0;
  /** Set by `close`; runs when no operation is pending. */
  closing: (() => void) | null = null;

  constructor(owner: NodeDisk, path: string, kind: FileKind, incarnation: number, descriptor: number) {
    this.owner = owner;
    this.path = path;
    this.direct = kind.direct;
    this.durable = kind.durable;
    this.incarnation = incarnation;
    this.descriptor = descriptor;
  }

  enter(): number {
    assert(this.closing === null, `${this.path} is used after close`);
    this.busy += 1;
    return this.descriptor;
  }

  leave(): void {
    this.busy -= 1;
    if (this.busy === 0) this.closing?.();
  }
}

export interface NodeDiskOptions {
  /** The data folder; must exist. */
  readonly folder: string;
  /** Called when direct I/O falls back to buffered I/O: once for the directory, and per file on nested mounts. */
  readonly buffered?: (reason: string) => void;
  /** Overrides the test for direct I/O support. */
  readonly probe?: typeof probeDirect;
  /** Whether durable writes use O_DSYNC instead of a separate fdatasync. Default: true on Linux. */
  readonly dsync?: boolean;
}

export class NodeDisk implements Disk {
  readonly #folder: string;
  readonly #buffered: (reason: string) => void;
  readonly #probe: typeof probeDirect;
  readonly #dsync: boolean;
  #incarnation = 0;
  /** Null until the first direct open has run the probe. */
  #supportsDirect: boolean | null = null;
  #probeWaiters: (() => void)[] = [];
  readonly #replacements = new Replacements(this);

  constructor(options: NodeDiskOptions) {
    this.#folder = options.folder;
    this.#buffered = options.buffered ?? (() => {});
    this.#probe = options.probe ?? probeDirect;
    this.#dsync = options.dsync ?? HAS_DSYNC;
  }

  open(path: string, options: OpenOptions, done: DoneWith<DiskFile>): void {
    const full = this.#entry(path, done);
    if (full === null) return;
    const durable = options.durable === true;
    if (options.direct !== true) this.#open(path, full, options.mode, { direct: false, durable }, done);
    else
      this.#whenProbed(() =>
        this.#open(path, full, options.mode, { direct: this.#supportsDirect === true, durable }, done),
      );
  }

  close(file: DiskFile, done: Done): void {
    const node = this.#own(file);
    assert(node.closing === null, `${file.path} is closed twice`);
    const close = (): void => fs.close(node.descriptor, errnoCallback(done));
    node.closing = close;
    if (node.busy === 0) close();
  }

  write(file: DiskFile, views: readonly Uint8Array[], position: number, done: Done): void {
    const node = this.#own(file);
    assertPosition(position);
    if (node.direct) assertAligned(views, position);
    const left = views.filter((view) => view.length > 0);
    const written = whileOpen(node, done);
    this.#writeAll(node, left, position, node.durable && !this.#dsync ? synced(node, written) : written);
  }

  read(file: DiskFile, into: Uint8Array, position: number, done: DoneWith<number>): void {
    const node = this.#own(file);
    assertPosition(position);
    if (node.direct) assertAligned([into], position);
    this.#readFully(node, into, 0, position, whileOpen(node, done));
  }

  sync(file: DiskFile, done: Done): void {
    const node = this.#own(file);
    fs.fdatasync(node.enter(), (error) => {
      node.leave();
      done(error && fromErrno(error));
    });
  }

  size(file: DiskFile, done: DoneWith<number>): void {
    const node = this.#own(file);
    fs.fstat(node.enter(), (error, stats) => {
      node.leave();
      if (error) done(fromErrno(error));
      else done(null, stats.size);
    });
  }

  truncate(file: DiskFile, length: number, done: Done): void {
    const node = this.#own(file);
    assertPosition(length);
    fs.ftruncate(node.enter(), length, (error) => {
      node.leave();
      done(error && fromErrno(error));
    });
  }

  makeFolder(path: string, done: Done): void {
    const full = this.#within(path, done);
    if (full !== null) fs.mkdir(full, { recursive: true, mode: FOLDER_MODE }, errnoCallback(done));
  }

  syncFolder(path: string, done: Done): void {
    const full = this.#within(path, done);
    if (full === null) return;
    // Windows cannot open directories; NTFS journals directory changes itself.
    if (process.platform === 'win32') {
      setImmediate(done, null);
      return;
    }
    fs.open(full, fs.constants.O_RDONLY, (openError, descriptor) => {
      if (openError) return done(fromErrno(openError));
      fs.fsync(descriptor, (syncError) => {
        fs.close(descriptor, (closeError) => errnoCallback(done)(syncError ?? closeError ?? null));
      });
    });
  }

  rename(from: string, to: string, done: Done): void {
    const source = this.#entry(from, done);
    if (source === null) return;
    const target = this.#entry(to, done);
    if (target !== null) fs.rename(source, target, errnoCallback(done));
  }

  remove(path: string, done: Done): void {
    const full = this.#entry(path, done);
    if (full !== null) fs.rm(full, { recursive: true, force: true }, errnoCallback(done));
  }

  /** Lists files and directories, sorted by name. Sockets and symbolic links are omitted. */
  list(path: string, done: DoneWith<readonly DiskEntry[]>): void {
    const full = this.#within(path, done);
    if (full === null) return;
    fs.readdir(full, { withFileTypes: true }, (error, found) => {
      if (error) return done(fromErrno(error));
      const entries: DiskEntry[] = [];
      for (const entry of found) {
        if (entry.isFile()) entries.push({ name: entry.name, kind: 'file' });
        else if (entry.isDirectory()) entries.push({ name: entry.name, kind: 'directory' });
      }
      done(null, entries.sort(byName));
    });
  }

  readAll(path: string, done: DoneWith<Uint8Array>): void {
    const full = this.#within(path, done);
    if (full === null) return;
    fs.readFile(full, (error, bytes) => {
      if (error) done(fromErrno(error));
      else done(null, bytes);
    });
  }

  replace(path: string, bytes: Uint8Array, done: Done): void {
    if (this.#entry(path, done) !== null) this.#replacements.replace(path, bytes, done);
  }

  space(done: DoneWith<DiskSpace>): void {
    fs.statfs(this.#folder, (error, stats) => {
      if (error) return done(fromErrno(error));
      // Block counts are in units of `frsize`. `bsize` is 256 times larger on Docker's shared folders on macOS.
      const blockBytes = stats.frsize ?? stats.bsize;
      done(null, { freeBytes: stats.bavail * blockBytes, totalBytes: stats.blocks * blockBytes });
    });
  }

  #own(file: DiskFile): NodeFile {
    assert(file instanceof NodeFile && file.owner === this, `${file.path} was not opened by this disk`);
    return file;
  }

  /** Returns the absolute path. For an invalid path, returns null and fails `done`. */
  #within(path: string, done: Done): string | null {
    return this.#full(path, refusePath(path), done);
  }

  #entry(path: string, done: Done): string | null {
    return this.#full(path, refuseEntry(path), done);
  }

  #full(path: string, refusal: string | null, done: Done): string | null {
    if (refusal === null) return join(this.#folder, path);
    setImmediate(done, diskError('EACCES', refusal));
    return null;
  }

  #open(path: string, full: string, mode: OpenOptions['mode'], kind: FileKind, done: DoneWith<DiskFile>): void {
    const dsync = kind.durable && this.#dsync ? fs.constants.O_DSYNC : 0;
    fs.open(full, FLAGS[mode] | (kind.direct ? O_DIRECT : 0) | dsync, FILE_MODE, (error, descriptor) => {
      if (error === null) {
        this.#incarnation += 1;
        done(null, new NodeFile(this, path, kind, this.#incarnation, descriptor));
      } else if (kind.direct && error.code === 'EINVAL') {
        // The file is on a nested mount without O_DIRECT. A failed exclusive open has already created it.
        this.#buffered(`${path}: ${error.message}`);
        this.#open(path, full, mode === 'exclusive' ? 'write' : mode, { ...kind, direct: false }, done);
      } else done(fromErrno(error));
    });
  }

  #whenProbed(then: () => void): void {
    if (this.#supportsDirect !== null) {
      then();
      return;
    }
    this.#probeWaiters.push(then);
    if (this.#probeWaiters.length > 1) return;
    this.#probe(this.#folder, (refusal) => {
      this.#supportsDirect = refusal === null;
      if (refusal !== null) this.#buffered(refusal);
      const waiters = this.#probeWaiters;
      this.#probeWaiters = [];
      for (const waiter of waiters) waiter();
    });
  }

  #writeAll(file: NodeFile, views: readonly Uint8Array[], position: number, done: Done): void {
    const whole = views.reduce((sum, view) => sum + view.length, 0);
    const written = (error: NodeJS.ErrnoException | null, count: number): void => {
      if (error) done(fromErrno(error));
      else if (count >= whole) done(null);
      else if (count === 0) done(diskError('SHORT', `${file.path}: wrote nothing of ${whole} bytes at ${position}`));
      else this.#writeAll(file, skipBytes(views, count), position + count, done);
    };
    const first = views[0];
    if (first === undefined) setImmediate(done, null);
    else if (views.length === 1) fs.write(file.descriptor, first, 0, first.length, position, written);
    else fs.writev(file.descriptor, views, position, written);
  }

  #readFully(file: NodeFile, into: Uint8Array, filled: number, position: number, done: DoneWith<number>): void {
    fs.read(file.descriptor, into, filled, into.length - filled, position + filled, (error, count) => {
      if (error) return done(fromErrno(error));
      const total = filled + count;
      // A direct read that stops inside a block has reached the end of the file.
      const ended = count === 0 || (file.direct && total % BLOCK_BYTES !== 0);
      if (ended || total === into.length) done(null, total);
      else this.#readFully(file, into, total, position, done);
    });
  }
}

/** Keeps the file open until `done`, since one read or write may take several system calls. */
function whileOpen(file: NodeFile, done: DoneWith<number>): DoneWith<number> {
  file.enter();
  return (error, count) => {
    file.leave();
    done(error, count);
  };
}

/** Emulates O_DSYNC by running fdatasync before completing the write. */
function synced(file: NodeFile, done: Done): Done {
  return (error) => {
    if (error === null) fs.fdatasync(file.descriptor, errnoCallback(done));
    else done(error);
  };
}

function errnoCallback(done: Done): (error: NodeJS.ErrnoException | null) => void {
  return (error) => done(error && fromErrno(error));
}

/** Returns `views` without their first `count` bytes. */
function skipBytes(views: readonly Uint8Array[], count: number): Uint8Array[] {
  const left: Uint8Array[] = [];
  let skip = count;
  for (const view of views) {
    if (skip < view.length) left.push(view.subarray(skip));
    skip = Math.max(0, skip - view.length);
  }
  return left;
}

function byName(a: DiskEntry, b: DiskEntry): number {
  return a.name < b.name ? -1 : 1;
}
