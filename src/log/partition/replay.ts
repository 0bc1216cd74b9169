/**
 * How a partition comes back: from its manifest, the sidecar of its last segment, and what the journal has beyond. The
 * same path after a crash of the actor, of its thread and of the node. Decides what is taken, what was a torn tail and
 * what is damage; reads nothing itself.
 */
import { assert } from '../../model/assert.ts';
import type { Offset } from '../../model/ids.ts';
import { COMPACTED_FLAG, DAMAGED_FLAG, DIRECT_FLAG, type Entry } from '../format/entry.ts';
import type { Manifest } from '../format/manifest.ts';
import type { SegmentIndex } from '../format/segment-index.ts';
import { Chunk, NO_MEMORY } from './chunk.ts';
import { type PartitionLog, PREFIX_NEEDED } from './partition-log.ts';
import { damageAt, noteDamage } from './reading.ts';
import { fromRecord, isSealed, type Segment } from './segment.ts';

/** A batch that the journal has. */
export interface TailBatch {
  readonly entry: Entry;
  /** Null where the batch lies in its segment, and where the journal's bytes of it are lost. */
  readonly body: Uint8Array | null;
  /** The body does not match its entry, and was acknowledged. */
  readonly damaged: boolean;
}

/** `no memory`: the same batch again, later. */
export type Taken = 'taken' | 'no memory' | typeof PREFIX_NEEDED;

/** The segments of the manifest. The last one, when it is open, still needs its sidecar. */
export function restoreManifest(log: PartitionLog, manifest: Manifest): Segment | null {
  log.segments = manifest.segments.map(fromRecord);
  log.logStartOffset = manifest.begin;
  log.cleanedTo = manifest.cleanedTo;
  log.keepsProducers = manifest.producers;
  const last = log.segments.at(-1);
  log.logEndOffset = last?.end ?? manifest.begin;
  return last === undefined || isSealed(last) ? null : last;
}

/** The open segment goes as far as its sidecar names batches. @returns the last of them, as the journal had it; null: not known. */
export function restoreSegmentIndex(log: PartitionLog, segment: Segment, sidecar: SegmentIndex): Entry | null {
  segment.entries = sidecar.count;
  segment.listed = sidecar.count;
  const last = sidecar.count === 0 ? null : sidecar.entry(sidecar.count - 1);
  segment.bytes = last === null ? 0 : last.position + last.length;
  segment.written = segment.bytes;
  segment.synced = segment.bytes;
  segment.end = last?.next ?? segment.base;
  segment.listedTo = segment.end;
  segment.maxTimestamp = -1;
  for (let index = 0; index < sidecar.count; index++)
    segment.maxTimestamp = Math.max(segment.maxTimestamp, sidecar.entry(index).maxTimestamp);
  for (const [first, behind] of sidecar.damaged) noteDamage(log, first, behind);
  log.logEndOffset = segment.end;
  return last === null || (last.flags & (COMPACTED_FLAG | DAMAGED_FLAG)) !== 0 ? null : last;
}

/**
 * The last entries of the sidecar are lost, and the journal has forgotten their batches: the offsets up to `end` are
 * damage. The segment ends there with its files as they are.
 */
export function sealLost(log: PartitionLog, segment: Segment, end: Offset, sidecar: SegmentIndex): void {
  noteDamage(log, segment.end, end);
  segment.entries = sidecar.count + sidecar.lostAtEnd;
  segment.listed = segment.entries;
  segment.end = end;
  segment.listedTo = end;
  segment.rolled = true;
  log.logEndOffset = end;
}

/**
 * Everything that is left is there: what is appended next gets a place of its own, behind what is gone.
 * @param lostFrom from there on the journal has lost what it gave, which was acked: memory alone has it.
 */
export function settleEnd(log: PartitionLog, now: number, lostFrom = log.logEndOffset): void {
  const { active } = log;
  log.durable = Math.min(log.durable, Math.max(lostFrom, log.indexedTo())) as Offset;
  log.journalDurable = Math.min(log.journalDurable, log.durable) as Offset;
  log.journalWritten = log.journalDurable;
  // Nothing goes on in a block that cannot be read.
  if (active !== undefined && damageAt(log, (log.logEndOffset - 1) as Offset) !== null) active.rolled = true;
  if (log.logEndOffset >= log.logStartOffset) return;
  // A power cut took records that had been deleted before they were durable: their offsets are not given again.
  log.roll(log.logStartOffset, now);
  log.logEndOffset = log.logStartOffset;
  log.journaled(log.logEndOffset, true);
}

/** Takes in what the journal has of the partition, in the journal's order. */
export class Replay {
  readonly #log: PartitionLog;
  /** A batch that nobody was told of is missing here: what follows it was not acknowledged either. */
  #torn = false;
  /** Behind the last batch that was found to have been given up, and whatever came behind it; and the journal's file that has it. */
  #givenUpTo: Offset | null = null;
  #givenUpIn = '';
  /** See {@link restoreSegmentIndex}. */
  readonly #last: Entry | null;
  /** The last segment that there was before, and how much of it its sidecar names. */
  readonly #listed: Segment | undefined;
  readonly #listedBytes: number;
  /** It goes on. What was given up may have closed it. */
  readonly #isOpen: boolean;
  /** Batches that were cut, for the report. */
  tornBatches = 0;

  constructor(log: PartitionLog, last: Entry | null = null) {
    this.#log = log;
    this.#last = last;
    this.#listed = log.active;
    this.#listedBytes = log.active?.bytes ?? 0;
    this.#isOpen = log.active?.rolled === false;
    log.journalWritten = log.logEndOffset;
    log.journalDurable = log.logEndOffset;
    log.advanceHighWatermark();
  }

  /** Is there anything to do for this batch of the journal's `file`? False for what the segments have, for what was given up, and behind a torn one. */
  wants(entry: Entry, file: string): boolean {
    assert(entry.partition === this.#log.partition, 'the journal gives a partition what is its own');
    if (!this.#log.segments.some(({ created }) => created)) {
      if (entry.next <= this.#log.logStartOffset) return false;
      if (entry.base <= this.#log.logStartOffset) this.#beginAt(entry.base);
    }
    const listedTo = this.#log.indexedTo();
    if (entry.base < this.#log.logEndOffset && this.#log.logEndOffset > listedTo)
      this.#supersede(Math.max(entry.base, listedTo) as Offset);
    // Where the segments end, a batch ends. One that goes on was given up before they were written; what followed it, too.
    const isGivenUp =
      (entry.base < listedTo && listedTo < entry.next) ||
      this.#isReplaced(entry, listedTo) ||
      this.#followsGivenUp(entry, file, listedTo);
    this.#givenUpTo = isGivenUp ? entry.next : null;
    this.#givenUpIn = file;
    if (isGivenUp || entry.next <= listedTo) return false;
    if (entry.base === this.#log.logEndOffset) this.#torn = false;
    if (this.#torn) this.tornBatches++;
    return !this.#torn && entry.base >= this.#log.logEndOffset;
  }

  /** Another batch is in its place at the end of the segments. */
  #isReplaced({ base, next, crc }: Entry, listedTo: Offset): boolean {
    const last = this.#last;
    return next === listedTo && last?.next === listedTo && (last.base !== base || last.crc !== crc);
  }

  /**
   * Where the segments end, what was stored behind them begins, too. It is in a later file than what was given up, unless the
   * batch before it is there as well.
   */
  #followsGivenUp({ base }: Entry, file: string, listedTo: Offset): boolean {
    return base === this.#givenUpTo && (base > listedTo || file === this.#givenUpIn);
  }

  /**
   * No segment has anything: the log begins with the batch that has its first record, which may be in the middle of it. What
   * was taken before was given up.
   */
  #beginAt(base: Offset): void {
    const first = this.#log.chunks[0]?.first;
    if (first !== undefined) this.#supersede(first);
    this.#log.segments = [];
    this.#log.logEndOffset = base;
  }

  /** The later group wins: what it replaces was given up by the partition before it came. */
  #supersede(base: Offset): void {
    this.#log.durable = Math.min(this.#log.durable, base) as Offset;
    this.#log.highWatermark = Math.min(this.#log.highWatermark, base) as Offset;
    this.#log.journalDurable = Math.min(this.#log.journalDurable, base) as Offset;
    this.#log.journalWritten = this.#log.journalDurable;
    this.#log.truncate(base);
    if (this.#listed !== undefined && this.#listed === this.#log.active) this.#listed.rolled = !this.#isOpen;
    this.#log.damaged = this.#log.damaged.filter(([first]) => first < base);
    this.#unprove();
  }

  /** What was given up proves no more that what lies before it is on disk: large batches do that are left, and sidecars. */
  #unprove(): void {
    const { active, chunks } = this.#log;
    if (active === undefined) return;
    const last = chunks.findLast(({ bare, segment }) => bare && segment === active);
    const proven = last?.used ?? (active === this.#listed ? this.#listedBytes : 0);
    active.written = Math.min(active.written, proven);
    active.synced = Math.min(active.synced, proven);
  }

  /** A batch from the journal, which is wanted. */
  take(batch: TailBatch, now: number): Taken {
    const { entry, body, damaged } = batch;
    const lost = damaged || body === null;
    const segment = this.#segmentFor(entry, now);
    const length = body?.length ?? 0;
    const inPlace = entry.segment === segment.base && entry.position >= segment.bytes;
    const position = inPlace ? entry.position : segment.bytes;
    if (!inPlace) this.#log.movedTo = entry.next;
    const chunk = this.#log.room(segment, position - segment.bytes + length);
    if (chunk === PREFIX_NEEDED) return PREFIX_NEEDED;
    if (chunk === null) return 'no memory';
    const flags = (lost ? DAMAGED_FLAG : 0) | this.#flagsOf(segment, entry);
    this.#noteGap(entry.base);
    this.#log.place(chunk, body ?? NO_MEMORY.bytes, { ...entry, segment: segment.base, position, length, flags });
    if (lost) noteDamage(this.#log, entry.base, entry.next);
    this.#settle();
    return 'taken';
  }

  /**
   * The segment that a batch with DIRECT_FLAG must lie in, which may not be known yet; it is to be read there. Null when it
   * cannot be there.
   */
  placeOf(entry: Entry): Pick<Segment, 'base' | 'generation' | 'synced'> | null {
    const segment = this.#goesOnFor(entry) ?? { base: this.#baseFor(entry), generation: 0, synced: 0, bytes: 0 };
    return entry.segment === segment.base && entry.position >= segment.bytes ? segment : null;
  }

  /**
   * A batch with DIRECT_FLAG was read and holds, or not. `durable`: the highest durable offset that the journal knows: a
   * batch above it was never acknowledged, so that its absence is a torn tail.
   */
  readDirect(entry: Entry, holds: boolean, durable: Offset, now: number): void {
    if (!holds && entry.next > durable) {
      this.#torn = true;
      this.tornBatches++;
      return;
    }
    const segment = this.#segmentFor(entry, now);
    const inPlace = entry.segment === segment.base && entry.position >= segment.bytes;
    this.#noteGap(entry.base);
    if (!holds) noteDamage(this.#log, entry.base, entry.next);
    const flags = (holds ? DIRECT_FLAG : DAMAGED_FLAG | DIRECT_FLAG) | this.#flagsOf(segment, entry);
    const place = inPlace ? {} : { segment: segment.base, position: segment.bytes, length: 0 };
    const chunk = new Chunk(segment, NO_MEMORY, this.#log.logEndOffset, NO_MEMORY.bytes);
    const noted = { ...entry, ...place, flags };
    chunk.note(noted, this.#log.tools.crc32c);
    this.#log.chunks.push(chunk);
    this.#log.grow(segment, noted);
    // One write brought it and everything before it to the segment.
    if (holds) {
      segment.written = segment.bytes;
      segment.synced = segment.bytes;
    }
    this.#settle();
  }

  #segmentFor(entry: Entry, now: number): Segment {
    return this.#goesOnFor(entry) ?? this.#log.roll(this.#baseFor(entry), now);
  }

  /** The active segment, where it goes on with the batch. */
  #goesOnFor(entry: Entry): Segment | null {
    const { active } = this.#log;
    return active === undefined || active.rolled || entry.segment > active.base ? null : active;
  }

  /** Of the segment that begins with the batch. */
  #baseFor(entry: Entry): Offset {
    const { active, logEndOffset: end } = this.#log;
    if (active === undefined) return entry.segment;
    // The segment that it was placed in may be gone: it was sealed before it, and compacted into the active one.
    return entry.segment > active.base ? (Math.max(entry.segment, end) as Offset) : entry.base;
  }

  /** What was deleted before its first batch is not missing in the segment. */
  #flagsOf({ base, entries }: Segment, entry: Entry): number {
    return entries === 0 && entry.base > base && entry.base === this.#log.logEndOffset ? COMPACTED_FLAG : 0;
  }

  #noteGap(base: Offset): void {
    if (base > this.#log.logEndOffset) noteDamage(this.#log, this.#log.logEndOffset, base);
  }

  /** What the journal gives was made durable before. */
  #settle(): void {
    this.#log.journalWritten = this.#log.logEndOffset;
    this.#log.journalDurable = this.#log.logEndOffset;
    this.#log.advanceHighWatermark();
  }
}
