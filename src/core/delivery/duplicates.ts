/**
 * The latest records that a job queue has dropped because their ids were in use. The client that has added such a record
 * asks about it afterwards, and must get the same answer from the coordinator's successor.
 */
import type { PartitionId } from '../../model/ids.ts';

/** Part of the storage format. */
export interface DuplicatesChange {
  readonly log: PartitionId;
  /** Every duplicate from this offset on is known. */
  readonly from: number;
  /** Ascending offsets, each with the token of the job that had the id. */
  readonly dropped: readonly (readonly [number, string])[];
}

interface OfLog {
  from: number;
  readonly tokens: Map<number, string>;
  unlogged: [number, string][] | null;
}

/** A log keeps up to the second number of duplicates, and only the first once they are old. */
const KEPT_MIN = 100;
const KEPT_MAX = 50_000;
/** Twice the time for which a client repeats its question. */
const KEPT_MS = 60_000;
const ENTRY_BYTES = 140;
const LOG_BYTES = 300;
const PER_RECORD = 5_000;

export class Duplicates {
  readonly #logs = new Map<PartitionId, OfLog>();
  /** The latest offset of each log at the last call of {@link age} that had an effect. */
  #aged = { at: 0, offsets: new Map<PartitionId, number>() };

  get memoryBytes(): number {
    let bytes = 0;
    for (const { tokens } of this.#logs.values()) bytes += LOG_BYTES + ENTRY_BYTES * tokens.size;
    return bytes;
  }

  /** Call before a record of the log is routed. Returns true for the first. */
  open(log: PartitionId, from: number): boolean {
    if (this.#logs.has(log)) return false;
    this.#logs.set(log, { from, tokens: new Map(), unlogged: [] });
    return true;
  }

  add(log: PartitionId, offset: number, token: string): void {
    const own = this.#logs.get(log) as OfLog;
    own.unlogged ??= [];
    own.unlogged.push([offset, token]);
    own.tokens.set(offset, token);
    forget(own, KEPT_MAX, Number.POSITIVE_INFINITY);
  }

  /** The token of the job that had the record's id, null if the record became a job, and undefined if that is forgotten. */
  holderOf(log: PartitionId, offset: number): string | null | undefined {
    const own = this.#logs.get(log);
    return own === undefined || offset < own.from ? undefined : (own.tokens.get(offset) ?? null);
  }

  /** Forgets old duplicates. Returns when to call again, in Unix ms. */
  age(now: number): number {
    const crowded = [...this.#logs].filter(([, { tokens }]) => tokens.size > KEPT_MIN);
    if (crowded.length === 0) return Number.POSITIVE_INFINITY;
    if (Math.abs(now - this.#aged.at) >= KEPT_MS) {
      for (const [log, own] of crowded) forget(own, KEPT_MIN, this.#aged.offsets.get(log) ?? -1);
      const offsets = new Map(crowded.map(([log, { tokens }]) => [log, [...tokens.keys()].at(-1) as number]));
      this.#aged = { at: now, offsets };
    }
    return this.#aged.at + KEPT_MS;
  }

  /** The log has lost its records from `end` on. */
  truncate(log: PartitionId, end: number): void {
    const own = this.#logs.get(log);
    if (own === undefined) return;
    own.from = Math.min(own.from, end);
    for (const offset of own.tokens.keys()) if (offset >= end) own.tokens.delete(offset);
  }

  close(log: PartitionId): void {
    this.#logs.delete(log);
  }

  apply({ log, from, dropped }: DuplicatesChange): void {
    const own = this.#logs.get(log) ?? { from, tokens: new Map(), unlogged: null };
    this.#logs.set(log, own);
    for (const [offset, token] of dropped) own.tokens.set(offset, token);
    forget(own, 0, from - 1);
    own.from = Math.max(own.from, from);
  }

  *takeChanges(): Generator<DuplicatesChange> {
    for (const [log, own] of this.#logs) {
      if (own.unlogged !== null) yield* inRecords(log, own.from, own.unlogged);
      own.unlogged = null;
    }
  }

  *snapshot(): Generator<DuplicatesChange> {
    for (const [log, { from, tokens }] of this.#logs) yield* inRecords(log, from, [...tokens]);
  }
}

/** Forgets the oldest duplicates up to offset `last`, as long as more than `kept` remain. */
function forget(own: OfLog, kept: number, last: number): void {
  if (own.tokens.size <= kept) return;
  for (const offset of own.tokens.keys()) {
    if (own.tokens.size <= kept || offset > last) return;
    own.tokens.delete(offset);
    own.from = offset + 1;
  }
}

function* inRecords(log: PartitionId, from: number, all: [number, string][]): Generator<DuplicatesChange> {
  do yield { log, from, dropped: all.splice(0, PER_RECORD) };
  while (all.length > 0);
}
