/**
 * Writes a compacted segment: first the data, in whole blocks and fsynced, then the index, atomically. The files are
 * not used until the manifest lists them.
 */
import type { ArenaRef, Context } from '../../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../../runtime/ports.ts';
import { join } from '../../../src/base/copy.ts';
import { segmentIndexPath, segmentPath } from '../../../src/core/log/format/paths.ts';
import { ceilBlock } from '../../../src/core/log/partition/chunk.ts';
import type { Offset, PartitionId } from '../../../src/model/ids.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';

type OnDisk = (error: DiskError | null) => void;

export class SegmentOutput {
  readonly #context: Context<Continuation>;
  readonly #paths: readonly [segment: string, segmentIndex: string];
  /** Block-aligned write buffer. */
  readonly #arenaRef: ArenaRef;
  #file: DiskFile | null = null;
  /** File position of the buffer's first byte. */
  #start = 0;
  #used = 0;
  readonly #entries: Uint8Array[] = [];

  constructor(
    context: Context<Continuation>,
    place: { partition: PartitionId; base: Offset; generation: number },
    arenaRef: ArenaRef,
  ) {
    const { partition, base, generation } = place;
    this.#context = context;
    this.#paths = [segmentPath(partition, base, generation), segmentIndexPath(partition, base, generation)];
    this.#arenaRef = arenaRef;
  }

  /** Segment size so far, including buffered bytes. */
  get bytes(): number {
    return this.#start + this.#used;
  }

  /** Opens and truncates the file, since an earlier attempt may have left a longer one. */
  begin(done: OnDisk): void {
    const { disk } = this.#context;
    disk.open(this.#paths[0], { mode: 'write', direct: true }, (error, file) =>
      resume(() => {
        this.#file = file ?? null;
        if (file === undefined) done(error);
        else disk.truncate(file, 0, (failure) => resume(() => done(failure)));
      }),
    );
  }

  add(bytes: Uint8Array, entries: Uint8Array, done: OnDisk): void {
    this.#entries.push(entries);
    this.#fill(bytes, done);
  }

  #fill(bytes: Uint8Array, done: OnDisk): void {
    const memory = this.#arenaRef.bytes;
    const fits = Math.min(bytes.length, memory.length - this.#used);
    memory.set(bytes.subarray(0, fits), this.#used);
    this.#used += fits;
    if (this.#used < memory.length) {
      done(null);
      return;
    }
    this.#write(memory, (error) => {
      this.#start += memory.length;
      this.#used = 0;
      if (error === null) this.#fill(bytes.subarray(fits), done);
      else done(error);
    });
  }

  #write(bytes: Uint8Array, done: OnDisk): void {
    this.#context.disk.write(this.#opened(), [bytes], this.#start, (error) => resume(() => done(error)));
  }

  #opened(): DiskFile {
    if (this.#file === null) throw new Error(`${this.#paths[0]} is not open`);
    return this.#file;
  }

  /** Makes the segment and its index durable. Writing the index also fsyncs the directory. */
  finish(done: OnDisk): void {
    const { disk } = this.#context;
    const last = this.#arenaRef.bytes.subarray(0, ceilBlock(this.#used));
    last.fill(0, this.#used);
    const sync: OnDisk = (error) => {
      if (error !== null) done(error);
      else disk.sync(this.#opened(), (failure) => resume(() => this.#close(failure, named)));
    };
    const named: OnDisk = (error) => {
      if (error !== null) done(error);
      else disk.replace(this.#paths[1], join(this.#entries), (failure) => resume(() => done(failure)));
    };
    if (last.length > 0) this.#write(last, sync);
    else sync(null);
  }

  #close(error: DiskError | null, done: OnDisk): void {
    const file = this.#file;
    this.#file = null;
    if (file === null) done(error);
    else this.#context.disk.close(file, (failure) => resume(() => done(error ?? failure)));
  }

  /** Deletes both files. The index goes first, because a manifest rebuild finds segments by their indexes. */
  discard(done: () => void): void {
    const { disk } = this.#context;
    const [segment, segmentIndex] = this.#paths;
    this.#close(null, () => disk.remove(segmentIndex, () => resume(() => disk.remove(segment, () => resume(done)))));
  }
}
