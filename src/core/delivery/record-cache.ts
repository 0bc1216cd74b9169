/**
 * Recently read records, decoded once for all queue coordinators of a shard. The oldest reads are evicted first.
 *
 * Records at the end of a log are usually delivered at once and never needed again. Keeping them would move them to the
 * old generation, where collecting them costs more than all their routing. So they leave early, unless a queue lags.
 * Large records leave early wherever they were read, because reading one again costs little more than a copy.
 */

import type { HeapBudget } from '../../model/budgets/heap-account.ts';
import type { PartitionId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import type { StoredMessage, TopicSequence } from '../../model/message.ts';
import { QUEUE_PARTITIONS } from '../../model/queues/queue.ts';
import { isPayload } from '../../records/payload.ts';

/** A larger cache would mostly hold delivered messages and slow down garbage collection. */
const BYTES_MAX = 16 * MIB;

/** How much is kept of the reads at the ends of logs: enough for readers that are a few commits behind the first. */
const TAIL: BriefLimits = { spansMin: 2, spansMax: 32, bytesMax: MIB };
/** Well below what a shard allocates between two minor collections, and above what one delivery takes. */
const LARGE: BriefLimits = { spansMin: 4, spansMax: Number.POSITIVE_INFINITY, bytesMax: 4 * MIB };

/** A partition does not announce that it has deleted records, so a span is read again after this many calls of `age`. */
const AGE_MAX = 10;
const NO_VALUE = new Uint8Array(0);

/** There is no message from the requested offset up to `next`. */
export interface Gap {
  readonly next: number;
  /** The records were deleted or are unreadable, as opposed to markers and aborted or compacted records. */
  readonly lost: boolean;
  /** The records are only hidden, so an undo may bring them back. */
  readonly isKept?: boolean | undefined;
}

/** `loading` and `end` (of the log) mean that the caller is woken when it should look again. */
export type Lookup = StoredMessage | Gap | 'loading' | 'end';

/** All messages from offset `first` up to `next`. */
export interface Decoded extends Gap {
  readonly log: PartitionId;
  readonly first: number;
  readonly messages: readonly StoredMessage[];
  readonly memoryBytes: number;
  /** For an excerpt, the number of records that were wanted. A longer span may replace it. */
  readonly excerptCount?: number | undefined;
}

export interface Span extends Decoded {
  /** The id under which the cache has it. */
  readonly key: PartitionId;
  /** The cache's count of reads, including this one. */
  readonly readAt: number;
  /** The topic sequence number with which partition 0 of an ordered topic answered the read. */
  readonly topicSequence: TopicSequence | null;
  /** A reader has reached the last message. */
  isPassed: boolean;
  /** Readers no longer find it. Its memory is counted until its turn to be evicted comes. */
  isHidden: boolean;
}

/** The number of leading items whose `bound` is at most `offset`. */
function countUpTo<T>(items: readonly T[], bound: (item: T) => number, offset: number): number {
  let low = 0;
  for (let high = items.length; low < high; ) {
    const middle = (low + high) >> 1;
    if (bound(items[middle] as T) <= offset) low = middle + 1;
    else high = middle;
  }
  return low;
}

const offsetOf = ({ logOffset }: StoredMessage): number => logOffset;
const nextOf = ({ next }: Span): number => next;

/** The index of the span's first message at or after an offset. */
export function indexIn({ first, messages }: Span, offset: number): number {
  const guess = offset - first;
  return messages[guess]?.logOffset === offset ? guess : countUpTo(messages, offsetOf, offset - 1);
}

/** The records that one isolation level sees, or those that were selected for one coordinator. */
export type CachedRecords = Pick<
  RecordCache,
  'bytesMax' | 'reads' | 'get' | 'spanAt' | 'spanBefore' | 'add' | 'discardFrom'
>;

/** One for the read_uncommitted level, and one for each coordinator. Their spans share the cache under ids that no log has. */
const VIEWS = 1 + QUEUE_PARTITIONS;
const idIn = (view: number, log: PartitionId): PartitionId => (-1 - view - VIEWS * log) as PartitionId;

function viewOf(cache: RecordCache, view: number): CachedRecords {
  return {
    get bytesMax() {
      return cache.bytesMax;
    },
    get reads() {
      return cache.reads;
    },
    get: (log, offset) => cache.get(idIn(view, log), offset),
    spanAt: (log, offset) => cache.spanAt(idIn(view, log), offset),
    spanBefore: (log, offset) => cache.spanBefore(idIn(view, log), offset),
    add: (decoded, isTail, topicSequence) => cache.add(decoded, isTail, topicSequence, idIn(view, decoded.log)),
    discardFrom: (log, offset) => cache.discardFrom(idIn(view, log), offset),
  };
}

interface BriefLimits {
  readonly spansMin: number;
  readonly spansMax: number;
  readonly bytesMax: number;
}

/** Spans that leave the cache early if a reader has passed them, oldest first. */
class BriefSpans {
  readonly spans: Span[] = [];
  readonly #limits: BriefLimits;
  #bytes = 0;

  constructor(limits: BriefLimits) {
    this.#limits = limits;
  }

  get isOverfull(): boolean {
    const { length } = this.spans;
    const { spansMin, spansMax, bytesMax } = this.#limits;
    return length > spansMax || (length > spansMin && this.#bytes > bytesMax);
  }

  push(span: Span): void {
    this.spans.push(span);
    this.#bytes += span.memoryBytes;
  }

  shift(): Span | undefined {
    const span = this.spans.shift();
    this.#bytes -= span?.memoryBytes ?? 0;
    return span;
  }
}

export class RecordCache {
  /** Includes the records of open and aborted transactions. */
  readonly uncommitted: CachedRecords;
  /** Counts the added spans. It tells whether a request was sent before or after a span was read. */
  reads = 0;
  /** Sorted, and without overlaps. */
  readonly #byLog = new Map<PartitionId, Span[]>();
  /** Each span is in one of these three, oldest first. */
  #kept: Span[] = [];
  readonly #tail = new BriefSpans(TAIL);
  readonly #large = new BriefSpans(LARGE);
  readonly #budget: HeapBudget;
  /** The count of reads at each of the latest calls of `age`. */
  readonly #ages: number[] = [];

  constructor(budget: HeapBudget) {
    this.#budget = budget;
    this.uncommitted = viewOf(this, 0);
  }

  /** Other readers would take the records that a selection leaves out for gaps, so each coordinator has a view for its own. */
  selectedFor(coordinator: number): CachedRecords {
    return viewOf(this, 1 + coordinator);
  }

  get bytesMax(): number {
    return Math.min(BYTES_MAX, this.#budget.limit);
  }

  /** Evicts the oldest spans until `added` more bytes fit. */
  shrink(added = 0): void {
    const bytesMax = Math.max(0, this.bytesMax - added);
    while (this.#budget.bytes > bytesMax)
      this.#remove((this.#kept.shift() ?? this.#large.shift() ?? this.#tail.shift()) as Span);
  }

  /** Call once a second. Evicts the spans that have become too old. */
  age(): void {
    if (this.#ages.push(this.reads) <= AGE_MAX) return;
    const expired = this.#ages.shift() as number;
    for (const brief of [this.#tail, this.#large])
      while ((brief.spans[0]?.readAt ?? Number.POSITIVE_INFINITY) <= expired) this.#remove(brief.shift() as Span);
    for (const span of this.#kept) if (span.readAt <= expired) this.#remove(span);
    this.#kept = this.#kept.filter(({ readAt }) => readAt > expired);
  }

  get(log: PartitionId, offset: number): StoredMessage | Gap | undefined {
    const span = this.spanAt(log, offset);
    if (span === undefined) return undefined;
    const index = indexIn(span, offset);
    const message = span.messages[index];
    if (index >= span.messages.length - 1) span.isPassed = true;
    if (message?.logOffset === offset) return message;
    return { next: message?.logOffset ?? span.next, lost: span.lost, ...(span.isKept && { isKept: true }) };
  }

  spanAt(log: PartitionId, offset: number): Span | undefined {
    const spans = this.#byLog.get(log);
    const span = spans?.[spanIndex(spans, offset)];
    return span !== undefined && span.first <= offset ? span : undefined;
  }

  /** The last span that ends at or before the offset. */
  spanBefore(log: PartitionId, offset: number): Span | undefined {
    const spans = this.#byLog.get(log);
    return spans?.[spanIndex(spans, offset) - 1];
  }

  /**
   * The new span is kept even if it alone exceeds the limit.
   * @param isTail it was read at the end of its log.
   */
  add(decoded: Decoded, isTail = false, topicSequence: TopicSequence | null = null, key = decoded.log): void {
    const { log, first, next, lost, isKept, messages, memoryBytes, excerptCount } = decoded;
    if (this.spanAt(key, first) !== undefined) return;
    this.shrink(memoryBytes);
    const spans = this.#byLog.get(key) ?? [];
    const at = spanIndex(spans, first);
    let behind = at;
    for (let other = spans[behind]; other?.excerptCount && other.next <= next; other = spans[++behind])
      other.isHidden = true;
    const end = Math.min(next, spans[behind]?.first ?? next);
    const readAt = ++this.reads;
    const span = {
      log,
      key,
      first,
      next: end,
      lost,
      isKept,
      messages,
      memoryBytes,
      excerptCount,
      readAt,
      topicSequence,
      isPassed: false,
      isHidden: false,
    };
    if (at === spans.length) spans.push(span);
    else spans.splice(at, behind - at, span);
    if (spans.length === 1) this.#byLog.set(key, spans);
    this.#budget.note(memoryBytes);
    if (isPayload(messages[0]?.value ?? NO_VALUE)) this.#addBrief(this.#large, span);
    else if (isTail) this.#addBrief(this.#tail, span);
    else this.#kept.push(span);
  }

  /** Call when a queue has messages that it cannot deliver yet, so that it need not read them again. */
  keepTail(): void {
    this.#keep(this.#tail);
  }

  forget(log: PartitionId): void {
    this.discardFrom(log, 0);
    for (let view = 0; view < VIEWS; view++) this.discardFrom(idIn(view, log), 0);
  }

  /** Evicts the spans that reach beyond the offset. */
  discardFrom(log: PartitionId, offset: number): void {
    const isDiscarded = ({ key, next }: Span): boolean => key === log && next > offset;
    if ((this.#byLog.get(log)?.at(-1)?.next ?? 0) <= offset) return;
    this.#keep(this.#tail);
    this.#keep(this.#large);
    for (const span of this.#kept) if (isDiscarded(span)) this.#remove(span);
    this.#kept = this.#kept.filter((span) => !isDiscarded(span));
  }

  #keep(brief: BriefSpans): void {
    while (brief.spans.length > 0) this.#kept.push(brief.shift() as Span);
  }

  #addBrief(brief: BriefSpans, span: Span): void {
    brief.push(span);
    while (brief.isOverfull) {
      const oldest = brief.shift() as Span;
      if (oldest.isPassed) this.#remove(oldest);
      else this.#kept.push(oldest);
    }
  }

  #remove(span: Span): void {
    this.hide(span);
    this.#budget.release(span.memoryBytes);
  }

  /** Makes room for another read of the span's records. */
  hide(span: Span): void {
    if (span.isHidden) return;
    span.isHidden = true;
    const spans = this.#byLog.get(span.key) as Span[];
    if (spans[0] === span) spans.shift();
    else spans.splice(spanIndex(spans, span.first), 1);
    if (spans.length === 0) this.#byLog.delete(span.key);
  }
}

/** The index of the first span that ends after an offset. Most readers are at the end of the log. */
function spanIndex(spans: readonly Span[], offset: number): number {
  const last = spans[spans.length - 1];
  if (last === undefined || last.next <= offset) return spans.length;
  return last.first <= offset ? spans.length - 1 : countUpTo(spans, nextOf, offset);
}
