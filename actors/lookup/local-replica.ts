/** The I/O of lookups and indexing on this node's replica of one partition. */

import type { ActorDisk } from '../../runtime/actor.ts';
import type { Unnumbered } from '../../runtime/ask.ts';
import type { DiskError, DiskFile } from '../../runtime/ports.ts';
import { hasCompressedBatch } from '../../src/core/delivery/record-decoding.ts';
import { partitionFolder } from '../../src/core/log/format/paths.ts';
import { type KeyEntries, keyEntries } from '../../src/core/log/search/key-entries.ts';
import { type ByteRange, isKeyIndexFile, type KeyRun } from '../../src/core/log/search/key-run.ts';
import { type Matches, type SearchInput, searchBatches } from '../../src/core/log/search/search-batches.ts';
import { fault, ok } from '../../src/model/faults.ts';
import { id, type PartitionId, type Timestamp } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import { readCrc, readNextOffset } from '../../src/records/batch.ts';
import type { Decompress } from '../../src/records/record.ts';
import type { BrokerClient, PartitionReply } from '../delivery/broker-client.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../messaging/continuation.ts';
import { type Task, TaskFailure, wait } from '../messaging/task.ts';
import {
  type LogBounds,
  type PartitionRequest,
  type PartitionResponse,
  partitionAddress,
} from '../partition/contract.ts';

export type Read = Extract<PartitionResponse, { readonly type: 'records' }>;

type DiskCall<T> = (
  disk: ActorDisk<Continuation>,
  toMessage: (error: DiskError | null, value?: T) => Continuation,
) => void;

/** Waking a pool thread costs more than examining this much. */
const INLINE_BYTES_MAX = 256 * KIB;
const AS_IS: Decompress = (_codec, bytes) => ok(bytes);

const isSmall = (batches: Uint8Array): boolean => batches.length <= INLINE_BYTES_MAX && !hasCompressedBatch(batches);

/** Ends a search or an index update with an expected failure. */
export class LookupFailure extends TaskFailure {}

export class LocalReplica {
  readonly log: PartitionId;
  /** What has been read of the log and of the index files. */
  readBytes = 0;
  readonly #client: BrokerClient;
  readonly #onFilesChanged: () => void;

  constructor(client: BrokerClient, log: PartitionId, onFilesChanged: () => void) {
    this.#onFilesChanged = onFilesChanged;
    this.#client = client;
    this.log = log;
  }

  /** Only a leader answers. */
  *bounds(): Task<LogBounds> {
    const found = yield* this.#ask<'found'>({ type: 'find', at: 'end', withBounds: true });
    if (found.type === 'refused') throw new LookupFailure(found.fault);
    return found.bounds as LogBounds;
  }

  /** Only a leader answers. */
  *offsetAt(at: 'begin' | Timestamp): Task<number> {
    const found = yield* this.#ask<'found'>({ type: 'find', at });
    if (found.type === 'refused') throw new LookupFailure(found.fault);
    return found.offset;
  }

  /** Returns null if the log has no committed batch at the offset. The caller releases the arena reference. */
  *read(offset: number, bytesMax: number, uncommitted = false): Task<Read | null> {
    const read = yield* this.#ask<'records'>({
      type: 'read',
      offset: id(offset),
      bytesMax,
      follower: true,
      uncommitted,
    });
    if (read.type === 'records') {
      this.readBytes += read.bytes.length;
      return read.bytes.length > 0 ? read : null;
    }
    if (read.fault.code === 'OFFSET_OUT_OF_RANGE') return null;
    throw new LookupFailure(read.fault);
  }

  /** Drops the trailing runs that describe records which the log has since lost or replaced. */
  *verified(chain: readonly KeyRun[]): Task<KeyRun[]> {
    for (let count = chain.length; count > 0; count--) {
      const { next, lastCrc } = chain[count - 1] as KeyRun;
      const read = yield* this.read(next - 1, 1);
      const isCurrent = read !== null && readNextOffset(read.bytes) === next && readCrc(read.bytes) === lastCrc;
      read?.arenaRef?.release();
      if (isCurrent) return chain.slice(0, count);
    }
    return [];
  }

  /** @param read is released when the pool call has finished. */
  *callPool<T>(name: string, argument: unknown, read?: Read): Task<T> {
    const [error, result] = yield* wait<[string | null, unknown]>((then) =>
      this.#client.context.run(name, argument, (...outcome) => resume(() => then(outcome))),
    );
    read?.arenaRef?.release();
    if (error !== null) throw new LookupFailure(fault('OVERLOADED', `the job ${name} failed: ${error}`));
    return result as T;
  }

  /** Skipping to a single record is quick in a read of any size. The caller releases the read. */
  *findRecords(input: SearchInput): Task<Matches> {
    const isNarrow = (input.to ?? Number.POSITIVE_INFINITY) - input.from === 1 && !hasCompressedBatch(input.bytes);
    return isNarrow || isSmall(input.bytes)
      ? searchBatches(input, AS_IS)
      : yield* this.callPool<Matches>('findRecords', input);
  }

  /** Releases the read. */
  *keyEntries(read: Read): Task<KeyEntries> {
    if (!isSmall(read.bytes)) return yield* this.callPool<KeyEntries>('indexKeys', read.bytes, read);
    const entries = keyEntries(read.bytes, AS_IS);
    read.arenaRef?.release();
    return entries;
  }

  // ---- index files. One that cannot be read counts as missing, because the log has the same information.

  /** Undefined until the partition's first flush has created its directory. */
  *listFiles(): Task<string[] | undefined> {
    const entries = yield* this.#disk<readonly { name: string }[]>((disk, then) =>
      disk.list(partitionFolder(this.log), then),
    );
    return entries?.map(({ name }) => name).filter(isKeyIndexFile);
  }

  *readFile(name: string): Task<Uint8Array> {
    return (yield* this.#disk<Uint8Array>((disk, then) => disk.readAll(this.#path(name), then))) ?? new Uint8Array(0);
  }

  open(name: string): Task<DiskFile | undefined> {
    return this.#disk<DiskFile>((disk, then) => disk.open(this.#path(name), { mode: 'read' }, then));
  }

  /** A failed read leaves bytes that do not pass their checksum. */
  *readRange(file: DiskFile, { position, length }: ByteRange): Task<Uint8Array> {
    const bytes = new Uint8Array(length);
    this.readBytes += length;
    if (length > 0) yield* this.#disk<number>((disk, then) => disk.read(file, bytes, position, then));
    return bytes;
  }

  close(file: DiskFile): void {
    this.#client.context.disk.close(file, IGNORE_RESULT);
  }

  *writeFile(name: string, bytes: Uint8Array): Task<void> {
    const error = yield* this.#disk<DiskError | null>((disk, then) =>
      disk.replace(this.#path(name), bytes, (error) => then(null, error)),
    );
    this.#onFilesChanged();
    if (error)
      throw new LookupFailure(fault('STORAGE_FAILED', `failed to write ${this.#path(name)}: ${error.message}`));
  }

  *removeFiles(names: readonly string[]): Task<void> {
    for (const name of names) yield* this.#disk((disk, then) => disk.remove(this.#path(name), then));
    if (names.length > 0) this.#onFilesChanged();
  }

  #path(name: string): string {
    return `${partitionFolder(this.log)}/${name}`;
  }

  #disk<T>(call: DiskCall<T>): Task<T | undefined> {
    return wait((then) => call(this.#client.context.disk, (_error, value) => resume(() => then(value))));
  }

  #ask<Type extends PartitionResponse['type']>(message: Unnumbered<PartitionRequest>): Task<PartitionReply<Type>> {
    return wait((then) => this.#client.ask(partitionAddress(this.#client.context.node, this.log), message, then));
  }
}
