/**
 * Reads extents from packs, through a small cache of blocks. Partitions merge in the order in which they are packed, so
 * one read serves many of them.
 */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../../runtime/ports.ts';
import { copyBytes } from '../../../src/base/copy.ts';
import { extentBytes } from '../../../src/core/log/format/pack.ts';
import { JOURNAL_FOLDER } from '../../../src/core/log/format/paths.ts';
import type { Pack, PackedExtent } from '../../../src/core/log/journal/pack-set.ts';
import { KIB } from '../../../src/model/limits.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../../messaging/continuation.ts';

const CACHE_BLOCK_BYTES = 32 * KIB;
/** Enough for one block of each pack. */
const CACHE_BLOCKS_MAX = 96;
/** Reads share their threads with the journal's writes. */
const READS_MAX = 32;

interface Block {
  readonly pack: Pack;
  readonly position: number;
  /** Null until the block has been read. */
  bytes: Uint8Array | null;
  readonly waiters: ((error: DiskError | null, bytes: Uint8Array) => void)[];
}

export class PackReader {
  readonly #context: Context<Continuation>;
  /** By pack name and position, least recently used first. */
  readonly #cached = new Map<string, Block>();
  /** The blocks that are being read or wait for their turn. */
  readonly #pending = new Map<string, Block>();
  readonly #queue: Block[] = [];
  #reads = 0;
  #spare: Uint8Array[] = [];
  /** An array holds the callbacks that wait for the file to open. */
  readonly #files = new Map<Pack, DiskFile | OnOpen[]>();
  #closing: { readonly packs: readonly Pack[]; readonly done: () => void }[] = [];
  #isUsed = false;

  constructor(context: Context<Continuation>) {
    this.#context = context;
  }

  /** Copies the extents back to back into `into`. What a truncated or missing file lacks reads as zeros, which is damage. */
  read(extents: readonly PackedExtent[], into: Uint8Array, done: (error: DiskError | null) => void): void {
    let left = 1;
    let failure: DiskError | null = null;
    const copied = (): void => {
      if (--left === 0) done(failure);
    };
    let to = 0;
    this.#isUsed = true;
    for (const { pack, extent, at } of extents)
      for (let from = at; from < at + extentBytes(extent); ) {
        const [start, target] = [from % CACHE_BLOCK_BYTES, to];
        const length = Math.min(CACHE_BLOCK_BYTES - start, at + extentBytes(extent) - from);
        left++;
        this.#withBlock(pack, from - start, (error, bytes) => {
          failure ??= error;
          copyBytes(into, target, bytes.subarray(start, start + length));
          copied();
        });
        from += length;
        to += length;
      }
    copied();
  }

  /** Closes the packs' files once the reads that were already requested have finished. */
  close(packs: readonly Pack[], done: () => void): void {
    this.#closing.push({ packs, done });
    this.#advance();
  }

  /** Frees the cache if there was no read since the last call. */
  releaseIfIdle(): void {
    if (!this.#isUsed) {
      this.#cached.clear();
      this.#spare = [];
    }
    this.#isUsed = false;
  }

  #withBlock(pack: Pack, position: number, use: Block['waiters'][number]): void {
    const key = keyOf(pack, position);
    const cached = this.#cached.get(key);
    if (cached?.bytes) {
      this.#cached.delete(key);
      this.#cached.set(key, cached);
      use(null, cached.bytes);
      return;
    }
    const pending = this.#pending.get(key);
    if (pending !== undefined) {
      pending.waiters.push(use);
      return;
    }
    const block: Block = { pack, position, bytes: null, waiters: [use] };
    this.#pending.set(key, block);
    this.#queue.push(block);
    this.#advance();
  }

  #advance(): void {
    while (this.#reads < READS_MAX && this.#queue.length > 0) this.#load(this.#queue.shift() as Block);
    if (this.#closing.length === 0) return;
    const inUse = new Set([...this.#pending.values()].map(({ pack }) => pack));
    const ready = this.#closing.filter(({ packs }) => !packs.some((pack) => inUse.has(pack)));
    this.#closing = this.#closing.filter((closing) => !ready.includes(closing));
    for (const { packs, done } of ready) {
      for (const pack of packs) this.#close(pack);
      done();
    }
  }

  #close(pack: Pack): void {
    const file = this.#files.get(pack);
    if (file !== undefined && !Array.isArray(file)) this.#context.disk.close(file, IGNORE_RESULT);
    this.#files.delete(pack);
    for (const [key, block] of this.#cached) if (block.pack === pack) this.#cached.delete(key);
  }

  #load(block: Block): void {
    const bytes = this.#spare.pop() ?? new Uint8Array(CACHE_BLOCK_BYTES);
    const loaded = (error: DiskError | null, count = 0): void =>
      this.#loaded(block, bytes.fill(0, count), error?.code === 'ENOENT' ? null : error);
    this.#reads++;
    this.#open(block.pack, (error, file) => {
      if (file === undefined) loaded(error);
      else
        this.#context.disk.read(file, bytes, block.position, (failure, count) => resume(() => loaded(failure, count)));
    });
  }

  #loaded(block: Block, bytes: Uint8Array, error: DiskError | null): void {
    const key = keyOf(block.pack, block.position);
    this.#reads--;
    this.#pending.delete(key);
    for (const use of block.waiters.splice(0)) use(error, bytes);
    block.bytes = bytes;
    if (error === null) this.#cached.set(key, block);
    for (const [oldest, evicted] of this.#cached) {
      if (this.#cached.size <= CACHE_BLOCKS_MAX) break;
      this.#cached.delete(oldest);
      this.#spare.push(evicted.bytes as Uint8Array);
    }
    this.#advance();
  }

  #open(pack: Pack, done: OnOpen): void {
    const known = this.#files.get(pack);
    if (Array.isArray(known)) known.push(done);
    else if (known !== undefined) done(null, known);
    else {
      const waiters = [done];
      this.#files.set(pack, waiters);
      this.#context.disk.open(`${JOURNAL_FOLDER}/${pack.name}`, { mode: 'read' }, (error, file) =>
        resume(() => {
          if (file === undefined) this.#files.delete(pack);
          else this.#files.set(pack, file);
          for (const waiter of waiters) waiter(error, file);
        }),
      );
    }
  }
}

type OnOpen = (error: DiskError | null, file: DiskFile | undefined) => void;

const keyOf = ({ name }: Pack, position: number): string => `${name} ${position}`;
