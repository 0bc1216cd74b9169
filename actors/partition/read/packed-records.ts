/** Fetches a partition's batches from the journal's packs: for a read, for recovery, and to write them to their segment. */
import type { ArenaRef, Context } from '../../../runtime/actor.ts';
import { readExtents } from '../../../src/core/log/format/pack.ts';
import { segmentPath } from '../../../src/core/log/format/paths.ts';
import type { ExtentQuery } from '../../../src/core/log/journal/pack-set.ts';
import type { Chunk } from '../../../src/core/log/partition/chunk.ts';
import { chunkOf, packedOnly, unpack } from '../../../src/core/log/partition/packing.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import type { TailBatch } from '../../../src/core/log/partition/replay.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../src/model/faults.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { type JournalRequest, type JournalResponse, journalAddress } from '../../journal/contract.ts';
import { type Continuation, IGNORE_RESULT, resume, sendOrRetry } from '../../messaging/continuation.ts';

export interface Fetched {
  /** Verified, in offset order, and valid until `arenaRef` is released. */
  readonly batches: readonly TailBatch[];
  readonly arenaRef: ArenaRef | undefined;
  readonly isComplete: boolean;
  readonly contiguousTo: number;
}

type Response = JournalResponse & { readonly type: 'unpacked' | 'notUnpacked' };
type Range = Omit<ExtentQuery, 'partition'>;

/** Maximum reads that wait for the packs. Further ones get OVERLOADED. */
const READS_MAX = 1_000;
const MEMORY_RETRY_MS = 20;
const DISK_RETRY_MS = 1_000;

export class PackedRecords {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  #waiting: Map<number, (response: Response) => void> | null = null;
  #request = 0;

  constructor(context: Context<Continuation>, log: PartitionLog) {
    this.#context = context;
    this.#log = log;
  }

  receive(response: Response): void {
    const take = this.#waiting?.get(response.request);
    this.#waiting?.delete(response.request);
    if (this.#waiting?.size === 0) this.#waiting = null;
    take?.(response);
  }

  fetch(range: Range, isStarting: boolean, done: (fetched: Result<Fetched>) => void): void {
    const { partition, tools } = this.#log;
    const request = ++this.#request;
    this.#waiting ??= new Map();
    this.#waiting.set(request, (response) => {
      if (response.type === 'notUnpacked') done({ ok: false, fault: response.fault });
      else {
        const { extents, bytes, arenaRef, isComplete, contiguousTo } = response;
        done(
          ok({ batches: readExtents(extents, bytes, range.from, tools.crc32c), arenaRef, isComplete, contiguousTo }),
        );
      }
    });
    this.#send({ type: 'unpack', request, query: { partition, ...range }, isStarting });
  }

  #send(message: JournalRequest): void {
    const journal = journalAddress(this.#context.node, this.#context.shard);
    sendOrRetry(this.#context, journal, message, () => this.#send(message));
  }

  /**
   * Reads the batches from `offset` on into a chunk that is valid during `done`. It receives null if the offset is no
   * longer only in packs, and must be located again.
   */
  read(offset: Offset, bytesMax: number, done: (chunk: Result<Chunk | null>) => void): void {
    const log = this.#log;
    if ((this.#waiting?.size ?? 0) >= READS_MAX) {
      done(failed('OVERLOADED', 'too many reads of this partition are waiting'));
      return;
    }
    const { packedTo: to, packedIn: checkpoint } = log;
    this.fetch({ checkpoint, from: offset, to, bytesMax }, false, (fetched) => {
      if (!fetched.ok) {
        done(fetched);
        return;
      }
      const { batches, arenaRef } = fetched.value;
      const isCurrent = offset >= Math.max(log.logStartOffset, packedOnly(log)?.from ?? Number.POSITIVE_INFINITY);
      const chunk = isCurrent ? chunkOf(log, upTo(batches, to), this.#allocate) : null;
      arenaRef?.release();
      this.#logDamage(isCurrent ? batches : []);
      done(isCurrent && chunk === null ? failed('OVERLOADED', 'no memory is free for a read') : ok(chunk));
      chunk?.memory.release();
    });
  }

  /** Brings all packed batches back into the log's chunks and keeps them there. Retries until it has succeeded. */
  load(done: () => void): void {
    const log = this.#log;
    log.packState = 'loading';
    const range = packedOnly(log);
    if (range === null) {
      this.#completeBlocks(0, done);
      return;
    }
    const bytesMax = Number.POSITIVE_INFINITY;
    this.fetch({ checkpoint: log.packedIn, ...range, bytesMax }, false, (fetched) => {
      if (!fetched.ok) {
        this.#retry(fetched.fault, done);
        return;
      }
      const { batches, arenaRef } = fetched.value;
      const isLoaded = unpack(log, batches, this.#allocate);
      arenaRef?.release();
      if (isLoaded) {
        this.#logDamage(batches);
        this.#completeBlocks(0, done);
      } else this.#retry(null, done);
    });
  }

  #retry(reason: Fault | null, done: () => void): void {
    const { partition } = this.#log;
    if (reason !== null) this.#context.log.error({ partition, error: reason.message }, 'merge postponed');
    this.#context.after(reason === null ? MEMORY_RETRY_MS : DISK_RETRY_MS, () => this.load(done));
  }

  /** Gives each chunk the earlier bytes of its first block, which it has lacked while they were only in a pack. */
  #completeBlocks(from: number, done: () => void): void {
    const { chunks } = this.#log;
    for (let index = from; index < chunks.length; index++) {
      const [previous, chunk] = [chunks[index - 1], chunks[index] as Chunk];
      if (chunk.entriesOnly || chunk.prefix.length === 0) continue;
      if (previous?.segment === chunk.segment && !previous.entriesOnly)
        chunk.prefix.set(previous.lastBlock.subarray(0, chunk.prefix.length));
      else {
        this.#readPrefix(chunk, (reason) => {
          if (reason !== null) this.#retry(reason, done);
          else this.#completeBlocks(chunks.indexOf(chunk) + 1, done);
        });
        return;
      }
    }
    done();
  }

  /** A missing or short file gives zeros, and reads of that range report the damage. */
  #readPrefix(chunk: Chunk, done: (reason: Fault | null) => void): void {
    const { disk } = this.#context;
    const path = segmentPath(this.#log.partition, chunk.segment.base, chunk.segment.generation);
    const hold = chunk.memory.retain();
    const finish = (error: { readonly code: string; readonly message: string } | null, count = 0): void => {
      chunk.prefix.fill(0).set(chunk.spareBlock.subarray(0, Math.min(count, chunk.prefix.length)));
      hold.release();
      const isRead = error === null || error.code === 'ENOENT';
      done(isRead ? null : fault('STORAGE_FAILED', `${path} could not be read: ${error.message}`));
    };
    disk.open(path, { mode: 'read', direct: true }, (error, file) =>
      resume(() => {
        if (file === undefined) finish(error);
        else
          disk.read(file, chunk.spareBlock, chunk.start, (failure, count) =>
            resume(() => {
              disk.close(file, IGNORE_RESULT);
              finish(failure, count);
            }),
          );
      }),
    );
  }

  #logDamage(batches: readonly TailBatch[]): void {
    for (const { entry, damaged } of batches)
      if (damaged)
        this.#context.log.error(
          { partition: entry.partition, from: entry.base, to: entry.next - 1 },
          'records are damaged: a pack does not match its checksums',
        );
  }

  readonly #allocate = (length: number): ArenaRef | null => this.#context.allocate(length);
}

/** A pack may have later batches that this incarnation of the partition was never told of. */
const upTo = (batches: readonly TailBatch[], end: number): readonly TailBatch[] =>
  batches.filter(({ entry }) => entry.base < end);
