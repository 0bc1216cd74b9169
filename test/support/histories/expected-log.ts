/**
 * A model of what a partition must contain: every acknowledged, non-aborted record at its offset, until it is deleted
 * or compacted away. The checks return a description of the violation, or null.
 */

export type KeyedRecord = readonly [key: string, value: string | null];

/** Records that a reader received, by offset. */
export type Found = ReadonlyMap<number, KeyedRecord>;

export interface Compaction {
  /** Only the latest record of each key is required, and tombstones may be removed. */
  readonly compacts: boolean;
  /** Tombstones are retained long enough for readers to see them. */
  readonly tombstonesStay: boolean;
}

export class ExpectedLog {
  readonly partition: number;
  readonly #compaction: Compaction;
  readonly #records = new Map<number, KeyedRecord>();
  /** Highest acknowledged deletion offset. */
  #deleted = 0;
  /** Highest requested deletion offset. */
  #requestedDeletion = 0;

  constructor(partition: number, compaction: Compaction) {
    this.partition = partition;
    this.#compaction = compaction;
  }

  /** The offset after the last expected record. */
  get end(): number {
    return Math.max(-1, ...this.#records.keys()) + 1;
  }

  get count(): number {
    return this.#records.size;
  }

  /** Adds records that were acknowledged and, if transactional, committed. */
  keep(baseOffset: number, records: readonly KeyedRecord[]): void {
    for (const [index, record] of records.entries()) this.#records.set(baseOffset + index, record);
  }

  deletionRequested(to: number): void {
    this.#requestedDeletion = Math.max(this.#requestedDeletion, to);
  }

  mayBeDeleted(offset: number): boolean {
    return offset < this.#requestedDeletion;
  }

  deletionAcknowledged(to: number): void {
    this.#deleted = Math.max(this.#deleted, to);
  }

  /**
   * The log start offset must lie between the acknowledged and the requested deletion offsets, since a restart may lose
   * an unacknowledged deletion.
   */
  checkLogStart(begin: number): string | null {
    if (begin >= this.#deleted && begin <= this.#requestedDeletion) return null;
    return `it begins at ${begin}; deleted up to ${this.#deleted}, to be deleted up to ${this.#requestedDeletion}`;
  }

  /** Checks a complete read from offset `from`. All producers must have finished. */
  check(found: Found, from: number): string | null {
    return this.#checkUnexpected(found, from) ?? this.#checkMissing(found, from) ?? this.#checkResurrected(found);
  }

  /**
   * Checks reads made while producers were active. Skips offsets that may have been deleted: a record can be deleted
   * before it is acknowledged and then be sent again.
   */
  checkConcurrentReads(shown: Found): string | null {
    return this.#checkUnexpected(shown, this.#requestedDeletion);
  }

  /** Detects records that were aborted, duplicated or never sent. */
  #checkUnexpected(given: Found, from: number): string | null {
    for (const [offset, record] of given) {
      const expected = this.#records.get(offset);
      const isOwed = expected !== undefined && expected[0] === record[0] && expected[1] === record[1];
      if (offset >= from && !isOwed) return `offset ${offset}: found ${named(record)}, expected ${named(expected)}`;
    }
    return null;
  }

  #checkMissing(found: Found, from: number): string | null {
    const newest = this.#newest();
    for (const [offset, record] of this.#records) {
      const [key, value] = record;
      const isReplaced = this.#compaction.compacts && (newest.get(key) !== offset || value === null);
      if (offset >= from && !isReplaced && !found.has(offset)) return `offset ${offset}: ${named(record)} is lost`;
    }
    return null;
  }

  /** A deleted key must not reappear when its tombstone is removed. */
  #checkResurrected(found: Found): string | null {
    const newest = this.#newest();
    for (const [offset, record] of found) {
      const last = newest.get(record[0]) ?? offset;
      if (this.#compaction.tombstonesStay && this.#records.get(last)?.[1] === null && !found.has(last))
        return `offset ${offset}: found ${named(record)}, whose key was deleted at ${last}`;
    }
    return null;
  }

  /** The last offset of each key. */
  #newest(): Map<string, number> {
    const newest = new Map<string, number>();
    for (const [offset, [key]] of this.#records) newest.set(key, Math.max(offset, newest.get(key) ?? 0));
    return newest;
  }
}

function named(record: KeyedRecord | undefined): string {
  if (record === undefined) return 'nothing';
  const [key, value] = record;
  return value === null ? `the tombstone of ${key}` : `${key} = ${value.split(' ')[0]}`;
}
