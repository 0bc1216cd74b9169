/**
 * A group's offsets from open transactions, by producer id. As in Kafka, the offset that was written last holds,
 * whenever its transaction ends. A pending offset is therefore overtaken once a later write of its partition takes effect.
 *
 * Not every write overtakes pending offsets. A native client's commit never moves an offset backwards, so it overtakes
 * only lower offsets. An offset that a mirror copies from another cluster overtakes nothing, because a local client's
 * offset has precedence. Nor does a rewind, in which the broker lowers a committed offset to the end of a log that has
 * lost records, so that the group does not skip the new records at those offsets.
 */
import { type PartitionKey, partitionKey } from '../partition-sets.ts';
import type { CommittedEntry, GroupRecord } from '../record.ts';

interface Write {
  readonly entry: CommittedEntry;
  /** Its place among the group's pending writes, or {@link OVERTAKEN}. */
  order: number;
}

interface Pending {
  readonly epoch: number;
  readonly writes: Map<PartitionKey, Write>;
}

const OVERTAKEN = -1;

/** Shared by all groups without pending offsets to save memory. Never modified. */
const NONE = new Map<number, Pending>();

/** Estimated heap size of one committed offset. */
export const offsetBytes = (metadata: string): number => 192 + 2 * metadata.length;

const bytesOf = (entry: CommittedEntry): number => 40 + offsetBytes(entry[3]);
const keyOf = (entry: CommittedEntry): PartitionKey => partitionKey(entry[0], entry[1]);

export class PendingOffsets {
  #byProducer = NONE;
  #bytes = 0;
  #written = 0;

  /** Estimated memory use. */
  get bytes(): number {
    return this.#bytes;
  }

  get size(): number {
    return this.#byProducer.size;
  }

  /** Producer epoch of the producer's pending offsets; -1 if it has none. */
  epochOf(producer: number): number {
    return this.#byProducer.get(producer)?.epoch ?? -1;
  }

  /** True if an open transaction has an offset for this partition, even one that is overtaken. */
  has(key: PartitionKey): boolean {
    for (const { writes } of this.#byProducer.values()) if (writes.has(key)) return true;
    return false;
  }

  /** True if a transaction's commit would set the partition to a lower offset than this one. */
  hasBelow(key: PartitionKey, offset: number): boolean {
    for (const { writes } of this.#byProducer.values()) {
      const write = writes.get(key);
      if (write !== undefined && write.order !== OVERTAKEN && write.entry[2] < offset) return true;
    }
    return false;
  }

  add({ producer, epoch, offsets }: Extract<GroupRecord, { readonly type: 'pending' }>): void {
    if (this.epochOf(producer) !== epoch) this.settle(producer, false);
    const pending = this.#byProducer.get(producer) ?? { epoch, writes: new Map<PartitionKey, Write>() };
    if (this.#byProducer === NONE) this.#byProducer = new Map();
    this.#byProducer.set(producer, pending);
    for (const entry of offsets) {
      this.#drop(pending, keyOf(entry));
      pending.writes.set(keyOf(entry), { entry, order: this.#written++ });
      this.#bytes += bytesOf(entry);
    }
  }

  /** The offsets that a commit of the producer's transaction would set. */
  entriesOf(producer: number): CommittedEntry[] {
    const entries: CommittedEntry[] = [];
    for (const { entry, order } of this.#byProducer.get(producer)?.writes.values() ?? [])
      if (order !== OVERTAKEN) entries.push(entry);
    return entries;
  }

  /** The same for all producers. */
  *entries(): Generator<CommittedEntry> {
    for (const producer of this.#byProducer.keys()) yield* this.entriesOf(producer);
  }

  /** Call for an offset that is committed outside of a transaction. */
  overtake(entry: CommittedEntry, which: 'all' | 'lower'): void {
    this.#overtake(entry, (write) => which === 'all' || write.entry[2] < entry[2]);
  }

  /** Ends a producer's transaction, and returns the offsets that take effect. */
  settle(producer: number, commits: boolean): readonly CommittedEntry[] {
    const entries = commits ? this.entriesOf(producer) : [];
    const writes = this.#byProducer.get(producer)?.writes.values() ?? [];
    this.#byProducer.delete(producer);
    if (this.#byProducer.size === 0) this.#byProducer = NONE;
    for (const { entry, order } of writes) {
      this.#bytes -= bytesOf(entry);
      if (commits && this.size > 0) this.#overtake(entry, (other) => other.order < order);
    }
    return entries;
  }

  /** Drops the pending offsets of a partition whose offset is deleted. */
  drop(key: PartitionKey): void {
    for (const pending of this.#byProducer.values()) this.#drop(pending, key);
  }

  /** Drops the pending offsets of deleted topics. */
  forget(topics: ReadonlySet<number>): void {
    for (const pending of this.#byProducer.values())
      for (const [key, { entry }] of pending.writes) if (topics.has(entry[0])) this.#drop(pending, key);
  }

  /** Records that restore the order of the writes: the overtaken ones, then the committed offsets, then the others. */
  *snapshot(group: string, committed: readonly CommittedEntry[]): Generator<GroupRecord> {
    const later: (Write & { readonly producer: number })[] = [];
    const producers = [...this.#byProducer].sort(([a], [b]) => a - b);
    for (const [producer, { epoch, writes }] of producers) {
      const offsets: CommittedEntry[] = [];
      for (const write of writes.values())
        if (write.order === OVERTAKEN) offsets.push(write.entry);
        else later.push({ ...write, producer });
      if (offsets.length > 0) yield { group, type: 'pending', producer, epoch, offsets };
    }
    if (committed.length > 0) yield { group, type: 'offsets', offsets: committed, ...this.overtaking('all') };
    for (const [producer, { epoch, writes }] of producers)
      if (writes.size === 0) yield { group, type: 'pending', producer, epoch, offsets: [] };
    later.sort((a, b) => a.order - b.order);
    let offsets: CommittedEntry[] = [];
    for (const [index, { producer, entry }] of later.entries()) {
      offsets.push(entry);
      if (later[index + 1]?.producer === producer) continue;
      yield { group, type: 'pending', producer, epoch: this.epochOf(producer), offsets };
      offsets = [];
    }
  }

  /** The field of an `offsets` record that overtakes these pending offsets. Undefined if there are none. */
  overtaking(overtakes: 'all' | 'lower'): { readonly overtakes: 'all' | 'lower' } | undefined {
    return this.size === 0 ? undefined : { overtakes };
  }

  #overtake(entry: CommittedEntry, isEarlier: (write: Write) => boolean): void {
    const key = keyOf(entry);
    for (const { writes } of this.#byProducer.values()) {
      const write = writes.get(key);
      if (write !== undefined && isEarlier(write)) write.order = OVERTAKEN;
    }
  }

  #drop({ writes }: Pending, key: PartitionKey): void {
    const before = writes.get(key);
    if (before === undefined) return;
    writes.delete(key);
    this.#bytes -= bytesOf(before.entry);
  }
}
