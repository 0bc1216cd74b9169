/** Writes one pack through a buffer, as its extents arrive. The file gets its name only when it is complete and durable. */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../../runtime/ports.ts';
import { copyBytes } from '../../../src/base/copy.ts';
import type { Crc32c } from '../../../src/base/crc.ts';
import { type Extent, extentBytes, PackDirectory, type Row } from '../../../src/core/log/format/pack.ts';
import { JOURNAL_FOLDER, packFileName, unfinishedPackPath } from '../../../src/core/log/format/paths.ts';
import type { Pack } from '../../../src/core/log/journal/pack-set.ts';
import { ceilBlock, type Memory } from '../../../src/core/log/partition/chunk.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import { copyDirectory } from './directory-copy.ts';

interface Part {
  bytes: Uint8Array;
  /** Released once the part is in the buffer. */
  readonly memory: Memory | undefined;
}

export class PackWriter {
  readonly #context: Context<Continuation>;
  readonly #buffer: Uint8Array;
  readonly #path: string;
  readonly #rows: Row[] = [];
  /** The parts from `#next` on wait for room in the buffer. */
  #parts: Part[] = [];
  #next = 0;
  /** Size of everything that was added. */
  #size = 0;
  /** The buffer holds `#used` bytes for this position in the file. */
  #position = 0;
  #used = 0;
  #file: DiskFile | undefined;
  #isBusy = false;
  #error: DiskError | null = null;
  #whenWritten: (() => void) | null = null;

  /** @param buffer whole blocks of aligned memory. */
  constructor(context: Context<Continuation>, buffer: Uint8Array) {
    this.#context = context;
    this.#buffer = buffer;
    this.#path = unfinishedPackPath(context.shard);
  }

  /** Takes ownership of `memory`, which keeps `batches` valid. */
  add(extent: Extent, entries: Uint8Array, batches: Uint8Array, memory: Memory): void {
    this.#rows.push({ extent, at: this.#size });
    this.#size += extentBytes(extent);
    this.#parts.push({ bytes: entries, memory: undefined }, { bytes: batches, memory });
    this.#advance();
  }

  /** @param done receives null if the pack is empty or could not be written. */
  finish(sequence: number, crc32c: Crc32c, done: (pack: Pack | null) => void): void {
    if (this.#rows.length === 0) {
      done(null);
      return;
    }
    const { disk, shard, shards } = this.#context;
    const directory = PackDirectory.of(this.#rows, this.#context.now(), crc32c);
    const name = packFileName({ shard, shards, sequence, rows: directory.size });
    const bytes = ceilBlock(this.#size) + 2 * directory.bytes.length;
    const path = `${JOURNAL_FOLDER}/${name}`;
    for (const part of [new Uint8Array(ceilBlock(this.#size) - this.#size), directory.bytes, directory.bytes])
      this.#parts.push({ bytes: part, memory: undefined });
    const steps: Step[] = [
      (next) => disk.sync(this.#file as DiskFile, next),
      (next) => disk.rename(this.#path, path, next),
      (next) => disk.syncFolder(JOURNAL_FOLDER, next),
    ];
    const end = (): void => {
      const pack: Pack = { name, directory, bytes, isShared: false };
      if (this.#error === null) copyDirectory(this.#context, pack, () => done(pack));
      else this.#discard(path, () => done(null));
    };
    this.#whenWritten = () => this.#run(steps, () => this.#close(end));
    this.#advance();
  }

  #advance(): void {
    if (this.#isBusy) return;
    this.#fill();
    const isLast = this.#whenWritten !== null && this.#parts.length === 0;
    if (this.#error === null && (this.#used === this.#buffer.length || (isLast && this.#used > 0))) this.#write();
    else if (isLast) this.#whenWritten?.();
  }

  /** After an error, the parts are only released. */
  #fill(): void {
    for (; this.#next < this.#parts.length; this.#next++) {
      const part = this.#parts[this.#next] as Part;
      if (this.#error === null) {
        const room = this.#buffer.length - this.#used;
        const fits = part.bytes.length <= room;
        copyBytes(this.#buffer, this.#used, fits ? part.bytes : part.bytes.subarray(0, room));
        this.#used += fits ? part.bytes.length : room;
        if (!fits) {
          part.bytes = part.bytes.subarray(room);
          return;
        }
      }
      part.memory?.release();
    }
    this.#parts = [];
    this.#next = 0;
  }

  #write(): void {
    const { disk } = this.#context;
    const open: Step[] = [
      // A crash may have left a longer file.
      (next) => disk.remove(this.#path, next),
      (next) =>
        disk.open(this.#path, { mode: 'write', direct: true }, (error, file) => {
          this.#file = file;
          return next(error);
        }),
    ];
    const bytes = this.#buffer.subarray(0, this.#used);
    const write: Step = (next) => disk.write(this.#file as DiskFile, [bytes], this.#position, next);
    this.#isBusy = true;
    this.#run(this.#file === undefined ? [...open, write] : [write], () => {
      this.#isBusy = false;
      this.#position += bytes.length;
      this.#used = 0;
      this.#advance();
    });
  }

  /** Runs the steps in order, until one fails. */
  #run([step, ...others]: readonly Step[], done: () => void): void {
    if (step === undefined || this.#error !== null) done();
    else
      step((error) =>
        resume(() => {
          this.#error = error;
          this.#run(others, done);
        }),
      );
  }

  #close(done: () => void): void {
    if (this.#file === undefined) done();
    else this.#context.disk.close(this.#file, () => resume(done));
  }

  /** If the named file survives a crash, it only repeats batches that the journal or the segments have. */
  #discard(path: string, done: () => void): void {
    const { disk, log } = this.#context;
    log.error({ code: this.#error?.code, error: this.#error?.message }, 'failed to write a pack');
    disk.remove(this.#path, () => resume(() => disk.remove(path, () => resume(done))));
  }
}

type Step = (toMessage: (error: DiskError | null) => Continuation) => void;
