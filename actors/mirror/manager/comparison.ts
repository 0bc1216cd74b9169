/**
 * Compares the committed records of two logs where both have offsets. The sides of a compacted topic remove records at
 * different times, so there a record that one side lacks is a difference only if no later record has its key.
 */
import { batchDigests, type Digest, type RecordDigests } from '../../../src/core/mirror/digests.ts';
import type { Task } from '../../messaging/task.ts';
import type { LogRead } from '../local-log.ts';

export interface ComparedLog {
  /** How messages name the side. */
  readonly name: string;
  read(offset: number): Task<LogRead>;
}

export interface ComparisonRules {
  /** Set for a compacted topic. */
  readonly digestRecords: ((bytes: Uint8Array) => Task<RecordDigests>) | null;
  /** Either side may have erased any record. Needs `digestRecords`. */
  readonly isErased?: boolean;
  /** Offsets from here on are not compared. */
  readonly limit: number;
  /** The local log may have records of its own after the last one that the source has. */
  readonly isPromoted: boolean;
}

export interface Comparison {
  /** The number of equal records. */
  readonly records: number;
  readonly difference: { readonly offset: number; readonly message: string } | null;
}

/** Keys beyond this many are taken to be superseded. */
const UNMATCHED_KEYS_MAX = 200_000;

class Cursor {
  readonly name: string;
  begin = 0;
  limit: number;
  /** The log's end at the last read. */
  end = 0;
  readonly #log: ComparedLog;
  readonly #rules: ComparisonRules;
  #digests: readonly Digest[] = [];
  #at = 0;
  #next = 0;

  constructor(log: ComparedLog, rules: ComparisonRules) {
    this.name = log.name;
    this.#log = log;
    this.#rules = rules;
    this.limit = rules.limit;
  }

  /** Skips the offsets below `from`. Returns null at the limit or the end of the log. */
  *peek(from = 0): Task<Digest | null> {
    while (this.#at >= this.#digests.length) {
      this.#next = Math.max(this.#next, from, this.begin);
      if (this.#next >= this.limit) return null;
      const { bytes, next, begin, end } = yield* this.#log.read(this.#next);
      this.begin = Math.max(this.begin, begin);
      this.end = end;
      if (next <= this.#next && begin <= this.#next) return null;
      const { digestRecords } = this.#rules;
      const read =
        digestRecords && bytes.length > 0 ? yield* digestRecords(bytes) : { digests: batchDigests(bytes), next };
      this.#digests = read.digests.filter((digest) => digest.next > this.#next);
      [this.#at, this.#next] = [0, read.next];
    }
    const digest = this.#digests[this.#at] as Digest;
    return digest.offset < this.limit ? digest : null;
  }

  take(): void {
    this.#at++;
  }
}

export function* compareLogs(localLog: ComparedLog, sourceLog: ComparedLog, rules: ComparisonRules): Task<Comparison> {
  const [local, source] = [new Cursor(localLog, rules), new Cursor(sourceLog, rules)];
  const unmatched = new Map<number, { readonly offset: number; readonly message: string }>();
  let records = 0;
  for (;;) {
    const ours = yield* local.peek(source.begin);
    const theirs = yield* source.peek(local.begin);
    if (theirs === null && (ours === null || rules.isPromoted)) break;
    if (ours !== null && ours.offset === theirs?.offset) {
      if (ours.checksum !== theirs.checksum || ours.next !== theirs.next)
        return { records, difference: { offset: ours.offset, message: 'the records differ' } };
      unmatched.delete(ours.key ?? -1);
      records += ours.count;
      local.take();
      source.take();
      continue;
    }
    const isOurs = theirs === null || (ours !== null && ours.offset < theirs.offset);
    const [side, other, { offset, key, isTombstone }] = isOurs
      ? [local, source, ours as Digest]
      : [source, local, theirs];
    side.take();
    unmatched.delete(key ?? -1);
    if (offset < other.begin || rules.isErased) continue;
    const difference = { offset, message: `only ${side.name} has the record` };
    if (rules.digestRecords === null) return { records, difference };
    if (key !== undefined && !isTombstone && unmatched.size < UNMATCHED_KEYS_MAX) unmatched.set(key, difference);
  }
  for (const side of [local, source]) if (unmatched.size > 0) yield* dropSuperseded(side, unmatched);
  const [difference = null] = unmatched.values();
  return { records, difference };
}

/**
 * Finds where the records end that two logs share, among the offsets from `begin` up to the limit. Null if they share
 * none. Logs that have the same batch are taken to be equal before it, so it reads only a few batches: backwards from the
 * limit in growing steps, and then by bisection.
 */
export function* sharedEnd(
  local: ComparedLog,
  source: ComparedLog,
  begin: number,
  rules: ComparisonRules,
): Task<number | null> {
  let shared: number | null = null;
  let hasUnshared = false;
  for (let [low, high, step] = [begin, rules.limit, 1]; low < high; step *= 2) {
    const from: number = shared === null ? Math.max(low, high - step) : Math.floor((low + high) / 2);
    const found = yield* firstMatch(local, source, from, { ...rules, limit: high });
    hasUnshared ||= found.hasUnshared;
    if (found.next === null) high = Math.min(from, found.offset);
    else shared = low = found.next;
  }
  // Transaction markers may follow the last record.
  return hasUnshared || shared === null ? shared : Math.max(shared, rules.limit);
}

/** Compares the first records from `from` on that both logs have. `next` is null unless they are equal. */
function* firstMatch(
  localLog: ComparedLog,
  sourceLog: ComparedLog,
  from: number,
  rules: ComparisonRules,
): Task<{ readonly offset: number; readonly next: number | null; readonly hasUnshared: boolean }> {
  const [local, source] = [new Cursor(localLog, rules), new Cursor(sourceLog, rules)];
  for (let hasUnshared = false; ; hasUnshared = true) {
    const [ours, theirs] = [yield* local.peek(from), yield* source.peek(from)];
    if (ours === null || theirs === null)
      return { offset: from, next: null, hasUnshared: hasUnshared || ours !== theirs };
    const isEqual = ours.offset === theirs.offset && ours.next === theirs.next && ours.checksum === theirs.checksum;
    if (isEqual) return { offset: ours.offset, next: ours.next, hasUnshared };
    if (ours.offset === theirs.offset || rules.digestRecords === null)
      return { offset: Math.max(ours.offset, theirs.offset), next: null, hasUnshared: true };
    (ours.offset < theirs.offset ? local : source).take();
  }
}

/** Compaction may have used records beyond the compared offsets, up to the present end of the log. */
function* dropSuperseded(side: Cursor, unmatched: Map<number, unknown>): Task {
  side.limit = Number.POSITIVE_INFINITY;
  const endBefore = side.end;
  for (let digest = yield* side.peek(); digest !== null && unmatched.size > 0; digest = yield* side.peek()) {
    if (side.end !== endBefore) side.limit = Math.min(side.limit, side.end);
    unmatched.delete(digest.key ?? -1);
    side.take();
  }
}
