/** Charges a shard's partitions to its heap account, and to the shares of the users who own them. */
import type { Allowance } from '../../model/access/access.ts';
import { HeapBudget } from '../../model/budgets/heap-account.ts';
import { Usage } from '../../model/budgets/usage.ts';
import type { Fault } from '../../model/faults.ts';
import type { PartitionId } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import { type MemoryClaim, MemoryTopics } from './memory-topics.ts';

/** An open partition with one producer, measured at 13 KiB. */
export const PARTITION_BYTES = 15 * KIB;
/** The same for a replica, measured at 19.4 KiB. */
export const REPLICA_BYTES = 24 * KIB;
/** A further segment or a remembered transaction, with its copy in a manifest or snapshot. */
const HISTORY_ITEM_BYTES = 256;
/** Appends are refused only if histories are what fills the shard, and only for partitions with a long one. */
const HISTORIES_SHARE = 1 / 4;
const LONG_HISTORY_ITEMS = 256;

/** The user whose share a partition counts against, if any. Null while the shard does not know its topic. */
export type OwnerOf = (partition: PartitionId) => Allowance | undefined | null;

export class PartitionMemory {
  readonly #budget: HeapBudget;
  readonly #ownerOf: OwnerOf;
  readonly #memoryTopics: MemoryTopics;
  readonly #byUser = new Usage();
  /** A partition keeps its place through a crash, because it may have to store acknowledged batches again. */
  readonly #inUse = new Map<PartitionId, string | undefined>();
  /** Those whose owner has yet to be looked up. A node adds its stored partitions before it knows their topics. */
  readonly #unattributed = new Set<PartitionId>();
  #replicas = 0;
  #historyBytes = 0;

  /** @param memoryTopicBytes the room for the records of in-memory topics. */
  constructor(budget = new HeapBudget(), ownerOf: OwnerOf = () => undefined, memoryTopicBytes?: number) {
    this.#budget = budget;
    this.#ownerOf = ownerOf;
    this.#memoryTopics = new MemoryTopics(memoryTopicBytes);
  }

  /** Whether a standalone node may open the partition. */
  admits(partition: PartitionId): boolean {
    return this.#inUse.has(partition) || (this.#budget.fits(PARTITION_BYTES) && this.#checkShare(partition) === null);
  }

  refusal(partition: PartitionId): Fault {
    const exceeded = this.#budget.fits(PARTITION_BYTES) ? this.#checkShare(partition) : null;
    return exceeded ?? this.#budget.refusal('OVERLOADED', `more than ${this.#inUse.size} partitions in use`);
  }

  #checkShare(partition: PartitionId): Fault | null {
    const owner = this.#ownerOf(partition);
    if (!owner) return null;
    for (const other of this.#unattributed) {
      const found = this.#ownerOf(other);
      if (found === null) continue;
      this.#unattributed.delete(other);
      this.#inUse.set(other, found?.user);
      this.#byUser.add(found?.user, 1);
    }
    const used = this.#inUse.size;
    const size = used + Math.floor(this.#budget.freeBytes / PARTITION_BYTES);
    return this.#byUser.check(owner, 1, { name: 'partitionMemory', size, used });
  }

  /** A standalone node adds the partitions that have records as it starts, so that nothing else takes their room. */
  add(partition: PartitionId): void {
    if (this.#inUse.has(partition)) return;
    this.#budget.note(PARTITION_BYTES);
    this.#inUse.set(partition, undefined);
    this.#unattributed.add(partition);
  }

  /** Call when the partition's owner may have changed. */
  reattribute(partition: PartitionId): void {
    if (!this.#inUse.has(partition)) return;
    this.delete(partition);
    this.add(partition);
  }

  delete(partition: PartitionId): void {
    this.#byUser.add(this.#inUse.get(partition), -1);
    this.#unattributed.delete(partition);
    if (this.#inUse.delete(partition)) this.#budget.release(PARTITION_BYTES);
  }

  /** For the records of an in-memory partition. */
  claim(partition: PartitionId): MemoryClaim {
    return this.#memoryTopics.claim(() => this.#ownerOf(partition) ?? undefined);
  }

  /** In a cluster, every replica that is placed on the shard counts, open or not. */
  setReplicas(count: number): void {
    this.#budget.note((count - this.#replicas) * REPLICA_BYTES);
    this.#replicas = count;
  }

  get replicasMax(): number {
    return Math.max(0, this.#replicas + Math.floor(this.#budget.freeBytes / REPLICA_BYTES));
  }

  /** A partition's history is its segments and aborted transactions, which stay until retention deletes them. */
  noteHistory(addedItems: number): void {
    this.#historyBytes += addedItems * HISTORY_ITEM_BYTES;
    this.#budget.note(addedItems * HISTORY_ITEM_BYTES);
  }

  checkHistory(items: number): Fault | null {
    const budget = this.#budget;
    if (items < LONG_HISTORY_ITEMS || this.#historyBytes < HISTORIES_SHARE * budget.bytesMax || !budget.full)
      return null;
    return budget.refusal('OVERLOADED', `more than this partition's ${items} segments and aborted transactions`);
  }
}
