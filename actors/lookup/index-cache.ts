/**
 * Remembers between searches what a lookup actor has learnt about the keys of each log: which runs of its key index are
 * valid, the files of the runs that are probed often, the hashes of the records behind the last run, and its markers.
 *
 * A partition's committed records change only when its actor restarts, or by compaction. Every search begins by asking the
 * partition for its bounds, whose `version` tells of both, so it never uses an outdated entry. Retention only leaves offsets
 * below the log start offset, which searches skip. A search that finds no room here reads the same from the disk.
 */

import type { KeyEntries } from '../../src/core/log/search/key-entries.ts';
import { chainFrom, type KeyRun, runName } from '../../src/core/log/search/key-run.ts';
import { KeyTable } from '../../src/core/log/search/key-table.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { Task } from '../messaging/task.ts';
import type { LogBounds } from '../partition/contract.ts';
import type { LocalReplica } from './local-replica.ts';

export interface CachedRun {
  readonly run: KeyRun;
  /** The hashes that have been looked up in its file. */
  probes: number;
  /** It is known to have no batch with too many keys for the index. */
  isExact?: boolean;
  file?: Uint8Array;
}

export interface CachedIndex {
  readonly log: PartitionId;
  readonly version: string;
  /** The runs cover the log from here up to the tail. */
  readonly first: number;
  readonly runs: readonly CachedRun[];
  readonly tail: KeyTable;
  /** The first offset of the marker that ends at an offset. It is higher than that offset if a record is there instead. */
  readonly markers: Map<number, number>;
  /** The index files have changed since they were listed. */
  isStale: boolean;
  /** The calls of `age` since its last use. */
  age: number;
  bytes: number;
}

/** Each of a shard's two lookup actors may take this much of the budget, which they share with other caches. */
const BUDGET_SHARE = 1 / 3;
const INDEX_BYTES = 1_400;
const MARKER_BYTES = 60;
const RUN_BYTES = 400;
const IDLE_AGE = 2;
const AGE_MAX = 30;

export class IndexCache {
  readonly #budget: HeapBudget;
  /** The least recently used comes first. */
  readonly #indexes = new Map<PartitionId, CachedIndex>();
  #bytes = 0;

  constructor(budget: HeapBudget) {
    this.#budget = budget;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get #bytesMax(): number {
    return BUDGET_SHARE * this.#budget.limit;
  }

  /** Returns an index that starts at `from` or earlier. Without `isIndexed`, the log has no files, so it has only a tail. */
  *open(replica: LocalReplica, { begin, version }: LogBounds, isIndexed: boolean, from = begin): Task<CachedIndex> {
    const { log } = replica;
    const cached = this.#indexes.get(log);
    const known = cached?.version === version ? cached : undefined;
    if (known !== undefined && !known.isStale && known.first <= from && known.tail.next >= begin) {
      this.#indexes.delete(log);
      this.#indexes.set(log, known);
      known.age = 0;
      return known;
    }
    const names = isIndexed ? ((yield* replica.listFiles()) ?? []) : [];
    const chain = yield* replica.verified(chainFrom(names, begin));
    const runs: CachedRun[] = chain.map(
      (run) => known?.runs.find((one) => runName(one.run) === runName(run)) ?? { run, probes: 0 },
    );
    const first = isIndexed ? begin : from;
    const tail = new KeyTable(chain.at(-1)?.next ?? first);
    const index: CachedIndex = {
      log,
      version,
      first,
      runs,
      tail,
      markers: new Map(),
      isStale: false,
      age: 0,
      bytes: 0,
    };
    const bytes = runs.reduce((sum, { file }) => sum + RUN_BYTES + (file?.length ?? 0), INDEX_BYTES);
    this.forget(log);
    this.#indexes.set(log, index);
    if (!this.#charge(index, bytes)) this.forget(log);
    return index;
  }

  /** Returns the index that a search has opened, unless it has been evicted. */
  peek(log: PartitionId, { version }: LogBounds): CachedIndex | undefined {
    const index = this.#indexes.get(log);
    return index?.version === version ? index : undefined;
  }

  /** Makes room for more of an index by evicting idle ones. Evicting those in use too would only make them take turns. */
  makeRoom(index: CachedIndex, bytes: number): boolean {
    const bytesMax = this.#bytesMax;
    if (this.#indexes.get(index.log) !== index || index.bytes + bytes > bytesMax) return false;
    const fits = (): boolean => this.#bytes + bytes <= bytesMax && this.#budget.fits(bytes);
    for (const other of this.#indexes.values()) {
      if (fits() || other.age < IDLE_AGE) break;
      if (other !== index) this.forget(other.log);
    }
    return fits();
  }

  keepFile(index: CachedIndex, run: CachedRun, file: Uint8Array): void {
    if (run.file === undefined && this.#charge(index, file.length)) run.file = file;
  }

  keepMarker(index: CachedIndex, first: number, last: number): void {
    if (!index.markers.has(last) && this.#charge(index, MARKER_BYTES)) index.markers.set(last, first);
  }

  /** @param from the offset from which the entries were read. They must lie below the last stable offset. */
  extendTail(index: CachedIndex, from: number, { packed, next }: KeyEntries): void {
    const { tail } = index;
    if (tail.next === from && this.#charge(index, tail.growthFor(packed))) tail.append(packed, next);
  }

  /** Call when the log's index files have changed. */
  noteChange(log: PartitionId): void {
    const index = this.#indexes.get(log);
    if (index !== undefined) index.isStale = true;
  }

  forget(log: PartitionId): void {
    const { bytes = 0 } = this.#indexes.get(log) ?? {};
    this.#indexes.delete(log);
    this.#bytes -= bytes;
    this.#budget.release(bytes);
  }

  /** Call once a second. Evicts the indexes that are idle, and those whose memory is needed elsewhere. */
  age(): void {
    for (const index of this.#indexes.values())
      if (++index.age > AGE_MAX || this.#bytes > this.#bytesMax) this.forget(index.log);
  }

  clear(): void {
    for (const log of this.#indexes.keys()) this.forget(log);
  }

  #charge(index: CachedIndex, bytes: number): boolean {
    if (!this.makeRoom(index, bytes)) return false;
    this.#budget.note(bytes);
    this.#bytes += bytes;
    index.bytes += bytes;
    return true;
  }
}
