/**
 * A deterministic in-memory disk with fault injection. Operations have latency and complete out of order. A power loss
 * can drop unsynced data and directory changes, or tear writes at sector boundaries.
 */
import { assert } from '../../src/base/assert.ts';
import { join } from '../../src/base/copy.ts';
import { BLOCK_BYTES, GIB } from '../../src/model/limits.ts';
import { totalLength } from '../../src/records/payload.ts';
import { Replacements } from '../disk/atomic-replace.ts';
import { diskError } from '../disk/disk-error.ts';
import { assertAligned, assertPosition, refuseEntry, refusePath } from '../disk/disk-rules.ts';
import type { Disk, DiskEntry, DiskError, DiskFile, DiskSpace, Done, DoneWith, OpenOptions } from '../ports.ts';
import type { SimulatedClock } from './clock.ts';
import { type DiskEffect, type DiskOperation, Faults } from './faults.ts';
import { SimulatedFile } from './file.ts';
import type { Inode } from './inode.ts';
import type { SeededRandom } from './random.ts';
import { type DiskBackup, Tree } from './tree.ts';

export interface SimulatedDiskOptions {
  readonly clock: SimulatedClock;
  readonly random: SeededRandom;
  /** Latency range per operation. Default: 0.05 to 1. */
  readonly latencyMs?: readonly [least: number, most: number];
  /** Default: 1 TiB. */
  readonly capacityBytes?: number;
  /** False simulates a file system without direct I/O. Default: true. */
  readonly direct?: boolean;
  /** Receives one line per completed operation. */
  readonly trace?: (line: string) => void;
}

/** A `process` crash keeps the page cache. A `power` loss may drop unsynced data, and so may a `remount`, without a reboot. */
export type CrashKind = 'process' | 'power' | 'remount';

type Outcome<T> = { readonly value: T; readonly error?: never } | { readonly error: DiskError; readonly value?: never };
/** The faults injected into one operation. */
interface InjectedFaults {
  readonly error: DiskError | null;
  readonly flip: boolean;
  readonly misdirect: boolean;
}

/** The device below the page cache. Each method is called as its operation begins, and returns how long that waits, in ms. */
export interface Device {
  write(file: SimulatedFile, position: number, length: number): number;
  /** @param file null for a folder. */
  sync(file: SimulatedFile | null): number;
}

const HANG_POLL_MS = 100;

export class SimulatedDisk implements Disk {
  readonly faults: Faults;
  /** Data at rest has been flipped, cut or restored. */
  wasTamperedWith = false;
  device: Device | undefined;
  readonly #options: SimulatedDiskOptions;
  readonly #random: SeededRandom;
  readonly #latencyMs: readonly [number, number];
  #capacityBytes: number;
  /** For each pending operation, the part of it that a crash may apply. */
  readonly #pending = new Set<() => void>();
  readonly #replacements = new Replacements(this);
  #tree = new Tree();
  #incarnation = 0;
  #dead = false;

  constructor(options: SimulatedDiskOptions, faults?: Faults) {
    this.#options = options;
    this.#random = options.random;
    this.#latencyMs = options.latencyMs ?? [0.05, 1];
    this.#capacityBytes = options.capacityBytes ?? 1024 * GIB;
    this.faults = faults ?? new Faults(options.random.fork());
  }

  /** Returns the disk as a restarted process finds it. Pending operations on this instance never complete. */
  crash(kind: CrashKind): SimulatedDisk {
    assert(!this.#dead, 'the disk has already crashed');
    this.#dead = true;
    for (const interrupted of this.#pending) if (this.#random.chance(0.5)) interrupted();
    const next = new SimulatedDisk(this.#options, this.faults);
    next.#capacityBytes = this.#capacityBytes;
    next.device = this.device;
    next.wasTamperedWith = this.wasTamperedWith;
    next.#tree = kind === 'process' ? this.#tree : this.#tree.survivor(this.#random);
    return next;
  }

  get usedBytes(): number {
    return this.#tree.usedBytes;
  }

  /** Changes the capacity. Existing data stays, even if it exceeds the new capacity. */
  resize(capacityBytes: number): void {
    this.#capacityBytes = capacityBytes;
  }

  /** Flips one bit at rest. */
  flip(path: string, position: number, bit: number): void {
    this.wasTamperedWith = true;
    this.#inode(path).flip(position, bit);
  }

  /** Simulates corruption that truncates a file. */
  cut(path: string, length: number): void {
    const inode = this.#inode(path);
    const before = inode.live.length;
    this.wasTamperedWith = true;
    inode.cut(length);
    this.#tree.resized(inode, inode.live.length - before);
  }

  backUp(): DiskBackup {
    return this.#tree.backUp();
  }

  /** Takes a file or folder back to the backup, which may lack it. No process may be using the disk. */
  restore(backup: DiskBackup, path = '.'): void {
    this.wasTamperedWith = true;
    this.#tree.restore(backup, path);
  }

  /** Returns the file's current contents synchronously. */
  peek(path: string): Uint8Array {
    const { live } = this.#inode(path);
    const bytes = new Uint8Array(live.length);
    live.read(0, bytes);
    return bytes;
  }

  open(path: string, options: OpenOptions, done: DoneWith<DiskFile>): void {
    const direct = options.direct === true && this.#options.direct !== false;
    const kind = { direct, durable: options.durable === true };
    this.#onPath('open', path, refuseEntry(path), done, () => {
      const { node, error } = this.#find(path, options.mode);
      if (error !== undefined) return { error };
      this.#incarnation += 1;
      return { value: new SimulatedFile(this, path, node, options.mode, kind, this.#incarnation) };
    });
  }

  close(file: DiskFile, done: Done): void {
    this.#own(file).close(() => this.#call('close', file.path, done, () => ({ value: undefined })));
  }

  write(file: DiskFile, views: readonly Uint8Array[], position: number, done: Done): void {
    const node = this.#own(file);
    assertPosition(position);
    if (node.direct) assertAligned(views, position);
    const bytes = (): Uint8Array => join(views);
    this.#onFile(
      'write',
      node,
      done,
      (injected) => {
        const outcome = this.#write(node, bytes(), position, injected);
        node.inode.wasRefusedSpace ||= outcome.error?.code === 'ENOSPC';
        return outcome;
      },
      () => this.#writePart(node.inode, bytes(), position),
      this.device?.write(node, position, totalLength(views)),
    );
  }

  read(file: DiskFile, into: Uint8Array, position: number, done: DoneWith<number>): void {
    const node = this.#own(file);
    assertPosition(position);
    if (node.direct) assertAligned([into], position);
    this.#onFile('read', node, done, ({ error, flip }) => {
      if (error !== null) return { error };
      // The cache is the harder case for recovery, so direct reads see it too, except where they stand in for a refused write.
      const { inode } = node;
      const count = (node.direct && inode.wasRefusedSpace ? inode.uncached() : inode.live).read(position, into);
      // Like Linux, zero the rest of the last block and leave the memory after it unchanged.
      if (node.direct) into.fill(0, count, Math.ceil(count / BLOCK_BYTES) * BLOCK_BYTES);
      if (flip && count > 0) this.#flipOne(into.subarray(0, count));
      return { value: count };
    });
  }

  /** Only persists the writes that completed before this call. */
  sync(file: DiskFile, done: Done): void {
    const node = this.#own(file);
    const mark = node.inode.mark();
    const act = ({ error }: InjectedFaults): Outcome<undefined> => {
      if (error === null) node.inode.sync(mark);
      else node.inode.forget(mark);
      return result(error);
    };
    this.#onFile('sync', node, done, act, undefined, this.device?.sync(node));
  }

  size(file: DiskFile, done: DoneWith<number>): void {
    const node = this.#own(file);
    this.#onFile('size', node, done, ({ error }) => (error === null ? { value: node.inode.live.length } : { error }));
  }

  truncate(file: DiskFile, length: number, done: Done): void {
    const node = this.#own(file);
    assertPosition(length);
    const act = ({ error }: InjectedFaults): Outcome<undefined> => {
      if (error !== null) return { error };
      if (!node.writable) return { error: diskError('EINVAL', `${file.path} is open for reading`) };
      if (length - node.inode.live.length > this.#freeBytes()) return { error: this.#full(file.path) };
      this.#resize(node.inode, () => node.inode.truncate(length));
      return { value: undefined };
    };
    this.#onFile('truncate', node, done, act, () => act(NO_FAULTS));
  }

  makeFolder(path: string, done: Done): void {
    this.#onPath('makeFolder', path, refusePath(path), done, () => result(this.#tree.makeFolder(path)));
  }

  syncFolder(path: string, done: Done): void {
    this.#onPath('syncFolder', path, refusePath(path), done, () => {
      const { node, error } = this.#tree.folder(path);
      if (node !== undefined) this.#tree.syncFolder(node);
      return result(error ?? null);
    });
  }

  rename(from: string, to: string, done: Done): void {
    const refusal = refuseEntry(from) ?? refuseEntry(to);
    this.#onPath('rename', from, refusal, done, () => result(this.#tree.rename(from, to)));
  }

  remove(path: string, done: Done): void {
    this.#onPath('remove', path, refuseEntry(path), done, () => result(this.#tree.remove(path)));
  }

  list(path: string, done: DoneWith<readonly DiskEntry[]>): void {
    this.#onPath('list', path, refusePath(path), done, () => {
      const { node, error } = this.#tree.folder(path);
      if (error !== undefined) return { error };
      const entries: DiskEntry[] = [...node.entries].map(([name, { kind }]) => ({ name, kind }));
      return { value: entries.sort((a, b) => (a.name < b.name ? -1 : 1)) };
    });
  }

  readAll(path: string, done: DoneWith<Uint8Array>): void {
    const refusal = refuseEntry(path);
    this.#onPath('read', path, refusal, done, ({ flip }) => {
      const { error } = this.#tree.file(path);
      if (error !== undefined) return { error };
      const bytes = this.peek(path);
      if (flip && bytes.length > 0) this.#flipOne(bytes);
      return { value: bytes };
    });
  }

  replace(path: string, bytes: Uint8Array, done: Done): void {
    const refusal = refuseEntry(path);
    if (refusal === null) this.#replacements.replace(path, bytes, done);
    else this.#onPath('open', path, refusal, done, () => ({ value: undefined }));
  }

  space(done: DoneWith<DiskSpace>): void {
    this.#onPath('space', '.', null, done, () => ({
      value: { freeBytes: this.#freeBytes(), totalBytes: this.#capacityBytes },
    }));
  }

  // ---- scheduling

  /** Schedules an atomic path operation. A crash may apply it without completing it. */
  #onPath<T>(
    operation: DiskOperation,
    path: string,
    refusal: string | null,
    done: DoneWith<T>,
    act: (injected: InjectedFaults) => Outcome<T>,
  ): void {
    const run = (injected: InjectedFaults): Outcome<T> => {
      if (refusal !== null) return { error: diskError('EACCES', refusal) };
      return injected.error === null ? act(injected) : { error: injected.error };
    };
    this.#call(
      operation,
      path,
      done,
      run,
      () => run(NO_FAULTS),
      operation === 'syncFolder' ? this.device?.sync(null) : 0,
    );
  }

  #onFile<T>(
    operation: DiskOperation,
    file: SimulatedFile,
    done: DoneWith<T>,
    act: (injected: InjectedFaults) => Outcome<T>,
    interrupted?: () => void,
    deviceMs?: number,
  ): void {
    file.enter();
    const left: DoneWith<T> = (error, value) => {
      file.leave();
      if (error === null) done(null, value as T);
      else done(error);
    };
    this.#call(operation, file.path, left, act, interrupted, deviceMs);
  }

  #call<T>(
    operation: DiskOperation,
    path: string,
    done: DoneWith<T>,
    act: (injected: InjectedFaults) => Outcome<T>,
    interrupted: () => void = () => {},
    deviceMs = 0,
  ): void {
    const effects = this.faults.take(operation, path);
    let ms = deviceMs + this.#random.between(...this.#latencyMs);
    for (const effect of effects) if (effect.kind === 'slow') ms += effect.ms;
    this.#pending.add(interrupted);
    const complete = (): void => {
      if (this.#dead) return;
      if (effects.some((effect) => effect.kind === 'hang' && effect.lasts())) {
        this.#options.clock.after(HANG_POLL_MS, complete);
        return;
      }
      this.#pending.delete(interrupted);
      const { error, value } = act(combineEffects(effects, operation, path));
      this.#options.trace?.(`${this.#options.clock.monotonic()} ${operation} ${path} ${error?.code ?? 'ok'}`);
      if (error === undefined) done(null, value as T);
      else done(error);
    };
    this.#options.clock.after(ms, complete);
  }

  // ---- effects

  #find(path: string, mode: OpenOptions['mode']): ReturnType<Tree['file']> {
    const found = this.#tree.file(path);
    if (found.error?.code === 'ENOENT' && mode !== 'read') return this.#tree.create(path);
    if (found.error?.code !== 'ENOENT' && mode === 'exclusive')
      return { error: diskError('EEXIST', `${path} already exists`) };
    return found;
  }

  #write(file: SimulatedFile, bytes: Uint8Array, position: number, injected: InjectedFaults): Outcome<undefined> {
    if (!file.writable) return { error: diskError('OTHER', `${file.path} is open for reading`) };
    if (injected.error !== null) {
      this.#writePart(file.inode, bytes, position);
      return { error: injected.error };
    }
    if (injected.flip && bytes.length > 0) this.#flipOne(bytes);
    const [inode, at] = injected.misdirect ? this.#misdirect(file.inode, position) : [file.inode, position];
    const available = this.#freeBytes() + inode.live.length - at;
    if (bytes.length <= available) return this.#writeWhole(file, inode, bytes, at);
    if (available > 0) this.#resize(inode, () => inode.write(at, bytes.subarray(0, available)));
    return { error: this.#full(file.path) };
  }

  /** A write to a durable file includes a sync, so sync faults apply to it. */
  #writeWhole(file: SimulatedFile, inode: Inode, bytes: Uint8Array, at: number): Outcome<undefined> {
    if (!file.durable) this.#resize(inode, () => inode.write(at, bytes));
    else {
      const { error } = combineEffects(this.faults.take('sync', file.path), 'sync', file.path);
      this.#resize(inode, () => (error === null ? inode.writeThrough(at, bytes) : inode.writeLost(at, bytes)));
      if (error !== null) return { error };
    }
    return { value: undefined };
  }

  /** Writes a random prefix, as an interrupted write would. */
  #writePart(inode: Inode, bytes: Uint8Array, position: number): void {
    const available = this.#freeBytes() + inode.live.length - position;
    const count = Math.min(this.#random.below(bytes.length + 1), Math.max(0, available));
    if (count > 0) this.#resize(inode, () => inode.write(position, bytes.subarray(0, count)));
  }

  /** Picks the target of a misdirected write: the same position in another file, or another block of this file. */
  #misdirect(inode: Inode, position: number): [Inode, number] {
    const others = this.#tree.files().filter((other) => other !== inode);
    if (others.length > 0 && this.#random.chance(0.5))
      return [others[this.#random.below(others.length)] as Inode, position];
    const blocks = Math.ceil(inode.live.length / BLOCK_BYTES) + 1;
    const moved = (Math.floor(position / BLOCK_BYTES) + 1 + this.#random.below(blocks)) % (blocks + 1);
    return [inode, moved * BLOCK_BYTES + (position % BLOCK_BYTES)];
  }

  #flipOne(bytes: Uint8Array): void {
    const index = this.#random.below(bytes.length);
    bytes[index] = (bytes[index] as number) ^ (1 << this.#random.below(8));
  }

  #resize(inode: Inode, change: () => void): void {
    const before = inode.live.length;
    change();
    this.#tree.resized(inode, inode.live.length - before);
  }

  #freeBytes(): number {
    return Math.max(0, this.#capacityBytes - this.#tree.usedBytes);
  }

  #full(path: string): DiskError {
    return diskError('ENOSPC', `no space left for ${path}`);
  }

  #own(file: DiskFile): SimulatedFile {
    assert(file instanceof SimulatedFile && file.owner === this, `${file.path} was not opened by this disk`);
    return file;
  }

  #inode(path: string): Inode {
    const { node, error } = this.#tree.file(path);
    assert(node !== undefined, error?.message ?? path);
    return node;
  }
}

const NO_FAULTS: InjectedFaults = { error: null, flip: false, misdirect: false };

function combineEffects(effects: readonly DiskEffect[], operation: DiskOperation, path: string): InjectedFaults {
  const failing = effects.find((effect) => effect.kind === 'error');
  return {
    error: failing === undefined ? null : diskError(failing.code, `${operation} of ${path} was made to fail`),
    flip: effects.some((effect) => effect.kind === 'flip'),
    misdirect: effects.some((effect) => effect.kind === 'misdirect'),
  };
}

function result(error: DiskError | null): Outcome<undefined> {
  return error === null ? { value: undefined } : { error };
}
